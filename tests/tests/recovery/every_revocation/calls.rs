//! Turns the text of a step into a call to one site.

use super::script::{Variables, first_word};
use anyhow::{Context, bail};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kms_harness::aws_client::{AwsClient, Credentials};
use kms_harness::calls::{SETTLED, any_kms};
use kms_harness::certificates::{Authority, CertificateFiles, Subject};
use kms_harness::cluster::Cluster;
use kms_harness::failover::LOST;
use kms_harness::{imports, kmip};
use kms_kmip::{KmipOperation, requests, tag, ttlv};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::path::PathBuf;
use std::time::Duration;
use tokio::process::Command;
use tokio::sync::Semaphore;

/// The lifetime of tokens and certificates.
const VALID_FOR_S: u32 = 3_600;

/// The response to a call, or its refusal.
pub(super) struct Outcome {
    pub(super) succeeded: bool,
    pub(super) text: String,
    /// Whether a stand-in has refused the call. It returns the same error for every cause.
    pub(super) hides_cause: bool,
}

impl Outcome {
    fn new(succeeded: bool, text: impl ToString) -> Self {
        Self {
            succeeded,
            text: text.to_string(),
            hides_cause: false,
        }
    }

    /// Sets a variable for each string in a JSON response, or for each element in an XML response.
    pub(super) fn capture(&self, variables: &mut Variables) {
        if let Ok(json) = serde_json::from_str(&self.text) {
            capture_members(&json, variables);
            return;
        }

        for (name, text) in self.text.split('<').filter_map(|part| part.split_once('>')) {
            variables.set(name, text);
        }
    }
}

fn capture_members(json: &Value, variables: &mut Variables) {
    for (name, value) in json.as_object().into_iter().flatten() {
        match value {
            Value::String(text) => variables.set(name, text),
            _ => capture_members(value, variables),
        }
    }
}

pub(super) struct Site {
    pub(super) cluster: Cluster,
    pub(super) region: &'static str,
    pub(super) administrator: Credentials,
    /// Limits the number of concurrent calls.
    pub(super) turns: Semaphore,
}

impl Site {
    /// Makes one call. An error means that the site has neither served nor refused it.
    pub(super) async fn call(&self, call: &str, variables: &mut Variables) -> anyhow::Result<Outcome> {
        let _turn = self.turns.acquire().await?;
        tokio::time::timeout(SETTLED, Box::pin(self.dispatch(call, variables))).await?
    }

    async fn dispatch(&self, call: &str, variables: &mut Variables) -> anyhow::Result<Outcome> {
        let (verb, arguments) = first_word(call);
        let (first, rest) = first_word(arguments);

        match verb {
            "kmsctl" => self.kmsctl(arguments).await,
            "kmip" => Box::pin(self.kmip(first, rest)).await,
            "web-identity" => self.web_identity(arguments).await,
            "new-device" => self.new_device(first),
            "new-token" => new_token(first),
            "new-imported-key" => self.new_imported_key().await,
            "set" => {
                variables.set(first, rest);
                Ok(Outcome::new(true, ""))
            }
            "as" => self.aws(&self.credentials(first).await?, rest).await,
            _ => self.aws(&self.administrator, call).await,
        }
    }

    /// Parses `ID:SECRET`, or starts a session of the role with this ARN.
    async fn credentials(&self, caller: &str) -> anyhow::Result<Credentials> {
        if caller.starts_with("arn:") {
            let parameters = [("RoleArn", caller), ("RoleSessionName", "probe")];
            let client = AwsClient::new(&self.cluster, self.region, 0)?;
            return client
                .sts(Some(&self.administrator), "AssumeRole", &parameters)
                .await;
        }

        let (id, secret) = caller.split_once(':').context("expected ID:SECRET")?;
        Ok(Credentials::from_keys(id, secret, None))
    }

    /// Calls AssumeRoleWithWebIdentity, which must not be signed.
    async fn web_identity(&self, arguments: &str) -> anyhow::Result<Outcome> {
        let client = AwsClient::new(&self.cluster, self.region, 0)?;
        let parameters = pairs(arguments)?;

        Ok(
            match client.sts(None, "AssumeRoleWithWebIdentity", &parameters).await {
                Ok(_) => Outcome::new(true, "the token was accepted"),
                Err(error) => Outcome::new(false, format!("{error:#}")),
            },
        )
    }

    async fn aws(&self, caller: &Credentials, call: &str) -> anyhow::Result<Outcome> {
        let (service, rest) = first_word(call);
        let (operation, arguments) = first_word(rest);
        let version = match service {
            "kms" => return self.kms(caller, LOST, operation, arguments).await,
            "local-kms" => return self.kms(caller, self.region, operation, arguments).await,
            "iam" => "2010-05-08",
            "sts" => "2011-06-15",
            _ => bail!("{service} is not a call"),
        };

        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("Action", operation), ("Version", version)])
            .extend_pairs(pairs(arguments)?)
            .finish();
        let headers = [("content-type", "application/x-www-form-urlencoded")];

        let client = AwsClient::new(&self.cluster, self.region, 0)?;
        let xml = client.raw(caller, service, &headers, &form).await?;
        Ok(Outcome::new(xml.contains(&format!("<{operation}Response")), xml))
    }

    async fn kms(
        &self,
        caller: &Credentials,
        addressed: &str,
        operation: &str,
        arguments: &str,
    ) -> anyhow::Result<Outcome> {
        let mut request = json!({});
        for (name, value) in pairs(arguments)? {
            match name.strip_suffix(':') {
                Some(name) => request[name] = serde_json::from_str(value)?,
                None => request[name] = value.into(),
            }
        }

        let client = AwsClient::new(&self.cluster, self.region, 0)?.signing_for(addressed);
        let response = client.kms(caller, operation, &request).await?;
        Ok(Outcome {
            succeeded: response["__type"].is_null(),
            text: response.to_string(),
            hides_cause: addressed != self.region && response["__type"] == "DependencyTimeoutException",
        })
    }

    async fn kmsctl(&self, arguments: &str) -> anyhow::Result<Outcome> {
        let output = Command::new(&self.cluster.binaries().kmsctl)
            .arg("--config")
            .arg(self.cluster.kmsctl_config())
            .args(["--context", self.region])
            .args(arguments.split_whitespace())
            .stdin(std::process::Stdio::null())
            .kill_on_drop(true)
            .output()
            .await?;

        let mut text = String::from_utf8(output.stdout)?;
        if !output.status.success() {
            text.push_str(&String::from_utf8_lossy(&output.stderr));
        }
        Ok(Outcome::new(output.status.success(), text))
    }

    async fn kmip(&self, device: &str, call: &str) -> anyhow::Result<Outcome> {
        let request = kmip_request(call)?;
        let files = CertificateFiles::in_folder(&self.device_folder(device), "device");
        let nodes = self.cluster.nodes_of(self.region);

        // In TLS 1.3, a client learns only after the handshake that its certificate was refused.
        let mut client = kmip::Client::connect(&self.cluster, &nodes[0], &files).await?;
        let result = match client.send(request).await {
            Ok(result) => result,
            Err(error) => return Ok(Outcome::new(false, format!("disconnected: {error:#}"))),
        };

        let Ok(payload) = kmip::payload_of(&result) else {
            return Ok(Outcome::new(false, result.field(tag::RESULT_MESSAGE)?.text()?));
        };
        let id = payload.all(tag::UNIQUE_IDENTIFIER).find_map(|id| id.text().ok());
        Ok(Outcome::new(
            true,
            json!({"UniqueIdentifier": id, "Payload": format!("{payload:?}")}),
        ))
    }

    fn device_folder(&self, device: &str) -> PathBuf {
        self.cluster.folder().join("devices").join(device)
    }

    /// Issues a certificate from a CA that the nodes do not trust.
    fn new_device(&self, device: &str) -> anyhow::Result<Outcome> {
        let folder = self.device_folder(device);
        let subject = Subject {
            dns: "localhost",
            uri: format!("spiffe://vendor/{device}"),
            valid_for: Duration::from_secs(VALID_FOR_S.into()),
        };
        let files =
            Authority::open_or_create(&folder, "vendor", "Vendor")?.issue(&folder, "device", &subject)?;

        let digest = Sha256::digest(CertificateDer::from_pem_file(&files.certificate)?);
        Ok(Outcome::new(
            true,
            json!({"Fingerprint": base16ct::lower::encode_string(&digest)}),
        ))
    }

    async fn new_imported_key(&self) -> anyhow::Result<Outcome> {
        let mut kms = any_kms(&self.cluster, self.region)?;
        let request = imports::prepare_import(kms.clone(), &[7; 32]).await?;

        let created = json!({"KeyId": request.key_id});
        kms.import_key_material(request).await?;
        Ok(Outcome::new(true, created))
    }
}

fn pairs(arguments: &str) -> anyhow::Result<Vec<(&str, &str)>> {
    arguments
        .split_whitespace()
        .map(|word| {
            word.split_once('=')
                .with_context(|| format!("{word} is not NAME=VALUE"))
        })
        .collect()
}

fn kmip_request(call: &str) -> anyhow::Result<ttlv::Item> {
    let (operation, arguments) = first_word(call);

    let mut fields = Vec::new();
    for (name, value) in pairs(arguments)? {
        let name = name.replace('_', " ");
        match name.as_str() {
            "Id" => fields.push(tag::UNIQUE_IDENTIFIER.text(value)),
            "Name" => fields.push(requests::name(value)),
            "Reason" => fields.push(requests::revocation_reason(value.parse()?)),
            "Attribute" => fields.push(tag::ATTRIBUTE_NAME.text(value.replace('_', " "))),
            "Data" => fields.extend([requests::cbc(), tag::DATA.bytes(value.as_bytes())]),
            _ if name.ends_with("Date") => {
                fields.push(requests::attribute(&name, ttlv::Value::DateTime(value.parse()?)));
            }
            _ => fields.push(requests::text_attribute(&name, value)),
        }
    }

    Ok(match format!("Kmip{operation}").parse()? {
        KmipOperation::Register => requests::register_key(&[7; 32], &fields),
        operation => requests::item(operation, fields),
    })
}

/// Generates the key set of an OpenID Connect provider, and a token for the audience and subject `app`.
fn new_token(issuer: &str) -> anyhow::Result<Outcome> {
    let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING)?;
    let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
    let keys = json!({"keys": [{
        "kty": "EC", "crv": "P-256", "alg": "ES256", "kid": "only",
        "x": URL_SAFE_NO_PAD.encode(x), "y": URL_SAFE_NO_PAD.encode(y),
    }]});

    let now = jiff::Timestamp::now().as_second();
    let header = json!({"alg": "ES256", "kid": "only"});
    let claims =
        json!({"iss": issuer, "sub": "app", "aud": "app", "iat": now, "exp": now + i64::from(VALID_FOR_S)});
    let signed = [header, claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let signature = pair.sign(&SystemRandom::new(), signed.as_bytes())?;

    let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature));
    Ok(Outcome::new(
        true,
        json!({"KeySet": keys.to_string(), "Token": token}),
    ))
}
