//! The items of a batch, their groups and their outcomes.

use super::work::{Output, Work};
use super::{BatchRequest, Results};
use kms_authz::Ruling;
use kms_crypto::SecretBytes;
use kms_crypto::symmetric::CiphertextHeader;
use kms_domain::KmsError;
use kms_domain::vocabulary::{KeyId, MaterialId};
use kms_platform::errors::OperationError;
use kms_service::batch::TimeSlice;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An encryption context that has not been validated.
pub(in super::super) type Pairs = BTreeMap<String, String>;

/// Everything about an item on which its authorization and its keys can depend.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in super::super) struct Subject {
    /// The item's position, if its ciphertext may come from a previous KMS. Each such item is a group of its own. These
    /// groups sort last, so that the others never wait for that service.
    pub(super) foreign: Option<usize>,
    /// The item's own context for decrypting.
    pub(in super::super) source_context: Pairs,
    /// The item's own context for encrypting.
    pub(in super::super) destination_context: Pairs,
    /// The key and the material that the header of a symmetric ciphertext names.
    header: Option<(KeyId, MaterialId)>,
}

/// One item of a request.
pub(in super::super) struct Item {
    data: SecretBytes,
    subject: Subject,
}

impl Item {
    /// An item that encrypts `plaintext`, or a new data key.
    pub(in super::super) fn from_plaintext(plaintext: Vec<u8>, destination_context: Pairs) -> Self {
        Self {
            data: SecretBytes::from_vec(plaintext),
            subject: Subject {
                destination_context,
                ..Subject::default()
            },
        }
    }

    /// An item that decrypts `ciphertext`, and may encrypt it again.
    pub(in super::super) fn from_ciphertext(
        ciphertext: Vec<u8>,
        source_context: Pairs,
        destination_context: Pairs,
    ) -> Self {
        let header = CiphertextHeader::parse(&ciphertext).ok();
        Self {
            data: SecretBytes::from_vec(ciphertext),
            subject: Subject {
                foreign: None,
                source_context,
                destination_context,
                header: header.map(|header| (header.key_id, header.material_id)),
            },
        }
    }
}

/// The members that a result can have in a response. Each operation uses some of them.
#[derive(Default)]
pub(in super::super) struct ItemResult {
    pub(in super::super) ciphertext_blob: Option<Vec<u8>>,
    pub(in super::super) plaintext: Option<Vec<u8>>,
    pub(in super::super) source_key_arn: Option<String>,
    pub(in super::super) error_code: Option<String>,
    pub(in super::super) error_message: Option<String>,
}

/// The outcome of an item, or `None` while it has not run.
pub(super) type Outcome = Option<Result<Output, OperationError>>;

/// The items with one subject, by their positions in the request.
pub(super) struct Group {
    pub(super) subject: Subject,
    /// The items that are valid and within the rate limits.
    pub(super) admitted: Vec<usize>,
    /// The other items. As in a single call, nothing is decided about them.
    pub(super) rejected: Vec<usize>,
    /// The latest decision about the admitted items.
    pub(super) decision: Decision,
    /// The rulings behind that decision.
    pub(super) rulings: Vec<Arc<Ruling>>,
}

/// Whether the admitted items of a group may run.
pub(super) enum Decision {
    Pending,
    Allowed(Box<Work>),
    /// The items have failed. Like the error of a single call, this is final.
    Refused,
}

/// A batch in progress.
pub(super) struct Items {
    /// The plaintext or ciphertext of each item.
    pub(super) data: Vec<SecretBytes>,
    pub(super) outcomes: Vec<Outcome>,
    pub(super) groups: Vec<Group>,
}

impl Items {
    /// Groups and validates the items. The invalid ones get their outcome.
    pub(super) async fn new(
        request: &dyn BatchRequest,
        items: Vec<Item>,
        unreadable: Vec<(usize, OperationError)>,
        may_be_foreign: impl Fn(&[u8]) -> bool,
    ) -> Self {
        let mut data = Vec::with_capacity(items.len());
        let mut outcomes: Vec<Outcome> = Vec::with_capacity(items.len());
        let mut by_subject: BTreeMap<Subject, Vec<usize>> = BTreeMap::new();
        for (position, mut item) in items.into_iter().enumerate() {
            outcomes.push(
                request
                    .check_data(item.data.expose())
                    .err()
                    .map(|error| Err(error.into())),
            );
            item.subject.foreign =
                (request.source().is_some() && may_be_foreign(item.data.expose())).then_some(position);
            data.push(item.data);
            by_subject.entry(item.subject).or_default().push(position);
        }

        for (position, error) in unreadable {
            if let Some(outcome) = outcomes.get_mut(position) {
                *outcome = Some(Err(error));
            }
        }

        let mut groups = Vec::with_capacity(by_subject.len());
        let mut slice = TimeSlice::start();
        for (subject, admitted) in by_subject {
            slice.yield_if_over().await;
            if let Err(error) = request.check_subject(&subject) {
                for &position in &admitted {
                    outcomes[position].get_or_insert_with(|| Err(error.clone().into()));
                }
            }
            groups.push(Group {
                subject,
                admitted,
                rejected: Vec::new(),
                decision: Decision::Pending,
                rulings: Vec::new(),
            });
        }

        Self {
            data,
            outcomes,
            groups,
        }
    }

    /// Applies the rate limits to the valid items, in the order of the request. `count` is
    /// `Service::admit_items`.
    pub(super) fn admit(&mut self, count: impl FnOnce(usize) -> Result<(), (usize, OperationError)>) {
        let valid = self.outcomes.iter().filter(|outcome| outcome.is_none()).count();
        if let Err((admitted, throttled)) = count(valid) {
            let valid = self.outcomes.iter_mut().filter(|outcome| outcome.is_none());
            for outcome in valid.skip(admitted) {
                *outcome = Some(Err(throttled.clone()));
            }
        }
        for group in &mut self.groups {
            let has_failed = |position: &mut usize| self.outcomes[*position].is_some();
            group.rejected = group.admitted.extract_if(.., has_failed).collect();
        }
    }

    /// Replaces the outcome of every item that was admitted and not refused, because the batch has failed.
    pub(super) fn withhold(&mut self, error: &OperationError) {
        for group in &self.groups {
            if !matches!(group.decision, Decision::Refused) {
                for &position in &group.admitted {
                    self.outcomes[position] = Some(Err(error.clone()));
                }
            }
        }
    }

    /// Returns the work of each group in which an item has succeeded.
    pub(super) fn successful_work(&self) -> impl Iterator<Item = &Work> {
        let has_succeeded = |position: &usize| matches!(self.outcomes[*position], Some(Ok(_)));
        self.groups.iter().filter_map(move |group| match &group.decision {
            Decision::Allowed(work) if group.admitted.iter().any(has_succeeded) => Some(&**work),
            _ => None,
        })
    }

    /// Converts the outcomes for the response.
    pub(super) fn into_results(self, for_caller: impl Fn(OperationError) -> OperationError) -> Results {
        // Every allowed group was last decided on the same view, so an alias has named one key.
        let key_arn = self
            .successful_work()
            .find_map(Work::destination)
            .map(|key| key.key_arn.clone());
        let unfinished = || Err(KmsError::Internal("the item did not run".into()).into());
        let items = self.outcomes.into_iter().map(|outcome| {
            match outcome.unwrap_or_else(unfinished).map_err(&for_caller) {
                Ok(output) => ItemResult {
                    ciphertext_blob: output.ciphertext,
                    plaintext: output.plaintext.map(SecretBytes::into_vec),
                    source_key_arn: output.source_key_arn,
                    ..ItemResult::default()
                },
                Err(error) => ItemResult {
                    error_code: Some(error.exception().to_owned()),
                    error_message: error.message(),
                    ..ItemResult::default()
                },
            }
        });
        Results {
            items: items.collect(),
            key_arn,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use kms_proto::kms::v1;
    use kms_service::Service;
    use kms_service::audit::AuditPayload;
    use kms_service::authorization::Authorizer;
    use kms_service::batch::TIME_SLICE;
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// A request that needs at least a whole time slice to validate each group.
    #[derive(Default)]
    struct SlowRequest {
        validated_groups: AtomicUsize,
    }

    impl BatchRequest for SlowRequest {
        fn take_items(&mut self) -> Vec<Item> {
            let context = |row: u8| Pairs::from([("row".to_owned(), row.to_string())]);
            (0..10)
                .map(|row| Item::from_plaintext(vec![row], context(row)))
                .collect()
        }

        fn check_shared(&self) -> Result<(), KmsError> {
            Ok(())
        }

        fn check_data(&self, _: &[u8]) -> Result<(), KmsError> {
            Ok(())
        }

        fn check_subject(&self, _: &Subject) -> Result<(), KmsError> {
            std::thread::sleep(TIME_SLICE);
            self.validated_groups.fetch_add(1, Ordering::Relaxed);
            Ok(())
        }

        fn decide(
            &self,
            _: &Service,
            _: &Authorizer<'_>,
            _: &Subject,
            _: &[u8],
        ) -> Result<Work, OperationError> {
            Err(KmsError::DryRun.into())
        }

        fn single_request(&self, _: &Subject) -> Box<dyn AuditPayload + Send + Sync> {
            Box::new(v1::EncryptRequest::default())
        }
    }

    #[test]
    fn validation_yields_after_each_used_time_slice() {
        let mut request = SlowRequest::default();
        let items = request.take_items();
        let mut validating = std::pin::pin!(Items::new(&request, items, Vec::new(), |_| false));
        let mut total = 0;
        let items = loop {
            let polled = validating.as_mut().now_or_never();
            let groups = request.validated_groups.swap(0, Ordering::Relaxed);
            assert!(groups <= 1, "{groups} groups were validated in one poll");
            total += groups;
            if let Some(items) = polled {
                break items;
            }
        };
        assert_eq!((total, items.groups.len()), (10, 10));
    }
}
