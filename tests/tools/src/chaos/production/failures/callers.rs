//! A busy application at each site. It creates keys, tenants, users, grants and role sessions, uses them, and revokes
//! some. At the end, the [oracle](kms_oracle) judges what each site still accepts.

mod holders;

pub(super) use holders::{KEPT_ACCESS, KEPT_SESSIONS};

use super::super::application::{Application, Caller, Message};
use super::super::installation::balancer_port;
use super::super::terminal::Terminal;
use super::episode::{Episode, Member};
use super::machines::http_port;
use anyhow::Context;
use futures_util::future::join_all;
use holders::{Holder, KINDS};
use kms_harness::aws_client::Credentials;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::ACCOUNT;
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The account whose home is each site.
const ACCOUNTS: [&str; 2] = [ACCOUNT, "444455556666"];

/// Longer than a balancer holds a connection while it looks for a node.
const CALL_WITHIN: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(2_500);

/// More large changes than the free space inside a node's files can take.
const LARGE_CHANGES_MAX: usize = 1_000;

/// What the callers of a site see at one moment.
pub(super) struct Experience {
    /// The results at the site's endpoint.
    pub(super) decrypt: anyhow::Result<()>,
    pub(super) create_key: anyhow::Result<()>,
    /// Whether the site's own node decrypts.
    pub(super) is_served_by_site: bool,
}

/// The administrator of a site's account, and a message under a key that is never disabled.
struct Tenant {
    credentials: Credentials,
    first: Message,
}

pub(super) struct Callers {
    application: Arc<Application>,
    tenants: Vec<Tenant>,
    /// The operator who creates further tenants. With approvals, one operator cannot.
    terminal: Option<Terminal>,
    holders: Mutex<Vec<Holder>>,
}

impl Callers {
    /// Gives each site an account with a key and a role.
    pub(super) async fn set_up(
        mut terminal: Terminal,
        folder: &Path,
        episode: &Episode,
    ) -> anyhow::Result<Arc<Self>> {
        let first =
            kms_client::read_aws_credentials(&folder.join("prod/aws/credentials"), Some("prod-us-east-1"))?;
        let [create_account, create_key] = tenant_commands(Member::B, ACCOUNTS[1]);
        terminal.insist(&create_account).await?;
        let second = credentials_in(&terminal.insist(&create_key).await?)?;

        let ca = folder.join("prod/operators/alice/client-ca.pem");
        let mut callers = Self {
            application: Application::new(first.clone(), &ca),
            tenants: Vec::new(),
            terminal: (!episode.has_approvals).then_some(terminal),
            holders: Mutex::default(),
        };
        for (site, credentials) in [(Member::A, first), (Member::B, second)] {
            let caller = callers.caller(site, &credentials)?;
            let first = until("the first key", SETTLED, || caller.encrypt_under_new_key()).await?;
            until("the role", SETTLED, || {
                holders::create_role(&caller, ACCOUNTS[site as usize])
            })
            .await?;
            callers.tenants.push(Tenant { credentials, first });
        }
        Ok(Arc::new(callers))
    }

    /// Starts the work of both sites. Dropping the tasks stops it.
    pub(super) async fn start(self: &Arc<Self>) -> JoinSet<()> {
        // Every kind of access is given, and some is revoked, before any fault.
        for round in 0..KINDS.len() {
            drop(join_all(Member::SITES.map(|site| Box::pin(self.work(site, round)))).await);
        }

        let mut tasks = JoinSet::new();
        for site in Member::SITES {
            let callers = Arc::clone(self);
            tasks.spawn(async move {
                for round in KINDS.len()..usize::MAX {
                    // Any call may fail during a fault.
                    drop(Box::pin(callers.work(site, round)).await);
                    sleep(PAUSE).await;
                }
            });
        }
        tasks
    }

    fn holders(&self) -> MutexGuard<'_, Vec<Holder>> {
        self.holders.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a caller of a site's endpoint.
    fn caller(&self, site: Member, credentials: &Credentials) -> anyhow::Result<Caller> {
        self.application
            .caller_at(balancer_port(site.region()), site.region(), credentials)
    }

    fn administrator(&self, site: Member) -> anyhow::Result<Caller> {
        self.caller(site, &self.tenants[site as usize].credentials)
    }

    /// Returns the administrator of a site, connected to the site's own node.
    fn administrator_at_node(&self, site: Member) -> anyhow::Result<Caller> {
        let credentials = &self.tenants[site as usize].credentials;
        self.application
            .caller_at(http_port(site), site.region(), credentials)
    }

    pub(super) fn first_key(&self, site: Member) -> &str {
        &self.tenants[site as usize].first.key
    }

    pub(super) async fn create_key(&self, site: Member) -> anyhow::Result<()> {
        let created = briefly(self.administrator(site)?.call("CreateKey", json!({}))).await;
        created
            .map(drop)
            .with_context(|| format!("CreateKey for {}", site.region()))
    }

    pub(super) async fn decrypt(&self, site: Member) -> anyhow::Result<()> {
        let messages = [self.tenants[site as usize].first.clone()];
        let decrypted = briefly(self.administrator(site)?.decrypt(&messages)).await;
        decrypted
            .map(drop)
            .with_context(|| format!("Decrypt for {}", site.region()))
    }

    pub(super) async fn try_site(&self, site: Member) -> Experience {
        let at_node = async {
            let request = json!({ "CiphertextBlob": self.tenants[site as usize].first.ciphertext });
            timeout(
                CALL_WITHIN / 3,
                self.administrator_at_node(site)?.call_once("Decrypt", &request),
            )
            .await?
        };
        let (decrypt, create_key, at_node) = tokio::join!(self.decrypt(site), self.create_key(site), at_node);
        Experience {
            decrypt,
            create_key,
            is_served_by_site: at_node.is_ok(),
        }
    }

    /// Makes large changes at a site whose disk is full. Fails once its files have no room left either.
    pub(super) async fn use_up_space(&self, site: Member) -> anyhow::Result<()> {
        let caller = self.administrator_at_node(site)?;
        let request = json!({ "KeyId": self.first_key(site), "Description": "\u{20000}".repeat(8_192) });
        for _ in 0..LARGE_CHANGES_MAX {
            briefly(caller.call_once("UpdateKeyDescription", &request)).await?;
        }
        Ok(())
    }
}

async fn briefly<T>(call: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    timeout(CALL_WITHIN, Box::pin(call)).await?
}

/// The commands that create an account whose home is `site`, and print its administrator's access key.
fn tenant_commands(site: Member, account: &str) -> [String; 2] {
    let kmsctl = format!("kmsctl -c {} --output json", site.region());
    [
        format!("{kmsctl} accounts create {account} --name tenant-{account}"),
        format!("{kmsctl} access-keys create {account} administrator --new-administrator --secret-out -"),
    ]
}

fn credentials_in(printed: &str) -> anyhow::Result<Credentials> {
    let created: Value = serde_json::from_str(printed)?;
    let text = |value: &Value| {
        value
            .as_str()
            .map(str::to_owned)
            .context("no access key was printed")
    };
    Ok(Credentials::from_keys(
        text(&created["AccessKey"]["AccessKeyId"])?,
        text(&created["SecretAccessKey"])?,
        None,
    ))
}
