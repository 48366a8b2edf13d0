//! The requests that create or change objects.

use crate::calls::{ClientRequest, Outcome};
use kms_authz::Authorized;
use kms_domain::model::command::ChangeKmipObject;
use kms_domain::model::key::KeyName;
use kms_domain::model::kmip::KmipLabel;
use kms_domain::vocabulary::{KeyId, KmipOperation};
use kms_domain::{Command, KmsError};
use kms_kmip::ttlv::Item;
use kms_kmip::{Failure, NewObject, Reason, Scope};
use kms_platform::errors::OperationError;
use kms_proto::revocations::AccessEffect;
use kms_service::change::AuthorizedChange;
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

impl ClientRequest<'_> {
    fn new_name(&self) -> KeyName {
        KeyName {
            account: self.session.client.account,
            key_id: KeyId::multi_region(self.service.keyring.random_bytes()),
        }
    }

    pub(crate) fn revokes(&self) -> bool {
        AccessEffect::of(self.request.operation.as_str()) == AccessEffect::Removes
    }

    pub(crate) async fn create(&self) -> Outcome {
        let scope = &self.session.client.scope;
        let name = self.new_name();
        let new = match self
            .service
            .keyring
            .with_rng(|rng| NewObject::from_request(self.request, scope, self.call.context.time, rng))
        {
            Ok(new) => new,
            // Like any other request, an invalid one is counted and authorized first.
            Err(invalid) => return self.check_permission().await.and(Err(invalid.into())),
        };
        let id = Some(name.key_id);
        let created = self
            .service
            .create_kmip_object(self.call, name, &new, |authorizer| {
                Ok((
                    self.authorize_id(authorizer, id)?,
                    authorizer.kmip_regions(scope, id),
                ))
            });
        let name = match created.await {
            Err(taken @ OperationError::Kms(KmsError::AlreadyExists(_)))
                if !new.object.content.is_generated =>
            {
                self.earlier_attempt(&new).await?.ok_or(taken)?
            }
            created => created?,
        };
        Ok(new.response(name.key_id))
    }

    /// Returns the object that an earlier attempt has stored in any region, once it has as many copies as a new one would.
    async fn earlier_attempt(&self, new: &NewObject) -> Result<Option<KeyName>, OperationError> {
        let Some(label) = new.object.labels().find(KmipLabel::is_unique) else {
            return Ok(None);
        };
        let allowed = self
            .service
            .read_latest(self.call, |authorizer| self.authorize(authorizer))
            .await?;

        let local = self.session.scope(allowed.state());
        let is_own = local
            .with_label(label.clone())
            .next()
            .is_some_and(|(key, _)| !key.is_replica());
        let (holders, fetched) = if is_own {
            (Vec::new(), None)
        } else {
            self.service
                .replication
                .fetch_kmip_object(&self.other_regions(), local, &label)
                .await?
        };
        let state = fetched.as_ref().unwrap_or(local.state);
        let Some((key, held)) = self.session.scope(state).with_label(label).next() else {
            return Ok(None);
        };

        let is_repeat = new.repeats(
            held,
            &self.service.keyring.unwrap_kmip_object(state, key)?,
            local.now,
        );
        if !is_repeat {
            return Ok(None);
        }

        self.service
            .read(self.call, |authorizer| {
                self.authorize_id(authorizer, Some(key.name.key_id))
            })
            .await?;

        let copy = match key.multi_region.as_deref() {
            Some(copy) if !is_own => copy,
            _ => {
                self.service.await_kmip_release(self.call, key.name).await?;
                return Ok(Some(key.name));
            }
        };

        let mut holders = BTreeSet::from_iter(holders);
        if fetched.is_none() {
            holders.insert(self.service.region.clone());
        }
        // The primary counts only once it serves the object, because its lists omit a pending one.
        if holders.len() <= state.kmip_quorum(copy.replicas.keys()).0 {
            return Err(OperationError::Unconfirmed(format!(
                "object {} has too few copies yet; try again",
                key.name.key_id
            )));
        }
        Ok(Some(key.name))
    }

    pub(crate) async fn change(&self) -> Outcome {
        let fetched = self.fetch_target().await?;
        let state = fetched.as_deref().unwrap_or(&self.state);
        self.service
            .read(self.call, |authorizer| {
                self.authorize_id(authorizer, self.key_id(state))
            })
            .await?;

        let scope = self.session.scope(state);
        let key = scope.target(self.request).map(|(key, _)| key);
        if let Some(peer) = self.session.forwarded_by {
            let has_current_copy = key.is_some_and(|key| key.is_shared_with(peer)) && !state.is_lost(peer);
            if !has_current_copy {
                return Err(Reason::GeneralFailure
                    .because(format!(
                        "{peer} has no current copy of the object; use another region"
                    ))
                    .into());
            }
        } else if let Some(key) = key
            && key.deletion.is_none()
            && let Some(copy) = key.multi_region.as_deref()
            && copy.epoch.region != self.service.region
        {
            return self.forward(key.name, &copy.epoch.region).await;
        }

        if self.request.operation == KmipOperation::ReKey {
            return Box::pin(self.rekey()).await;
        }

        let (planned, _) = scope.change(self.request)?;
        state.check_kmip_labels(&planned.key, &planned.object)?;
        self.service
            .reserve_kmip_change(state, planned.key, &planned.object)
            .await?;

        self.commit(|scope| {
            let (command, response) = scope.change(self.request)?;
            // A reservation ends with the object's next revision, even if another change produces that revision.
            if command.revision != planned.revision
                && !scope
                    .state
                    .new_kmip_labels(&command.key, &command.object)
                    .is_empty()
            {
                return Err(Reason::GeneralFailure.because("the object has just changed; try again"));
            }
            Ok((command, response))
        })
        .await
    }

    /// The replacement gets the regions of the old key, whose clients will need it.
    async fn rekey(&self) -> Outcome {
        let scope = self.session.scope(&self.state);
        let new = self
            .service
            .keyring
            .with_rng(|rng| scope.replacement(self.request, rng))?;
        let mut regions = Vec::new();
        if let Some((key, old)) = scope.target(self.request) {
            if !self.state.is_active_primary(key) {
                return Err(OperationError::Unavailable(
                    "the key's primary region is changing; try again".into(),
                ));
            }
            regions.extend(
                old.regions
                    .iter()
                    .filter(|region| self.state.peer(region).is_some())
                    .cloned(),
            );
        }
        if let Some((earlier, replacement)) = scope.unfinished_retirement(self.request) {
            self.commit(|scope| Ok((scope.retirement(&earlier, replacement)?, Vec::new())))
                .await?;
        }
        let name = match scope.unfinished_replacement(self.request) {
            Some(name) => self
                .service
                .await_kmip_release(self.call, name)
                .await
                .and(Ok(name))?,
            None => {
                self.service
                    .create_kmip_object(self.call, self.new_name(), &new, |authorizer| {
                        Ok((self.authorize(authorizer)?, regions.clone()))
                    })
                    .await?
            }
        };
        self.commit(|scope| {
            scope.check_replacement(name.key_id)?;
            Ok((
                scope.retirement(self.request, name.key_id)?,
                new.response(name.key_id),
            ))
        })
        .await
    }

    /// Commits the change that `plan` derives from the current object, and returns its response.
    async fn commit(
        &self,
        plan: impl Fn(Scope<'_>) -> Result<(ChangeKmipObject, Vec<Item>), Failure>,
    ) -> Outcome {
        let last_attempt = Mutex::new(None);
        let decide = |allowed: &Authorized| {
            let (command, response) = plan(self.session.scope(allowed.state()))?;
            let primary = allowed.state().key(&command.key).filter(|key| !key.is_replica());
            if !self.revokes()
                && let Some(copy) = primary.and_then(|key| key.multi_region.as_ref())
            {
                self.service
                    .check_kmip_quorum(allowed.state(), copy.replicas.keys())?;
            }
            *last_attempt.lock().unwrap_or_else(PoisonError::into_inner) = Some((command.key, response));
            Ok(AuthorizedChange::new(
                allowed,
                Command::ChangeKmipObject(Box::new(command)),
            ))
        };
        let changed = self
            .service
            .commit(self.call, &(), |authorizer| self.authorize(authorizer), decide)
            .await?;
        let (name, response) = last_attempt
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner)
            .ok_or_else(|| KmsError::Internal("a change has no response".into()))?;
        if !self.revokes() {
            self.service
                .confirm_kmip_change(self.call, name, &changed)
                .await?;
        }
        Ok(response)
    }
}
