//! Random KMIP objects and commands.

use kms_domain::model::kmip::{
    ChangeKmipObject, CreateKmipObject, DisableKmipCopy, KmipAttribute, KmipContent, KmipCopy, KmipDevice,
    KmipObject, KmipRevocation, ReplicateKmipObject, ReportedKmipState,
};
use kms_domain::model::kmip_regions::{
    AccountScope, KmipCoverage, KmipRegion, KmipReservation, RecordKmipCoverage, ReserveKmipChange,
};
use kms_domain::vocabulary::{KmipObjectType, KmipScope, KmipState};

use super::sample::{Sample, Source, sampled};

sampled! {
    KmipCopy { object, copies_needed, reported }
    ReportedKmipState { stamp, state, recorded_state }
    DisableKmipCopy { key, stamp, state }
    KmipObject {
        scope, content, regions, state, last_change_date, activation_date, deactivation_date,
        compromise_date, destroy_date, revocation, attributes, identifier, replaces, is_disabled,
    }
    KmipContent { object_type, data_type, key_format, length_bytes, is_generated }
    KmipRevocation { code, message, occurrence_date }
    KmipAttribute { name, index, value, object_name }
    KmipDevice { fingerprint, scope }
    CreateKmipObject { name, object, incarnation, material }
    ChangeKmipObject { key, revision, object }
    ReplicateKmipObject { key, region, incarnation }
    KmipRegion { region, incarnation, coverage, reservations }
    KmipCoverage { log_index, copies, holders, exceptions }
    AccountScope { account, scope }
    KmipReservation { key, scope, revision, labels, has_too_few_copies, at }
    RecordKmipCoverage { region, incarnation, coverage, sent_at, has_shipped_all }
    ReserveKmipChange { region, incarnation, reservation }
}

impl Sample for KmipScope {
    fn sample(source: &mut Source) -> Self {
        format!("scope-{}", source.next()).parse().unwrap()
    }
}

impl Sample for KmipState {
    fn sample(source: &mut Source) -> Self {
        source.one_of(Self::ALL)
    }
}

impl Sample for KmipObjectType {
    fn sample(source: &mut Source) -> Self {
        source.one_of(Self::ALL)
    }
}

impl Sample for std::collections::BTreeSet<AccountScope> {
    fn sample(source: &mut Source) -> Self {
        source.draw::<Vec<_>>().into_iter().collect()
    }
}
