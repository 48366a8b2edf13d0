//! The ImportKeyMaterial operation.

use kms_crypto::import::ImportKeyPair;
use kms_crypto::{KeyMaterial, MaterialName};
use kms_domain::limits::{CIPHERTEXT_BYTES_MAX, IMPORTED_MATERIAL_VALIDITY_DAYS_MAX};
use kms_domain::model::command::{ImportKeyMaterial, NewMaterial};
use kms_domain::model::key::Key;
use kms_domain::model::rows::ImportParameters;
use kms_domain::rules::validation::check_material_description;
use kms_domain::vocabulary::{ImportTokenId, ImportType, KeySpec, MaterialId, Timestamp};
use kms_domain::{Command, KmsError, Reply, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::{AuthorizedKey, Authorizer};
use kms_service::change::AuthorizedChange;
use kms_service::validation::{KeyForms, blob_within, constraint, one_of};
use kms_service::{Call, Service};
use prost::Message;
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// The parsed request parameters.
struct ImportOptions {
    expires: Option<Timestamp>,
    import_type: Option<ImportType>,
    description: Option<String>,
    material_id: Option<MaterialId>,
    /// Distinguishes a retry of this request from another request that uses the same import token.
    request_sha256: [u8; 32],
}

impl ImportOptions {
    /// Checks that the key state allows an import and that the key spec supports the given parameters.
    fn check(&self, key: &AuthorizedKey) -> Result<(), KmsError> {
        key.state().check_imports_here(key.row(), key.arn())?;
        key.check_state()?;
        symmetric_only("ImportType", self.import_type.is_some(), key)?;
        symmetric_only("KeyMaterialDescription", self.description.is_some(), key)?;
        symmetric_only("KeyMaterialId", self.material_id.is_some(), key)
    }
}

/// Imports a key's first material, re-imports existing material, or imports material for the next
/// rotation.
pub(crate) async fn import_key_material(
    service: &Service,
    call: &Call,
    request: v1::ImportKeyMaterialRequest,
) -> Result<v1::ImportKeyMaterialResponse, OperationError> {
    blob_within("importToken", &request.import_token, 1, CIPHERTEXT_BYTES_MAX)?;
    blob_within(
        "encryptedKeyMaterial",
        &request.encrypted_key_material,
        1,
        CIPHERTEXT_BYTES_MAX,
    )?;
    let options = parse_import(service, &request)?;
    let authorize = |authorizer: &Authorizer<'_>| authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn);

    // Unwrapping and validating the material is expensive, especially for RSA. Do it once, after
    // authorization and outside the retry loop.
    let found = service
        .read(call, |authorizer| {
            let key = authorize(authorizer)?;
            options.check(&key)?;
            let row = parameters_of(service, &key, &request.import_token, &options)?;
            let pair = service.keyring.unwrap_import_key(key.state(), &row)?;
            Ok((key.row().spec, pair, row))
        })
        .await?;
    let material = unwrap_import(service, call, found, &request.encrypted_key_material).await?;

    let changed = service
        .change(call, &request, authorize, |key| {
            options.check(key)?;
            let row = parameters_of(service, key, &request.import_token, &options)?;
            decide_import(service, key, row.id, &material, &options)
        })
        .await?;

    let key = &changed.allowed;
    let Reply::KeyMaterialImported { material_id } = changed.reply else {
        let text = "unexpected reply to ImportKeyMaterial";
        return Err(KmsError::Internal(text.into()).into());
    };
    Ok(v1::ImportKeyMaterialResponse {
        key_id: key.arn().to_string(),
        key_material_id: visible_material_id(key, material_id),
    })
}

fn parse_import(
    service: &Service,
    request: &v1::ImportKeyMaterialRequest,
) -> Result<ImportOptions, KmsError> {
    let import_type = request
        .import_type
        .as_deref()
        .map(|text| one_of("importType", text, ImportType::ALL, ImportType::as_str))
        .transpose()?;
    let material_id = material_id(request.key_material_id.as_deref())?;
    if import_type == Some(ImportType::New) && material_id.is_some() {
        return Err(KmsError::Validation(
            "You cannot specify a KeyMaterialId with the ImportType NEW_KEY_MATERIAL.".into(),
        ));
    }
    if let Some(description) = &request.key_material_description {
        check_material_description(description)?;
    }
    Ok(ImportOptions {
        request_sha256: Sha256::digest(request.encode_to_vec()).into(),
        expires: expiry(
            request.expiration_model.as_deref(),
            request.valid_to.as_ref(),
            service.clock.now(),
        )?,
        import_type,
        description: request.key_material_description.clone(),
        material_id,
    })
}

/// Verifies an import token and returns its stored parameters. Fails if the token has expired, its
/// parameters were deleted, or a different request has used it.
fn parameters_of(
    service: &Service,
    key: &AuthorizedKey,
    token: &[u8],
    options: &ImportOptions,
) -> Result<Arc<ImportParameters>, OperationError> {
    let state = key.state();
    let region = state.region().ok_or(KmsError::InvalidImportToken)?;
    let token = service.import_tokens()?.verify(region, &key.name(), token)?;
    if token.expires <= service.clock.now() {
        return Err(KmsError::ExpiredImportToken.into());
    }
    let row = state.import_parameters(&key.name(), &token.id);
    let row = row.ok_or(KmsError::InvalidImportToken)?;
    let used = row.used.as_ref();
    if used.is_some_and(|used| used.request_sha256 != options.request_sha256) {
        return Err(KmsError::InvalidImportToken.into());
    }
    Ok(Arc::clone(row))
}

async fn unwrap_import(
    service: &Service,
    call: &Call,
    (spec, pair, row): (KeySpec, ImportKeyPair, Arc<ImportParameters>),
    encrypted: &[u8],
) -> Result<KeyMaterial, OperationError> {
    let encrypted = encrypted.to_vec();
    let unwrap = move || {
        let bytes = pair.unwrap(row.algorithm, &encrypted)?;
        KeyMaterial::import(spec, &bytes)
    };
    Ok(service.rsa.run(call, unwrap).await??)
}

fn decide_import(
    service: &Service,
    key: &AuthorizedKey,
    token: ImportTokenId,
    material: &KeyMaterial,
    options: &ImportOptions,
) -> Result<AuthorizedChange, OperationError> {
    let state = key.state();
    let row = key.row();

    check_previous_public_key(key, material)?;
    let matched = find_matching_material(service, state, row, material, options.material_id)?;
    if options.material_id.is_some() && options.material_id != matched {
        return Err(KmsError::IncorrectKeyMaterial(
            "The key material does not match the specified KeyMaterialId.".into(),
        )
        .into());
    }

    let material_id = matched.unwrap_or_else(|| new_material_id(service, row, material));
    let name = material_name(row, material_id);
    let wrapped = service
        .keyring
        .wrap_material(state, key.name(), material_id, row.origin, material)?;
    let commitment = service
        .keyring
        .wrap_commitment(state, row, material_id, &material.commitment(&name))?;

    let nothing_imported = state.materials_of(key.name(), 0).next().is_none();
    let default = if nothing_imported {
        ImportType::New
    } else {
        ImportType::Existing
    };
    let wrapping_key = wrapped.wrapping_key;
    let command = ImportKeyMaterial {
        key: key.name(),
        token,
        request_sha256: options.request_sha256,
        import_type: options.import_type.unwrap_or(default),
        matched,
        material: NewMaterial { material_id, wrapped },
        commitment,
        expires: options.expires,
        description: options.description.clone(),
    };
    let decided = key.to_change(Command::ImportKeyMaterial(Box::new(command)));
    Ok(decided.wrapped_under(wrapping_key))
}

/// The id of material that the key does not have yet.
fn new_material_id(service: &Service, key: &Key, material: &KeyMaterial) -> MaterialId {
    match material.as_symmetric() {
        Some(symmetric) if key.derives_material_ids() => {
            symmetric.derive_id(&key.name.account, &key.name.key_id)
        }
        _ => MaterialId(service.keyring.random_bytes()),
    }
}

/// Checks that an adopted key gets the private key that it had in the previous KMS, if its public key is known. The
/// first import is final, so another key would invalidate the old signatures and ciphertexts for good.
fn check_previous_public_key(key: &AuthorizedKey, material: &KeyMaterial) -> Result<(), KmsError> {
    let Some(expected) = key
        .state()
        .adoption(&key.name())
        .and_then(|row| row.public_key_sha256)
    else {
        return Ok(());
    };

    let actual: [u8; 32] = Sha256::digest(material.public_key_der().unwrap_or_default()).into();
    if actual == expected {
        return Ok(());
    }
    Err(KmsError::IncorrectKeyMaterial(format!(
        "The private key in the request does not match the public key that {} had in the previous KMS.",
        key.arn()
    )))
}

/// Finds the key's existing material with the same bytes, by comparing commitments.
///
/// There are two if both sides of a failover have imported them as new material with random ids. The result is then the `named` one, or
/// else one whose bytes are missing here.
fn find_matching_material(
    service: &Service,
    state: &State,
    key: &Key,
    material: &KeyMaterial,
    named: Option<MaterialId>,
) -> Result<Option<MaterialId>, OperationError> {
    let mut rows: Vec<_> = state.materials_of(key.name, 0).collect();
    rows.sort_by_key(|row| (Some(row.material_id) != named, row.wrapped.is_some()));

    for row in rows {
        let known = service.keyring.unwrap_commitment(state, key, row)?;
        let same = |known: &_| {
            material
                .commitment(&material_name(key, row.material_id))
                .ct_eq(known)
        };
        if known.as_ref().is_some_and(same) {
            return Ok(Some(row.material_id));
        }
    }
    Ok(None)
}

fn material_name(key: &Key, material_id: MaterialId) -> MaterialName {
    MaterialName {
        account: key.name.account,
        key_id: key.name.key_id,
        material_id,
    }
}

/// Parses a `KeyMaterialId` parameter, which is 64 lower-case hex digits.
pub(super) fn material_id(text: Option<&str>) -> Result<Option<MaterialId>, KmsError> {
    text.map(|text| {
        text.parse().map_err(|_| {
            let pattern = "Member must satisfy regular expression pattern: ^[a-f0-9]+$";
            constraint("keyMaterialId", text, pattern)
        })
    })
    .transpose()
}

/// Rejects a parameter that is valid only for symmetric encryption keys, if the key is of another type.
pub(super) fn symmetric_only(member: &str, given: bool, key: &AuthorizedKey) -> Result<(), KmsError> {
    let spec = key.row().spec;
    if !given || spec == KeySpec::SymmetricDefault {
        return Ok(());
    }
    Err(KmsError::UnsupportedOperation(format!(
        "{member} is not supported for keys with KeySpec {spec}."
    )))
}

/// Responses include the material id only for symmetric encryption keys.
pub(super) fn visible_material_id(key: &AuthorizedKey, id: MaterialId) -> Option<String> {
    (key.row().spec == KeySpec::SymmetricDefault).then(|| id.to_string())
}

/// Determines the material's expiry from `ExpirationModel` and `ValidTo`, which must be consistent.
fn expiry(
    model: Option<&str>,
    valid_to: Option<&prost_types::Timestamp>,
    now: Timestamp,
) -> Result<Option<Timestamp>, KmsError> {
    let refused = |text: &str| Err(KmsError::Validation(text.into()));
    match (model, valid_to) {
        (Some("KEY_MATERIAL_DOES_NOT_EXPIRE"), None) => Ok(None),
        (Some("KEY_MATERIAL_DOES_NOT_EXPIRE"), Some(_)) => {
            refused("A ValidTo date cannot be set if the ExpirationModel is KEY_MATERIAL_DOES_NOT_EXPIRE.")
        }
        (None | Some("KEY_MATERIAL_EXPIRES"), None) => {
            refused("A validTo date must be set if the ExpirationModel is KEY_MATERIAL_EXPIRES")
        }
        (None | Some("KEY_MATERIAL_EXPIRES"), Some(valid_to)) => match millis(valid_to) {
            Some(at) if at > now && at <= now.plus_days(IMPORTED_MATERIAL_VALIDITY_DAYS_MAX) => Ok(Some(at)),
            _ => refused("The ValidTo date must be in the future, at most 365 days from now."),
        },
        (Some(other), _) => Err(constraint(
            "expirationModel",
            other,
            "Member must satisfy enum value set: [KEY_MATERIAL_EXPIRES, KEY_MATERIAL_DOES_NOT_EXPIRE]",
        )),
    }
}

/// Converts a protobuf timestamp. Returns `None` if it is negative, malformed or out of range.
fn millis(at: &prost_types::Timestamp) -> Option<Timestamp> {
    let seconds = u64::try_from(at.seconds).ok()?;
    let nanos = u64::try_from(at.nanos)
        .ok()
        .filter(|nanos| *nanos < 1_000_000_000)?;
    Some(Timestamp(
        seconds.checked_mul(1_000)?.checked_add(nanos / 1_000_000)?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_700_000_000_000);

    fn at(seconds: i64) -> prost_types::Timestamp {
        prost_types::Timestamp { seconds, nanos: 0 }
    }

    #[test]
    fn valid_to_and_the_expiration_model_must_agree() {
        let tomorrow = at(1_700_086_400);
        let expires = Some(Timestamp(1_700_086_400_000));
        assert_eq!(expiry(None, Some(&tomorrow), NOW), Ok(expires));
        assert_eq!(
            expiry(Some("KEY_MATERIAL_EXPIRES"), Some(&tomorrow), NOW),
            Ok(expires)
        );
        assert_eq!(expiry(Some("KEY_MATERIAL_DOES_NOT_EXPIRE"), None, NOW), Ok(None));
        for (model, valid_to) in [
            (None, None),
            (Some("KEY_MATERIAL_EXPIRES"), None),
            (Some("KEY_MATERIAL_DOES_NOT_EXPIRE"), Some(&tomorrow)),
            (Some("SOMETIMES"), Some(&tomorrow)),
        ] {
            let refused = expiry(model, valid_to, NOW);
            assert!(matches!(refused, Err(KmsError::Validation(_))), "{refused:?}");
        }
    }

    #[test]
    fn valid_to_must_be_in_the_future_and_within_a_year() {
        let last = 1_700_000_000 + 365 * 86_400;
        assert!(expiry(None, Some(&at(last)), NOW).is_ok());
        for refused in [0, -1, i64::MIN, i64::MAX, 1_700_000_000, last + 1] {
            assert!(expiry(None, Some(&at(refused)), NOW).is_err(), "{refused}");
        }
    }

    #[test]
    fn key_material_id_is_64_lower_case_hex_digits() {
        assert_eq!(material_id(None), Ok(None));
        assert_eq!(
            material_id(Some(&"a".repeat(64))),
            Ok(Some(MaterialId([0xaa; 32])))
        );
        for refused in ["", "a", &"A".repeat(64), &"g".repeat(64), &"a".repeat(66)] {
            assert!(material_id(Some(refused)).is_err(), "{refused}");
        }
    }
}
