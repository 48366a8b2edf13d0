//! Decodes the key material of a seed.

use anyhow::{Context, bail};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{PrivateKeyDer, alg_id};

const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const SEQUENCE: u8 = 0x30;

/// Returns the bytes of hexadecimal text, or the PKCS#8 form of a private key in PEM. The server validates them.
pub(super) fn decode(text: &str, spec: &str) -> anyhow::Result<Vec<u8>> {
    if !text.contains("-----") {
        let bytes = base16ct::mixed::decode_vec(String::from_iter(text.split_whitespace())).ok();
        return bytes
            .filter(|bytes| !bytes.is_empty())
            .context("material must be hexadecimal, or a private key in PEM");
    }
    let pem = kms_text::normalize_pem(text.as_bytes())?;
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes())
        .ok()
        .context("material has no private key")?;
    let algorithm = match (&key, spec) {
        (PrivateKeyDer::Pkcs8(_), _) if spec.starts_with("RSA_") || spec.starts_with("ECC_") => {
            return Ok(key.secret_der().to_vec());
        }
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
