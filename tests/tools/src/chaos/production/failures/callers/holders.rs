//! Gives credentials access to a message, takes some of it away again, and judges the outcome.

use super::super::super::application::{Caller, Message, Rejected};
use super::super::episode::{Condition, Episode, Member};
use super::super::known;
use super::super::machines::http_port;
use super::{ACCOUNTS, Callers, briefly, credentials_in, tenant_commands};
use crate::chaos::history::Finding;
use anyhow::{Context, anyhow};
use kms_harness::aws_client::{Credentials, xml_element};
use kms_oracle::{Access, Oracle, Report, Told, Violation};
use serde_json::json;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const BUSY: &str = "the application is busy";
const KEPT_KEYS: &str = "no used key is lost";
const KEPT_REVOCATIONS: &str = "no revocation is undone";
pub(in super::super) const KEPT_ACCESS: &str = "access that was given stays";
pub(in super::super) const KEPT_SESSIONS: &str = "a session stays valid at both sites";

const ROLE: &str = "application";
const POLICY: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:Decrypt","Resource":"*"}]}"#;

/// A change that is this much older than a loss of disks has reached the backup store.
const BACKUP_LAG: Duration = Duration::from_secs(5);

/// How long the sites may take to agree after status is OK.
const AGREEMENT_WITHIN: Duration = Duration::from_secs(10);

/// The source of a holder's access.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    Policy,
    Grant,
    Session,
    Tenant,
}

/// Each round of the application creates the next of these, in turn.
pub(super) const KINDS: [Kind; 7] = [
    Kind::Policy,
    Kind::Grant,
    Kind::Session,
    Kind::Policy,
    Kind::Grant,
    Kind::Policy,
    Kind::Tenant,
];

#[derive(Clone)]
enum Revocation {
    AccessKey { user: String },
    Grant { id: String },
    Key,
}

/// Credentials that were given access to a message.
#[derive(Clone)]
pub(super) struct Holder {
    name: String,
    kind: Kind,
    site: Member,
    credentials: Credentials,
    message: Message,
    /// The call that would end the access. It is made at most once.
    revocation: Option<Revocation>,
    /// What each call has told the caller, and when it began, if it had a definite response.
    calls: Vec<(Told, Option<Instant>)>,
}

pub(super) async fn create_role(administrator: &Caller, account: &str) -> anyhow::Result<()> {
    let trust = json!({
        "Version": "2012-10-17",
        "Statement": [{ "Effect": "Allow", "Principal": { "AWS": account }, "Action": "sts:AssumeRole" }],
    });
    let role = ("RoleName", ROLE);

    // An earlier attempt may have created it.
    let created = [role, ("AssumeRolePolicyDocument", &trust.to_string())];
    drop(administrator.iam("CreateRole", &created).await);
    let policy = [role, ("PolicyName", "decrypt"), ("PolicyDocument", POLICY)];
    administrator.iam("PutRolePolicy", &policy).await.map(drop)
}

/// Creates a user without permissions. Returns its ARN and an access key.
async fn create_user(administrator: &Caller, name: &str) -> anyhow::Result<(String, Credentials)> {
    let user = administrator.iam("CreateUser", &[("UserName", name)]).await?;
    let key = administrator
        .iam("CreateAccessKey", &[("UserName", name)])
        .await?;
    let (id, secret) = (
        xml_element(&key, "AccessKeyId")?,
        xml_element(&key, "SecretAccessKey")?,
    );
    Ok((
        xml_element(&user, "Arn")?,
        Credentials::from_keys(id, secret, None),
    ))
}

impl Callers {
    /// Uses an earlier holder's access, revokes that of every third one, and creates another.
    pub(super) async fn work(&self, site: Member, round: usize) -> anyhow::Result<()> {
        let earlier = {
            let holders = self.holders();
            let own = holders
                .iter()
                .enumerate()
                .filter(|(_, holder)| holder.site == site);
            // A large prime visits the holders in a scattered order.
            let chosen = own.cycle().nth(round * 7_919 % holders.len().max(1));
            chosen.map(|(position, holder)| (position, holder.clone()))
        };

        if let Some((position, holder)) = earlier {
            let caller = self.caller(site, &holder.credentials)?;
            let request = json!({ "CiphertextBlob": holder.message.ciphertext });
            drop(briefly(caller.call_once("Decrypt", &request)).await);
            if round.is_multiple_of(3) {
                Box::pin(self.revoke(position, &holder)).await?;
            }
        }

        let holder = briefly(self.create_holder(site, round)).await?;
        self.holders().push(holder);
        Ok(())
    }

    async fn create_holder(&self, site: Member, round: usize) -> anyhow::Result<Holder> {
        let (kind, name) = (KINDS[round % KINDS.len()], format!("holder-{round}"));
        let (began, administrator) = (Instant::now(), self.administrator(site)?);

        // Users and sessions may be available while new keys are not.
        let new_message = administrator.encrypt_under_new_key().await.ok();
        let has_own_key = new_message.is_some();
        let mut message = new_message.unwrap_or_else(|| self.tenants[site as usize].first.clone());

        let (credentials, revocation) = match kind {
            Kind::Policy => {
                let (_, credentials) = create_user(&administrator, &name).await?;
                let policy = [
                    ("UserName", name.as_str()),
                    ("PolicyName", "decrypt"),
                    ("PolicyDocument", POLICY),
                ];
                administrator.iam("PutUserPolicy", &policy).await?;
                let revocation = if has_own_key && round.is_multiple_of(2) {
                    Revocation::Key
                } else {
                    Revocation::AccessKey { user: name.clone() }
                };
                (credentials, Some(revocation))
            }
            Kind::Grant => {
                let (user, credentials) = create_user(&administrator, &name).await?;
                let request =
                    json!({ "KeyId": message.key, "GranteePrincipal": user, "Operations": ["Decrypt"] });
                let grant = administrator.call_once("CreateGrant", &request).await?;
                let id = grant["GrantId"].as_str().context("no grant")?.to_owned();
                (credentials, Some(Revocation::Grant { id }))
            }
            Kind::Session => {
                let role = format!("arn:aws:iam::{}:role/{ROLE}", ACCOUNTS[site as usize]);
                (administrator.assume_role(&role, &name).await?, None)
            }
            Kind::Tenant => {
                let credentials = self.create_tenant(site, round).await?;
                message = self.caller(site, &credentials)?.encrypt_under_new_key().await?;
                (credentials, None)
            }
        };

        let told = [Told::Given(Access::Existence), Told::Given(Access::Use)];
        Ok(Holder {
            name,
            kind,
            site,
            credentials,
            message,
            revocation,
            calls: told.map(|told| (told, Some(began))).into(),
        })
    }

    async fn create_tenant(&self, site: Member, round: usize) -> anyhow::Result<Credentials> {
        let terminal = self.terminal.as_ref().context("a tenant needs two operators")?;
        let [create_account, create_key] = tenant_commands(site, &format!("9{}{round:010}", site as usize));

        terminal.output("alice", &create_account).await?;
        credentials_in(&String::from_utf8(
            terminal.output("alice", &create_key).await?.stdout,
        )?)
    }

    async fn revoke(&self, position: usize, holder: &Holder) -> anyhow::Result<()> {
        let Some(revocation) = self.holders()[position].revocation.take() else {
            return Ok(());
        };

        // The outcome is unknown until the response arrives, and this task may be stopped before that.
        let began = Instant::now();
        self.holders()[position]
            .calls
            .push((Told::Revoked(Access::Use), None));

        let (administrator, key) = (self.administrator(holder.site)?, &holder.message.key);
        let call = async {
            match &revocation {
                Revocation::AccessKey { user } => {
                    let parameters = [
                        ("UserName", user.as_str()),
                        ("AccessKeyId", holder.credentials.access_key_id()),
                    ];
                    administrator.iam("DeleteAccessKey", &parameters).await.map(drop)
                }
                Revocation::Grant { id } => {
                    let request = json!({ "KeyId": key, "GrantId": id });
                    administrator.call_once("RevokeGrant", &request).await.map(drop)
                }
                Revocation::Key => administrator
                    .call_once("DisableKey", &json!({ "KeyId": key }))
                    .await
                    .map(drop),
            }
        };
        briefly(call).await?;

        if let Some(last) = self.holders()[position].calls.last_mut() {
            last.1 = Some(began);
        }
        Ok(())
    }

    /// Returns the first violation of each promise. The faults began at `faults_began`.
    pub(in super::super) async fn judge(&self, episode: &Episode, faults_began: Instant) -> Vec<Finding> {
        // A change that only lost disks had is lost with them, and nothing can show that.
        let may_lose_changes = Member::SITES.iter().all(|site| episode.loses_disks(*site))
            || Member::SITES
                .iter()
                .any(|site| episode.condition(*site) == Some(Condition::Old));
        let is_certain = |began: Instant| !may_lose_changes || began + BACKUP_LAG < faults_began;

        let deadline = Instant::now() + AGREEMENT_WITHIN;
        let mut findings: Vec<Finding> = Vec::new();
        let holders = self.holders().clone();
        let is_judged = |holder: &Holder| {
            holder
                .calls
                .iter()
                .all(|(_, began)| began.is_some_and(is_certain))
        };
        if !holders.iter().any(is_judged) {
            findings.push(Finding::new(BUSY, "it has no access whose outcome is certain"));
        }

        for holder in &holders {
            let mut verdict = Box::pin(self.judge_holder(holder, is_certain)).await;
            while verdict.is_err() && Instant::now() < deadline {
                sleep(Duration::from_millis(500)).await;
                verdict = Box::pin(self.judge_holder(holder, is_certain)).await;
            }

            // A known failure must not hide another violation of the same promise.
            let kind = |finding: &Finding| (finding.guarantee, known::name_of(episode, finding));
            let is_new = |finding: &Finding| findings.iter().all(|earlier| kind(earlier) != kind(finding));
            if let Some(finding) = verdict.err().filter(is_new) {
                findings.push(finding);
            }
        }
        findings
    }

    async fn judge_holder(
        &self,
        holder: &Holder,
        is_certain: impl Fn(Instant) -> bool,
    ) -> Result<(), Finding> {
        // Status is OK, so the sites must have exchanged all that they know. To the oracle they are then one.
        let mut oracle = Oracle::new(1);
        for (told, began) in &holder.calls {
            if began.is_some_and(&is_certain) {
                oracle.tell(0, *told);
            } else {
                oracle.may_have_told(0, *told);
            }
        }

        for site in Member::SITES {
            let outcome = self
                .decrypt_at(site, holder.site, &holder.credentials, &holder.message)
                .await;
            let access = [Some(Access::Existence), outcome.is_ok().then_some(Access::Use)];
            let report = Report {
                accepts_changes: true,
                given: Some(access.into_iter().flatten().collect()),
                ..Report::default()
            };

            let claim = match oracle.judge(&[(0, report)]) {
                Ok(()) => continue,
                Err(Violation::RevocationIsUndone(_)) => KEPT_REVOCATIONS,
                Err(_) if self.lacks_key(site, holder).await => KEPT_KEYS,
                Err(_) if holder.kind == Kind::Session => KEPT_SESSIONS,
                Err(_) => KEPT_ACCESS,
            };
            let Holder { name, kind, .. } = holder;
            let error = outcome.err().unwrap_or_else(|| anyhow!("Decrypt succeeds"));
            let what = format!(
                "{name} of {} ({kind:?}), at {}: {error:#}",
                holder.site.region(),
                site.region()
            );
            return Err(Finding::new(claim, what));
        }
        Ok(())
    }

    /// Whether even the administrator of the holder's account cannot decrypt its message.
    async fn lacks_key(&self, site: Member, holder: &Holder) -> bool {
        let administrator = match holder.kind {
            Kind::Tenant => &holder.credentials,
            _ => &self.tenants[holder.site as usize].credentials,
        };
        let outcome = self
            .decrypt_at(site, holder.site, administrator, &holder.message)
            .await;
        outcome.is_err_and(|error| error.is::<Rejected>() && error.to_string().contains("InvalidCiphertext"))
    }

    async fn decrypt_at(
        &self,
        site: Member,
        owner: Member,
        credentials: &Credentials,
        message: &Message,
    ) -> anyhow::Result<()> {
        let caller = self
            .application
            .caller_at(http_port(site), owner.region(), credentials)?;
        briefly(caller.decrypt(std::slice::from_ref(message)))
            .await
            .map(drop)
    }
}
