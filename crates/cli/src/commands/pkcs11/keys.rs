//! Fetches the token's public keys from Concord, and signs there.

use std::cell::{OnceCell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use kms_pkcs11::{Certificate, Error, KeyIndex, Response, Signing, Token};
use kms_proto::kms::v1::{GetPublicKeyRequest, GetPublicKeyResponse, SignRequest};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use tokio::time::Instant;

use super::client::Client;
use super::log;
use crate::exit_code::ExitCode;
use crate::failure::Failure;

/// How long the failure to fetch a key is repeated without another attempt. A program searches several times
/// in a row, and each search would otherwise wait for a silent site and print the same reason.
const FAILURE_LASTS: Duration = Duration::from_secs(1);

/// The value of one `--key`.
#[derive(Clone, Debug)]
pub(super) struct KeyArgument {
    name: String,
    certificate: Option<PathBuf>,
}

impl KeyArgument {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let (name, file) = match text.split_once('=') {
            Some((name, file)) => (name, Some(file)),
            None => (text, None),
        };
        let argument = Self {
            name: name.to_owned(),
            certificate: file.map(PathBuf::from),
        };

        if argument.label().is_empty() || file == Some("") {
            return Err("expected KEY or KEY=FILE, such as alias/web=web.pem");
        }
        Ok(argument)
    }

    /// The part after `alias/` or `key/`, in a name or an ARN.
    fn label(&self) -> &str {
        self.name.split_once('/').map_or(&self.name, |(_, label)| label)
    }
}

/// The token, which all connections share, and its keys in Concord.
pub(super) struct Keys {
    pub(super) token: RefCell<Token>,
    keys: Vec<RemoteKey>,
    client: Rc<Client>,
}

struct RemoteKey {
    name: String,
    /// Set together with the public key, and never changed. A signature by alias would follow the alias to
    /// another key.
    arn: OnceCell<String>,
    /// When and why the public key last could not be fetched.
    failure: RefCell<Option<(Instant, Error)>>,
}

impl Keys {
    pub(super) fn new(arguments: &[KeyArgument], client: Rc<Client>) -> Result<Self, Failure> {
        let mut token = Token::default();
        let mut keys = Vec::new();
        for argument in arguments {
            let certificate = argument
                .certificate
                .as_deref()
                .map(read_certificate)
                .transpose()?;
            token
                .add(argument.label(), certificate)
                .map_err(|error| Failure::Usage(error.to_string()))?;
            keys.push(RemoteKey {
                name: argument.name.clone(),
                arn: OnceCell::new(),
                failure: RefCell::default(),
            });
        }

        Ok(Self {
            token: RefCell::new(token),
            keys,
            client,
        })
    }

    /// Gives the token these public keys. Returns the first failure, if there is any.
    pub(super) async fn fetch(&self, indexes: &[KeyIndex]) -> Option<Error> {
        let results = join_all(indexes.iter().map(|index| self.fetch_one(*index))).await;
        results.into_iter().find_map(Result::err)
    }

    async fn fetch_one(&self, index: KeyIndex) -> Result<(), Error> {
        let key = &self.keys[index];
        if let Some((time, error)) = &*key.failure.borrow()
            && time.elapsed() < FAILURE_LASTS
        {
            return Err(error.clone());
        }

        let request = GetPublicKeyRequest {
            key_id: key.name.clone(),
            ..Default::default()
        };
        let result = match self.client.call(&key.name, request).await {
            // Another search has fetched the key meanwhile, and a program may already use it.
            _ if key.arn.get().is_some() => Ok(()),
            Ok(response) => self
                .install(index, response)
                .inspect_err(|error| log(&format!("{}: error: {error}", key.name))),
            Err(failure) => Err(key.report(&failure)),
        };

        key.failure
            .replace(result.clone().err().map(|error| (Instant::now(), error)));
        result
    }

    fn install(&self, index: KeyIndex, response: GetPublicKeyResponse) -> Result<(), Error> {
        if response.key_usage != "SIGN_VERIFY" {
            return Err(Error::UnsupportedKey);
        }
        self.token
            .borrow_mut()
            .set_public_key(index, &response.public_key)?;
        self.keys[index].arn.get_or_init(|| response.key_id);
        Ok(())
    }

    pub(super) async fn sign(&self, signing: Signing) -> Response {
        let key = &self.keys[signing.key];
        let Some(arn) = key.arn.get() else {
            return signing.finish(Err(Error::NotPrivateKey));
        };

        let request = SignRequest {
            key_id: arn.clone(),
            message: signing.digest.clone(),
            message_type: Some("DIGEST".to_owned()),
            signing_algorithm: signing.algorithm.clone(),
            ..Default::default()
        };
        signing.finish(match self.client.call(arn, request).await {
            Ok(response) => Ok(response.signature),
            Err(failure) => Err(key.report(&failure)),
        })
    }
}

impl RemoteKey {
    /// Logs Concord's reason, which PKCS#11 cannot carry, and returns the error for the program.
    fn report(&self, failure: &Failure) -> Error {
        log(&format!("{}: {}", self.name, failure.to_text()));
        match failure.exit_code() {
            ExitCode::Conflict => Error::KeyUnusable,
            ExitCode::Denied => Error::Denied,
            ExitCode::Unavailable => Error::Unavailable,
            _ => Error::Failed,
        }
    }
}

/// Reads the first certificate of a PEM file.
fn read_certificate(path: &Path) -> Result<Certificate, Failure> {
    let unusable = |reason: &dyn std::fmt::Display| {
        Failure::Usage(format!("cannot use the certificate {}: {reason}", path.display()))
    };
    let pem = kms_text::read_pem(path).map_err(|error| unusable(&error))?;
    let der =
        CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| unusable(&Error::InvalidCertificate))?;
    Certificate::from_der(&der).map_err(|error| unusable(&error))
}

#[cfg(test)]
mod tests {
    use super::KeyArgument;

    #[test]
    fn label_is_the_alias_or_the_id() {
        for (text, label) in [
            ("alias/web=/etc/ssl/web.pem", "web"),
            ("alias/team/web", "team/web"),
            ("arn:aws:kms:us-east-1:111122223333:alias/web", "web"),
            ("arn:aws:kms:us-east-1:111122223333:key/mrk-12", "mrk-12"),
            ("mrk-12=a/b.pem", "mrk-12"),
        ] {
            assert_eq!(KeyArgument::parse(text).unwrap().label(), label);
        }
        for text in ["", "alias/", "=web.pem", "alias/web="] {
            assert!(KeyArgument::parse(text).is_err(), "{text}");
        }
    }
}
