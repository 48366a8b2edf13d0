//! The CreateCustomKeyStore operation.

use super::parameters::{
    Secrets, check_cluster_id, check_connectivity, check_name, check_uri_endpoint, check_uri_path,
    reject_members, required,
};
use super::{check_acceptable, take_secrets};
use kms_domain::model::key_store::{Backend, CreateKeyStore, HsmBackend, ProxyBackend};
use kms_domain::vocabulary::{KeyStoreId, KeyStoreType};
use kms_domain::{Command, KmsError, Reply, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::change::{AuthorizedChange, request_key};
use kms_service::validation::{one_of, text_within};
use kms_service::{Call, Service};
use kms_xks::Credential;

/// Creates a disconnected key store. A proxy must pass a health check. No HSM is contacted, so that a wrong
/// password costs no login attempt.
pub(crate) async fn create_custom_key_store(
    service: &Service,
    call: &Call,
    mut request: v1::CreateCustomKeyStoreRequest,
) -> Result<v1::CreateCustomKeyStoreResponse, OperationError> {
    let secrets = take_secrets(
        service,
        call,
        request.key_store_password.as_mut(),
        request.xks_proxy_authentication_credential.as_mut(),
    )?;
    let credential = secrets.credential()?;
    let (backend, secret) = parse(&request, &secrets, credential.as_ref())?;

    let account = call.account();
    let id = KeyStoreId::from_random(service.keyring.random_bytes());
    let command = |state: &State| {
        let secret = service
            .keyring
            .wrap_key_store_secret(state, account, id, secret.as_bytes())?;
        Ok::<_, OperationError>(Command::CreateKeyStore(Box::new(CreateKeyStore {
            id,
            account,
            name: request.custom_key_store_name.clone(),
            backend: backend.clone(),
            secret,
        })))
    };

    let key = request_key(call, &request);
    let is_new = service
        .read(call, |authorizer| {
            let allowed = authorizer.account()?;
            let state = allowed.state();
            if state.cached_reply(call.principal(), &key).is_some() {
                return Ok(false);
            }

            // This comes first, so that an account learns nothing about a cluster that it may not use.
            if let Backend::Hsm(hsm) = &backend {
                service
                    .key_stores
                    .hsm
                    .check_cluster(account, &hsm.cluster_id, &hsm.trust_anchor)?;
            }
            check_acceptable(state, command(state)?).map(|()| true)
        })
        .await?;

    if is_new
        && let Backend::Proxy(proxy) = &backend
        && let Some(credential) = &credential
    {
        let external = &service.key_stores.external;
        external
            .check_proxy(call, &proxy.uri_endpoint, &proxy.uri_path, credential)
            .await?;
    }

    let changed = service.change_as(
        call,
        key,
        |authorizer| authorizer.account(),
        |allowed| Ok(AuthorizedChange::new(allowed, command(allowed.state())?)),
    );
    match changed.await?.reply {
        Reply::KeyStoreCreated { id } => Ok(v1::CreateCustomKeyStoreResponse {
            custom_key_store_id: id.to_string(),
        }),
        _ => Err(KmsError::Internal("unexpected reply to CreateCustomKeyStore".into()).into()),
    }
}

/// Returns the backend and its password or secret access key.
fn parse<'a>(
    request: &v1::CreateCustomKeyStoreRequest,
    secrets: &'a Secrets,
    credential: Option<&'a Credential>,
) -> Result<(Backend, &'a str), KmsError> {
    check_name("customKeyStoreName", &request.custom_key_store_name)?;
    let store_type = match &request.custom_key_store_type {
        None => KeyStoreType::AwsCloudHsm,
        Some(text) => one_of(
            "customKeyStoreType",
            text,
            KeyStoreType::ALL,
            KeyStoreType::as_str,
        )?,
    };
    match store_type {
        KeyStoreType::AwsCloudHsm => {
            let hsm = parse_hsm(request)?;
            Ok((
                Backend::Hsm(hsm),
                required(store_type, "KeyStorePassword", secrets.password()?)?,
            ))
        }
        KeyStoreType::ExternalKeyStore => {
            let credential = required(store_type, "XksProxyAuthenticationCredential", credential)?;
            Ok((
                Backend::Proxy(parse_proxy(request, credential)?),
                credential.secret(),
            ))
        }
    }
}

fn parse_hsm(request: &v1::CreateCustomKeyStoreRequest) -> Result<HsmBackend, KmsError> {
    const TYPE: KeyStoreType = KeyStoreType::AwsCloudHsm;
    let others = [
        ("XksProxyUriEndpoint", request.xks_proxy_uri_endpoint.is_some()),
        ("XksProxyUriPath", request.xks_proxy_uri_path.is_some()),
        (
            "XksProxyVpcEndpointServiceName",
            request.xks_proxy_vpc_endpoint_service_name.is_some(),
        ),
        (
            "XksProxyVpcEndpointServiceOwner",
            request.xks_proxy_vpc_endpoint_service_owner.is_some(),
        ),
        (
            "XksProxyAuthenticationCredential",
            request.xks_proxy_authentication_credential.is_some(),
        ),
        ("XksProxyConnectivity", request.xks_proxy_connectivity.is_some()),
    ];
    reject_members(TYPE, &others)?;
    let cluster_id = required(TYPE, "CloudHsmClusterId", request.cloud_hsm_cluster_id.clone())?;
    let trust_anchor = required(
        TYPE,
        "TrustAnchorCertificate",
        request.trust_anchor_certificate.clone(),
    )?;
    check_cluster_id(&cluster_id)?;
    text_within("trustAnchorCertificate", &trust_anchor, 1, 5_000)?;
    Ok(HsmBackend {
        cluster_id,
        trust_anchor,
    })
}

fn parse_proxy(
    request: &v1::CreateCustomKeyStoreRequest,
    credential: &Credential,
) -> Result<ProxyBackend, KmsError> {
    const TYPE: KeyStoreType = KeyStoreType::ExternalKeyStore;
    let others = [
        ("CloudHsmClusterId", request.cloud_hsm_cluster_id.is_some()),
        (
            "TrustAnchorCertificate",
            request.trust_anchor_certificate.is_some(),
        ),
        ("KeyStorePassword", request.key_store_password.is_some()),
    ];
    reject_members(TYPE, &others)?;

    let connectivity = required(
        TYPE,
        "XksProxyConnectivity",
        request.xks_proxy_connectivity.as_deref(),
    )?;
    let names_vpc_service = request.xks_proxy_vpc_endpoint_service_name.is_some()
        || request.xks_proxy_vpc_endpoint_service_owner.is_some();
    check_connectivity(Some(connectivity), names_vpc_service)?;

    let uri_endpoint = required(
        TYPE,
        "XksProxyUriEndpoint",
        request.xks_proxy_uri_endpoint.clone(),
    )?;
    let uri_path = required(TYPE, "XksProxyUriPath", request.xks_proxy_uri_path.clone())?;
    check_uri_endpoint(&uri_endpoint)?;
    check_uri_path(&uri_path)?;

    Ok(ProxyBackend {
        uri_endpoint,
        uri_path,
        access_key_id: credential.access_key_id().to_owned(),
    })
}
