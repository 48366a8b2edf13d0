//! Issues credentials, revokes them, and tries them at a node.

use super::application::{Application, Message};
use super::installation::{SETUP, SITES, balancer_port};
use super::operator::Operator;
use super::plan::{Step, Task};
use anyhow::{Context, bail, ensure};
use kms_harness::aws_client::Credentials;
use kms_harness::calls::SETTLED;
use kms_harness::certificates::CertificateFiles;
use kms_harness::client::{self, Admin, within};
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::kmip::Client;
use kms_harness::names::NodeName;
use kms_harness::scratch::copy_folder;
use kms_harness::wait::until;
use kms_proto::admin::v1::RegionStatusRequest;
use serde_json::{Value, json};
use std::time::Duration;

const CALL_WITHIN: Duration = Duration::from_secs(10);
const REVOKE: &str = "kmsctl certificates revoke topology.toml --out prod --yes";
const POLICY: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:Decrypt","Resource":"*"}]}"#;

/// Something that gives access until it is revoked.
pub(super) struct Credential {
    name: String,
    secret: Secret,
    /// The command that revokes it.
    pub(super) revocation: String,
}

/// A caller whose only permissions are grants that are never revoked.
pub(super) struct Grantee {
    user: String,
    pub(super) credentials: Credentials,
    /// A message under each of the granted keys.
    pub(super) messages: Vec<Message>,
}

enum Secret {
    Operator(CertificateFiles),
    KmipClient(CertificateFiles),
    /// An access key that may decrypt the message.
    Caller(Credentials, Message),
}

impl Credential {
    /// Succeeds if the node accepts the credential.
    pub(super) async fn try_at(
        &self,
        cluster: &Cluster,
        node: &NodeName,
        application: &Application,
    ) -> anyhow::Result<()> {
        match &self.secret {
            Secret::Operator(files) => {
                let credentials = client::Credentials {
                    identity: Some((&files.certificate, &files.key)),
                    server_ca: &cluster.admin_ca(),
                    server_name: "localhost",
                };
                let mut admin =
                    Admin::new(credentials.lazy_channel(&cluster.address(node, Endpoint::Admin))?);
                admin
                    .region_status(within(RegionStatusRequest {}, CALL_WITHIN))
                    .await?;
            }
            Secret::KmipClient(files) => {
                let (port, ca) = (kms_harness::kmip::port(cluster, node), kmip_ca(cluster));
                Client::connect_to(port, &ca, files).await?.locate(&[]).await?;
            }
            Secret::Caller(credentials, message) => {
                let caller =
                    application.caller_at(cluster.port(node, Endpoint::Http), message.owner, credentials)?;
                let request = json!({ "CiphertextBlob": message.ciphertext });
                caller.call_once("Decrypt", &request).await?;
            }
        }
        Ok(())
    }

    /// Fails if the node accepts the credential.
    pub(super) async fn ensure_rejected(
        &self,
        cluster: &Cluster,
        node: &NodeName,
        application: &Application,
    ) -> anyhow::Result<()> {
        let result = self.try_at(cluster, node, application).await;
        ensure!(
            result.is_err(),
            "{node} accepts {} after `{}`",
            self.name,
            self.revocation
        );
        Ok(())
    }
}

pub(super) fn kmip_ca(cluster: &Cluster) -> std::path::PathBuf {
    cluster.folder().join("ca/kmip-ca.pem")
}

fn text(value: &Value) -> anyhow::Result<&str> {
    value.as_str().context("the response lacks a member")
}

impl Operator {
    /// Issues the credential that the step revokes, if any. It must work first, or its rejection would prove nothing.
    pub(super) async fn prepare(&mut self, step: &Step) -> anyhow::Result<Option<Credential>> {
        self.names += 1;
        let name = format!("holder-{}", self.names);
        let (secret, revocation) = match step.task {
            Task::RevokeOperator => (
                self.add_operator(&name).await?,
                format!("{REVOKE} {name} --keep-access-keys"),
            ),
            Task::RevokeKmipClient => (
                Secret::KmipClient(self.add_kmip_client("spare", &name).await?),
                format!("{REVOKE} kmip/spare/{name}"),
            ),
            Task::BlockAccessKey
            | Task::DeleteAccessKey
            | Task::DeletePolicy
            | Task::RevokeGrant
            | Task::DisableKey => Box::pin(self.add_caller(step, &name)).await?,
            _ => return Ok(None),
        };
        let credential = Credential {
            name,
            secret,
            revocation,
        };
        let cluster = self.installation.cluster();
        for node in SITES.iter().flat_map(|site| cluster.nodes_of(site)) {
            let what = format!("{node} to accept {}", credential.name);
            until(&what, SETTLED, || {
                credential.try_at(&cluster, &node, &self.application)
            })
            .await?;
        }
        Ok(Some(credential))
    }

    async fn add_operator(&mut self, name: &str) -> anyhow::Result<Secret> {
        self.installation.operators.insert(name.to_owned());
        self.installation.write_topology()?;
        self.terminal.insist(SETUP).await?;
        let own = self.installation.folder().join(name);
        copy_folder(&self.installation.prod(&format!("operators/{name}")), &own)?;

        self.installation.operators.remove(name);
        self.installation.write_topology()?;
        Ok(Secret::Operator(CertificateFiles::in_folder(&own, "operator")))
    }

    pub(super) async fn add_kmip_client(
        &mut self,
        scope: &str,
        name: &str,
    ) -> anyhow::Result<CertificateFiles> {
        let home = self.home().await?;
        let line =
            format!("kmsctl -c {home} kmip clients add {scope} {name} --topology topology.toml --out prod");
        self.terminal.insist(&line).await?;
        let own = self.installation.folder().join(name);
        copy_folder(&self.installation.prod(&format!("kmip/{scope}/{name}")), &own)?;
        Ok(CertificateFiles::in_folder(&own, "kmip"))
    }

    /// The account's home region, which every failover and failback can change.
    async fn home(&mut self) -> anyhow::Result<String> {
        let listed = self.terminal.json("kmsctl accounts list").await?;
        Ok(text(&listed["Accounts"][0]["HomeRegion"])?.to_owned())
    }

    /// Creates a user without permissions. Returns its ARN and an access key.
    async fn add_user(&mut self, region: &str, name: &str) -> anyhow::Result<(String, Credentials)> {
        let iam = |operation| format!("kmsctl -c {region} iam {operation} UserName={name}");
        let user = self.terminal.json(&iam("CreateUser")).await?;
        let created = self.terminal.json(&iam("CreateAccessKey")).await?;

        let id = text(&created["AccessKey"]["AccessKeyId"])?;
        let secret = text(&created["AccessKey"]["SecretAccessKey"])?;
        Ok((
            text(&user["User"]["Arn"])?.to_owned(),
            Credentials::from_keys(id, secret, None),
        ))
    }

    /// Lets a user encrypt and decrypt under the key of a message. Returns the grant's id.
    async fn add_grant(&mut self, message: &Message, user: &str) -> anyhow::Result<String> {
        let caller = self.application.caller(message.owner)?;
        // The name makes a repeated request return the same grant.
        let request = json!({
            "KeyId": message.key, "GranteePrincipal": user, "Operations": ["Encrypt", "Decrypt"], "Name": "chaos",
        });
        let grant = until("a grant", SETTLED, || caller.call("CreateGrant", request.clone())).await?;
        Ok(text(&grant["GrantId"])?.to_owned())
    }

    /// Creates a user who depends on grants, for the keys of the messages that the application has so far.
    pub(super) async fn add_grantee(&mut self) -> anyhow::Result<Grantee> {
        let home = self.home().await?;
        let (user, credentials) = self.add_user(&home, "grantee").await?;
        let messages = self.application.messages().clone();
        for message in &messages {
            self.add_grant(message, &user).await?;
        }
        Ok(Grantee {
            user,
            credentials,
            messages,
        })
    }

    /// Grants the key of a message to the grantee, who must then decrypt all granted messages of that region.
    pub(super) async fn extend_grantee(&mut self, message: Message) -> anyhow::Result<()> {
        let user = self.grantee.as_ref().context("there is no grantee")?.user.clone();
        self.add_grant(&message, &user).await?;

        let site = message.owner;
        let grantee = self.grantee.as_mut().context("there is no grantee")?;
        grantee.messages.push(message);

        let messages = grantee.messages.clone();
        let caller = self
            .application
            .caller_at(balancer_port(site), site, &grantee.credentials)?;
        until("the grantee's calls", SETTLED, || caller.decrypt(&messages)).await?;
        Ok(())
    }

    /// Creates a user who may decrypt a message under a new key. Returns the command that ends that.
    async fn add_caller(&mut self, step: &Step, name: &str) -> anyhow::Result<(Secret, String)> {
        let caller = self.application.caller(step.region)?;
        let message = until("a new key", SETTLED, || caller.encrypt_under_new_key()).await?;
        let kmsctl = format!("kmsctl -c {}", step.region);
        let iam = |operation| format!("{kmsctl} iam {operation} UserName={name}");
        let (user, credentials) = self.add_user(step.region, name).await?;
        let id = credentials.access_key_id();

        let revocation = match step.task {
            Task::BlockAccessKey => format!("{kmsctl} blocks add {id} --all-regions --reason leaked"),
            Task::DeleteAccessKey => {
                format!("kmsctl -c {} access-keys delete {id} --yes", self.home().await?)
            }
            Task::DeletePolicy => iam("DeleteUserPolicy") + " PolicyName=decrypt",
            Task::DisableKey => format!("{kmsctl} keys disable {}", message.key),
            Task::RevokeGrant => {
                let grant = self.add_grant(&message, &user).await?;
                format!("{kmsctl} grants revoke {} {grant}", message.key)
            }
            task => bail!("{task:?} revokes no caller"),
        };
        if step.task != Task::RevokeGrant {
            let line = format!(
                "{} PolicyName=decrypt PolicyDocument={POLICY}",
                iam("PutUserPolicy")
            );
            self.terminal.insist(&line).await?;
        }
        Ok((Secret::Caller(credentials, message), revocation))
    }
}
