//! `kmsctl access-keys`: creates, lists, disables, enables, revokes and deletes access keys. A new secret is written
//! only to the destination that the operator chose.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use kms_proto::admin::v1::{
    AccessKey, CreateAccessKeyRequest, CreateAccessKeyResponse, DeleteAccessKeyRequest, ListAccessKeysRequest,
};
use serde_json::{Value, json};
use tonic::Code;
use zeroize::Zeroizing;

use super::accounts::with_regions;
use super::leak::Revoke;
use crate::actions::access_keys::set_status;
use crate::aws_profiles::{Kind, ProfileName, ProfilesFile};
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::floor::require_floor;
use crate::output::{Column, Format};
use crate::pages::{self, Page};
use crate::session::{Session, TIMEOUT};
use crate::warnings::sessions_warning;
use crate::{json as message, output, payload};

/// Commands on access keys.
#[derive(Debug, Subcommand)]
pub(crate) enum AccessKeysCommand {
    /// Create an access key and save its secret, which cannot be retrieved later
    Create(Create),
    /// List access keys, without their secrets
    List {
        /// List only the access keys of this account
        #[arg(long, value_name = "ACCOUNT_ID")]
        account: Option<String>,
        #[command(flatten)]
        page: Page,
    },
    /// Enable a disabled access key
    Enable {
        /// Access key ID, such as AKIAIOSFODNN7EXAMPLE
        access_key_id: String,
    },
    /// Disable an access key, so that requests signed with it are rejected; its sessions continue
    Disable {
        /// Access key ID, such as AKIAIOSFODNN7EXAMPLE
        access_key_id: String,
    },
    /// Stop a leaked access key and its sessions everywhere, and find and revoke what descends from it
    Revoke(Revoke),
    /// Permanently delete an access key and its secret; its sessions continue
    Delete {
        /// Access key ID, such as AKIAIOSFODNN7EXAMPLE
        access_key_id: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

/// Arguments of `kmsctl access-keys create`.
#[derive(Args, Debug)]
#[command(after_help = "\
The user must exist, unless you pass --new-administrator or the account has no user yet. A user that the
command creates administers the account.

Examples:
  kmsctl access-keys create 111122223333 app --secret-out app.secret
  kmsctl access-keys create 111122223333 app --credentials-out ~/.aws/credentials --profile concord")]
pub(crate) struct Create {
    /// 12-digit ID of an account that was created with `kmsctl accounts create`
    account_id: String,
    /// Name of the user that the access key authenticates; a user can have at most 2 access keys
    user: String,
    /// Write the secret to this file (mode 0600); - is standard output
    #[arg(long, value_name = "FILE", required_unless_present = "credentials_out")]
    secret_out: Option<PathBuf>,
    /// Add the access key and its secret as a profile to this AWS credentials file (mode 0600)
    #[arg(long, value_name = "FILE", conflicts_with = "secret_out")]
    credentials_out: Option<PathBuf>,
    /// Name of the profile to add to the credentials file [default: default]
    #[arg(long, value_name = "NAME", conflicts_with = "secret_out")]
    profile: Option<ProfileName>,
    /// If the user does not exist, create it as an administrator of the account
    #[arg(long)]
    new_administrator: bool,
    /// Fail if the user does not exist, even if it would be the account's first
    #[arg(long, conflicts_with = "new_administrator")]
    existing_user: bool,
    /// Has no effect, because the command asks nothing
    #[arg(long = "yes", short = 'y', hide = true)]
    _yes: bool,
}

const COLUMNS: &[Column] = &[
    ("ACCESS KEY", "/AccessKeyId"),
    ("PRINCIPAL", "/Principal"),
    ("STATUS", "/Status"),
    ("CREATED", "/CreationDate"),
    ("HOME", "/HomeRegion"),
    ("NOT REPLICATED TO", "/NotYetIn"),
    ("CREATED BY", "/CreatedBy"),
];

const LINES: &[Column] = &[
    ("access key", "/AccessKeyId"),
    ("principal", "/Principal"),
    ("status", "/Status"),
    ("created", "/CreationDate"),
    ("home region", "/HomeRegion"),
];

impl AccessKeysCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(session).await,
            Self::List { account, page } => list(session, account.as_ref(), page).await,
            Self::Enable { access_key_id } => show(session, &set_status(session, access_key_id, true).await?),
            Self::Disable { access_key_id } => {
                show(session, &set_status(session, access_key_id, false).await?)?;
                if session.format() == Format::Table {
                    output::print_stderr(&format!("note: {}", sessions_warning(access_key_id)));
                }
                Ok(())
            }
            Self::Revoke(revoke) => Box::pin(revoke.run(session)).await,
            Self::Delete { access_key_id, yes } => delete(session, access_key_id, *yes).await,
        }
    }
}

impl Create {
    /// Checks the destination before creating the access key, because its secret cannot be retrieved again.
    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let credentials = self.credentials_file()?;

        let mut response = self.create(session).await?;
        let secret = Zeroizing::new(std::mem::take(&mut response.secret_access_key));
        let access_key = response
            .access_key
            .as_ref()
            .ok_or(Failure::Incomplete("AccessKey"))?;

        let Self { user, account_id, .. } = self;
        if response.created_administrator() {
            output::print_stderr(&format!(
                "created the user {user} as an administrator of account {account_id}"
            ));
        }

        let mut value = message::of(&response);
        let destination = self.secret_out.as_deref().unwrap_or(Path::new("-"));
        if let Some(file) = credentials {
            file.add(&[
                ("aws_access_key_id", &access_key.access_key_id),
                ("aws_secret_access_key", &secret),
            ])?;
        } else if payload::is_standard(destination) {
            return show_with_secret(session, access_key, value, &secret);
        } else {
            payload::write(Some(destination), secret.as_bytes())?;
        }

        if let Some(members) = value.as_object_mut() {
            members.remove("SecretAccessKey");
        }
        output::print(session.format(), &value, || {
            output::record(&value["AccessKey"], LINES)
        })
    }

    async fn create(&self, session: &Session) -> Result<CreateAccessKeyResponse, Failure> {
        let connection = session.admin(TIMEOUT)?;
        let principal = format!("arn:aws:iam::{}:user/{}", self.account_id, self.user);
        if self.new_administrator {
            let request = CreateAccessKeyRequest {
                principal,
                ..Default::default()
            };
            return connection.call(request).await;
        }

        require_floor(&connection).await?;
        let request = CreateAccessKeyRequest {
            principal: String::new(),
            existing_user: Some(principal),
            or_first_user: !self.existing_user,
        };
        let result = connection.call(request).await;
        if matches!(
            result,
            Err(Failure::Service {
                code: Code::NotFound,
                ..
            })
        ) {
            output::print_stderr(
                "Check the names. To create the user, run `kmsctl iam CreateUser` first, or pass --new-administrator \
                 if it is to administer the account.",
            );
        }
        result
    }

    fn credentials_file(&self) -> Result<Option<ProfilesFile>, Failure> {
        if let Some(path) = self.credentials_out.as_ref().or(self.secret_out.as_ref()) {
            payload::check_place(path)?;
        }
        let Some(path) = &self.credentials_out else {
            return Ok(None);
        };
        let profile = self.profile.clone().unwrap_or_default();
        ProfilesFile::open(path, Kind::Credentials, profile).map(Some)
    }
}

/// Prints the secret. In table format it is the only line on standard output. In JSON it is a member of the
/// response.
fn show_with_secret(
    session: &Session,
    access_key: &AccessKey,
    mut response: Value,
    secret: &str,
) -> Result<(), Failure> {
    match session.format() {
        Format::Table => {
            output::print_stderr(&format!("access key {}", access_key.access_key_id));
            payload::write(None, Zeroizing::new(format!("{secret}\n")).as_bytes())
        }
        Format::Json => {
            response["SecretAccessKey"] = secret.into();
            output::print_text(&output::json_text(&response))
        }
    }
}

async fn list(session: &Session, account: Option<&String>, page: &Page) -> Result<(), Failure> {
    let connection = session.admin(TIMEOUT)?;
    let response = page
        .fetch("AccessKeys", async |limit, marker| {
            let request = ListAccessKeysRequest {
                limit,
                marker,
                account_id: account.cloned(),
            };
            Ok(message::of(&connection.call(request).await?))
        })
        .await?;
    output::print(session.format(), &response, || {
        let rows: Vec<Value> = pages::rows(&response, "AccessKeys")
            .iter()
            .map(with_regions)
            .collect();
        output::list(&rows, COLUMNS)
    })
}

async fn delete(session: &Session, access_key_id: &str, yes: bool) -> Result<(), Failure> {
    confirm(
        &format!(
            "Access key {access_key_id} and its secret will be permanently deleted.\n{}",
            sessions_warning(access_key_id)
        ),
        yes,
    )?;
    let request = DeleteAccessKeyRequest {
        access_key_id: access_key_id.to_owned(),
    };
    let response = session.admin(TIMEOUT)?.call(request).await?;
    show(
        session,
        &response.access_key.ok_or(Failure::Incomplete("AccessKey"))?,
    )
}

fn show(session: &Session, access_key: &AccessKey) -> Result<(), Failure> {
    let value = message::of(access_key);
    output::print(session.format(), &json!({ "AccessKey": value }), || {
        output::record(&value, LINES)
    })
}

#[cfg(test)]
mod tests {
    use kms_proto::admin::v1::{AccessKey, CreateAccessKeyResponse};
    use serde_json::json;

    use super::LINES;
    use crate::{json as message, output};

    fn access_key() -> AccessKey {
        AccessKey {
            access_key_id: "AKIAAAAAAAAAAAAAAAAA".to_owned(),
            principal: "arn:aws:iam::111122223333:user/app".to_owned(),
            status: "Active".to_owned(),
            creation_date: None,
            home_region: "us-east-1".to_owned(),
            revision: 1,
            ..AccessKey::default()
        }
    }

    #[test]
    fn a_record_shows_the_access_key_without_a_secret() {
        let table = output::record(&message::of(&access_key()), LINES);
        let expected = "access key   AKIAAAAAAAAAAAAAAAAA
principal    arn:aws:iam::111122223333:user/app
status       Active
home region  us-east-1";
        assert_eq!(table, expected);
    }

    #[test]
    fn json_response_contains_the_secret_as_text() {
        let response = CreateAccessKeyResponse {
            access_key: Some(access_key()),
            secret_access_key: "secret".to_owned(),
            created_administrator: None,
        };
        let value = message::of(&response);
        assert_eq!(value["SecretAccessKey"], json!("secret"));
        assert_eq!(value["AccessKey"]["AccessKeyId"], json!("AKIAAAAAAAAAAAAAAAAA"));
    }
}
