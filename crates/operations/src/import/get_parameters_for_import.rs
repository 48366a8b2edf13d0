//! The GetParametersForImport operation.

use kms_crypto::import_token::ImportToken;
use kms_domain::limits::IMPORT_TOKEN_VALIDITY_MS;
use kms_domain::model::rows::ImportParameters;
use kms_domain::vocabulary::{ImportTokenId, KeySpec, WrappingAlgorithm, WrappingKeySpec};
use kms_domain::{Command, KmsError};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::{AuthorizedKey, Authorizer};
use kms_service::change::unique_request_key;
use kms_service::metadata::timestamp;
use kms_service::validation::{KeyForms, one_of};
use kms_service::{Call, Service};
use sha2::{Digest, Sha256};

/// Generates an RSA key pair for wrapping key material, and returns its public key with an import token.
/// They are valid for one import into this key within 24 hours, on any node of the region.
pub(crate) async fn get_parameters_for_import(
    service: &Service,
    call: &Call,
    request: v1::GetParametersForImportRequest,
) -> Result<v1::GetParametersForImportResponse, OperationError> {
    let algorithm = wrapping_algorithm(&request.wrapping_algorithm)?;
    let spec = wrapping_key_spec(&request.wrapping_key_spec)?;

    let authorize = |authorizer: &Authorizer<'_>| authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn);
    let check = |key: &AuthorizedKey| {
        key.state().check_imports_here(key.row(), key.arn())?;
        key.check_state()?;
        check_fits(key.row().spec, algorithm, spec)
    };
    // Authorize before spending time on an RSA key pair.
    service
        .read(call, |authorizer| Ok(check(&authorize(authorizer)?)?))
        .await?;

    let pool = service.generation.select(spec == WrappingKeySpec::Rsa2048);
    let pair = service.spare_pairs.take(call, pool, spec).await?;
    let token = ImportToken {
        id: ImportTokenId(service.keyring.random_bytes()),
        expires: service.clock.now().plus_ms(IMPORT_TOKEN_VALIDITY_MS),
    };

    // Only this call holds the public key, so a retry cannot reuse the stored reply of an earlier
    // attempt. Each attempt gets its own parameters.
    let once = unique_request_key(call, &request);
    let changed = service
        .change_as(call, once, authorize, |key| {
            check(key)?;
            let private_wrapped =
                service
                    .keyring
                    .wrap_import_key(key.state(), &key.name(), &token.id, &pair)?;
            let wrapping_key = private_wrapped.wrapping_key;

            let parameters = ImportParameters {
                id: token.id,
                key: key.name(),
                algorithm,
                wrapping_key_spec: spec,
                public_sha256: Sha256::digest(pair.public_key_der()).into(),
                private_wrapped,
                // The row expires in log time, which may be ahead of the clock.
                expires: token
                    .expires
                    .max(key.state().log_time().plus_ms(IMPORT_TOKEN_VALIDITY_MS)),
                used: None,
            };
            let decided = key.to_change(Command::PutImportParameters(Box::new(parameters)));
            Ok(decided.wrapped_under(wrapping_key))
        })
        .await?;

    let key = &changed.allowed;
    let region = changed.state().region().ok_or_else(|| {
        OperationError::Unknown("the region is missing from the state after the change".into())
    })?;
    Ok(v1::GetParametersForImportResponse {
        key_id: key.arn().to_string(),
        import_token: service.import_tokens()?.issue(region, &key.name(), &token),
        public_key: pair.public_key_der().to_vec(),
        parameters_valid_to: Some(timestamp(token.expires)),
    })
}

/// Parses `WrappingAlgorithm`. The service model lists RSAES_PKCS1_V1_5, but AWS no longer supports it.
/// SM2PKE exists only in other AWS partitions.
fn wrapping_algorithm(text: &str) -> Result<WrappingAlgorithm, KmsError> {
    if matches!(text, "RSAES_PKCS1_V1_5" | "SM2PKE") {
        return Err(KmsError::UnsupportedOperation(format!(
            "WrappingAlgorithm {text} is not supported."
        )));
    }
    one_of(
        "wrappingAlgorithm",
        text,
        WrappingAlgorithm::ALL,
        WrappingAlgorithm::as_str,
    )
}

fn wrapping_key_spec(text: &str) -> Result<WrappingKeySpec, KmsError> {
    if text == "SM2" {
        return Err(KmsError::UnsupportedOperation(
            "WrappingKeySpec SM2 is not supported in this region.".into(),
        ));
    }
    one_of(
        "wrappingKeySpec",
        text,
        WrappingKeySpec::ALL,
        WrappingKeySpec::as_str,
    )
}

/// Rejects material that is too long for plain RSA-OAEP: any RSA private key, or a P-521 key with an RSA-2048
/// wrapping key.
fn check_fits(
    spec: KeySpec,
    algorithm: WrappingAlgorithm,
    wrapping_spec: WrappingKeySpec,
) -> Result<(), KmsError> {
    let direct = matches!(
        algorithm,
        WrappingAlgorithm::RsaesOaepSha1 | WrappingAlgorithm::RsaesOaepSha256
    );
    let too_long = spec == KeySpec::EccNistP521 && wrapping_spec == WrappingKeySpec::Rsa2048;
    if direct && (spec.is_rsa() || too_long) {
        return Err(KmsError::UnsupportedOperation(format!(
            "Key material of KeySpec {spec} cannot be imported with WrappingAlgorithm {algorithm} and \
             WrappingKeySpec {wrapping_spec}."
        )));
    }
    Ok(())
}
