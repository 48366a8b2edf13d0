//! Decrypts the old ciphertexts of adopted keys at the previous KMS.
//!
//! If the request names a key, the ciphertext is sent only once that key allows the call. Otherwise only the previous
//! KMS knows the key, so [`identify_key`] asks it first. The call is then decided as if it had named that key.
//!
//! Failed attempts are recorded like reads, because their callers need the previous KMS just as much.

use super::cipher::{DecryptionInput, FOREIGN_CIPHERTEXT};
use kms_authz::Action;
use kms_crypto::SecretBytes;
use kms_crypto::symmetric::CiphertextHeader;
use kms_domain::KmsError;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{EncryptionAlgorithm, EncryptionContext, KeyArn, KeySpec};
use kms_platform::errors::OperationError;
use kms_platform::previous_kms::{Opened, PreviousKms};
use kms_service::authorization::{AuthorizedKey, Authorizer};
use kms_service::call::PreviousResponse;
use kms_service::validation::KeyForms;
use kms_service::{Call, Service};
use std::sync::Arc;

/// An authorized key whose old material is in the previous KMS. It serves one ciphertext.
pub(super) struct PreviousKey {
    previous: Arc<PreviousKms>,
    arn: KeyArn,
    context: EncryptionContext,
    position: usize,
    is_paused: bool,
}

impl PreviousKey {
    pub(super) async fn decrypt(
        &self,
        service: &Service,
        call: &Call,
        ciphertext: &[u8],
    ) -> Result<SecretBytes, OperationError> {
        let key = KeyName {
            account: self.arn.account,
            key_id: self.arn.key_id,
        };
        let result = self.ask(call, ciphertext).await;
        match &result {
            Ok(_) => service.record_reader(call, key),
            Err(OperationError::Kms(KmsError::InvalidCiphertext | KmsError::IncorrectKey)) => {}
            Err(_) => service.record_failed_read(call, key),
        }
        result
    }

    async fn ask(&self, call: &Call, ciphertext: &[u8]) -> Result<SecretBytes, OperationError> {
        if self.is_paused {
            return Err(paused());
        }

        let asking = self.previous.decrypt(Some(&self.arn), &self.context, ciphertext);
        match ask_once(call, self.position, asking).await {
            Ok(opened) if opened.key == self.arn => Ok(SecretBytes::copy_of(opened.plaintext.expose())),
            // The previous KMS has ignored the key in the request.
            Ok(_) => Err(KmsError::IncorrectKey.into()),
            // This may be a valid ciphertext of another region's key.
            Err(OperationError::Kms(KmsError::InvalidCiphertext))
                if CiphertextHeader::parse(ciphertext).is_ok() =>
            {
                Err(KmsError::IncorrectKey.into())
            }
            Err(error) => Err(error),
        }
    }
}

async fn ask_once(
    call: &Call,
    position: usize,
    asking: impl Future<Output = Result<Opened, OperationError>>,
) -> PreviousResponse {
    if let Some(response) = call.previous_responses().get(&position) {
        return response.clone();
    }
    // The audit record shows that the ciphertext was sent, even if the call ends first.
    call.previous_responses().insert(position, Err(no_response()));
    let response = asking.await.map(Arc::new);
    call.previous_responses().insert(position, response.clone());
    response
}

fn no_response() -> OperationError {
    KmsError::DependencyTimeout("The previous KMS did not respond before the deadline. Try again.".into())
        .into()
}

/// The error is final, but not InvalidCiphertextException, after which an application might discard its data.
fn paused() -> OperationError {
    KmsError::AccessDenied(
        "Only the previous KMS could decrypt this ciphertext, and reading through to it is paused. An operator can \
         run `kmsctl migrate resume`."
            .into(),
    )
    .into()
}

/// Returns the service that [`identify_key`] may ask for this caller, if there is one.
pub(super) async fn identifying_service<'s>(
    service: &'s Service,
    call: &Call,
) -> Result<Option<&'s PreviousKms>, OperationError> {
    let Some(previous) = service.previous_kms(call, call.account()) else {
        return Ok(None);
    };
    let decided = service.read_latest(call, |authorizer| {
        // Every valid caller has this permission, even a guest session.
        authorizer
            .for_action(Action::GetCallerIdentity)
            .caller()?
            .state()
            .check_fence()?;
        Ok(authorizer.has_adoptions() && !authorizer.is_reading_through_paused(&previous.region))
    });
    let may_ask = decided.await?;
    call.clear_rulings();
    Ok(may_ask.then_some(previous))
}

impl DecryptionInput<'_> {
    /// The ciphertext's position in the request, if only a previous KMS could identify its key.
    pub(super) fn unidentified(&self) -> Option<usize> {
        let needs_identifying =
            self.key_id.is_none() && self.algorithm == EncryptionAlgorithm::SymmetricDefault;
        if needs_identifying { self.foreign } else { None }
    }
}

/// Asks for the key of a foreign ciphertext, if the request names none. The call keeps the response.
pub(super) async fn identify_key(previous: &PreviousKms, call: &Call, input: &DecryptionInput<'_>) {
    if let Some(position) = input.unidentified() {
        drop(
            ask_once(
                call,
                position,
                previous.decrypt(None, input.context, input.ciphertext),
            )
            .await,
        );
    }
}

/// Runs [`identify_key`] for a call that is no batch.
pub(super) async fn identify_single_key(
    service: &Service,
    call: &Call,
    input: &DecryptionInput<'_>,
) -> Result<(), OperationError> {
    if input.unidentified().is_some() {
        service.admit(call)?;
        // These futures would otherwise enlarge that of every decryption.
        if let Some(previous) = Box::pin(identifying_service(service, call)).await? {
            Box::pin(identify_key(previous, call, input)).await;
        }
    }
    Ok(())
}

/// Returns the key that [`identify_key`] has found, or `None` if the ciphertext is not one of the previous KMS.
pub(super) fn identified_key(
    service: &Service,
    authorizer: &Authorizer<'_>,
    input: &DecryptionInput<'_>,
) -> Result<Option<KeyArn>, OperationError> {
    let call = authorizer.call();
    let Some(position) = input.unidentified() else {
        return Ok(None);
    };
    let is_configured = service.previous_kms(call, call.account()).is_some();
    match (authorizer.has_adoptions(), is_configured) {
        (false, false) => return Ok(None),
        // A stand-in knows only of the adopted keys that it has a copy of.
        (false, true) => return cannot_read_through(call),
        (true, false) => {
            service.record_unidentified_read(call);
            return cannot_read_through(call);
        }
        (true, true) => {}
    }

    let response = if authorizer.is_reading_through_paused(service.addressed_region(call)) {
        Some(Err(paused()))
    } else {
        call.previous_responses().get(&position).cloned()
    };
    match response.unwrap_or_else(|| Err(no_response())) {
        Ok(opened) => Ok(Some(opened.key.clone())),
        Err(OperationError::Kms(KmsError::InvalidCiphertext)) => Ok(None),
        Err(error) => {
            service.record_unidentified_read(call);
            Err(error)
        }
    }
}

/// A stand-in must not call a ciphertext invalid, because the addressed region may read through.
fn cannot_read_through<T>(call: &Call) -> Result<Option<T>, OperationError> {
    match &call.context.addressed_region {
        Some(region) => Err(KmsError::DependencyTimeout(format!(
            "This node cannot read through to the previous KMS of {region}."
        ))
        .into()),
        None => Ok(None),
    }
}

/// Authorizes the key that [`identify_key`] has found, which must be an adopted one.
pub(super) fn authorize_identified(
    service: &Service,
    authorizer: &Authorizer<'_>,
    input: &DecryptionInput<'_>,
) -> Result<Option<AuthorizedKey>, OperationError> {
    let Some(arn) = identified_key(service, authorizer, input)? else {
        return Ok(None);
    };
    let is_own = arn.account == authorizer.call().account();
    match authorizer.key(input.key_member, &arn.to_text(), KeyForms::IdOrArn) {
        Ok(key) if is_adopted(&key) && service.previous_kms(authorizer.call(), arn.account).is_some() => {
            Ok(Some(key))
        }
        Err(error) if is_own && error.exception() != "NotFoundException" => Err(error),
        _ => Err(KmsError::AccessDenied(FOREIGN_CIPHERTEXT.into()).into()),
    }
}

/// Whether the key's old ciphertexts need the previous KMS. Those of an imported RSA key do not.
fn is_adopted(key: &AuthorizedKey) -> bool {
    key.row().spec == KeySpec::SymmetricDefault && key.state().adoption(&key.name()).is_some()
}

/// Returns what decrypts the ciphertext at the previous KMS, if that is where it belongs.
pub(super) fn previous_key(
    service: &Service,
    call: &Call,
    key: &AuthorizedKey,
    input: &DecryptionInput<'_>,
) -> Result<Option<PreviousKey>, OperationError> {
    let is_own =
        || CiphertextHeader::parse(input.ciphertext).is_ok_and(|header| header.key_id == key.name().key_id);
    let Some(position) = input.foreign else {
        return Ok(None);
    };
    if !is_adopted(key) || is_own() {
        return Ok(None);
    }

    let Some(previous) = service.previous_kms(call, key.name().account) else {
        service.record_failed_read(call, key.name());
        return cannot_read_through(call);
    };
    Ok(Some(PreviousKey {
        previous: Arc::clone(previous),
        arn: key.arn().clone(),
        context: input.context.clone(),
        position,
        is_paused: key.state().key_paused_at(&previous.region, &key.name()).is_some(),
    }))
}
