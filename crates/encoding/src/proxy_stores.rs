//! The encoding of proxy stores.

use kms_domain::model::proxy_store::{OfferedKey, ProxyCredential, ProxyStore};
use kms_proto::internal::state::v1 as pb;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages};

messages! {
    ProxyStore => ProxyStoreRow { name, account, path_prefix, aws_region, creation_date, keys, credentials };
    OfferedKey => OfferedKey { key_id, encrypt, decrypt };
    ProxyCredential => ProxyCredential { access_key_id, secret, creation_date };
}
