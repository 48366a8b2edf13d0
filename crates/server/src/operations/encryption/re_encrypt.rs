//! ReEncrypt: opens under one key and seals under another, without showing the plaintext.

use super::sealing::{
    OpenRequest, algorithm, ciphertext_parameter, ignores_ciphertext, key_of_ciphertext, named_key,
};
use crate::errors::OperationError;
use crate::service::authorization::Asked;
use crate::service::validation::{
    KeyForms, encryption_context, grant_tokens, new_encryption_context, unless_dry_run,
};
use crate::service::{Call, Service};
use kms_authz::{Action, Parameter, Parameters};
use kms_domain::KmsError;
use kms_domain::vocabulary::{EncryptionAlgorithm, KeyReference};
use kms_proto::kms::v1;

impl Service {
    /// Opens under the source key and seals under the destination key; both are authorized before anything opens.
    pub async fn re_encrypt(
        &self,
        call: &Call,
        request: v1::ReEncryptRequest,
    ) -> Result<v1::ReEncryptResponse, OperationError> {
        grant_tokens(&request.grant_tokens)?;
        let source_context = encryption_context(request.source_encryption_context)?;
        let destination_context = new_encryption_context(request.destination_encryption_context)?;
        let from = algorithm(
            "sourceEncryptionAlgorithm",
            request.source_encryption_algorithm.as_deref(),
            &source_context,
        )?;
        let to = algorithm(
            "destinationEncryptionAlgorithm",
            request.destination_encryption_algorithm.as_deref(),
            &destination_context,
        )?;
        if ignores_ciphertext(&request.dry_run_modifiers, request.dry_run)? {
            let source = named_key("SourceKeyId", request.source_key_id.as_deref())?;
            let may =
                |asked: &Asked<'_>, context, (member, id, algorithm): (&str, &str, EncryptionAlgorithm)| {
                    let key = asked.with_context(context).key(member, id, KeyForms::Any)?;
                    key.into_use_with(algorithm)
                        .map(drop)
                        .map_err(OperationError::from)
                };
            self.look(call, |asked| {
                let destination = ("destinationKeyId", request.destination_key_id.as_str(), to);
                let is_one = names_one_key(asked, source, destination.1);
                let (of_source, of_destination) = (parameters(from, is_one), parameters(to, is_one));
                let asked_from = asked.to(Action::ReEncryptFrom).with_parameters(&of_source);
                may(&asked_from, &source_context, ("sourceKeyId", source, from))?;
                let asked_to = asked.to(Action::ReEncryptTo).with_parameters(&of_destination);
                may(&asked_to, &destination_context, destination)
            })
            .await?;
            return Err(KmsError::DryRun.into());
        }
        let open = OpenRequest {
            ciphertext: ciphertext_parameter(request.ciphertext_blob.as_deref())?,
            algorithm: from,
            context: &source_context,
            key_member: "sourceKeyId",
            key_id: request.source_key_id.as_deref(),
        };
        let re_encrypted = self.look_and_work(
            call,
            |asked| {
                let (member, id) = ("destinationKeyId", &request.destination_key_id);
                let source = match open.key_id {
                    Some(named) => named.parse().ok(),
                    None => key_of_ciphertext(asked, open.ciphertext),
                };
                let is_one = source
                    .zip(id.parse().ok())
                    .is_some_and(|(from, to)| asked.is_one_key(&from, &to));
                let (of_source, of_destination) = (parameters(from, is_one), parameters(to, is_one));
                let destination = asked
                    .to(Action::ReEncryptTo)
                    .with_parameters(&of_destination)
                    .with_context(&destination_context)
                    .key(member, id, KeyForms::Any)?;
                let asked_from = asked.to(Action::ReEncryptFrom).with_parameters(&of_source);
                let opening = self.opening_key(&asked_from, &open)?;
                let destination = destination.into_use_with(to)?;
                Ok((opening, self.sealing_key(&destination, to)?))
            },
            |(opening, sealing)| {
                let (open, context) = (&open, &destination_context);
                async move {
                    let opening = self.found(call, opening).await?;
                    let plaintext = self.open(call, &opening, open).await?;
                    let sealed = self.seal(&sealing, context, plaintext.expose())?;
                    unless_dry_run(request.dry_run)?;
                    Ok((opening, sealed))
                }
            },
        );
        let (opened, sealed) = re_encrypted.await?;
        for key in [opened.key, sealed.key] {
            self.note_use(call, key);
        }
        Ok(v1::ReEncryptResponse {
            source_key_material_id: opened.material_id().map(|id| id.to_string()),
            destination_key_material_id: sealed.material_id.map(|id| id.to_string()),
            ciphertext_blob: sealed.ciphertext,
            source_key_id: opened.key_arn,
            key_id: sealed.key_arn,
            source_encryption_algorithm: from.to_string(),
            destination_encryption_algorithm: to.to_string(),
        })
    }
}

/// What conditions read of either half.
fn parameters(algorithm: EncryptionAlgorithm, is_one_key: bool) -> Parameters {
    let mut parameters = Parameters::default();
    parameters.add(
        "kms:encryptionalgorithm",
        Parameter::One(algorithm.as_str().into()),
    );
    parameters.add("kms:reencryptonsamekey", Parameter::flag(is_one_key));
    parameters
}

fn names_one_key(asked: &Asked<'_>, one: &str, other: &str) -> bool {
    let parsed = one.parse().ok().zip(other.parse().ok());
    parsed.is_some_and(|(one, other): (KeyReference, KeyReference)| asked.is_one_key(&one, &other))
}
