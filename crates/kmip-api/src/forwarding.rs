//! Forwards changes from a replica to the object's primary. Both regions authorize and audit them.

use crate::calls::{ClientRequest, Outcome, Session};
use kms_domain::State;
use kms_domain::model::key::KeyName;
use kms_domain::multi_region::KmipMatch;
use kms_domain::vocabulary::RegionName;
use kms_kmip::ttlv::Item;
use kms_kmip::{Batch, REQUEST_BYTES_MAX, Reason, rejection, responses};
use kms_platform::identity::KmipClient;
use kms_proto::internal::replication::v1::{HandOnRequest, HandOnResponse, KmipCaller};
use kms_replication::ForwardedRequestHandler;
use kms_service::Service;
use kms_service::call::deadline;
use std::pin::Pin;
use std::sync::Arc;

impl ClientRequest<'_> {
    /// Runs the request in `primary`, and waits until this region has its result.
    pub(crate) async fn forward(&self, name: KeyName, primary: &RegionName) -> Outcome {
        let replication = &self.service.replication;
        let client = self.session.client;
        let failure = |problem: &str| {
            let advice = if self.revokes() {
                ". To stop a client now, run `kmsctl blocks add`"
            } else {
                ""
            };
            Reason::GeneralFailure.because(format!(
                "the object can be changed only in its primary region, {primary}, {problem}{advice}"
            ))
        };

        if !replication.may_reach(primary) {
            return Err(failure("which cannot be reached").into());
        }

        let request = HandOnRequest {
            kmip: Some(KmipCaller {
                account: client.account.to_string(),
                scope: client.scope.to_string(),
                user: client.user.to_string(),
                fingerprint: client.fingerprint.map(|device| device.to_string()),
            }),
            source: self.session.address.to_string(),
            body: self.request.to_message().encode().to_vec(),
            ..Default::default()
        };
        let response = replication
            .forward(primary, request, false)
            .await
            .map_err(|_| failure("which did not respond and may have made the change"))?;
        let payload = responses::payload(&Item::decode(&response.body)?)?;

        let has_arrived = |state: &State| {
            state
                .key(&name)
                .is_some_and(|key| KmipMatch::of(key).version.1 >= response.kmip_revision)
        };
        let is_replicated = self.service.await_state(self.call, has_arrived).await;
        // A revocation succeeds only once it applies in the client's own region.
        if !is_replicated && self.revokes() {
            return Err(failure("which has made the change, but has not replicated it here yet").into());
        }
        Ok(payload.fields()?.to_vec())
    }
}

/// Runs the changes that other regions forward. It needs no KMIP listener in this region.
pub struct ForwardedChanges(pub Arc<Service>);

impl ForwardedChanges {
    /// Returns the Response Message and the object's revision. Accepts only changes to existing objects, so no value is
    /// ever returned on a peer's word.
    async fn run(&self, forwarded: HandOnRequest) -> Option<(Item, u64)> {
        let caller = forwarded.kmip?;
        if forwarded.body.len() > REQUEST_BYTES_MAX {
            return None;
        }

        let session = Session {
            service: &self.0,
            client: &KmipClient {
                account: caller.account.parse().ok()?,
                scope: caller.scope.parse().ok()?,
                user: caller.user.parse().ok()?,
                fingerprint: caller.fingerprint.map(|text| text.parse()).transpose().ok()?,
            },
            address: forwarded.source.parse().ok()?,
            forwarded_by: Some(&forwarded.from?.region.parse().ok()?),
        };
        let mut batch = Batch::decode(&forwarded.body);
        let request = batch
            .next_request()?
            .ok()
            .filter(|request| request.operation.is_change() && !request.operation.creates())?;
        batch.record(session.handle(&request).await);
        let latest = self.0.read_view(deadline(None)).await.ok();
        let revision = latest.and_then(|read| {
            Some(
                KmipMatch::of(session.scope(&read.view.state).target(&request)?.0)
                    .version
                    .1,
            )
        });
        Some((batch.finish(self.0.clock.now()), revision.unwrap_or(u64::MAX)))
    }
}

impl ForwardedRequestHandler for ForwardedChanges {
    fn respond_to_forwarded(
        &self,
        request: HandOnRequest,
    ) -> Pin<Box<dyn Future<Output = HandOnResponse> + Send + '_>> {
        Box::pin(async move {
            let (message, kmip_revision) = self.run(request).await.unwrap_or_else(|| {
                (
                    rejection(
                        &Reason::GeneralFailure.because("the forwarded request is not a valid change"),
                        self.0.clock.now(),
                    ),
                    0,
                )
            });
            HandOnResponse {
                body: message.encode().to_vec(),
                kmip_revision,
                ..Default::default()
            }
        })
    }
}
