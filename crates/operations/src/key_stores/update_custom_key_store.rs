//! The UpdateCustomKeyStore operation.

use super::parameters::{
    check_cluster_id, check_connectivity, check_id, check_name, check_uri_endpoint, check_uri_path,
    reject_members,
};
use super::{check_acceptable, take_secrets};
use kms_domain::model::key_store::{Backend, HsmBackend, KeyStore, ProxyBackend, UpdateKeyStore};
use kms_domain::vocabulary::{KeyStoreException, KeyStoreType};
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::change::{AuthorizedChange, request_key};
use kms_service::{Call, Service};
use kms_xks::Credential;
use std::sync::Arc;

/// The validated parameters of a request.
struct Update<'a> {
    request: &'a v1::UpdateCustomKeyStoreRequest,
    password: Option<&'a str>,
    credential: Option<Credential>,
}

/// Changes a key store's name, settings or secret. A proxy must pass a health check with its new settings.
pub(crate) async fn update_custom_key_store(
    service: &Service,
    call: &Call,
    mut request: v1::UpdateCustomKeyStoreRequest,
) -> Result<v1::UpdateCustomKeyStoreResponse, OperationError> {
    let secrets = take_secrets(
        service,
        call,
        request.key_store_password.as_mut(),
        request.xks_proxy_authentication_credential.as_mut(),
    )?;
    let update = Update {
        request: &request,
        password: secrets.password()?,
        credential: secrets.credential()?,
    };
    update.validate()?;

    let key = request_key(call, &request);
    let (state, store, is_repeated) = service
        .read(call, |authorizer| {
            let allowed = authorizer.account()?;
            let state = allowed.state();
            let store = state.resolve_key_store(call.account(), &request.custom_key_store_id)?;
            let is_repeated = state.cached_reply(call.principal(), &key).is_some();
            Ok((State::clone(state), Arc::clone(store), is_repeated))
        })
        .await?;
    if !is_repeated {
        check_update(service, call, &state, &store, &update).await?;
    }

    // The command names the revision that was checked, so a concurrent change is never overwritten.
    let changed = service.change_as(
        call,
        key,
        |authorizer| authorizer.account(),
        |allowed| {
            Ok(AuthorizedChange::new(
                allowed,
                update_command(service, allowed.state(), &store, &update)?,
            ))
        },
    );
    changed.await?;
    Ok(v1::UpdateCustomKeyStoreResponse {})
}

/// Checks the update against the state, and then against the node's configuration or the proxy.
async fn check_update(
    service: &Service,
    call: &Call,
    state: &State,
    store: &KeyStore,
    update: &Update<'_>,
) -> Result<(), OperationError> {
    let backend = update.backend(store)?;
    if let Backend::Hsm(hsm) = &backend
        && backend != store.backend
    {
        let checked = service
            .key_stores
            .hsm
            .check_cluster(store.account, &hsm.cluster_id, &hsm.trust_anchor);
        checked.map_err(|error| unrelated_cluster(error, hsm))?;
    }
    check_acceptable(state, update_command(service, state, store, update)?)?;
    if let Backend::Proxy(proxy) = &backend
        && (backend != store.backend || update.credential.is_some())
    {
        let external = &service.key_stores.external;
        let credential = match &update.credential {
            Some(credential) => credential.clone(),
            None => external.credential(state, store)?,
        };
        external
            .check_proxy(call, &proxy.uri_endpoint, &proxy.uri_path, &credential)
            .await?;
    }
    Ok(())
}

fn update_command(
    service: &Service,
    state: &State,
    store: &KeyStore,
    update: &Update<'_>,
) -> Result<Command, OperationError> {
    let secret = update
        .password
        .or(update.credential.as_ref().map(Credential::secret));
    let wrap = |secret: &str| {
        service
            .keyring
            .wrap_key_store_secret(state, store.account, store.id, secret.as_bytes())
    };
    Ok(Command::UpdateKeyStore(Box::new(UpdateKeyStore {
        id: store.id,
        revision: store.revision,
        name: update.request.new_custom_key_store_name.clone(),
        backend: Some(update.backend(store)?).filter(|backend| *backend != store.backend),
        secret: secret.map(wrap).transpose()?,
    })))
}

impl Update<'_> {
    fn validate(&self) -> Result<(), KmsError> {
        let request = self.request;
        check_id(&request.custom_key_store_id)?;
        let name = request.new_custom_key_store_name.as_deref();
        name.map_or(Ok(()), |name| check_name("newCustomKeyStoreName", name))?;
        request
            .cloud_hsm_cluster_id
            .as_deref()
            .map_or(Ok(()), check_cluster_id)?;
        request
            .xks_proxy_uri_endpoint
            .as_deref()
            .map_or(Ok(()), check_uri_endpoint)?;
        request
            .xks_proxy_uri_path
            .as_deref()
            .map_or(Ok(()), check_uri_path)?;

        // AWS documents an empty service name as the way to remove it.
        let names_vpc_service = !request.xks_proxy_vpc_endpoint_service_name().is_empty()
            || request.xks_proxy_vpc_endpoint_service_owner.is_some();
        check_connectivity(request.xks_proxy_connectivity.as_deref(), names_vpc_service)?;

        let mut members = self.hsm_members().into_iter().chain(self.proxy_members());
        let changes_something = name.is_some() || members.any(|(_, is_present)| is_present);
        if !changes_something {
            return Err(KmsError::Validation(
                "The request must specify at least one property to change.".into(),
            ));
        }
        Ok(())
    }

    fn hsm_members(&self) -> [(&'static str, bool); 2] {
        [
            ("KeyStorePassword", self.password.is_some()),
            ("CloudHsmClusterId", self.request.cloud_hsm_cluster_id.is_some()),
        ]
    }

    fn proxy_members(&self) -> [(&'static str, bool); 4] {
        [
            (
                "XksProxyUriEndpoint",
                self.request.xks_proxy_uri_endpoint.is_some(),
            ),
            ("XksProxyUriPath", self.request.xks_proxy_uri_path.is_some()),
            ("XksProxyAuthenticationCredential", self.credential.is_some()),
            (
                "XksProxyConnectivity",
                self.request.xks_proxy_connectivity.is_some(),
            ),
        ]
    }

    /// The key store's settings after the update.
    fn backend(&self, store: &KeyStore) -> Result<Backend, KmsError> {
        let or_kept = |given: Option<&str>, kept: &str| given.unwrap_or(kept).to_owned();
        let request = self.request;
        Ok(match &store.backend {
            Backend::Hsm(hsm) => {
                reject_members(KeyStoreType::AwsCloudHsm, &self.proxy_members())?;
                Backend::Hsm(HsmBackend {
                    cluster_id: or_kept(request.cloud_hsm_cluster_id.as_deref(), &hsm.cluster_id),
                    trust_anchor: hsm.trust_anchor.clone(),
                })
            }
            Backend::Proxy(proxy) => {
                reject_members(KeyStoreType::ExternalKeyStore, &self.hsm_members())?;
                let access_key_id = self.credential.as_ref().map(Credential::access_key_id);
                Backend::Proxy(ProxyBackend {
                    uri_endpoint: or_kept(request.xks_proxy_uri_endpoint.as_deref(), &proxy.uri_endpoint),
                    uri_path: or_kept(request.xks_proxy_uri_path.as_deref(), &proxy.uri_path),
                    access_key_id: or_kept(access_key_id, &proxy.access_key_id),
                })
            }
        })
    }
}

/// Clusters are related if they have the same trust anchor.
fn unrelated_cluster(error: OperationError, hsm: &HsmBackend) -> OperationError {
    match error {
        OperationError::Kms(KmsError::KeyStore(KeyStoreException::IncorrectTrustAnchor, _)) => {
            let text = format!(
                "HSM cluster {} has another trust anchor than the custom key store.",
                hsm.cluster_id
            );
            KmsError::KeyStore(KeyStoreException::ClusterNotRelated, text).into()
        }
        other => other,
    }
}
