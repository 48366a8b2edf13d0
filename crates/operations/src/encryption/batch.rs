//! The common path of the batch operations.
//!
//! Items with the same [`Subject`] form a group. The single operation's code decides once for each group, and
//! the group has one audit record for each outcome.

mod accounting;
mod items;
mod parameters;
mod rounds;
mod work;

pub(super) use items::{Item, ItemResult, Pairs, Subject};
pub(super) use parameters::{MemberNames, Shared};
pub(super) use work::Work;

use crate::Decoded;
use accounting::{Finished, SingleRequest};
use items::Items;
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_service::audit::AuditPayload;
use kms_service::authorization::Authorizer;
use kms_service::batch::{Batch, ITEMS_MAX};
use kms_service::{Call, Members, Service};
use std::sync::Arc;
use tokio::time::timeout_at;

/// The request of a batch operation.
pub(super) trait BatchRequest: Send + Sync {
    /// Moves the items out of the request.
    fn take_items(&mut self) -> Vec<Item>;

    /// Returns the parameters for decrypting, if the items are ciphertexts.
    fn source(&self) -> Option<Shared<'_>> {
        None
    }

    /// Validates the parameters that no item can affect. An error fails the whole batch.
    fn check_shared(&self) -> Result<(), KmsError>;

    /// Validates an item's plaintext or ciphertext.
    fn check_data(&self, data: &[u8]) -> Result<(), KmsError>;

    /// Validates a group's encryption contexts together with the shared parameters.
    fn check_subject(&self, subject: &Subject) -> Result<(), KmsError>;

    /// Authorizes a group and loads its keys. `sample` is the data of any one of its items.
    fn decide(
        &self,
        service: &Service,
        authorizer: &Authorizer<'_>,
        subject: &Subject,
        sample: &[u8],
    ) -> Result<Work, OperationError>;

    /// Returns the single operation's request for a group, without its data, for the audit record.
    fn single_request(&self, subject: &Subject) -> Box<dyn AuditPayload + Send + Sync>;
}

/// The outcome of a batch that did not fail as a whole.
pub(super) struct Results {
    /// In the order of the request.
    pub(super) items: Vec<ItemResult>,
    /// The ARN of the key that encrypted, if any item succeeded.
    pub(super) key_arn: Option<String>,
}

/// Runs the batch operation `name`, whose items have the action of `call`.
pub(super) async fn run_batch<Q: BatchRequest + Members + 'static>(
    service: &Service,
    name: &'static str,
    mut call: Call,
    decoded: Result<Decoded<Q>, OperationError>,
) -> Result<Results, OperationError> {
    let Decoded {
        mut request,
        unreadable,
    } = match decoded {
        Ok(decoded) => decoded,
        Err(error) => {
            call.batch = Some(Batch { name, items: None });
            return Err(service.reject(call, error).await);
        }
    };

    let items = request.take_items();
    let count = items.len();
    // A request with too many items can occupy megabytes. This frees them before the audit write.
    let checked = check_batch(&request, count).map(|()| (items, unreadable));
    call.batch = Some(Batch {
        name,
        items: checked.is_ok().then_some(count),
    });
    let call = call.with_request(&request);

    let request: Arc<dyn BatchRequest> = Arc::new(request);
    let shared = SingleRequest {
        batch: Arc::clone(&request),
        subject: Subject::default(),
    };
    let execute = |call: Arc<Call>, _| async move {
        let (items, unreadable) = checked?;
        let items = Items::new(&*request, items, unreadable, |data| {
            service.may_be_foreign(&call, data)
        })
        .await;
        Ok(run_items(service, &call, &request, items).await)
    };

    let addressed = call.context.addressed_region.clone();
    let routing = call.routing.clone();
    let finished = service.handle(call, Ok(shared), execute).await?;

    Ok(finished.result?.into_results(|error| {
        if let Some(routing) = &routing {
            routing.record_error(&error);
        }
        service.error_for_caller(addressed.as_ref(), routing.as_deref(), error)
    }))
}

/// Rate-limits and runs the items. If the batch fails or times out, it keeps the decisions for the audit trail.
async fn run_items(
    service: &Service,
    call: &Call,
    request: &Arc<dyn BatchRequest>,
    mut items: Items,
) -> Finished {
    items.admit(|valid| service.admit_items(call, valid));
    let outcome = timeout_at(call.deadline, items.run(service, call, &**request))
        .await
        .unwrap_or_else(|_| Err(OperationError::deadline_exceeded()));
    if let Err(error) = &outcome {
        items.withhold(error);
    }
    accounting::record_key_uses(service, call, &items);
    Finished::new(request, items, outcome)
}

/// Checks the number of items and the shared parameters.
fn check_batch(request: &dyn BatchRequest, items: usize) -> Result<(), KmsError> {
    if !(1..=ITEMS_MAX).contains(&items) {
        return Err(KmsError::Validation(format!(
            "A batch must have 1 to {ITEMS_MAX} items, but this one has {items}."
        )));
    }
    request.check_shared()?;
    request.check_subject(&Subject::default())
}
