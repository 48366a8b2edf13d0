//! The reply to a successful command.

use super::council::BallotResponse;
use crate::model::multi_region::{AcceptOutcome, GrantOutcome, IdentityOutcome, RecordStamp};
use crate::vocabulary::{AccessKeyId, GrantId, KeyId, KeyStoreId, MaterialId, Timestamp};

/// The results that only apply can determine. The server reads the rest of a response from the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The command succeeded and has no result.
    Done,
    /// The result of CreateKey.
    KeyCreated {
        /// The new key.
        key_id: KeyId,
    },
    /// The result of ScheduleKeyDeletion.
    DeletionScheduled {
        /// The deletion date that the caller sees. `None` while replicas remain.
        deletion_date: Option<Timestamp>,
    },
    /// The result of ImportKeyMaterial.
    KeyMaterialImported {
        /// The id of the imported material.
        material_id: MaterialId,
    },
    /// The result of DeleteImportedKeyMaterial, even if there was nothing to delete.
    KeyMaterialDeleted {
        /// The deleted material. `None` if the request named none and the key never had any.
        material_id: Option<MaterialId>,
    },
    /// The result of CreateAccessKey. It omits the secret, because replies are cached in the state.
    AccessKeyCreated {
        /// The new access key.
        id: AccessKeyId,
    },
    /// The result of CreateGrant.
    GrantCreated {
        /// The new grant, or the identical one that already existed.
        id: GrantId,
    },
    /// What this region did with a shipment about grants.
    GrantAccepted(GrantOutcome),
    /// The result of CreateCustomKeyStore.
    KeyStoreCreated {
        /// The new key store.
        id: KeyStoreId,
    },
    /// The outcome of a shipment about an identity.
    IdentityAccepted(IdentityOutcome),
    /// The outcome of a shipment about a key.
    RecordAccepted(AcceptOutcome),
    /// A receipt was recorded.
    AcknowledgementRecorded {
        /// Whether the outbox entry is gone, so that this record need not be sent to the peer again.
        settled: bool,
    },
    /// The record's stamp after a change to a key's shared state.
    SharedChanged(RecordStamp),
    /// This region's response to a proposer in the council.
    Council(BallotResponse),
    /// The result of a Pulse.
    Pulsed {
        /// Log time after the Pulse.
        log_time: Timestamp,
    },
}
