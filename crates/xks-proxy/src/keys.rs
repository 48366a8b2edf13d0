//! GetKeyMetadata, Encrypt and Decrypt.
//!
//! They are authorized and audited as the KMS operations DescribeKey, Encrypt and Decrypt. The request's
//! metadata takes the place of the encryption context, so a key policy can restrict the callers of AWS KMS.

use crate::{Authenticated, XksProxy, rejection};
use bytes::Bytes;
use http::Response;
use kms_crypto::xks_proxy::{
    ProxyCiphertext, {self},
};
use kms_crypto::{KeyMaterial, SymmetricMaterial};
use kms_domain::model::proxy_store::{OfferedKey, ProxyStore};
use kms_domain::vocabulary::{EncryptionContext, KeyReference};
use kms_domain::{KmsError, Operation, UsableKey};
use kms_platform::errors::OperationError;
use kms_service::audit::{AuditPayload, Unaudited};
use kms_service::authorization::AuthorizedKey;
use kms_service::usable_key::CheckedKey;
use kms_service::{Call, DECISION_AGE_MAX, RequestId, material_name};
use kms_xks::messages::{
    AES_256, AES_GCM, DECRYPT, DecryptRequest, DecryptResponse, ENCRYPT, EncryptRequest, EncryptResponse,
    KeyMetadataResponse, KeyStatus, RequestMetadata, {self},
};
use kms_xks::proxy::{KeyRequest, Rejection, Route, json_response};
use kms_xks::{ErrorName, integrity_value};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use std::sync::Arc;

/// A parsed request with the key and operation from its path.
struct KeyCall {
    operation: messages::Operation,
    key_id: String,
    request: KeyRequest,
}

impl AuditPayload for KeyCall {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        #[derive(Serialize)]
        #[serde(rename_all = "camelCase")]
        struct Parameters<'a> {
            xks_operation: &'static str,
            key_id: &'a str,
            #[serde(skip_serializing_if = "Option::is_none")]
            encryption_algorithm: Option<&'static str>,
            request_metadata: &'a RequestMetadata,
        }
        let parameters = Parameters {
            xks_operation: self.operation.name(),
            key_id: &self.key_id,
            encryption_algorithm: (!matches!(self.request, KeyRequest::Metadata(_))).then_some(AES_GCM),
            request_metadata: self.request.metadata(),
        };
        to_raw_value(&parameters).ok()
    }
}

impl XksProxy {
    /// Runs an operation on a key, and returns once its audit record is durable.
    pub(crate) async fn key_operation(
        &self,
        Authenticated {
            store,
            context,
            timed_view,
        }: Authenticated,
        route: &Route<'_>,
        body: &[u8],
    ) -> Result<Response<Bytes>, Rejection> {
        let action = match route.operation {
            messages::Operation::Encrypt => Operation::Encrypt,
            messages::Operation::Decrypt => Operation::Decrypt,
            _ => Operation::DescribeKey,
        };
        let request = KeyRequest::parse(route.operation, body);
        let request_id = request
            .as_ref()
            .ok()
            .map(|request| &request.metadata().kms_request_id);
        let request_id = request_id.and_then(|id| RequestId::from_caller(id));

        // The call times out when its view is too old. It must not run again on a newer view, in which the
        // credential or the offer may be gone.
        let mut call = Call::new(action, context, request_id, timed_view.read_at + DECISION_AGE_MAX);
        call.timed_view = Some(timed_view);
        call.parameters.add_defaults_of(action);

        let request = match request {
            Ok(request) => Ok(KeyCall {
                operation: route.operation,
                key_id: route.key_id.to_owned(),
                request,
            }),
            Err(Rejection {
                name: ErrorName::Validation,
                message,
            }) => Err(KmsError::Validation(message).into()),
            Err(Rejection { message, .. }) => Err(KmsError::UnsupportedOperation(message).into()),
        };

        let execute = move |call: Arc<Call>, KeyCall { key_id, request, .. }| async move {
            self.use_offered_key(&call, &store, &key_id, &request)
                .await
                .map(Unaudited)
        };
        let response = self.service.handle(call, request, execute).await;
        response
            .map(|Unaudited(response)| response)
            .map_err(rejection::of_call)
    }

    async fn use_offered_key(
        &self,
        call: &Call,
        store: &ProxyStore,
        key_id: &str,
        request: &KeyRequest,
    ) -> Result<Response<Bytes>, OperationError> {
        let context = policy_context(request.metadata())?;
        let responded = self.service.read(call, |authorizer| {
            let offer = key_id
                .parse()
                .ok()
                .and_then(|key_id| store.offer(key_id))
                .ok_or_else(|| {
                    KmsError::NotFound(format!("proxy store {} does not offer key {key_id}", store.name))
                })?;
            let authorizer = authorizer.with_encryption_context(&context);
            let key = authorizer.reference(&KeyReference::KeyId(offer.key_id))?;
            let name = key.name();
            let response = match request {
                KeyRequest::Metadata(_) => json_response(&key_metadata(&key, offer)),
                KeyRequest::Encrypt(request) => {
                    json_response(&self.encrypt(&usable(key, offer.encrypt)?, offer, request)?)
                }
                KeyRequest::Decrypt(request) => {
                    json_response(&self.decrypt(&usable(key, offer.decrypt)?, request)?)
                }
            };
            Ok((response, name))
        });
        let (response, key) = responded.await?;
        if call.action.uses_keys() {
            self.service.record_key_use(call, key);
        }
        Ok(response)
    }

    fn encrypt(
        &self,
        key: &CheckedKey,
        offer: &OfferedKey,
        request: &EncryptRequest,
    ) -> Result<EncryptResponse, OperationError> {
        let wants_integrity = request.ciphertext_data_integrity_value_algorithm.is_some();
        if wants_integrity && !offer.decrypt {
            let problem = format!(
                "{} is not offered for Decrypt, which an integrity value requires",
                key.arn()
            );
            return Err(KmsError::InvalidKeyUsage(problem).into());
        }

        let (row, material) = self.service.current_material(key)?;
        let name = material_name(row);
        let material = symmetric(&material)?;
        let aad = request
            .additional_authenticated_data
            .as_deref()
            .unwrap_or_default();
        let keyring = &self.service.keyring;
        let message =
            keyring.with_rng(|rng| xks_proxy::encrypt(material, &name, aad, &request.plaintext, rng))?;

        let mut integrity = None;
        if wants_integrity {
            // The value vouches that these bytes decrypt. It is computed first, so that the caller detects any
            // damage to them that the test decryption missed.
            integrity = Some(integrity_value(
                aad,
                &message.metadata,
                &message.iv,
                &message.body,
                &message.tag,
            ));
            let decrypted = xks_proxy::decrypt(material, &name, aad, &message);
            if !decrypted.is_ok_and(|decrypted| *decrypted.expose() == *request.plaintext) {
                tracing::error!(key = %key.arn(), "a new XKS ciphertext does not decrypt; this node's memory may be faulty");
                return Err(
                    KmsError::Internal("the new ciphertext failed its test decryption".to_owned()).into(),
                );
            }
        }

        Ok(EncryptResponse {
            ciphertext: message.body.into(),
            ciphertext_metadata: Some(message.metadata.as_slice().into()),
            initialization_vector: message.iv.as_slice().into(),
            authentication_tag: message.tag.as_slice().into(),
            ciphertext_data_integrity_value: integrity.map(|value| value.as_slice().into()),
        })
    }

    fn decrypt(&self, key: &CheckedKey, request: &DecryptRequest) -> Result<DecryptResponse, OperationError> {
        let message = ProxyCiphertext::from_parts(
            request.ciphertext_metadata.as_deref().unwrap_or_default(),
            &request.initialization_vector,
            &request.ciphertext,
            &request.authentication_tag,
        )?;
        let mut ids = key.state().materials_of(key.name(), 0).map(|row| row.material_id);
        let id = ids
            .find(|id| message.names_material(id))
            .ok_or(KmsError::InvalidCiphertext)?;
        let (row, material) = self
            .service
            .material(key, &id)?
            .ok_or(KmsError::InvalidCiphertext)?;
        let aad = request
            .additional_authenticated_data
            .as_deref()
            .unwrap_or_default();
        let plaintext = xks_proxy::decrypt(symmetric(&material)?, &material_name(row), aad, &message)?;
        Ok(DecryptResponse {
            plaintext: plaintext.expose().into(),
        })
    }
}

fn key_metadata(key: &AuthorizedKey, offer: &OfferedKey) -> KeyMetadataResponse {
    let usable = UsableKey::check(key.state(), &key.name(), Operation::Encrypt);
    let usages = [(offer.encrypt, ENCRYPT), (offer.decrypt, DECRYPT)].into_iter();
    KeyMetadataResponse {
        key_spec: AES_256.to_owned(),
        key_usage: usages
            .filter(|(is_offered, _)| *is_offered)
            .map(|(_, usage)| usage.to_owned())
            .collect(),
        key_status: if usable.is_ok() {
            KeyStatus::Enabled
        } else {
            KeyStatus::Disabled
        },
    }
}

/// Checks the key's state, and then that it is offered for the operation.
fn usable(key: AuthorizedKey, is_offered: bool) -> Result<CheckedKey, KmsError> {
    let key = key.into_usable()?;
    if is_offered {
        Ok(key)
    } else {
        Err(KmsError::InvalidKeyUsage(format!(
            "{} is not offered for {}",
            key.arn(),
            key.operation()
        )))
    }
}

fn symmetric(material: &KeyMaterial) -> Result<&SymmetricMaterial, KmsError> {
    let not_symmetric = || KmsError::Internal("the offered key has no symmetric material".to_owned());
    material.as_symmetric().ok_or_else(not_symmetric)
}

/// Returns the members of the request's metadata that policies read as `kms:EncryptionContext:MEMBER`.
fn policy_context(metadata: &RequestMetadata) -> Result<EncryptionContext, KmsError> {
    let members = [
        ("awsPrincipalArn", metadata.aws_principal_arn.as_ref()),
        ("awsSourceVpc", metadata.aws_source_vpc.as_ref()),
        ("awsSourceVpce", metadata.aws_source_vpce.as_ref()),
        ("kmsKeyArn", metadata.kms_key_arn.as_ref()),
        ("kmsOperation", Some(&metadata.kms_operation)),
        ("kmsViaService", metadata.kms_via_service.as_ref()),
    ];
    let pairs = members
        .into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), value?.clone())));
    EncryptionContext::new(pairs.collect()).map_err(|_| {
        KmsError::UnsupportedOperation("requestMetadata is longer than this proxy supports".to_owned())
    })
}
