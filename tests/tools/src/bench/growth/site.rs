//! A region with many rows of every kind that can be listed.

use crate::bench::operations::{Connections, Fixture};
use crate::bench::run::Settings;
use crate::bench::scale::{processor_seconds, wait_until_idle};
use anyhow::Context;
use kms_harness::client::{Admin, Kms};
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::iam_calls::{Iam, policy};
use kms_harness::kmip::{Client, add_client, enable};
use kms_harness::load::each_of;
use kms_harness::memory::memory;
use kms_harness::names::NodeName;
use kms_harness::replacement::wait_for_leader;
use kms_harness::test_cluster::TestCluster;
use kms_kmip::requests::{create, text_attribute};
use kms_proto::admin::v1::{AddKmipDeviceRequest, CreateAccountRequest};
use kms_proto::kms::v1::{CreateAliasRequest, CreateGrantRequest, CreateKeyRequest};
use serde_json::json;
use std::sync::Arc;
use tokio::sync::Mutex;

const REGION: &str = "us-east-1";
const KMIP_CLIENTS: usize = 32;
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// Every user is in this group, and has this policy.
pub(super) const GROUP: &str = "staff";
pub(super) const SHARED_POLICY: &str = "arn:aws:iam::111122223333:policy/policy-0";

/// This user holds and may retire every grant.
pub(super) const GRANTEE: &str = "arn:aws:iam::111122223333:user/user-0";

/// Each KMIP object has its number in this attribute.
pub(super) const SERIAL: &str = "x-serial";

pub(super) struct Site {
    pub(super) cluster: TestCluster,
    pub(super) leader: NodeName,
    pub(super) keys: u64,
    /// The connections for Encrypt. Listings have their own, as another application would.
    pub(super) connections: Connections,
    pub(super) fixture: Arc<Fixture>,
    pub(super) kms: Kms,
    pub(super) iam: Iam,
    pub(super) admin: Admin,
    pub(super) kmip: Arc<[Mutex<Client>]>,
}

impl Site {
    pub(super) async fn start(keys: u64, settings: &Settings) -> anyhow::Result<Self> {
        let cluster = TestCluster::make("bench-growth", &[REGION], 3, |_| ()).await?;
        for node in cluster.nodes() {
            enable(&cluster, &node)?;
        }
        cluster.bring_up().await?;
        cluster.create_administrator(ACCOUNT).await?;
        let leader = wait_for_leader(&cluster, REGION).await?;
        let (files, mut kmip) = (add_client(&cluster, "bench", "bench")?, Vec::new());
        for _ in 0..KMIP_CLIENTS {
            kmip.push(Mutex::new(Client::connect(&cluster, &leader, &files).await?));
        }
        let site = Self {
            connections: Connections::open(&cluster, &cluster.address(&leader, Endpoint::Client))?,
            fixture: Arc::new(Fixture::make(&mut cluster.kms(&leader)?).await?),
            kms: cluster.kms(&leader)?,
            iam: Iam::connect(&cluster, &leader)?,
            admin: cluster
                .admin(&leader)?
                .max_decoding_message_size(RESPONSE_BYTES_MAX),
            kmip: kmip.into(),
            cluster,
            leader,
            keys,
        };
        site.create_identities().await?;
        site.create_keys().await?;
        if !settings.smoke {
            wait_until_idle(&site.cluster, REGION).await?;
        }
        Ok(site)
    }

    /// The number of KMIP objects, and of grants.
    pub(super) const fn objects(&self) -> u64 {
        self.keys / 3
    }

    async fn create_identities(&self) -> anyhow::Result<()> {
        each_of(self.keys / 30, |number| {
            let (iam, mut admin) = (self.iam.clone(), self.admin.clone());
            let statement = json!({"Effect": "Allow", "Action": "kms:Decrypt", "Resource": "*"});
            async move {
                let name = format!("policy-{number}");
                iam.call(
                    "CreatePolicy",
                    &[("PolicyName", &name), ("PolicyDocument", &policy(&statement))],
                )
                .await?;
                iam.create_role(&format!("role-{number}"), &statement).await?;
                let account = CreateAccountRequest {
                    unprotected: false,
                    account_id: format!("9{number:011}"),
                    name: format!("account-{number}"),
                };
                Ok(admin.create_account(account).await.map(drop)?)
            }
        })
        .await?;
        self.iam.call("CreateGroup", &[("GroupName", GROUP)]).await?;
        each_of(self.keys / 10, |number| {
            let (iam, mut admin) = (self.iam.clone(), self.admin.clone());
            async move {
                let name = format!("user-{number}");
                let user = ("UserName", name.as_str());
                iam.call("CreateUser", &[user]).await?;
                iam.call("CreateAccessKey", &[user]).await?;
                iam.call("AddUserToGroup", &[user, ("GroupName", GROUP)]).await?;
                iam.call("AttachUserPolicy", &[user, ("PolicyArn", SHARED_POLICY)])
                    .await?;
                let device = AddKmipDeviceRequest {
                    account_id: Some(ACCOUNT.to_owned()),
                    scope: "bench".to_owned(),
                    user_name: name,
                    fingerprint: format!("{number:064x}"),
                };
                Ok(admin.add_kmip_device(device).await.map(drop)?)
            }
        })
        .await
        .map(drop)
    }

    /// Every key has a policy of its own. Every second has an alias, and every thirtieth is a multi-Region key.
    async fn create_keys(&self) -> anyhow::Result<()> {
        each_of(self.keys, |number| {
            let mut kms = self.connections.client(number);
            let (account, team) = (json!({"AWS": ACCOUNT}), json!({"kms:EncryptionContext:team": number.to_string()}));
            let statements = json!([
                {"Effect": "Allow", "Principal": account, "Action": "kms:*", "Resource": "*"},
                {"Effect": "Deny", "Principal": "*", "Action": "kms:Decrypt", "Resource": "*", "Condition": {"StringNotEquals": team}},
            ]);
            let request = CreateKeyRequest {
                description: Some(format!("The data of team {number}.")),
                policy: Some(policy(&statements)),
                multi_region: Some(number % 30 == 0),
                ..Default::default()
            };
            async move {
                let created = kms.create_key(request).await?.into_inner();
                if number % 2 == 0 {
                    let alias = CreateAliasRequest {
                        alias_name: format!("alias/team-{number}"),
                        target_key_id: created.key_metadata.context("no metadata")?.key_id,
                    };
                    kms.create_alias(alias).await?;
                }
                Ok(())
            }
        })
        .await?;
        each_of(self.objects(), |number| {
            let (mut kms, kmip) = (self.connections.client(number), Arc::clone(&self.kmip));
            let grant = CreateGrantRequest {
                key_id: self.fixture.key_id.clone(),
                grantee_principal: GRANTEE.to_owned(),
                retiring_principal: Some(GRANTEE.to_owned()),
                operations: vec!["Decrypt".to_owned()],
                ..Default::default()
            };
            async move {
                kms.create_grant(grant).await?;
                let object = create(256, &[text_attribute(SERIAL, &number.to_string())]);
                kmip[number % KMIP_CLIENTS].lock().await.add(object).await
            }
        })
        .await
        .map(drop)
    }

    /// The processor time that the three nodes have used.
    pub(super) fn processor_seconds(&self) -> anyhow::Result<f64> {
        processor_seconds(&self.cluster, &self.cluster.nodes())
    }

    pub(super) fn resident_bytes(&self) -> anyhow::Result<f64> {
        Ok(memory(&self.cluster, &self.leader)?.resident_bytes as f64)
    }

    pub(super) fn passed(self) {
        self.cluster.passed();
    }
}
