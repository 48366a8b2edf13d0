//! Decodes chosen key material, in the forms that emulators accept. The node validates the result.

use super::adoption::SYMMETRIC;
use anyhow::{Context, bail};
use base64ct::{Base64, Encoding};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{PrivateKeyDer, alg_id};

const SYMMETRIC_BYTES: usize = 32;

const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const SEQUENCE: u8 = 0x30;

/// Decodes the material of a seed: a private key in PEM, hexadecimal, or else base64.
pub(super) fn decode(text: &str, spec: &str) -> anyhow::Result<Vec<u8>> {
    if text.contains("-----") {
        let pem = kms_text::normalize_pem(text.as_bytes())?;
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes())
            .ok()
            .context("material has no private key")?;
        return to_pkcs8(&key, spec);
    }

    let bytes = from_hex(text)
        .or_else(|| from_base64(text))
        .context("material must be hexadecimal, base64, or a private key in PEM")?;
    fit_to_spec(bytes, spec)
}

/// Decodes material that can only be base64, such as the value of LocalStack's tag.
pub(super) fn decode_base64(text: &str, spec: &str) -> anyhow::Result<Vec<u8>> {
    fit_to_spec(from_base64(text).context("material must be base64")?, spec)
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let bytes = base16ct::mixed::decode_vec(String::from_iter(text.split_whitespace())).ok()?;
    (!bytes.is_empty()).then_some(bytes)
}

fn from_base64(text: &str) -> Option<Vec<u8>> {
    let bytes = Base64::decode_vec(&String::from_iter(text.split_whitespace())).ok()?;
    (!bytes.is_empty()).then_some(bytes)
}

/// Converts bytes to the form that ImportKeyMaterial takes for this spec.
fn fit_to_spec(bytes: Vec<u8>, spec: &str) -> anyhow::Result<Vec<u8>> {
    // LocalStack also accepts keys for AES-128 and AES-192. Its ciphertexts are invalid here in any case, so the
    // material only has to be the same on every server.
    if spec == SYMMETRIC && matches!(bytes.len(), 16 | 24) {
        return Ok(bytes.into_iter().cycle().take(SYMMETRIC_BYTES).collect());
    }

    if is_key_pair(spec)
        && let Ok(key) = PrivateKeyDer::try_from(bytes.as_slice())
    {
        return to_pkcs8(&key, spec);
    }
    Ok(bytes)
}

fn is_key_pair(spec: &str) -> bool {
    spec.starts_with("RSA_") || spec.starts_with("ECC_")
}

fn to_pkcs8(key: &PrivateKeyDer<'_>, spec: &str) -> anyhow::Result<Vec<u8>> {
    let algorithm = match (key, spec) {
        (PrivateKeyDer::Pkcs8(_), _) if is_key_pair(spec) => return Ok(key.secret_der().to_vec()),
        (PrivateKeyDer::Pkcs1(_), _) if spec.starts_with("RSA_") => alg_id::RSA_ENCRYPTION,
        (PrivateKeyDer::Sec1(_), "ECC_NIST_P256") => alg_id::ECDSA_P256,
        (PrivateKeyDer::Sec1(_), "ECC_NIST_P384") => alg_id::ECDSA_P384,
        (PrivateKeyDer::Sec1(_), "ECC_NIST_P521") => alg_id::ECDSA_P521,
        (PrivateKeyDer::Sec1(_), "ECC_SECG_P256K1") => alg_id::ECDSA_P256K1,
        _ => bail!("the private key in material does not fit key_spec {spec}"),
    };
    let fields = [
        ber(INTEGER, &[0])?,
        ber(SEQUENCE, &algorithm)?,
        ber(OCTET_STRING, key.secret_der())?,
    ];
    ber(SEQUENCE, &fields.concat())
}

/// Encodes a value with a two-byte length, which BER always allows.
fn ber(tag: u8, content: &[u8]) -> anyhow::Result<Vec<u8>> {
    let length = u16::try_from(content.len()).context("material is too long")?;
    Ok([&[tag, 0x82], &length.to_be_bytes(), content].concat())
}
