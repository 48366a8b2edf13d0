//! Basic value types, such as ids, ARNs and algorithm names. They are validated on construction.

pub mod access_key_id;
pub mod algorithms;
pub mod alias;
pub mod arn;
mod base32;
pub mod context;
pub mod epoch;
pub mod grant_operation;
pub mod iam_id;
pub mod ids;
pub mod import;
pub mod key_store;
pub mod kmip;
mod names;
pub mod operation;
pub mod principal;
pub mod region;
pub mod region_map;
pub mod region_set;
pub mod spec;
pub mod tags;
pub mod time;

pub use access_key_id::AccessKeyId;
pub use algorithms::{
    DataKeyPairSpec, EncapsulationAlgorithm, EncryptionAlgorithm, KeyAgreementAlgorithm, MacAlgorithm,
    MessageType, SigningAlgorithm, WrappingAlgorithm, WrappingKeySpec,
};
pub use alias::AliasName;
pub use arn::{AliasArn, KeyArn, KeyReference};
pub use context::EncryptionContext;
pub use epoch::{Epoch, first_counter};
pub use grant_operation::GrantOperation;
pub use iam_id::{IamId, IamKind};
pub use ids::{
    AccountId, GrantId, HpkeKeyId, ImportTokenId, Incarnation, KeyId, MaterialId, NodeId, StoreId,
    WrappingKeyId,
};
pub use import::ImportType;
pub use key_store::{ConnectionErrorCode, ConnectionState, KeyStoreException, KeyStoreId, KeyStoreType};
pub use kmip::{KmipObjectType, KmipOperation, KmipScope, KmipState};
pub use operation::Operation;
pub use principal::Principal;
pub use region::RegionName;
pub use region_map::RegionMap;
pub use region_set::RegionSet;
pub use spec::{KeyOrigin, KeySpec, KeyUsage};
pub use time::Timestamp;

/// The error for a string that cannot be parsed as the requested type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Malformed {
    /// What is wrong. It never quotes the input.
    pub reason: &'static str,
}

pub(crate) const fn malformed(reason: &'static str) -> Malformed {
    Malformed { reason }
}
