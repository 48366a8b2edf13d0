//! ListWrappingKeys: metadata of the keys that wrap key material at rest.

use crate::call::AdminCall;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;

impl AdminCall {
    /// Lists the region's wrapping keys, with the number of secrets that each one wraps.
    pub(crate) async fn list_wrapping_keys(
        &self,
        _: v1::ListWrappingKeysRequest,
    ) -> Result<v1::ListWrappingKeysResponse, OperationError> {
        let view = self.view().await?;
        let state = &view.state;
        let current = state.region().map(|region| region.wrapping_key);
        let wrapping_keys = state
            .wrapping_keys()
            .map(|row| v1::WrappingKey {
                id: row.id.to_string(),
                state: status(row.retired, current == Some(row.id)).to_owned(),
                root_key_id: kms_crypto::wrap::RootKeyId(row.root_key_id).to_string(),
                reference_count: state.secrets_wrapped_by(row.id),
            })
            .collect();
        Ok(v1::ListWrappingKeysResponse { wrapping_keys })
    }
}

const fn status(retired: bool, current: bool) -> &'static str {
    match (retired, current) {
        (true, _) => "Retired",
        (false, true) => "Current",
        (false, false) => "Retiring",
    }
}
