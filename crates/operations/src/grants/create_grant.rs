//! The CreateGrant operation.

use super::format::token_of;
use kms_authz::Parameter;
use kms_authz::key_policy::{find_principal, stored_session_arn};
use kms_domain::limits::{GRANT_CONSTRAINT_PAIRS_MAX, GRANT_NAME_CHARS_MAX};
use kms_domain::model::grant::{Grant, GrantConstraint, GrantPrincipal};
use kms_domain::vocabulary::{GrantId, GrantOperation, KeySpec, KeyUsage};
use kms_domain::{Command, KmsError, Reply, State};
use kms_platform::errors::OperationError;
use kms_policy::SessionArn;
use kms_proto::kms::v1;
use kms_service::validation::{
    constraint, grant_tokens, one_of, reject_service_member, stop_if_dry_run, text_within,
};
use kms_service::{Call, Service};
use std::collections::BTreeSet;

/// The maximum total size of a constraint's keys and values. This exceeds any encryption context, and bounds
/// the size of the grant's row.
const CONSTRAINT_BYTES_MAX: usize = 65_536;

/// Creates a grant, which takes effect before the response is sent. If an identical grant with the same
/// name exists, returns that one.
pub(crate) async fn create_grant(
    service: &Service,
    call: &Call,
    request: v1::CreateGrantRequest,
) -> Result<v1::CreateGrantResponse, OperationError> {
    reject_service_member(
        "GranteeServicePrincipal",
        request.grantee_service_principal.as_ref(),
    )?;
    reject_service_member(
        "RetiringServicePrincipal",
        request.retiring_service_principal.as_ref(),
    )?;
    grant_tokens(&request.grant_tokens)?;
    let operations = operations(&request.operations)?;
    let limits = constraint_of(request.constraints.as_ref())?;
    let name = grant_name(&request)?;

    let id = GrantId(service.keyring.random_bytes());
    let now = service.clock.now();
    // Set this key here as well, because no grant can be built to supply it if the grantee does not
    // exist.
    let mut parameters = call.parameters.clone();
    if let Some(limits) = &limits {
        parameters.add("kms:grantconstrainttype", Parameter::type_of(limits));
    }

    let grant_on = |state: &State, key| -> Result<Grant, OperationError> {
        let retiring = request.retiring_principal.as_deref();
        Ok(Grant {
            key,
            id,
            name: name.clone(),
            creation_date: now,
            grantee: principal(state, &request.grantee_principal)?,
            retiring: retiring.map(|arn| principal(state, arn)).transpose()?,
            issuing_account: call.account(),
            operations: operations.clone(),
            constraint: limits.clone(),
        })
    };

    let changed = service
        .change(
            call,
            &request,
            |authorizer| {
                authorizer
                    .with_parameters(&parameters)
                    .key_for_grant(("keyId", &request.key_id), grant_on)
            },
            |key| {
                key.check_state()?;
                check_operations(&operations, key.row().spec, key.row().usage)?;
                stop_if_dry_run(request.dry_run)?;
                let grant = grant_on(key.state(), key.name())?;
                Ok(key.to_change(Command::CreateGrant(Box::new(grant))))
            },
        )
        .await?;

    let Reply::GrantCreated { id } = changed.reply else {
        return Err(KmsError::Internal("unexpected reply to CreateGrant".into()).into());
    };
    let key = changed.allowed.name();
    service.replication.await_grant(key, id, call.deadline).await;

    Ok(v1::CreateGrantResponse {
        grant_token: token_of(&service.markers()?, &key, &id),
        grant_id: id.to_string(),
    })
}

/// Validates the grant's name, which is empty if the request has none.
fn grant_name(request: &v1::CreateGrantRequest) -> Result<String, OperationError> {
    let name = request.name.clone().unwrap_or_default();
    text_within(
        "name",
        &name,
        usize::from(request.name.is_some()),
        GRANT_NAME_CHARS_MAX,
    )?;

    let is_of_name = |character: char| character.is_ascii_alphanumeric() || ":/_-".contains(character);
    if !name.chars().all(is_of_name) {
        let limit = "Member must satisfy regular expression pattern: ^[a-zA-Z0-9:/_-]+$";
        return Err(constraint("name", &name, limit).into());
    }
    Ok(name)
}

fn operations(texts: &[String]) -> Result<BTreeSet<GrantOperation>, KmsError> {
    if texts.is_empty() {
        let limit = "Member must have length greater than or equal to 1";
        return Err(constraint("operations", "[]", limit));
    }
    let read = |text: &String| one_of("operations", text, GrantOperation::ALL, GrantOperation::as_str);
    texts.iter().map(read).collect()
}

fn constraint_of(given: Option<&v1::GrantConstraints>) -> Result<Option<GrantConstraint>, KmsError> {
    let Some(given) = given else {
        return Ok(None);
    };
    reject_service_member("SourceArn", given.source_arn.as_ref())?;

    let equals = &given.encryption_context_equals;
    let subset = &given.encryption_context_subset;
    let (is_subset, context) = match (equals.is_empty(), subset.is_empty()) {
        (true, true) => return Ok(None),
        (false, true) => (false, equals),
        (true, false) => (true, subset),
        (false, false) => {
            return Err(KmsError::Validation(
                "Specify either EncryptionContextEquals or EncryptionContextSubset, not both.".into(),
            ));
        }
    };

    if context.len() > GRANT_CONSTRAINT_PAIRS_MAX || context.keys().any(String::is_empty) {
        return Err(KmsError::Validation(format!(
            "A grant constraint can have at most {GRANT_CONSTRAINT_PAIRS_MAX} pairs, each with a non-empty key."
        )));
    }
    let texts = context.keys().chain(context.values());
    if texts.map(String::len).sum::<usize>() > CONSTRAINT_BYTES_MAX {
        return Err(KmsError::Validation(format!(
            "The keys and values of a grant constraint can total at most {CONSTRAINT_BYTES_MAX} bytes."
        )));
    }

    Ok(Some(GrantConstraint {
        is_subset,
        context: context.clone(),
    }))
}

/// Resolves the ARN of a grantee or retiring principal. An unknown principal gives InvalidArnException, on
/// which tools retry, because a new user or role may not have been replicated yet.
fn principal(state: &State, arn: &str) -> Result<GrantPrincipal, OperationError> {
    text_within("granteePrincipal", arn, 1, 256)?;
    let unknown = || OperationError::from(KmsError::InvalidArn(arn.chars().take(256).collect()));

    if let Some(session) = SessionArn::of(arn) {
        let is_of_name = |byte: u8| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte);
        let is_name = (2..=64).contains(&session.name.len()) && session.name.bytes().all(is_of_name);
        if !is_name {
            return Err(unknown());
        }

        let arn = stored_session_arn(state, arn).ok_or_else(unknown)?;
        // With the role's id in `id`, the grant would apply to all of the role's sessions.
        return Ok(GrantPrincipal { arn, id: None });
    }

    let id = match arn.strip_prefix("arn:aws:iam::") {
        Some(rest) if rest.ends_with(":root") => {
            rest.trim_end_matches(":root")
                .parse::<kms_domain::vocabulary::AccountId>()
                .map_err(|_| unknown())?;
            None
        }
        Some(_) => Some(find_principal(state, arn).ok_or_else(unknown)?.id),
        None => return Err(unknown()),
    };
    let arn = arn.to_owned();
    Ok(GrantPrincipal { arn, id })
}

/// Checks that a key with this spec and usage supports every operation of the grant.
fn check_operations(
    operations: &BTreeSet<GrantOperation>,
    spec: KeySpec,
    usage: KeyUsage,
) -> Result<(), KmsError> {
    use GrantOperation as O;
    let can = |operation: &GrantOperation| match operation {
        O::CreateGrant | O::RetireGrant | O::DescribeKey => true,
        O::GetPublicKey => !matches!(spec, KeySpec::SymmetricDefault) && usage != KeyUsage::GenerateVerifyMac,
        O::Encrypt | O::Decrypt | O::ReEncryptFrom | O::ReEncryptTo => usage == KeyUsage::EncryptDecrypt,
        O::GenerateDataKey
        | O::GenerateDataKeyWithoutPlaintext
        | O::GenerateDataKeyPair
        | O::GenerateDataKeyPairWithoutPlaintext => spec == KeySpec::SymmetricDefault,
        O::Sign | O::Verify => usage == KeyUsage::SignVerify,
        O::GenerateMac | O::VerifyMac => usage == KeyUsage::GenerateVerifyMac,
        O::DeriveSharedSecret => usage == KeyUsage::KeyAgreement,
        O::Encapsulate | O::Decapsulate => usage == KeyUsage::EncapsulateDecapsulate,
    };
    match operations.iter().find(|operation| !can(operation)) {
        None => Ok(()),
        Some(operation) => Err(KmsError::Validation(format!(
            "The operation {operation} is not supported by keys of spec {spec} and usage {usage}."
        ))),
    }
}
