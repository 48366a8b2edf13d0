//! The workload of applications that serve many tenants: role sessions call GenerateDataKey with each tenant's key.
//!
//! Every key has a policy of its own, which admits one role and requires the tenant's encryption context.

pub mod cost;

use crate::bench::http::plain::{PlainLoad, send_each};
use crate::bench::operations::{CALLERS, Connections};
use crate::bench::run::Settings;
use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use kms_harness::aws_client::{AwsClient, Credentials};
use kms_harness::calls::{SETTLED, with_id};
use kms_harness::client::Kms;
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::http_callers::{Call, Target};
use kms_harness::iam_calls::{Iam, policy};
use kms_harness::load::LoadResult;
use kms_harness::names::NodeName;
use kms_harness::wait::until;
use kms_proto::kms::v1::CreateKeyRequest;
use serde_json::{Value, json};
use std::io::Write;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The number of roles. It divides the number of sessions, so tenant `n` belongs to role `n % ROLES` and to session
/// `n % sessions`.
pub(super) const ROLES: usize = 20;

const CONCURRENT_CREATIONS: usize = 128;
const CONCURRENT_SESSION_STARTS: usize = 16;
const KEYS_PER_PROGRESS_LINE: usize = 10_000;
const DATA_KEY_BYTES: usize = 32;

/// How long a signed request is reused. A node accepts it for five minutes.
const SIGNATURE_AGE_MAX: Duration = Duration::from_secs(240);

/// The size of the workload.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scale {
    pub(super) keys: usize,
    pub(super) sessions: usize,
}

impl Scale {
    pub(super) fn of(settings: &Settings) -> anyhow::Result<Self> {
        if settings.smoke {
            return Ok(Self {
                keys: 2 * ROLES,
                sessions: ROLES,
            });
        }

        ensure!(settings.keys > 0, "--keys must be at least 1");
        Ok(Self {
            keys: usize::try_from(settings.keys)?,
            sessions: 100 * ROLES,
        })
    }
}

fn role_name(number: usize) -> String {
    format!("application-{}", number % ROLES)
}

pub(super) fn role_arn(number: usize) -> String {
    format!("arn:aws:iam::{ACCOUNT}:role/{}", role_name(number))
}

/// Creates the roles, which the keys' policies name.
pub(super) async fn create_roles(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let iam = Iam::connect(cluster, node)?;
    let statement = json!({"Effect": "Allow", "Action": "kms:DescribeKey", "Resource": "*"});
    for number in 0..ROLES {
        iam.create_role(&role_name(number), &statement).await?;
    }
    Ok(())
}

/// Creates the keys of these tenants, and returns their ids in the same order.
pub(super) async fn create_keys(
    cluster: &Cluster,
    node: &NodeName,
    tenants: Range<usize>,
) -> anyhow::Result<Vec<String>> {
    let connections = Connections::open(cluster, &cluster.address(node, Endpoint::Client))?;
    let wanted = tenants.len();
    let mut creations = stream::iter(tenants)
        .map(|tenant| Box::pin(create_key(connections.client(tenant), tenant)))
        .buffered(CONCURRENT_CREATIONS);

    let mut key_ids = Vec::with_capacity(wanted);
    while let Some(key_id) = creations.try_next().await? {
        key_ids.push(key_id);
        if key_ids.len().is_multiple_of(KEYS_PER_PROGRESS_LINE) {
            writeln!(std::io::stdout(), "  created {} of {wanted} keys", key_ids.len())?;
        }
    }
    Ok(key_ids)
}

async fn create_key(kms: Kms, tenant: usize) -> anyhow::Result<String> {
    let statements = json!([
        {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"},
        {
            "Effect": "Allow",
            "Principal": {"AWS": role_arn(tenant)},
            "Action": ["kms:GenerateDataKey", "kms:Decrypt"],
            "Resource": "*",
            "Condition": {"StringEquals": {"kms:EncryptionContext:tenant": tenant.to_string()}},
        },
    ]);
    let request = CreateKeyRequest {
        policy: Some(policy(&statements)),
        ..Default::default()
    };

    // One throttled call must not end a run of an hour. The request id keeps a retry from creating a second key.
    let request_id = format!("tenant-{tenant}");
    let created = until("a tenant's key", SETTLED, || {
        let mut kms = kms.clone();
        let request = with_id(tonic::Request::new(request.clone()), &request_id);
        async move { anyhow::Ok(kms.create_key(request).await?.into_inner()) }
    })
    .await?;
    Ok(created
        .key_metadata
        .context("CreateKey returned no metadata")?
        .key_id)
}

/// Prepared GenerateDataKey requests for one server, which callers send in random order.
#[derive(Clone)]
pub(super) struct RequestPool {
    pub(super) port: u16,
    pub(super) tls: Option<Target>,
    pub(super) requests: Arc<[Bytes]>,
    /// The JSON pointer to the data key in a response.
    pub(super) plaintext: &'static str,
}

impl RequestPool {
    /// Sends every request once, so that the server has loaded each key, policy and session.
    pub(super) async fn warm_up(&self) -> anyhow::Result<()> {
        send_each(self.port, self.tls.as_ref(), &self.requests, CALLERS).await
    }

    /// Runs a closed loop, and checks that each caller's last response has a data key.
    pub(super) async fn load(&self, callers: usize, duration: Duration) -> anyhow::Result<LoadResult> {
        let requests = Arc::clone(&self.requests);
        let load = PlainLoad {
            port: self.port,
            requests: Box::new(move || Ok(requests[rand::random_range(0..requests.len())].clone())),
            failure_marker: None,
        };
        let (result, bodies) = load.run_over(self.tls.clone(), callers, duration).await?;
        let result = result.without_failures()?;

        ensure!(!bodies.is_empty(), "the load received no response");
        for body in bodies {
            let response: Value = serde_json::from_slice(&body)?;
            let data_key = response.pointer(self.plaintext).and_then(Value::as_str);
            let bytes = STANDARD
                .decode(data_key.context("a response has no data key")?)?
                .len();
            ensure!(bytes == DATA_KEY_BYTES, "a data key has {bytes} bytes");
        }
        Ok(result)
    }
}

/// The GenerateDataKey calls of a workload for one node. They are signed in advance, because the load generator shares
/// the processors with the node.
pub(super) struct Workload {
    port: u16,
    tls: Option<Target>,
    calls: Vec<Call>,
    /// The signed calls, and when the first of them was signed.
    signed: Mutex<Option<(Instant, Arc<[Bytes]>)>>,
}

impl Workload {
    /// One call of an administrator, without an encryption context.
    pub(super) fn simple(
        cluster: &Cluster,
        node: &NodeName,
        administrator: &Credentials,
        key_id: &str,
    ) -> anyhow::Result<Self> {
        let body = json!({"KeyId": key_id, "KeySpec": "AES_256"});
        Self::new(cluster, node, [(administrator.clone(), body)])
    }

    /// Creates the roles, keys and sessions of the tenants, and prepares one call for each key.
    pub(super) async fn of_tenants(
        cluster: &Cluster,
        node: &NodeName,
        administrator: &Credentials,
        scale: Scale,
    ) -> anyhow::Result<Self> {
        create_roles(cluster, node).await?;
        let key_ids = create_keys(cluster, node, 0..scale.keys).await?;
        let sessions = start_sessions(cluster, node, administrator, scale.sessions).await?;

        let calls = key_ids.iter().enumerate().map(|(tenant, key_id)| {
            let context = json!({"tenant": tenant.to_string()});
            let body = json!({"KeyId": key_id, "KeySpec": "AES_256", "EncryptionContext": context});
            (sessions[tenant % sessions.len()].clone(), body)
        });
        Self::new(cluster, node, calls)
    }

    fn new(
        cluster: &Cluster,
        node: &NodeName,
        calls: impl IntoIterator<Item = (Credentials, Value)>,
    ) -> anyhow::Result<Self> {
        let port = cluster.port(node, Endpoint::Http);
        let tls = if cluster.plan().http_tls {
            Some(Target::new(port, &cluster.client_ca(), b"http/1.1")?)
        } else {
            None
        };

        let calls = calls.into_iter().map(|(caller, body)| {
            Call::as_caller(port, &node.region, caller, "GenerateDataKey", body.to_string())
        });
        Ok(Self {
            port,
            tls,
            calls: calls.collect(),
            signed: Mutex::new(None),
        })
    }

    /// Returns the requests, with signatures that stay valid for `duration`.
    pub(super) fn pool(&self, duration: Duration) -> anyhow::Result<RequestPool> {
        let mut signed = self.signed.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = signed
            .take()
            .filter(|(signed_at, _)| signed_at.elapsed() + duration < SIGNATURE_AGE_MAX);
        let (signed_at, requests) = match recent {
            Some(recent) => recent,
            None => (Instant::now(), self.sign()?),
        };
        *signed = Some((signed_at, Arc::clone(&requests)));

        Ok(RequestPool {
            port: self.port,
            tls: self.tls.clone(),
            requests,
            plaintext: "/Plaintext",
        })
    }

    fn sign(&self) -> anyhow::Result<Arc<[Bytes]>> {
        let signed = self.calls.iter().map(|call| anyhow::Ok(call.sign()?.serialize()));
        signed.collect()
    }
}

async fn start_sessions(
    cluster: &Cluster,
    node: &NodeName,
    administrator: &Credentials,
    count: usize,
) -> anyhow::Result<Vec<Credentials>> {
    let mut client = AwsClient::at_port(cluster.port(node, Endpoint::Http), &node.region);
    if cluster.plan().http_tls {
        client = client.with_tls(&cluster.client_ca())?;
    }

    let client = &client;
    let starts = stream::iter(0..count).map(|number| async move {
        let role = role_arn(number);
        let name = format!("instance-{number}");
        let parameters = [("RoleArn", role.as_str()), ("RoleSessionName", name.as_str())];
        client.sts(Some(administrator), "AssumeRole", &parameters).await
    });
    starts.buffered(CONCURRENT_SESSION_STARTS).try_collect().await
}
