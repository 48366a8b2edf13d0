//! Keeps key material out of use until the backup store or another region has it, if the region requires that.

use crate::Service;
use crate::confirmation::wait_limit;
use crate::usable_key::CheckedKey;
use kms_domain::KmsError;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{KeyStoreException, MaterialId};
use tokio::time::{Instant, timeout};

impl CheckedKey {
    /// Returns the id of the material with which the key encrypts or signs.
    pub fn material_in_use(&self) -> Result<MaterialId, KmsError> {
        let current = self.row().current_material;
        let current = current.ok_or_else(|| KmsError::KeyUnavailable(self.arn().clone()))?;
        self.state().durable_material(self.name(), current).ok_or_else(|| {
            let text = format!(
                "{} cannot be used until its new key material is in the region's backup store. Try again; if \
                 this lasts, an operator must check the backup store.",
                self.arn()
            );
            KmsError::KeyStore(KeyStoreException::KeyUnavailable, text)
        })
    }
}

impl Service {
    /// Waits a limited time until the key's new material can be used, so that the caller's next request
    /// succeeds. A timeout is not an error, because the change is committed.
    pub async fn await_backup(&self, key: KeyName, deadline: Instant) {
        let mut views = self.node.watch_views();
        let released = views.wait_for(|view| !view.state.awaits_backup(key));
        drop(timeout(wait_limit(deadline).0, released).await);
    }
}
