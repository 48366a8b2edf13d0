//! The requests that change nothing. A client that finds no key creates a new one, so the other regions complete every
//! result that might lack an object.

use crate::calls::{ClientRequest, Outcome};
use kms_domain::State;
use kms_domain::model::kmip::KmipLabel;
use kms_domain::vocabulary::{KmipOperation, RegionName};
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;

impl ClientRequest<'_> {
    pub(crate) async fn read(&self) -> Outcome {
        let fetched = self.fetch_target().await?;
        let keyring = &self.service.keyring;
        let respond = |authorizer: &Authorizer<'_, KmipOperation>| {
            let allowed = self.authorize(authorizer)?;
            let state: &State = match &fetched {
                Some(fetched) if self.awaits_target(allowed.state()) => {
                    self.authorize_id(authorizer, self.key_id(fetched))?;
                    fetched
                }
                _ => allowed.state(),
            };
            let unwrap = |key: &_| keyring.unwrap_kmip_object(state, key);
            keyring.with_rng(|rng| self.session.scope(state).read(self.request, unwrap, rng))
        };
        self.service.read(self.call, respond).await
    }

    pub(crate) async fn locate(&self) -> Outcome {
        let scope = self.session.scope(&self.state);
        let payload = &self.request.payload;
        self.check_permission().await?;
        let mut located = if scope.is_long_search(self.request) {
            self.service.scan(self.call, || scope.locate(payload)).await??
        } else {
            scope.locate(payload)?
        };
        if !located.is_conclusive {
            Box::pin(self.service.replication.complete_kmip_search(
                self.other_regions(),
                scope,
                payload,
                &mut located,
            ))
            .await?;
            self.check_permission().await?;
        }
        Ok(located.page()?)
    }

    /// Authorizes the request, on a new view if the first one has become too old.
    pub(crate) async fn check_permission(&self) -> Result<(), OperationError> {
        self.service
            .read(self.call, |authorizer| self.authorize(authorizer).map(drop))
            .await
    }

    /// Whether the request's object is absent from a state, or is pending there.
    fn awaits_target(&self, state: &State) -> bool {
        self.session
            .scope(state)
            .target(self.request)
            .is_none_or(|(key, _)| state.is_kmip_object_pending(key))
    }

    fn holds_target(&self, state: &State) -> bool {
        self.session
            .scope(state)
            .target(self.request)
            .is_some_and(|(key, _)| key.deletion.is_none() && !state.is_kmip_object_pending(key))
    }

    /// Returns a state with the request's object if only other regions can serve it. `None` means that this region's
    /// answer stands, even if it is "not found".
    pub(crate) async fn fetch_target(&self) -> Result<Option<Box<State>>, OperationError> {
        let Some(id) = &self.request.id else {
            return Ok(None);
        };
        if self.holds_target(&self.state) {
            return Ok(None);
        }

        let scope = self.session.scope(&self.state);
        // A destroyed object still has its attributes.
        let reads_attributes = matches!(
            self.request.operation,
            KmipOperation::GetAttributes | KmipOperation::GetAttributeList
        );
        if reads_attributes
            && scope
                .target(self.request)
                .is_some_and(|(_, object)| object.is_destroyed())
        {
            return Ok(None);
        }

        self.check_permission().await?;
        let regions = self.other_regions();
        let label = KmipLabel::Identifier(id.clone());
        let (_, fetched) = Box::pin(
            self.service
                .replication
                .fetch_kmip_object(&regions, scope, &label),
        )
        .await?;
        Ok(fetched.map(Box::new))
    }

    /// Returns the paired regions that the client may call, and that are not lost.
    pub(crate) fn other_regions(&self) -> Vec<RegionName> {
        let mut regions = Authorizer::new(self.call, &self.state)
            .kmip_regions(&self.session.client.scope, self.key_id(&self.state));
        regions.retain(|region| !self.state.is_lost(region));
        regions
    }
}
