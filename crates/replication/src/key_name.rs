//! Converts key names to and from their form in replication messages.

use kms_domain::model::key::KeyName;
use kms_proto::internal::replication::v1 as pb;

/// Converts a key name to its message form.
pub(crate) fn encode_key_name(key: &KeyName) -> pb::KeyName {
    pb::KeyName {
        account: key.account.to_string(),
        key_id: key.key_id.to_string(),
    }
}

/// Parses a key name from a message. `None` if it is absent or invalid.
pub(crate) fn decode_key_name(name: Option<&pb::KeyName>) -> Option<KeyName> {
    let name = name?;
    Some(KeyName {
        account: name.account.parse().ok()?,
        key_id: name.key_id.parse().ok()?,
    })
}
