//! `kmsctl xks`: manages the proxy stores through which AWS KMS or another cluster uses this region's keys.

use std::path::{Path, PathBuf};

use clap::{Subcommand, ValueEnum};
use kms_proto::admin::v1::{
    AddProxyCredentialRequest, CreateProxyStoreRequest, DeleteProxyStoreRequest, DescribeProxyStoreRequest,
    ListProxyStoresRequest, OfferKeyRequest, RemoveProxyCredentialRequest, WithdrawKeyRequest,
};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::confirm::confirm;
use crate::failure::Failure;
use crate::output::Column;
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output, pages, payload};

/// Commands on proxy stores.
#[derive(Debug, Subcommand)]
pub(crate) enum XksCommand {
    /// Create a proxy store, which serves one external key store of AWS KMS or of another cluster
    #[command(after_help = "\
Example:
  kmsctl xks create payments --account 111122223333 --aws-region eu-west-1
  kmsctl xks offer payments alias/aws-root
  kmsctl xks add-credential payments --out payments.json")]
    Create {
        /// Name of the new proxy store
        store: String,
        /// 12-digit ID of the account in this region whose keys the store will offer
        #[arg(long, value_name = "ACCOUNT_ID")]
        account: String,
        /// Region of the KMS that will call the store, such as eu-west-1
        #[arg(long, value_name = "REGION")]
        aws_region: String,
    },
    /// List this region's proxy stores
    List {
        /// List only the stores that offer this key (ID, ARN or alias)
        #[arg(long, value_name = "KEY")]
        key: Option<String>,
    },
    /// Show a proxy store with its URI path, credentials and offered keys
    Describe {
        /// Name of the proxy store
        store: String,
    },
    /// Delete a proxy store that offers no keys, and its credentials
    Delete {
        /// Name of the proxy store
        store: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Offer a symmetric key, or change the operations for which it is offered
    Offer {
        /// Name of the proxy store
        store: String,
        /// ID, ARN or alias of a key in the store's account
        key: String,
        /// Allow only this operation; the calling KMS needs both while it creates its own key
        #[arg(long, value_name = "OPERATION")]
        only: Option<Usage>,
    },
    /// Stop offering a key, which makes the data encrypted through it unreadable until it is offered again
    Withdraw {
        /// Name of the proxy store
        store: String,
        /// ID, ARN or alias of the offered key
        key: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Add a credential, and save it once as the JSON file that the AWS KMS console accepts
    AddCredential {
        /// Name of the proxy store, which can have at most 2 credentials
        store: String,
        /// Write the JSON to this file (mode 0600); - is standard output
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Permanently remove a credential, so that requests signed with it are rejected
    RemoveCredential {
        /// Name of the proxy store
        store: String,
        /// Access key ID, as `kmsctl xks describe` shows it
        access_key_id: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

/// An operation to which an offer can be limited.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum Usage {
    Encrypt,
    Decrypt,
}

const STORE_LINES: &[Column] = &[
    ("proxy store", "/Name"),
    ("account", "/AccountId"),
    ("AWS region", "/AwsRegion"),
    ("URI path", "/UriPath"),
    ("principal", "/Principal"),
    ("created", "/CreationDate"),
];

const STORE_COLUMNS: &[Column] = &[
    ("PROXY STORE", "/Name"),
    ("ACCOUNT", "/AccountId"),
    ("AWS REGION", "/AwsRegion"),
    ("KEYS", "/KeyCount"),
    ("URI PATH", "/UriPath"),
];

const CREDENTIAL_COLUMNS: &[Column] = &[("CREDENTIAL", "/AccessKeyId"), ("CREATED", "/CreationDate")];

const KEY_COLUMNS: &[Column] = &[
    ("EXTERNAL KEY ID", "/ExternalKeyId"),
    ("STATE", "/KeyState"),
    ("ENCRYPT", "/Encrypt"),
    ("DECRYPT", "/Decrypt"),
];

impl XksCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Create {
                store,
                account,
                aws_region,
            } => create(session, store, account, aws_region).await,
            Self::List { key } => list(session, key.clone()).await,
            Self::Describe { store } => describe(session, store).await,
            Self::Delete { store, yes } => delete(session, store, *yes).await,
            Self::Offer { store, key, only } => offer(session, store, key, *only).await,
            Self::Withdraw { store, key, yes } => withdraw(session, store, key, *yes).await,
            Self::AddCredential { store, out } => add_credential(session, store, out).await,
            Self::RemoveCredential {
                store,
                access_key_id,
                yes,
            } => remove_credential(session, store, access_key_id, *yes).await,
        }
    }
}

async fn create(session: &Session, store: &str, account: &str, aws_region: &str) -> Result<(), Failure> {
    let request = CreateProxyStoreRequest {
        store: store.to_owned(),
        account_id: account.to_owned(),
        aws_region: aws_region.to_owned(),
    };
    let response = session.admin(TIMEOUT)?.call(request).await?;
    warn_without_listener(response.has_listener);
    let response = message::of(&response);
    output::print(session.format(), &response, || {
        output::record(&response["ProxyStore"], STORE_LINES)
    })
}

async fn list(session: &Session, key: Option<String>) -> Result<(), Failure> {
    let response = session
        .admin(TIMEOUT)?
        .call(ListProxyStoresRequest { key })
        .await?;
    let response = message::of(&response);
    output::print(session.format(), &response, || {
        output::list(pages::rows(&response, "ProxyStores"), STORE_COLUMNS)
    })
}

async fn describe(session: &Session, store: &str) -> Result<(), Failure> {
    let request = DescribeProxyStoreRequest {
        store: store.to_owned(),
    };
    let response = session.admin(TIMEOUT)?.call(request).await?;
    warn_without_listener(response.has_listener);
    let response = message::of(&response);
    let table = |rows: &[Value], columns, if_empty: &str| match rows {
        [] => if_empty.to_owned(),
        rows => output::list(rows, columns),
    };
    output::print(session.format(), &response, || {
        let store = &response["ProxyStore"];
        let credentials = pages::rows(store, "Credentials");
        [
            output::record(store, STORE_LINES),
            table(
                credentials,
                CREDENTIAL_COLUMNS,
                "No credentials. Add one with `kmsctl xks add-credential`.",
            ),
            table(
                pages::rows(&response, "Keys"),
                KEY_COLUMNS,
                "No keys. Offer one with `kmsctl xks offer`.",
            ),
        ]
        .join("\n\n")
    })
}

fn warn_without_listener(has_listener: bool) {
    if !has_listener {
        output::print_stderr(
            "note: the node that responded has no [xks] section in its configuration, so it does not serve this store",
        );
    }
}

async fn delete(session: &Session, store: &str, yes: bool) -> Result<(), Failure> {
    confirm(
        &format!("Proxy store {store}, its URI path and its credentials will be permanently deleted."),
        yes,
    )?;
    let request = DeleteProxyStoreRequest {
        store: store.to_owned(),
    };
    session.admin(TIMEOUT)?.call(request).await?;
    output::done(session.format(), &format!("proxy store {store} is deleted"))
}

async fn offer(session: &Session, store: &str, key: &str, only: Option<Usage>) -> Result<(), Failure> {
    let (encrypt, decrypt, operations) = match only {
        None => (true, true, "Encrypt and Decrypt"),
        Some(Usage::Encrypt) => (true, false, "Encrypt only"),
        Some(Usage::Decrypt) => (false, true, "Decrypt only"),
    };
    let request = OfferKeyRequest {
        store: store.to_owned(),
        key: key.to_owned(),
        encrypt,
        decrypt,
    };
    let response = session.admin(TIMEOUT)?.call(request).await?;
    output::print(session.format(), &message::of(&response), || {
        format!(
            "{store} offers external key ID {} for {operations}",
            response.external_key_id
        )
    })
}

async fn withdraw(session: &Session, store: &str, key: &str, yes: bool) -> Result<(), Failure> {
    let question = format!(
        "The KMS that calls {store} will be unable to decrypt data under {key}, and the key's owner may then delete it."
    );
    confirm(&question, yes)?;
    let request = WithdrawKeyRequest {
        store: store.to_owned(),
        key: key.to_owned(),
    };
    let response = session.admin(TIMEOUT)?.call(request).await?;
    output::print(session.format(), &message::of(&response), || {
        format!("{store} no longer offers {}", response.offered_key_arn)
    })
}

/// Checks the destination before adding the credential, because its secret cannot be retrieved again.
async fn add_credential(session: &Session, store: &str, out: &Path) -> Result<(), Failure> {
    payload::check_place(out)?;

    let request = AddProxyCredentialRequest {
        store: store.to_owned(),
    };
    let response = session.admin(TIMEOUT)?.call(request).await?;
    let path = response.uri_path;
    let id = response.access_key_id;
    let secret = Zeroizing::new(response.secret_access_key);

    // None of the values has a character that JSON escapes.
    let parts: [&str; 7] = [
        "{\n  \"XksProxyUriPath\": \"",
        &path,
        "\",\n  \"XksProxyAuthenticationCredential\": {\n    \"AccessKeyId\": \"",
        &id,
        "\",\n    \"RawSecretAccessKey\": \"",
        &secret,
        "\"\n  }\n}\n",
    ];
    payload::write(Some(out), Zeroizing::new(parts.concat()).as_bytes()).inspect_err(|_| {
        output::print_stderr(&format!(
            "note: the secret was not saved; remove its credential with `kmsctl xks remove-credential {store} {id}`"
        ));
    })?;

    if payload::is_standard(out) {
        return Ok(());
    }
    output::print(
        session.format(),
        &json!({ "UriPath": path, "AccessKeyId": id }),
        || format!("credential {id} of {store} is in {}", out.display()),
    )
}

async fn remove_credential(
    session: &Session,
    store: &str,
    access_key_id: &str,
    yes: bool,
) -> Result<(), Failure> {
    confirm(
        &format!("Credential {access_key_id} will be permanently removed, and its requests rejected."),
        yes,
    )?;
    let request = RemoveProxyCredentialRequest {
        store: store.to_owned(),
        access_key_id: access_key_id.to_owned(),
    };
    session.admin(TIMEOUT)?.call(request).await?;
    output::done(
        session.format(),
        &format!("credential {access_key_id} of {store} is removed"),
    )
}
