//! The test proxy's four operations, with the faults of their JSON bodies.

use super::http::Request;
use super::{ERROR_MESSAGE, Fault, Received, Shared, signature};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

/// The members of Encrypt's response, in the order in which the integrity value covers them.
const COVERED: [&str; 4] = [
    "ciphertextMetadata",
    "initializationVector",
    "ciphertext",
    "authenticationTag",
];
const AAD: &str = "additionalAuthenticatedData";

/// A response, or an `errorName`.
type Outcome<T = Value> = Result<T, &'static str>;

/// Records a request, and returns the status and body of its response.
pub(super) fn respond(shared: &Shared, request: &Request, fault: &Fault) -> (u16, Value) {
    let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
    shared.state().requests.push(Received {
        path: request.path.clone(),
        body: body.clone(),
    });
    match handle(shared, request, &body, fault) {
        Ok(response) => (200, response),
        Err(name) => (
            status_of(name),
            json!({"errorName": name, "errorMessage": ERROR_MESSAGE}),
        ),
    }
}

fn handle(shared: &Shared, request: &Request, body: &Value, fault: &Fault) -> Outcome {
    let route = request
        .path
        .split_once("/kms/xks/v1/")
        .filter(|(prefix, _)| !prefix.starts_with("/unknown"));
    let segments: Vec<&str> = route.ok_or("InvalidUriPathException")?.1.split('/').collect();
    signature::verify(request, &shared.state().credentials).ok_or("AuthenticationFailedException")?;
    if let Fault::Error(name) = fault {
        return Err(name);
    }
    let (operation, mut response) = match segments[..] {
        ["health"] => ("health", health(body, fault)?),
        ["keys", id, _] if id.starts_with("missing") => return Err("KeyNotFoundException"),
        ["keys", id, "metadata"] => ("metadata", key_metadata(id, body)?),
        ["keys", id, "encrypt"] => ("encrypt", encrypt(&key(shared, id, body)?, body, fault)?),
        ["keys", id, "decrypt"] => ("decrypt", decrypt(&key(shared, id, body)?, body)?),
        _ => return Err("InvalidUriPathException"),
    };
    match *fault {
        Fault::Resize(member, length) if response.get(member).is_some() => {
            response[member] = STANDARD.encode(vec![7; length]).into();
        }
        Fault::NoEncryption if operation == "encrypt" => response["ciphertext"] = body["plaintext"].clone(),
        _ => {}
    }
    if body["ciphertextDataIntegrityValueAlgorithm"] == "SHA_256" {
        let covered = [
            bytes(body, AAD),
            COVERED.map(|member| bytes(&response, member)).concat(),
        ]
        .concat();
        response["ciphertextDataIntegrityValue"] = STANDARD.encode(digest(&SHA256, &covered)).into();
    }
    match *fault {
        Fault::FlipBit(member) if response.get(member).is_some() => {
            let mut value = bytes(&response, member);
            value.iter_mut().rev().take(1).for_each(|last| *last ^= 1);
            response[member] = STANDARD.encode(value).into();
        }
        Fault::Omit(member) => drop(
            response
                .as_object_mut()
                .and_then(|members| members.remove(member)),
        ),
        Fault::Replay => response = shared.state().latest.get(operation).cloned().unwrap_or(response),
        _ => drop(
            shared
                .state()
                .latest
                .insert(operation.to_owned(), response.clone()),
        ),
    }
    Ok(response)
}

fn health(body: &Value, fault: &Fault) -> Outcome {
    require_metadata(body, &[])?;
    let statuses: &[&str] = match fault {
        Fault::KeyManagers(statuses) => statuses,
        _ => &["ACTIVE"],
    };
    let describe =
        |(id, status)| json!({"id": format!("ekm-{id}"), "model": "Test 1.0", "healthStatus": status});
    Ok(json!({
        "xksProxyFleetSize": 1,
        "xksProxyVendor": "Test vendor",
        "xksProxyModel": "Test proxy 1.0",
        "ekmVendor": "Test vendor",
        "ekmFleetDetails": statuses.iter().enumerate().map(describe).collect::<Vec<_>>(),
    }))
}

fn key_metadata(id: &str, body: &Value) -> Outcome {
    require_metadata(body, &["awsPrincipalArn"])?;
    let second_usage = if id.starts_with("encrypt-only") {
        "WRAP"
    } else {
        "DECRYPT"
    };
    Ok(json!({
        "keySpec": if id.starts_with("aes128") { "AES_128" } else { "AES_256" },
        "keyUsage": ["ENCRYPT", second_usage],
        "keyStatus": if id.starts_with("disabled") { "DISABLED" } else { "ENABLED" },
    }))
}

/// Validates what Encrypt and Decrypt share, and returns the external key.
fn key(shared: &Shared, id: &str, body: &Value) -> Outcome<LessSafeKey> {
    require_metadata(body, &["awsPrincipalArn", "kmsKeyArn"])?;
    if body["encryptionAlgorithm"] != "AES_GCM" {
        return Err("ValidationException");
    }
    if bytes(body, "plaintext")
        .len()
        .max(bytes(body, "ciphertext").len())
        > 4_300
        || bytes(body, AAD).len() > 8_192
    {
        return Err("UnsupportedOperationException");
    }
    let key = digest(&SHA256, &[&shared.seed, id.as_bytes()].concat());
    UnboundKey::new(&AES_256_GCM, key.as_ref())
        .map(LessSafeKey::new)
        .map_err(|_| "InternalException")
}

fn encrypt(key: &LessSafeKey, body: &Value, fault: &Fault) -> Outcome {
    let random: [u8; 16] = rand::random();
    let (iv, metadata) = match fault {
        Fault::LongIv => (&random[..], &b""[..]),
        _ => (&random[..12], &b"twenty bytes of data"[..]),
    };
    let (nonce, aad) = gcm_inputs(iv, metadata, body)?;
    let mut ciphertext = bytes(body, "plaintext");
    let tag = key
        .seal_in_place_separate_tag(nonce, aad, &mut ciphertext)
        .map_err(|_| "InternalException")?;
    let members = COVERED.into_iter().zip([metadata, iv, &ciphertext, tag.as_ref()]);
    Ok(members
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| (name, STANDARD.encode(value)))
        .collect())
}

fn decrypt(key: &LessSafeKey, body: &Value) -> Outcome {
    let [metadata, iv, ciphertext, tag] = COVERED.map(|member| bytes(body, member));
    let (nonce, aad) = gcm_inputs(&iv, &metadata, body)?;
    let mut sealed = [ciphertext, tag].concat();
    let plaintext = key
        .open_in_place(nonce, aad, &mut sealed)
        .map_err(|_| "InvalidCiphertextException")?;
    Ok(json!({"plaintext": STANDARD.encode(plaintext)}))
}

/// The library supports only 12-byte nonces, so the whole IV is also part of the additional data.
fn gcm_inputs(iv: &[u8], metadata: &[u8], body: &Value) -> Outcome<(Nonce, Aad<Vec<u8>>)> {
    let nonce = iv.first_chunk().ok_or("ValidationException")?;
    let aad = json!([iv, metadata, body[AAD]]).to_string().into_bytes();
    Ok((Nonce::assume_unique_for_key(*nonce), Aad::from(aad)))
}

fn require_metadata(body: &Value, further: &[&str]) -> Outcome<()> {
    let mut required = ["kmsOperation", "kmsRequestId"].iter().chain(further);
    required
        .all(|member| body["requestMetadata"][*member].is_string())
        .then_some(())
        .ok_or("ValidationException")
}

/// Decodes a Base64 member. An absent one is empty.
fn bytes(object: &Value, member: &str) -> Vec<u8> {
    object[member]
        .as_str()
        .and_then(|text| STANDARD.decode(text).ok())
        .unwrap_or_default()
}

fn status_of(name: &str) -> u16 {
    match name {
        "AuthenticationFailedException" => 401,
        "AccessDeniedException" => 403,
        "KeyNotFoundException" | "InvalidUriPathException" => 404,
        "ThrottlingException" => 429,
        "InternalException" => 500,
        "UnsupportedOperationException" => 501,
        "DependencyTimeoutException" => 503,
        _ => 400,
    }
}
