//! RSA pairs that wrap key material for import. One pair of each requested spec is generated in advance, so
//! that the next caller does not wait.

use crate::call::Call;
use crate::late_keys::LateKeys;
use crate::work_pool::{SPARE_GENERATION, WorkPool};
use kms_crypto::import::ImportKeyPair;
use kms_domain::vocabulary::WrappingKeySpec;
use kms_platform::errors::OperationError;

/// Pairs that no caller has received yet.
pub struct SparePairs {
    spares: LateKeys<WrappingKeySpec, ImportKeyPair>,
    /// Separate from the callers' pool, so that no caller waits behind a low-priority thread.
    background: WorkPool,
}

impl Default for SparePairs {
    fn default() -> Self {
        Self {
            spares: LateKeys::default(),
            background: WorkPool::new(SPARE_GENERATION),
        }
    }
}

impl SparePairs {
    /// Returns the spare pair, or generates one in `pool`, and starts to generate the next spare.
    ///
    /// # Errors
    /// Those of the pool, when there is no spare; when the cryptographic library fails.
    pub async fn take(
        &self,
        call: &Call,
        pool: &WorkPool,
        spec: WrappingKeySpec,
    ) -> Result<ImportKeyPair, OperationError> {
        let generate = move || ImportKeyPair::generate(spec);
        let pair = self.spares.take_or_generate(call, pool, spec, generate).await?;
        let spares = self.spares.clone();
        // With a full queue, the next caller generates its own pair.
        let _ = self.background.try_enqueue(Box::new(move || {
            if spares.contains(spec) {
                return;
            }
            match generate() {
                Ok(pair) => spares.keep(spec, pair),
                Err(error) => tracing::warn!(%error, %spec, "cannot generate a spare key pair for imports"),
            }
        }));
        Ok(pair)
    }
}
