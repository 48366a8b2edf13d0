//! `kmsctl key-stores create` and `update`. Secrets come from a file or a prompt, never from an argument.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use kms_proto::kms::v1::{
    CreateCustomKeyStoreRequest, UpdateCustomKeyStoreRequest, XksProxyAuthenticationCredential,
};
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::actions::key_stores::id_of;
use crate::failure::Failure;
use crate::input::{KEY_STORE_SECRET, TRUST_ANCHOR};
use crate::session::Session;
use crate::{json, output, payload};

/// Arguments of `kmsctl key-stores create`.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("backend").required(true).args(["hsm_cluster", "endpoint_uri"])))]
#[command(after_help = "\
The new key store is disconnected. An operator must first add the HSM cluster or the proxy to the configuration
of every node.

Examples:
  kmsctl key-stores create vault --hsm-cluster cluster-abcdefghijk --trust-anchor hsm-ca.pem
  kmsctl key-stores create outer --proxy https://xks.example.com --proxy-config proxy.json")]
pub(crate) struct Create {
    /// Name of the key store, unique in the account
    name: String,
    /// ID of an HSM cluster in the nodes' configuration
    #[arg(
        long,
        value_name = "ID",
        requires = "trust_anchor",
        conflicts_with = "ProxySettings"
    )]
    hsm_cluster: Option<String>,
    /// File with the HSM cluster's trust anchor certificate (PEM)
    #[arg(long, value_name = "FILE", conflicts_with = "ProxySettings")]
    trust_anchor: Option<PathBuf>,
    /// File with the password of the HSMs' user, or - for standard input [default: prompt]
    #[arg(long, value_name = "FILE", conflicts_with = "ProxySettings")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    proxy: ProxySettings,
}

/// Arguments of `kmsctl key-stores update`.
#[derive(Args, Debug)]
#[command(after_help = "\
A connected key store can change its name and, if it is external, its path and credential. Disconnect it for any
other change. The command changes no password in an HSM and no credential in a proxy.")]
pub(crate) struct Update {
    /// ID or name of the key store
    key_store: String,
    /// New name
    #[arg(long)]
    name: Option<String>,
    /// ID of another HSM cluster with the same trust anchor
    #[arg(long, value_name = "ID", conflicts_with = "ProxySettings")]
    hsm_cluster: Option<String>,
    /// Prompt for the password of the HSMs' user
    #[arg(long, conflicts_with_all = ["password_file", "ProxySettings"])]
    prompt_password: bool,
    /// File with the password of the HSMs' user, or - for standard input
    #[arg(long, value_name = "FILE", conflicts_with = "ProxySettings")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    proxy: ProxySettings,
}

/// The options of an external key store.
#[derive(Args, Debug)]
struct ProxySettings {
    /// URI of the XKS proxy: https:// and a host name
    #[arg(long = "proxy", value_name = "URI")]
    endpoint_uri: Option<String>,
    /// The proxy's JSON file with its path and credential, as `kmsctl xks add-credential` writes it
    #[arg(long, value_name = "FILE", conflicts_with_all = ["path", "access_key_id", "secret_file"])]
    proxy_config: Option<PathBuf>,
    /// Path of the proxy's API, which ends with /kms/xks/v1
    #[arg(long)]
    path: Option<String>,
    /// ID of the credential for the proxy
    #[arg(long, value_name = "ID")]
    access_key_id: Option<String>,
    /// File with the credential's secret, or - for standard input [default: prompt]
    #[arg(long, value_name = "FILE", requires = "access_key_id")]
    secret_file: Option<PathBuf>,
}

/// The proxy configuration file that the AWS console accepts.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ProxyConfig {
    xks_proxy_uri_path: Option<String>,
    xks_proxy_authentication_credential: Option<ProxyCredential>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ProxyCredential {
    access_key_id: String,
    raw_secret_access_key: String,
}

impl Create {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let connection = session.kms()?;
        let mut request = CreateCustomKeyStoreRequest {
            custom_key_store_name: self.name.clone(),
            cloud_hsm_cluster_id: self.hsm_cluster.clone(),
            xks_proxy_uri_endpoint: self.proxy.endpoint_uri.clone(),
            ..Default::default()
        };

        if let Some(path) = &self.trust_anchor {
            let pem = payload::read_plain(path, &TRUST_ANCHOR)?;
            request.trust_anchor_certificate = Some(decode(path, &pem)?.to_string());
            request.key_store_password = Some(read_secret("password", self.password_file.as_deref())?);
        } else {
            let (Some(path), Some(credential)) = self.proxy.path_and_credential()? else {
                let text = "an external key store needs a path and a credential: pass --path and \
                            --access-key-id, or --proxy-config";
                return Err(Failure::Usage(text.to_owned()));
            };
            request.custom_key_store_type = Some("EXTERNAL_KEY_STORE".to_owned());
            request.xks_proxy_connectivity = Some("PUBLIC_ENDPOINT".to_owned());
            request.xks_proxy_uri_path = Some(path);
            request.xks_proxy_authentication_credential = Some(credential);
        }

        let response = connection.call(request).await?;
        output::print(session.format(), &json::of(&response), || {
            let id = &response.custom_key_store_id;
            format!("created key store {id}; connect it with `kmsctl key-stores connect {id}`")
        })
    }
}

impl Update {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let connection = session.kms()?;
        let id = id_of(&connection, &self.key_store).await?;
        let sets_password = self.prompt_password || self.password_file.is_some();
        let password = sets_password.then(|| read_secret("password", self.password_file.as_deref()));
        let (path, credential) = self.proxy.path_and_credential()?;
        let request = UpdateCustomKeyStoreRequest {
            custom_key_store_id: id,
            new_custom_key_store_name: self.name.clone(),
            key_store_password: password.transpose()?,
            cloud_hsm_cluster_id: self.hsm_cluster.clone(),
            xks_proxy_uri_endpoint: self.proxy.endpoint_uri.clone(),
            xks_proxy_uri_path: path,
            xks_proxy_authentication_credential: credential,
            ..Default::default()
        };
        connection.call(request).await?;
        output::done(session.format(), &format!("updated {}", self.key_store))
    }
}

impl ProxySettings {
    fn path_and_credential(
        &self,
    ) -> Result<(Option<String>, Option<XksProxyAuthenticationCredential>), Failure> {
        let (path, credential) = match (&self.proxy_config, &self.access_key_id) {
            (Some(file), _) => {
                let config = read_proxy_config(file)?;
                (
                    config.xks_proxy_uri_path,
                    config.xks_proxy_authentication_credential,
                )
            }
            (None, Some(id)) => {
                let credential = ProxyCredential {
                    access_key_id: id.clone(),
                    raw_secret_access_key: read_secret("secret access key", self.secret_file.as_deref())?,
                };
                (self.path.clone(), Some(credential))
            }
            (None, None) => (self.path.clone(), None),
        };
        let credential = credential.map(|given| XksProxyAuthenticationCredential {
            access_key_id: given.access_key_id,
            raw_secret_access_key: given.raw_secret_access_key,
        });
        Ok((path, credential))
    }
}

/// The error does not quote the parser, whose messages can contain the secret.
fn read_proxy_config(path: &Path) -> Result<ProxyConfig, Failure> {
    let text = decode(path, &payload::read_plain(path, &KEY_STORE_SECRET)?)?;
    let config = serde_json::from_str(&text).ok().filter(|config: &ProxyConfig| {
        config.xks_proxy_uri_path.is_some() || config.xks_proxy_authentication_credential.is_some()
    });
    config.ok_or_else(|| {
        Failure::Usage(format!(
            "{} is not a proxy configuration: expected a JSON object with XksProxyUriPath and \
             XksProxyAuthenticationCredential, which has AccessKeyId and RawSecretAccessKey",
            path.display()
        ))
    })
}

/// Reads a secret from a file, without its final line break, or else prompts for it.
fn read_secret(what: &str, path: Option<&Path>) -> Result<String, Failure> {
    match path {
        Some(path) => {
            let text = decode(path, &payload::read_plain(path, &KEY_STORE_SECRET)?)?;
            Ok(text.trim_end_matches(['\r', '\n']).to_owned())
        }
        None if io::stdin().is_terminal() => {
            rpassword::prompt_password(format!("Enter the {what} (not shown): "))
                .map_err(Failure::local(format!("cannot read the {what}")))
        }
        None => Err(Failure::Usage(format!(
            "cannot prompt for the {what} without a terminal: name a file that contains it, or - for standard input"
        ))),
    }
}

fn decode(path: &Path, bytes: &[u8]) -> Result<Zeroizing<String>, Failure> {
    let text = kms_text::decode(bytes).map(Zeroizing::new);
    text.map_err(|error| Failure::Usage(format!("{} is not text: {error}", path.display())))
}
