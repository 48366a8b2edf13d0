//! The map of cached replies.
//!
//! Nearly every command adds one reply and evicts another, each at a random position. A map that is ordered
//! by the three texts of a request would follow their pointers in every comparison, and count their
//! references in every node that it copies. This map is therefore ordered by a fingerprint of the texts. The
//! fingerprint is never stored, and no result depends on it.

use crate::model::rows::Answer;
use crate::vocabulary::Principal;
use imbl::OrdMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// The fields of a reply's row key: the principal, the operation and the request id.
type AnswerKey = (Principal, Arc<str>, Arc<str>);

/// An [`AnswerKey`] whose fields are borrowed.
type Request<'a> = (&'a Principal, &'a str, &'a str);

/// The cached replies. Tests provoke collisions with a smaller `FINGERPRINT_MASK`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Answers<const FINGERPRINT_MASK: u64 = { u64::MAX }> {
    by_fingerprint: OrdMap<u64, Arc<Answer>>,
    /// The replies whose fingerprint was taken when they were inserted.
    collided: OrdMap<AnswerKey, Arc<Answer>>,
}

impl<const FINGERPRINT_MASK: u64> Answers<FINGERPRINT_MASK> {
    /// Returns the reply to a request.
    pub(crate) fn find(&self, request: Request<'_>) -> Option<&Arc<Answer>> {
        match self.by_fingerprint.get(&Self::fingerprint(request)) {
            Some(answer) if request_of(answer) == request => Some(answer),
            _ if self.collided.is_empty() => None,
            _ => {
                let key: AnswerKey = (request.0.clone(), request.1.into(), request.2.into());
                self.collided.get(&key)
            }
        }
    }

    pub(super) fn get(&self, key: &AnswerKey) -> Option<&Arc<Answer>> {
        self.find(borrowed(key))
    }

    /// Inserts a reply, and returns the one that it replaces.
    pub(super) fn insert(&mut self, key: AnswerKey, answer: Arc<Answer>) -> Option<Arc<Answer>> {
        let fingerprint = Self::fingerprint(borrowed(&key));
        let holder = self.by_fingerprint.get(&fingerprint);
        if holder.is_some_and(|holder| request_of(holder) != borrowed(&key))
            || self.collided.contains_key(&key)
        {
            self.collided.insert(key, answer)
        } else {
            self.by_fingerprint.insert(fingerprint, answer)
        }
    }

    pub(super) fn remove(&mut self, key: &AnswerKey) -> Option<Arc<Answer>> {
        let fingerprint = Self::fingerprint(borrowed(key));
        match self.by_fingerprint.get(&fingerprint) {
            Some(holder) if request_of(holder) == borrowed(key) => self.by_fingerprint.remove(&fingerprint),
            _ => self.collided.remove(key),
        }
    }

    /// All replies in row key order. They are sorted when the first one is needed.
    pub(super) fn values(&self) -> impl Iterator<Item = &Arc<Answer>> {
        let sorted = move || {
            let mut all: Vec<_> = self
                .by_fingerprint
                .values()
                .chain(self.collided.values())
                .collect();
            all.sort_unstable_by(|one, other| request_of(one).cmp(&request_of(other)));
            all
        };
        std::iter::once_with(sorted).flatten()
    }

    fn fingerprint(request: Request<'_>) -> u64 {
        let mut hasher = DefaultHasher::new();
        request.hash(&mut hasher);
        hasher.finish() & FINGERPRINT_MASK
    }
}

impl From<OrdMap<AnswerKey, Arc<Answer>>> for Answers {
    fn from(rows: OrdMap<AnswerKey, Arc<Answer>>) -> Self {
        let mut answers = Self::default();
        for (key, answer) in rows {
            answers.insert(key, answer);
        }
        answers
    }
}

/// Compares only the replies, because the order of insertion decides which of them have collided.
impl<const FINGERPRINT_MASK: u64> PartialEq for Answers<FINGERPRINT_MASK> {
    fn eq(&self, other: &Self) -> bool {
        self.values().eq(other.values())
    }
}

impl<const FINGERPRINT_MASK: u64> Eq for Answers<FINGERPRINT_MASK> {}

fn request_of(answer: &Answer) -> Request<'_> {
    (&answer.principal, &answer.operation, &answer.request_id)
}

fn borrowed(key: &AnswerKey) -> Request<'_> {
    (&key.0, &key.1, &key.2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Reply;
    use crate::vocabulary::Timestamp;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    const REQUESTS: usize = 12;

    fn key(number: usize) -> AnswerKey {
        let principal = format!("arn:aws:iam::111122223333:user/{}", number % 2);
        (
            principal.parse().expect("a principal"),
            ["CreateKey", "EnableKey"][number / 2 % 2].into(),
            ["b", "a", "ab"][number / 4].into(),
        )
    }

    fn answer((principal, operation, request_id): AnswerKey, sequence: u64) -> Arc<Answer> {
        Arc::new(Answer {
            principal,
            operation,
            request_id,
            parameters_hash: [0; 32],
            reply: Reply::Done,
            remembered_at: Timestamp(0),
            sequence,
        })
    }

    /// Inserts or removes the numbered requests, and compares every result with that of an ordered map.
    fn compare_with_ordered_map<const MASK: u64>(steps: &[(usize, bool)]) {
        let (mut answers, mut expected) = (Answers::<MASK>::default(), BTreeMap::new());
        for (sequence, &(number, inserts)) in (0..).zip(steps) {
            if inserts {
                let row = answer(key(number), sequence);
                let replaced = answers.insert(key(number), Arc::clone(&row));
                assert_eq!(replaced, expected.insert(key(number), row));
            } else {
                assert_eq!(answers.remove(&key(number)), expected.remove(&key(number)));
            }
            assert!(answers.values().eq(expected.values()));
        }
        for key in (0..REQUESTS).map(key) {
            assert_eq!(answers.get(&key), expected.get(&key));
        }
        let mut reloaded = Answers::<MASK>::default();
        for (key, row) in expected {
            assert_ne!(reloaded, answers);
            reloaded.insert(key, row);
        }
        assert_eq!(reloaded, answers);
    }

    proptest! {
        #[test]
        fn answers_act_as_an_ordered_map_despite_collisions(
            steps in proptest::collection::vec((0..REQUESTS, any::<bool>()), 0..40),
        ) {
            compare_with_ordered_map::<0>(&steps);
            compare_with_ordered_map::<3>(&steps);
            compare_with_ordered_map::<{ u64::MAX }>(&steps);
        }
    }
}
