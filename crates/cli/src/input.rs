//! Size limits, checks and error messages for input files and folders. Inputs are checked before the request
//! is sent, so that the error can name the file.

use std::path::{Path, PathBuf};

use crate::failure::{Failure, usage};

/// The expected content of an input file.
pub(crate) struct Input {
    /// The name of the content in error messages, with its article.
    name: &'static str,
    /// The maximum size that the service accepts, in bytes.
    pub(crate) bytes_max: usize,
    /// The hint for a file that is too long; may be empty.
    if_longer: &'static str,
    /// The hint for a file that is not valid base64.
    if_not_base64: &'static str,
}

impl Input {
    /// An input of up to 4,096 bytes that is never decoded.
    const fn plain(name: &'static str, if_longer: &'static str) -> Self {
        Self {
            name,
            bytes_max: 4_096,
            if_longer,
            if_not_base64: "",
        }
    }

    /// An input of up to 6,144 bytes, such as a ciphertext, that is base64 unless `--raw` is given.
    const fn blob(name: &'static str) -> Self {
        Self {
            name,
            bytes_max: 6_144,
            if_longer: "",
            if_not_base64: "--raw reads binary input",
        }
    }

    /// Returns the error for a file that exceeds the size limit.
    pub(crate) fn too_long(&self, path: &Path) -> Failure {
        let Self { name, bytes_max, .. } = self;
        let mut message = format!(
            "{} is too long: {name} can have at most {bytes_max} bytes",
            path.display()
        );
        if !self.if_longer.is_empty() {
            message.push_str(&format!(": {}", self.if_longer));
        }
        Failure::Usage(message)
    }

    /// Returns the error for invalid base64. It does not quote the content, which may be secret.
    pub(crate) fn not_base64(&self, path: &Path) -> Failure {
        Failure::Usage(format!(
            "{} is not base64: {}",
            path.display(),
            self.if_not_base64
        ))
    }

    /// Returns the error for an empty file.
    pub(crate) fn missing(&self, path: &Path) -> Failure {
        Failure::Usage(format!("{} is empty: expected {}", path.display(), self.name))
    }
}

/// The input of Encrypt.
pub(crate) const PLAINTEXT: Input =
    Input::plain("a plaintext", "encrypt it with a data key (`kmsctl data-key`)");
/// The message of Sign and Verify.
pub(crate) const SIGNED_MESSAGE: Input = Input::plain(
    "a message",
    "sign and verify its digest with --message-type DIGEST (PRE_HASH for Ed25519, EXTERNAL_MU for ML-DSA)",
);
/// The message of GenerateMac and VerifyMac.
pub(crate) const AUTHENTICATED_MESSAGE: Input =
    Input::plain("a message", "generate and verify the MAC of its digest");
/// The password, secret access key or proxy configuration of a custom key store.
pub(crate) const KEY_STORE_SECRET: Input = Input::plain("a password or credential", "");

/// The certificate of an HSM cluster. The limit fits 5,000 characters as UTF-16.
pub(crate) const TRUST_ANCHOR: Input = Input {
    bytes_max: 10_002,
    ..Input::plain("a trust anchor certificate", "")
};

/// The input of Decrypt and ReEncrypt.
pub(crate) const CIPHERTEXT: Input = Input::blob("a ciphertext");
/// The signature of Verify.
pub(crate) const SIGNATURE: Input = Input::blob("a signature");
/// The MAC of VerifyMac.
pub(crate) const MAC: Input = Input::blob("a MAC");
/// The input of Decapsulate.
pub(crate) const ENCAPSULATION: Input = Input::blob("an encapsulated shared secret");
/// The wrapped material of ImportKeyMaterial.
pub(crate) const ENCRYPTED_KEY_MATERIAL: Input = Input::blob("encrypted key material");
/// The token of ImportKeyMaterial.
pub(crate) const IMPORT_TOKEN: Input = Input {
    if_not_base64: "expected the file from `kmsctl import parameters --token-out`",
    ..Input::blob("an import token")
};
/// The other party's key in DeriveSharedSecret. The limit fits 8,192 bytes of DER as PEM, plus surrounding
/// text.
pub(crate) const PUBLIC_KEY: Input = Input {
    bytes_max: 16_384,
    ..Input::blob("a public key")
};

/// Checks that `--out` names a folder, as that of `kmsctl setup` is.
pub(crate) fn check_out(out: &Path) -> Result<(), Failure> {
    if out.is_dir() {
        return Ok(());
    }
    Err(usage(format!(
        "{} is not a folder. Pass the output folder of `kmsctl setup` to --out",
        out.display()
    )))
}

/// Reads a policy file, if a path is given.
pub(crate) fn read_policy(path: Option<&PathBuf>) -> Result<Option<String>, Failure> {
    path.map(|path| {
        kms_text::read(path).map_err(Failure::local(format!(
            "cannot read the policy {}",
            path.display()
        )))
    })
    .transpose()
}
