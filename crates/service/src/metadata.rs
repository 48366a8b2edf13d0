//! Builds the KeyMetadata structure that responses contain.

use kms_domain::State;
use kms_domain::key_states::KeyState;
use kms_domain::model::key::{DeletionDeadline, Key};
use kms_domain::model::multi_region::{MultiRegion, Role};
use kms_domain::multi_region::is_protected;
use kms_domain::vocabulary::{AccountId, KeyArn, KeyId, KeyOrigin, KeySpec, RegionName, Timestamp};
use kms_proto::kms::v1;

/// Converts a timestamp to protobuf.
pub fn timestamp(at: Timestamp) -> prost_types::Timestamp {
    prost_types::Timestamp {
        seconds: i64::try_from(at.0 / 1_000).unwrap_or(i64::MAX),
        nanos: i32::try_from(at.0 % 1_000).unwrap_or(0) * 1_000_000,
    }
}

/// Builds the metadata of a key in this region.
pub fn key_metadata(state: &State, key: &Key, arn: &KeyArn) -> v1::KeyMetadata {
    let key_state = state.key_state(key);
    let store = state.key_store_of(key);
    let copies = if key.owner().is_none() {
        key.multi_region.as_ref()
    } else {
        None
    };
    let xks_key_id = key.store.as_ref().and_then(|store| store.xks_key_id.clone());
    let shows_material =
        key.spec == KeySpec::SymmetricDefault && key_state != KeyState::Creating && store.is_none();
    let deletion = key.deletion.as_ref();
    let imported = earliest_import_expiry(state, key);
    let awaits_replicas = deletion.is_some_and(|d| d.deadline == DeletionDeadline::AwaitingReplicas);
    v1::KeyMetadata {
        aws_account_id: arn.account.to_string(),
        key_id: arn.key_id.to_string(),
        arn: arn.to_string(),
        creation_date: Some(timestamp(key.creation_date)),
        enabled: matches!(key_state, KeyState::Enabled | KeyState::Updating),
        description: key.description.clone(),
        key_usage: key.usage.to_string(),
        key_state: key_state.as_str().to_owned(),
        deletion_date: if awaits_replicas {
            None
        } else {
            deletion.and_then(|d| d.shown_date).map(timestamp)
        },
        origin: key.origin.to_string(),
        key_manager: if state.is_service_key(&key.name) {
            "AWS"
        } else {
            "CUSTOMER"
        }
        .to_owned(),
        customer_master_key_spec: legacy_spec_name(key.spec),
        key_spec: key.spec.to_string(),
        encryption_algorithms: names(key.spec.encryption_algorithms(key.usage)),
        signing_algorithms: names(key.spec.signing_algorithms(key.usage)),
        mac_algorithms: names(key.spec.mac_algorithms(key.usage)),
        key_agreement_algorithms: names(key.spec.key_agreement_algorithms(key.usage)),
        encapsulation_algorithms: names(key.spec.encapsulation_algorithms(key.usage)),
        expiration_model: imported.map(|until| expiration_model(until).to_owned()),
        valid_to: imported.flatten().map(timestamp),
        multi_region: Some(copies.is_some()),
        multi_region_configuration: copies.map(|m| configuration(m, arn)),
        outage_protection: None,
        described_by: None,
        partner_copies: partner_copies(key),
        pending_deletion_window_in_days: if awaits_replicas {
            deletion.and_then(|d| i32::try_from(d.pending_window_days).ok())
        } else {
            None
        },
        current_key_material_id: shows_material
            .then(|| key.current_material.map(|id| id.to_string()))
            .flatten(),
        protected: key.multi_region.is_some().then(|| is_protected(state, &key.name)),
        custom_key_store_id: store.map(|store| store.id.to_string()),
        cloud_hsm_cluster_id: store.and_then(|store| Some(store.hsm()?.cluster_id.clone())),
        xks_key_configuration: xks_key_id.map(|id| v1::XksKeyConfiguration { id }),
    }
}

/// Lists the copies of a protected key outside its owner. After a failover, one of them is the primary.
fn partner_copies(key: &Key) -> Option<v1::PartnerCopies> {
    let owner = key.owner()?;
    let copy = key.multi_region.as_deref()?;

    let holders = copy.replicas.keys().chain([&copy.epoch.region]);
    let mut regions: Vec<String> = holders
        .filter(|region| *region != owner)
        .map(ToString::to_string)
        .collect();
    regions.sort();

    (!regions.is_empty()).then_some(v1::PartnerCopies { regions })
}

/// Builds the metadata that ReplicateKey returns for a new replica. It is derived from the primary and has
/// the state Creating.
pub fn replica_metadata(
    primary: &Key,
    primary_arn: &KeyArn,
    region: &RegionName,
    description: &str,
    created: Timestamp,
) -> v1::KeyMetadata {
    let arn = KeyArn {
        region: region.clone(),
        ..primary_arn.clone()
    };
    let configuration = primary
        .multi_region
        .as_ref()
        .map(|m| v1::MultiRegionConfiguration {
            multi_region_key_type: "REPLICA".to_owned(),
            ..configuration(m, primary_arn)
        });
    v1::KeyMetadata {
        aws_account_id: arn.account.to_string(),
        key_id: arn.key_id.to_string(),
        arn: arn.to_string(),
        creation_date: Some(timestamp(created)),
        enabled: false,
        description: description.to_owned(),
        key_usage: primary.usage.to_string(),
        key_state: KeyState::Creating.as_str().to_owned(),
        origin: primary.origin.to_string(),
        key_manager: "CUSTOMER".to_owned(),
        customer_master_key_spec: legacy_spec_name(primary.spec),
        key_spec: primary.spec.to_string(),
        encryption_algorithms: names(primary.spec.encryption_algorithms(primary.usage)),
        signing_algorithms: names(primary.spec.signing_algorithms(primary.usage)),
        mac_algorithms: names(primary.spec.mac_algorithms(primary.usage)),
        key_agreement_algorithms: names(primary.spec.key_agreement_algorithms(primary.usage)),
        encapsulation_algorithms: names(primary.spec.encapsulation_algorithms(primary.usage)),
        multi_region: Some(true),
        multi_region_configuration: configuration,
        ..Default::default()
    }
}

fn configuration(multi_region: &MultiRegion, arn: &KeyArn) -> v1::MultiRegionConfiguration {
    let kind = match multi_region.role {
        Role::Primary => "PRIMARY",
        Role::Replica => "REPLICA",
    };
    let entry = |region: &RegionName| multi_region_key(region, arn.account, arn.key_id);
    v1::MultiRegionConfiguration {
        multi_region_key_type: kind.to_owned(),
        primary_key: Some(entry(&multi_region.epoch.region)),
        replica_keys: multi_region.replicas.keys().map(entry).collect(),
    }
}

fn multi_region_key(region: &RegionName, account: AccountId, key_id: KeyId) -> v1::MultiRegionKey {
    let arn = KeyArn {
        region: region.clone(),
        account,
        key_id,
    };
    v1::MultiRegionKey {
        arn: arn.to_string(),
        region: region.to_string(),
    }
}

/// The earliest expiry among the key's imported materials, excluding one that awaits rotation. Returns `None`
/// if there are no such materials, and `Some(None)` if none of them expires.
fn earliest_import_expiry(state: &State, key: &Key) -> Option<Option<Timestamp>> {
    if key.origin != KeyOrigin::External {
        return None;
    }
    let here = state.materials_of(key.name, 0).filter(|material| {
        material.wrapped.is_some() && Some(material.material_id) != key.imported_pending()
    });
    let ends: Vec<Option<Timestamp>> = here
        .filter_map(|material| material.imported.as_ref())
        .map(|imported| imported.expires)
        .collect();
    (!ends.is_empty()).then(|| ends.into_iter().flatten().min())
}

/// The `ExpirationModel` value for material with this expiry.
pub fn expiration_model(expires: Option<Timestamp>) -> &'static str {
    match expires {
        Some(_) => "KEY_MATERIAL_EXPIRES",
        None => "KEY_MATERIAL_DOES_NOT_EXPIRE",
    }
}

/// Converts enum values to their AWS names.
pub fn names<T: ToString>(values: &[T]) -> Vec<String> {
    values.iter().map(T::to_string).collect()
}

/// The deprecated `CustomerMasterKeySpec` value. It does not exist for Edwards25519 or the post-quantum
/// specs.
pub fn legacy_spec_name(spec: KeySpec) -> Option<String> {
    let newer = matches!(
        spec,
        KeySpec::EccNistEdwards25519
            | KeySpec::MlDsa44
            | KeySpec::MlDsa65
            | KeySpec::MlDsa87
            | KeySpec::MlKem512
            | KeySpec::MlKem768
            | KeySpec::MlKem1024
    );
    (!newer).then(|| spec.to_string())
}
