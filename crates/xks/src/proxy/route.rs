//! The paths of the proxy: `/PREFIX/kms/xks/v1/health` and `/PREFIX/kms/xks/v1/keys/ID/OPERATION`.

use http::Uri;

use super::Rejection;
use crate::ErrorName;
use crate::limits::{PATH_SUFFIX, is_key_id};
use crate::messages::Operation;

/// The random bytes that identify a store. A path has them as lower-case hexadecimal digits.
pub type PathPrefix = [u8; 16];

/// Returns a store's `XksProxyUriPath`.
pub fn uri_path(prefix: &PathPrefix) -> String {
    format!("/{}{PATH_SUFFIX}", base16ct::lower::encode_string(prefix))
}

/// The store, operation and key that a request's path names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route<'a> {
    /// The store.
    pub prefix: PathPrefix,
    /// The operation.
    pub operation: Operation,
    /// The external key id. Empty for GetHealthStatus.
    pub key_id: &'a str,
}

impl<'a> Route<'a> {
    /// Parses a request's target. Each route has one spelling: nothing is decoded or normalized.
    ///
    /// # Errors
    /// InvalidUriPathException.
    pub fn parse(uri: &'a Uri) -> Result<Self, Rejection> {
        let route = if uri.query().is_none() {
            Self::from_path(uri.path())
        } else {
            None
        };
        route.ok_or_else(|| {
            Rejection::new(
                ErrorName::InvalidUriPath,
                "the path must be a store's URI path followed by /health or by /keys/ID/ and metadata, encrypt \
                 or decrypt, without a query",
            )
        })
    }

    fn from_path(path: &'a str) -> Option<Self> {
        let mut prefix = PathPrefix::default();
        let (digits, rest) = path.strip_prefix('/')?.split_at_checked(2 * prefix.len())?;
        base16ct::lower::decode(digits, &mut prefix).ok()?;
        let (operation, key_id) = match rest.strip_prefix(PATH_SUFFIX)? {
            "/health" => (Operation::GetHealthStatus, ""),
            rest => {
                let (key_id, segment) = rest.strip_prefix("/keys/")?.split_once('/')?;
                let mut operations =
                    [Operation::GetKeyMetadata, Operation::Encrypt, Operation::Decrypt].into_iter();
                let operation = operations.find(|operation| operation.path_segment() == segment)?;
                (operation, is_key_id(key_id).then_some(key_id)?)
            }
        };
        Some(Self {
            prefix,
            operation,
            key_id,
        })
    }
}
