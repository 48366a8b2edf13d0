//! Looks up proxy stores. A region has few of them, so they need no index.

use super::State;
use crate::KmsError;
use crate::model::key::KeyName;
use crate::model::proxy_store::{PROXY_STORE_NAME_CHARS_MAX, ProxyStore};
use std::sync::Arc;

impl State {
    /// All proxy stores, sorted by name.
    pub fn proxy_stores(&self) -> impl ExactSizeIterator<Item = &Arc<ProxyStore>> {
        self.proxy_stores.values()
    }

    /// The proxy store with this name.
    ///
    /// # Errors
    /// [`KmsError::NotFound`].
    pub fn existing_proxy_store(&self, name: &str) -> Result<&Arc<ProxyStore>, KmsError> {
        self.proxy_stores.get(name).ok_or_else(|| {
            let name: String = name.chars().take(PROXY_STORE_NAME_CHARS_MAX).collect();
            KmsError::NotFound(format!("this region has no proxy store named {name:?}"))
        })
    }

    /// The proxy store with this path prefix.
    pub fn proxy_store_at(&self, path_prefix: &[u8; 16]) -> Option<&Arc<ProxyStore>> {
        self.proxy_stores()
            .find(|store| store.path_prefix == *path_prefix)
    }

    /// Whether any proxy store offers the key.
    pub fn is_offered(&self, key: &KeyName) -> bool {
        self.proxy_stores()
            .any(|store| store.account == key.account && store.offer(key.key_id).is_some())
    }
}
