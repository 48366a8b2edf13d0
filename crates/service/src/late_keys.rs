//! Keeps RSA keys that were ready only after their call had timed out. The next call for the same spec, which
//! is usually the retry, receives the key immediately.

use crate::call::Call;
use crate::work_pool::WorkPool;
use kms_crypto::CryptoError;
use kms_platform::errors::OperationError;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// At most one key of each spec. No caller has ever received these keys.
pub struct LateKeys<Spec, Key>(Arc<Mutex<BTreeMap<Spec, Key>>>);

impl<Spec, Key> Default for LateKeys<Spec, Key> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<Spec, Key> Clone for LateKeys<Spec, Key> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<Spec: Ord + Copy + Send + 'static, Key: Send + 'static> LateKeys<Spec, Key> {
    /// Returns the kept key of this spec, or generates one in `pool`.
    pub async fn take_or_generate(
        &self,
        call: &Call,
        pool: &WorkPool,
        spec: Spec,
        generate: impl FnOnce() -> Result<Key, CryptoError> + Send + 'static,
    ) -> Result<Key, OperationError> {
        if let Some(late) = self.take(spec) {
            return Ok(late);
        }
        // A retry may wait in the queue while the key of its first attempt is finished.
        let keys = self.clone();
        let work = move || keys.take(spec).map_or_else(generate, Ok);
        let keys = self.clone();
        let keep = move |late: Result<Key, CryptoError>| {
            if let Ok(late) = late {
                keys.keep(spec, late);
            }
        };
        Ok(pool.run_or_keep(call, work, keep).await??)
    }

    /// Keeps a key for the next caller, unless one of this spec is already kept.
    pub(crate) fn keep(&self, spec: Spec, key: Key) {
        self.lock().entry(spec).or_insert(key);
    }

    /// Whether a key of this spec is kept.
    pub fn contains(&self, spec: Spec) -> bool {
        self.lock().contains_key(&spec)
    }

    fn take(&self, spec: Spec) -> Option<Key> {
        self.lock().remove(&spec)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Spec, Key>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{
        LONG_WAIT, {self},
    };
    use crate::work_pool::{GENERATION, SPARE_GENERATION};
    use kms_domain::Operation;
    use std::sync::mpsc;
    use std::time::Duration;

    /// Starts to generate the key "first" for a caller that then gives up. The generation finishes when the
    /// returned sender sends.
    async fn abandon_generation(keys: &LateKeys<(), &'static str>, pool: &WorkPool) -> mpsc::Sender<()> {
        let (finish, may_finish) = mpsc::channel();
        let (started, has_started) = tokio::sync::oneshot::channel();
        let call = testing::call(Operation::CreateKey, LONG_WAIT);
        let slowly = move || {
            started.send(()).unwrap();
            may_finish.recv().unwrap();
            Ok("first")
        };
        tokio::select! {
            _ = keys.take_or_generate(&call, pool, (), slowly) => panic!("it cannot finish yet"),
            _ = has_started => {}
        }
        finish
    }

    #[tokio::test]
    async fn late_key_goes_to_the_next_caller() {
        let (keys, pool) = (LateKeys::default(), WorkPool::new(GENERATION));
        abandon_generation(&keys, &pool).await.send(()).unwrap();
        let kept = async {
            while !keys.contains(()) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(LONG_WAIT, kept)
            .await
            .expect("the late key is kept");
        let call = testing::call(Operation::CreateKey, LONG_WAIT);
        let key = keys.take_or_generate(&call, &pool, (), || Ok("second")).await;
        assert_eq!(key, Ok("first"));
        assert!(!keys.contains(()), "nobody else gets it");
    }

    #[tokio::test]
    async fn a_queued_retry_receives_the_key_of_its_first_attempt() {
        // This pool has one thread on every machine.
        let (keys, pool) = (LateKeys::default(), WorkPool::new(SPARE_GENERATION));
        let finish = abandon_generation(&keys, &pool).await;
        let call = testing::call(Operation::CreateKey, LONG_WAIT);
        let retry = keys.take_or_generate(&call, &pool, (), || Ok("second"));
        let (key, ()) = tokio::join!(biased; retry, async { finish.send(()).unwrap() });
        assert_eq!(key, Ok("first"));
    }
}
