//! The common path of the batch operations. It takes the place of `handle_call`, because a batch has an
//! outcome for each item.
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

use crate::audit::AuditPayload;
use crate::errors::OperationError;
use crate::service::authorization::Authorizer;
use crate::service::batch::{Decoded, ITEMS_MAX};
use crate::service::handler::run_within_deadline;
use crate::service::operation_metrics::{Measurement, count_rejection};
use crate::service::{Call, Members, Service};
use items::Items;
use kms_domain::{KmsError, Operation};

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
        name: &'static str,
        operation: Operation,
        call: Result<Call, OperationError>,
        decoded: Result<Decoded<Q>, OperationError>,
    ) -> Result<Results, OperationError> {
        let call = call.inspect_err(|error| count_rejection(operation, error))?;
        let Decoded {
            mut request,
            unreadable,
        } = match decoded {
            Ok(decoded) => decoded,
            Err(error) => return Err(self.record_rejection(name, &call, None, error).await),
        };
        let call = call.with_request(&request);
        let items = request.take_items();
        if let Err(error) = check_batch(&request, items.len()) {
            let single = request.single_request(&Subject::default());
            // A request with too many items can occupy megabytes, so free them before the audit write.
            drop((request, unreadable, items));
            return Err(self
                .record_rejection(name, &call, Some(&*single), error.into())
                .await);
        }
        let measurement = Measurement::of_batch(&call, name, items.len());
        let finished = self.run_items(&call, &request, items, unreadable).await;
        match &finished {
            Ok(items) => accounting::count_items(measurement, items),
            Err(error) => measurement.finish(Some(error)),
        }
        finished.map(Items::into_results)
    }

    /// Validates, rate-limits, runs and audits the items.
    async fn run_items(
        &self,
        call: &Call,
        request: &dyn BatchRequest,
        items: Vec<Item>,
        unreadable: Vec<(usize, OperationError)>,
    ) -> Result<Items, OperationError> {
        let shared = request.single_request(&Subject::default());
        let recording = self.audit.begin(call, Some(&*shared)).await?;
        let recording = recording.map(|recording| recording.for_batch(items.len()));
        let mut items = Items::new(request, items, unreadable).await;
        items.admit(|valid| self.admit_items(call, valid));
        let finished = run_within_deadline(call, items.run(self, call, request)).await;
        if let Err(error) = &finished {
            items.withhold(error);
        }
        self.record_items(call, recording, request, &items).await?;
        finished.map(|()| items)
    }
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
