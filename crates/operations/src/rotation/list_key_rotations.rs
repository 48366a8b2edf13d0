//! The ListKeyRotations operation.

use kms_domain::model::key::{Key, Material, RotationKind};
use kms_domain::multi_region::rotation_blocked_by;
use kms_domain::vocabulary::KeySpec;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::AuthorizedKey;
use kms_service::metadata::{expiration_model, timestamp};
use kms_service::page::Listing;
use kms_service::validation::{KeyForms, constraint};
use kms_service::{Call, Service};

/// Lists a key's rotations, oldest first. ALL_KEY_MATERIAL also includes the first and any pending
/// material.
pub(crate) async fn list_key_rotations(
    service: &Service,
    call: &Call,
    request: v1::ListKeyRotationsRequest,
) -> Result<v1::ListKeyRotationsResponse, OperationError> {
    let all = match request.include_key_material.as_deref() {
        None | Some("ROTATIONS_ONLY") => false,
        Some("ALL_KEY_MATERIAL") => true,
        Some(other) => {
            let set = "Member must satisfy enum value set: [ALL_KEY_MATERIAL, ROTATIONS_ONLY]";
            return Err(constraint("includeKeyMaterial", other, set).into());
        }
    };

    let listing = Listing::new("ListKeyRotations", call.account(), request.limit, 100, 1_000)?;
    let after: Option<u64> = service.position(&listing, request.marker.as_deref())?;
    let from = after.map_or(0, |sequence| sequence.saturating_add(1));

    service
        .read(call, |authorizer| {
            let key = authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn)?;
            key.check_state()?;
            if key.row().spec != KeySpec::SymmetricDefault {
                // AWS KMS returns this error without a message for key specs that do not support rotation.
                return Err(KmsError::UnsupportedOperation(String::new()).into());
            }

            let page = service.page(
                &listing,
                key.state()
                    .materials_of(key.name(), from)
                    .filter(|m| all || m.rotation_date.is_some()),
                |material| material.sequence.to_string(),
                |material| entry(&key, material),
            )?;
            Ok(v1::ListKeyRotationsResponse {
                truncated: page.next_marker.is_some(),
                rotations: page.entries,
                next_marker: page.next_marker,
            })
        })
        .await
}

fn entry(key: &AuthorizedKey, material: &Material) -> v1::RotationsListEntry {
    let material_state = material_state(key.state(), key.row(), material);
    let kind = material.rotation_kind.map(|kind| match kind {
        RotationKind::Automatic => "AUTOMATIC",
        RotationKind::OnDemand => "ON_DEMAND",
    });
    let imported = material.imported.as_ref();
    let here = material.wrapped.is_some();
    let expires = if here {
        imported.map(|imported| imported.expires)
    } else {
        None
    };
    v1::RotationsListEntry {
        key_id: key.arn().to_string(),
        key_material_id: Some(material.material_id.to_string()),
        key_material_description: imported
            .map(|imported| imported.description.clone())
            .filter(|description| !description.is_empty()),
        import_state: imported.map(|_| if here { "IMPORTED" } else { "PENDING_IMPORT" }.to_owned()),
        key_material_state: Some(material_state.to_owned()),
        expiration_model: expires.map(|at| expiration_model(at).to_owned()),
        valid_to: expires.flatten().map(timestamp),
        rotation_date: material.rotation_date.map(timestamp),
        rotation_type: kind.map(str::to_owned),
    }
}

/// The `KeyMaterialState` of a material. Only the CURRENT material encrypts.
fn material_state(state: &State, key: &Key, material: &Material) -> &'static str {
    let id = Some(material.material_id);
    if key.current_material == id {
        return "CURRENT";
    }
    if key.imported_pending() == id {
        // Material whose bytes are not in this region is not ready. A replica knows only its own import
        // status.
        let here = material.wrapped.is_some() || key.multi_region.is_none();
        return if here && rotation_blocked_by(state, &key.name).is_empty() {
            "PENDING_ROTATION"
        } else {
            "PENDING_MULTI_REGION_IMPORT_AND_ROTATION"
        };
    }
    match &key.rotation.pending {
        Some(pending) if Some(pending.material_id) == id => "PENDING_ROTATION",
        _ => "NON_CURRENT",
    }
}
