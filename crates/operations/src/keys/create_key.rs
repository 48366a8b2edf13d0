//! The CreateKey operation.

mod in_store;

use in_store::create_key_in_store;
use kms_authz::{Authorized, Resource};
use kms_crypto::KeyMaterial;
use kms_domain::limits::DESCRIPTION_CHARS_MAX;
use kms_domain::model::command::{CreateKey, CreateKeyFor, NewMaterial};
use kms_domain::model::key::KeyName;
use kms_domain::rules::validation::tags_from_list;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{KeyArn, KeyId, KeyOrigin, KeySpec, KeyUsage, MaterialId};
use kms_domain::{Command, KmsError, Operation, Reply, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::{Authorizer, region_of};
use kms_service::change::{AppliedChange, AuthorizedChange, request_key};
use kms_service::metadata::key_metadata;
use kms_service::policies::{SubmittedPolicy, stored_or_default};
use kms_service::validation::{one_of, tags, text_within};
use kms_service::{Call, Service};

/// The parsed request parameters.
struct KeyOptions {
    spec: KeySpec,
    usage: KeyUsage,
    origin: KeyOrigin,
    description: String,
    policy: Option<SubmittedPolicy>,
    tags: Tags,
    multi_region: bool,
}

/// Creates a key and, unless it is to be imported, its first material.
pub(crate) async fn create_key(
    service: &Service,
    call: &Call,
    request: v1::CreateKeyRequest,
) -> Result<v1::CreateKeyResponse, OperationError> {
    let account = call.account();
    let options = parse(&request)?;

    let random = service.keyring.random_bytes::<16>();
    let key_id = if options.multi_region {
        KeyId::multi_region(random)
    } else {
        KeyId::uuid(uuid_v4(random))
    };
    let name = KeyName { account, key_id };

    let changed = match request.custom_key_store_id {
        Some(_) => Box::pin(create_key_in_store(service, call, &request, name, &options)).await?,
        None => create_ordinary_key(service, call, &request, name, &options).await?,
    };
    let Reply::KeyCreated { key_id } = changed.reply else {
        return Err(KmsError::Internal("unexpected reply to CreateKey".into()).into());
    };

    let state = changed.state();
    let addressed = call.context.addressed_region.as_ref();
    let arn = KeyArn {
        region: addressed.unwrap_or(region_of(state)?).clone(),
        account,
        key_id,
    };
    let key = state
        .key(&KeyName { account, key_id })
        .ok_or_else(|| KmsError::KeyNotFound(arn.clone()))?;
    Ok(v1::CreateKeyResponse {
        key_metadata: Some(key_metadata(state, key, &arn)),
    })
}

/// Commits a key that is not in a custom key store.
async fn create_ordinary_key(
    service: &Service,
    call: &Call,
    request: &v1::CreateKeyRequest,
    name: KeyName,
    options: &KeyOptions,
) -> Result<AppliedChange<Authorized>, OperationError> {
    let material = first_material(service, call, request, (name, options)).await?;
    service
        .change(
            call,
            request,
            |authorizer| authorize_with_policy(authorizer, request, name, options),
            |allowed| decide_create_key(service, call, allowed, name, options, material.as_ref()),
        )
        .await
}

/// Generates the key's first material, or returns `None` for an imported key. RSA generation is
/// expensive, so it is preceded by an authorization check and skipped for a request that has already been
/// applied.
async fn first_material(
    service: &Service,
    call: &Call,
    request: &v1::CreateKeyRequest,
    (name, options): (KeyName, &KeyOptions),
) -> Result<Option<(MaterialId, KeyMaterial)>, OperationError> {
    if options.origin != KeyOrigin::AwsKms {
        return Ok(None);
    }
    if options.spec.is_rsa() {
        let repeated = request_key(call, request);
        let is_repeated = service
            .read(call, |authorizer| {
                let allowed = authorize_creation(authorizer, name, options)?;
                let answer = allowed.state().cached_reply(call.principal(), &repeated);
                Ok(answer.is_some())
            })
            .await?;
        if is_repeated {
            return Ok(None);
        }
    }
    let material = service.generate_material(call, options.spec).await?;
    Ok(Some((MaterialId(service.keyring.random_bytes()), material)))
}

fn decide_create_key(
    service: &Service,
    call: &Call,
    allowed: &Authorized,
    name: KeyName,
    options: &KeyOptions,
    material: Option<&(MaterialId, KeyMaterial)>,
) -> Result<AuthorizedChange, OperationError> {
    let wrap = |(material_id, material): &(MaterialId, KeyMaterial)| {
        let material_id = *material_id;
        let origin = options.origin;
        service
            .keyring
            .wrap_material(allowed.state(), name, material_id, origin, material)
            .map(|wrapped| NewMaterial { material_id, wrapped })
    };
    let material = material.map(wrap).transpose()?;
    let wrapping_key = material.as_ref().map(|material| material.wrapped.wrapping_key);

    let key = create_key_command(service, allowed.state(), name, options, material)?;
    let command = match call.context.addressed_region.clone() {
        Some(owner) => Command::CreateKeyFor(Box::new(CreateKeyFor { owner, key })),
        None => Command::CreateKey(Box::new(key)),
    };

    let decided = AuthorizedChange::new(allowed, command).while_absent(name);
    Ok(match wrapping_key {
        Some(wrapping_key) => decided.wrapped_under(wrapping_key),
        None => decided,
    })
}

fn create_key_command(
    service: &Service,
    state: &State,
    name: KeyName,
    options: &KeyOptions,
    material: Option<NewMaterial>,
) -> Result<CreateKey, OperationError> {
    Ok(CreateKey {
        name,
        spec: options.spec,
        usage: options.usage,
        origin: options.origin,
        description: options.description.clone(),
        policy: stored_or_default(options.policy.as_ref(), state, name.account)?,
        tags: options.tags.clone(),
        multi_region: options
            .multi_region
            .then(|| kms_domain::vocabulary::Incarnation(service.keyring.random_bytes::<16>())),
        material,
    })
}

/// Authorizes the creation, and checks that the key policy does not lock the caller out.
fn authorize_with_policy(
    authorizer: &Authorizer<'_>,
    request: &v1::CreateKeyRequest,
    name: KeyName,
    options: &KeyOptions,
) -> Result<Authorized, OperationError> {
    let allowed = authorize_creation(authorizer, name, options)?;
    let stored_text = stored_or_default(options.policy.as_ref(), allowed.state(), name.account)?;
    let bypass = request.bypass_policy_lockout_safety_check;
    authorizer.check_lockout(&Resource::AbsentKey(name), &stored_text, bypass)?;
    Ok(allowed)
}

/// Authorizes CreateKey, and also TagResource if the request has tags.
fn authorize_creation(
    authorizer: &Authorizer<'_>,
    name: KeyName,
    options: &KeyOptions,
) -> Result<Authorized, OperationError> {
    if let Some(managed) = authorizer.managed_region()?
        && (!matches!(options.origin, KeyOrigin::AwsKms | KeyOrigin::External) || options.multi_region)
    {
        return Err(KmsError::UnsupportedOperation(format!(
            "Another site manages {managed}. It creates only single-Region keys of origin AWS_KMS or EXTERNAL there."
        ))
        .into());
    }

    let authorizer = authorizer.with_tags(&options.tags);
    if !options.tags.is_empty() {
        authorizer.for_action(Operation::TagResource).new_key(name)?;
    }
    authorizer.account()
}

fn parse(request: &v1::CreateKeyRequest) -> Result<KeyOptions, OperationError> {
    let spec = key_spec(request)?;
    let usage = match &request.key_usage {
        Some(text) => one_of("keyUsage", text, KeyUsage::ALL, KeyUsage::as_str)?,
        None => spec.default_usage().ok_or_else(|| {
            let text =
                "You must specify a KeyUsage value for all KMS keys except for symmetric encryption keys.";
            KmsError::Validation(text.into())
        })?,
    };
    let origin = match &request.origin {
        None => KeyOrigin::AwsKms,
        Some(text) => one_of("origin", text, KeyOrigin::ALL, KeyOrigin::as_str)?,
    };

    in_store::check_store_members(request, origin)?;
    if !spec.usages().contains(&usage) {
        return Err(
            KmsError::Validation(format!("KeyUsage {usage} is not compatible with KeySpec {spec}")).into(),
        );
    }
    check_origin(spec, origin)?;

    let description = request.description.clone().unwrap_or_default();
    text_within("description", &description, 0, DESCRIPTION_CHARS_MAX)?;
    Ok(KeyOptions {
        spec,
        usage,
        origin,
        description,
        policy: SubmittedPolicy::read(request.policy.as_deref())?,
        tags: tags_from_list(&tags(request.tags.clone())?)?,
        multi_region: request.multi_region.unwrap_or(false),
    })
}

/// Reads `KeySpec`, or the deprecated `CustomerMasterKeySpec`.
fn key_spec(request: &v1::CreateKeyRequest) -> Result<KeySpec, OperationError> {
    if request.key_spec.is_some() && request.customer_master_key_spec.is_some() {
        let text = "You cannot specify KeySpec and CustomerMasterKeySpec in the same request.";
        return Err(KmsError::Validation(text.into()).into());
    }

    let spec_text = request
        .key_spec
        .as_ref()
        .or(request.customer_master_key_spec.as_ref());
    let spec = match spec_text.map(String::as_str) {
        None => KeySpec::SymmetricDefault,
        Some("SM2") => {
            return Err(KmsError::UnsupportedOperation(
                "KeySpec SM2 is not supported in this region.".into(),
            )
            .into());
        }
        Some(text) => one_of("keySpec", text, KeySpec::ALL, KeySpec::as_str)?,
    };
    Ok(spec)
}

/// Checks that the origin is supported for this spec.
fn check_origin(spec: KeySpec, origin: KeyOrigin) -> Result<(), KmsError> {
    match origin {
        KeyOrigin::AwsKms => Ok(()),
        KeyOrigin::External if spec.can_be_imported() => Ok(()),
        KeyOrigin::AwsCloudHsm | KeyOrigin::ExternalKeyStore if spec == KeySpec::SymmetricDefault => Ok(()),
        _ => Err(KmsError::UnsupportedOperation(format!(
            "KeySpec {spec} is not supported for Origin {origin}."
        ))),
    }
}

/// Sets the version and variant bits of a random UUID (RFC 9562), for clients that validate key ids.
fn uuid_v4(mut bytes: [u8; 16]) -> [u8; 16] {
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    bytes
}
