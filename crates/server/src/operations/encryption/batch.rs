//! The common path of the batch operations. It takes the place of `handle_call`, because a batch has an
//! outcome for each item.
//!
//! Items with the same [`Subject`] form a group. The single operation's code decides once for each group, and
//! the group has one audit record for each outcome.

mod accounting;
mod items;
mod rounds;
mod work;

pub(super) use items::{Item, ItemResult, Pairs, Subject};
pub(super) use work::Work;

use crate::audit::AuditPayload;
use crate::errors::OperationError;
use crate::service::authorization::Authorizer;
use crate::service::batch::{Decoded, ITEMS_MAX};
use crate::service::handler::run_within_deadline;
use crate::service::validation::text_within;
use crate::service::{Call, Members, Service};
use items::Items;
use kms_domain::{KmsError, Operation};
use std::time::Instant;

/// The longest `KeyId`, as in the AWS service model.
const KEY_ID_CHARS_MAX: usize = 2_048;

/// The request of a batch operation.
pub(super) trait BatchRequest: Send + Sync {
    /// Moves the items out of the request.
    fn take_items(&mut self) -> Vec<Item>;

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

impl Service {
    /// Runs the batch operation `name`, whose items are calls of `operation`.
    pub(super) async fn run_batch<Q: BatchRequest + Members>(
        &self,
        (name, operation): (&'static str, Operation),
        call: Result<Call, OperationError>,
        decoded: Result<Decoded<Q>, OperationError>,
    ) -> Result<Results, OperationError> {
        let began = Instant::now();
        let mut count = 1;
        let results = match (call, decoded) {
            (Err(error), _) => Err(error),
            (Ok(call), Err(error)) => Err(self.record_rejection(&call, None, error).await),
            (
                Ok(call),
                Ok(Decoded {
                    mut request,
                    unreadable,
                }),
            ) => {
                let (call, items) = (call.with_request(&request), request.take_items());
                match check_batch(&request, items.len()) {
                    Ok(()) => {
                        count = items.len();
                        self.run_items(&call, &request, items, unreadable).await
                    }
                    Err(error) => {
                        let single = request.single_request(&Subject::default());
                        Err(self.record_rejection(&call, Some(&*single), error.into()).await)
                    }
                }
            }
        };
        metrics::histogram!("kms_operation_seconds", "operation" => name)
            .record(began.elapsed().as_secs_f64());
        match results {
            Ok(items) => {
                accounting::count_items(operation, &items);
                Ok(items.into_results())
            }
            Err(error) => {
                accounting::count(operation, Some(&error), count);
                Err(error)
            }
        }
    }

    async fn run_items(
        &self,
        call: &Call,
        request: &dyn BatchRequest,
        items: Vec<Item>,
        unreadable: Vec<(usize, OperationError)>,
    ) -> Result<Items, OperationError> {
        let mut items = Items::new(request, items, unreadable).await;
        items.admit(|valid| self.admit_items(call, valid));
        let finished = run_within_deadline(call, items.run(self, call, request)).await;
        if let Err(error) = &finished {
            items.withhold(error);
        }
        self.record_items(call, request, &items).await?;
        finished.map(|()| items)
    }
}

/// Checks what concerns the batch as a whole.
fn check_batch(request: &dyn BatchRequest, items: usize) -> Result<(), KmsError> {
    if !(1..=ITEMS_MAX).contains(&items) {
        return Err(KmsError::Validation(format!(
            "A batch must have 1 to {ITEMS_MAX} items, but this one has {items}."
        )));
    }
    request.check_shared()?;
    request.check_subject(&Subject::default())
}

/// Checks the length of a key identifier before it is copied into the audit record of every group.
pub(super) fn check_key_id(member: &str, key_id: Option<&str>) -> Result<(), KmsError> {
    key_id.map_or(Ok(()), |key_id| text_within(member, key_id, 1, KEY_ID_CHARS_MAX))
}

/// Returns an item's encryption context: its own, or else that of the batch.
pub(super) fn own_or_shared(own: &Pairs, shared: &Pairs) -> Pairs {
    if own.is_empty() { shared } else { own }.clone()
}

/// Like [`own_or_shared`], but rejects an item that has both. Merging them and replacing one are both
/// plausible, and a caller that assumed the other would bind its data to the wrong context.
pub(super) fn only_context(member: &str, own: &Pairs, shared: &Pairs) -> Result<Pairs, KmsError> {
    match own.is_empty() || shared.is_empty() {
        true => Ok(own_or_shared(own, shared)),
        false => Err(KmsError::Validation(format!(
            "{member} is set both for the batch and for this item. Set it in only one place."
        ))),
    }
}
