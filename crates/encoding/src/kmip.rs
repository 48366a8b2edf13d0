//! The encoding of KMIP objects.

use kms_domain::model::kmip::{
    KmipAttribute, KmipContent, KmipCopy, KmipDevice, KmipObject, KmipRevocation, ReportedKmipState,
};
use kms_domain::model::kmip_regions::{AccountScope, KmipCoverage, KmipRegion, KmipReservation};
use kms_proto::internal::state::v1 as pb;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages};

messages! {
    KmipCopy => KmipCopy { object, copies_needed, reported };
    ReportedKmipState => ReportedKmipState { stamp, state, recorded_state };
    KmipObject => KmipObject {
        scope, content, regions, state, last_change_date, activation_date, deactivation_date,
        compromise_date, destroy_date, revocation, attributes, identifier, replaces, is_disabled,
    };
    KmipContent => KmipContent { object_type, data_type, key_format, length_bytes, is_generated };
    KmipRevocation => KmipRevocation { code, message, occurrence_date };
    KmipAttribute => KmipAttribute { name, index, value, object_name };
    KmipDevice => KmipDevice { fingerprint, scope };
    KmipRegion => KmipRegionRow { region, incarnation, coverage, reservations };
    KmipCoverage => KmipCoverage { log_index, copies, holders, exceptions };
    AccountScope => AccountScope { account, scope };
    KmipReservation => KmipReservation { key, scope, revision, labels, has_too_few_copies, at };
}
