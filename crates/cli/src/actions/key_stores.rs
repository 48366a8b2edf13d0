//! Finds a custom key store by its id or name.

use kms_proto::kms::v1::{CustomKeyStoresListEntry, DescribeCustomKeyStoresRequest};

use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::Session;

/// Whether `text` has the form of a key store's id. Any other text is a name.
pub(crate) fn is_id(text: &str) -> bool {
    let digits = text.strip_prefix("cks-");
    digits.is_some_and(|digits| digits.len() == 17 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

/// Describes the key store with this id or name.
pub(crate) async fn describe(
    connection: &Connection,
    key_store: &str,
) -> Result<CustomKeyStoresListEntry, Failure> {
    let request = DescribeCustomKeyStoresRequest {
        custom_key_store_id: is_id(key_store).then(|| key_store.to_owned()),
        custom_key_store_name: (!is_id(key_store)).then(|| key_store.to_owned()),
        ..Default::default()
    };
    let mut stores = connection.call(request).await?.custom_key_stores;
    stores.pop().ok_or(Failure::Incomplete("CustomKeyStores"))
}

/// Returns the id of the key store with this id or name. Only a name needs a request.
pub(crate) async fn id_of(connection: &Connection, key_store: &str) -> Result<String, Failure> {
    if is_id(key_store) {
        Ok(key_store.to_owned())
    } else {
        Ok(describe(connection, key_store).await?.custom_key_store_id)
    }
}

/// Like [`id_of`], for an option of another command.
pub(crate) async fn optional_id_of(
    session: &Session,
    key_store: Option<&str>,
) -> Result<Option<String>, Failure> {
    match key_store {
        Some(key_store) => id_of(&session.kms()?, key_store).await.map(Some),
        None => Ok(None),
    }
}
