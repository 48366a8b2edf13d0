//! Times the auditors' reports in an account with many users and keys, and measures how much each delays Encrypt.

use crate::bench::operations::{Connections, Fixture, Operation};
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::scale::wait_until_idle;
use anyhow::{Context, ensure};
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::iam_calls::{Iam, policy};
use kms_harness::load::{LoadResult, each_of};
use kms_harness::memory::memory_of;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_proto::kms::v1::CreateKeyRequest;
use serde_json::json;
use std::fs::{self, File};
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

const REGION: &str = "us-east-1";
const KEYS: u64 = 100_000;
const SMOKE_KEYS: u64 = 200;

/// Each user may decrypt with this many keys of its own, and do everything with one key that all share.
const KEYS_PER_USER: u64 = 20;

/// This user may do everything with every key.
const USER_OF_ALL_KEYS: &str = "key-manager";

const ENCRYPTS_PER_SECOND: f64 = 200.0;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

struct Report {
    name: &'static str,
    /// The arguments of `kmsctl`, without `--csv`.
    line: String,
    rows_min: u64,
    seconds_max: Option<f64>,
}

/// The cost of one run of `kmsctl`.
struct Cost {
    seconds: f64,
    peak_bytes: u64,
}

/// Runs each report against a region of one node.
///
/// # Errors
/// Fails if a request fails, or if a report lacks rows.
pub async fn measure(settings: &Settings, out: &mut (impl Write + Send)) -> anyhow::Result<Vec<Figure>> {
    let keys = if settings.smoke { SMOKE_KEYS } else { KEYS };
    let users = keys / KEYS_PER_USER;
    writeln!(out, "filling an account with {users} users and {keys} keys")?;

    let cluster = TestCluster::start("bench-reports", &[REGION], 1).await?;
    cluster.kmsctl(&["accounts", "create", ACCOUNT, "--name", "reports"])?;
    let node = cluster.leader(REGION).await?;
    let connections = Connections::open(&cluster, &cluster.address(&node, Endpoint::Client))?;
    let fixture = Arc::new(Fixture::make(&mut cluster.kms(&node)?).await?);
    let arns = create_keys(&connections, keys).await?;
    create_users(&cluster, &node, &arns).await?;
    if !settings.smoke {
        wait_until_idle(&cluster, REGION).await?;
    }

    let encrypt = async || {
        let load = connections.open_at(Operation::Encrypt, &fixture, ENCRYPTS_PER_SECOND, settings.load);
        load.await?.without_failures()
    };
    let mut figures = Vec::new();
    for report in reports(&arns) {
        writeln!(out, "measuring {}", report.name)?;
        let (mut costs, mut undisturbed, mut disturbed) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..settings.repetitions {
            undisturbed.push(Box::pin(encrypt()).await?);
            let (more, load) = tokio::try_join!(
                Box::pin(report.repeat(&cluster, settings.load)),
                Box::pin(encrypt())
            )?;
            costs.extend(more);
            disturbed.push(load);
        }
        figures.extend(report.figures(
            &costs,
            &LoadResult::sum(&undisturbed)?,
            &LoadResult::sum(&disturbed)?,
        ));
    }
    cluster.passed();
    Ok(figures)
}

fn reports(arns: &[String]) -> [Report; 4] {
    let keys = arns.len() as u64;
    [
        Report {
            name: "who can use a key",
            line: format!("policy access {}", arns[0]),
            rows_min: keys / KEYS_PER_USER,
            seconds_max: Some(2.0),
        },
        Report {
            name: "the keys of a user",
            line: format!("policy access --as arn:aws:iam::{ACCOUNT}:user/user-1"),
            rows_min: KEYS_PER_USER,
            seconds_max: Some(2.0),
        },
        Report {
            name: "the keys of a user who may use all",
            line: format!("policy access --as arn:aws:iam::{ACCOUNT}:user/{USER_OF_ALL_KEYS}"),
            // Decrypt has a condition, and therefore a row of its own.
            rows_min: 2 * keys,
            seconds_max: Some(2.0),
        },
        Report {
            name: "the inventory",
            line: "keys inventory".to_owned(),
            rows_min: keys,
            seconds_max: None,
        },
    ]
}

impl Report {
    /// Runs the report again and again until `time` has passed, so that Encrypt is never measured without it.
    async fn repeat(&self, cluster: &TestCluster, time: Duration) -> anyhow::Result<Vec<Cost>> {
        let (began, mut costs) = (Instant::now(), Vec::new());
        while costs.is_empty() || began.elapsed() < time {
            costs.push(self.run(cluster).await.context(self.name)?);
        }
        Ok(costs)
    }

    async fn run(&self, cluster: &TestCluster) -> anyhow::Result<Cost> {
        let file = cluster.folder().join("report.csv");
        let began = Instant::now();
        let mut child = tokio::process::Command::new(&cluster.binaries().kmsctl)
            .env("KMSCTL_CONFIG", cluster.kmsctl_config())
            .args(self.line.split(' '))
            .arg("--csv")
            .stdout(File::create(&file)?)
            .kill_on_drop(true)
            .spawn()?;

        // The kernel forgets the peak when the process exits.
        let mut peak_bytes = 0;
        let status = loop {
            if let Some(memory) = child.id().and_then(|pid| memory_of(pid).ok()) {
                peak_bytes = memory.peak_bytes;
            }
            if let Ok(status) = tokio::time::timeout(POLL_INTERVAL, child.wait()).await {
                break status?;
            }
        };
        let seconds = began.elapsed().as_secs_f64();
        ensure!(status.success(), "kmsctl {} ended with {status}", self.line);

        let rows =
            tokio::task::spawn_blocking(|| fs::read_to_string(file).map(|csv| csv.lines().skip(1).count()))
                .await??;
        ensure!(
            rows as u64 >= self.rows_min,
            "kmsctl {} listed {rows} rows",
            self.line
        );
        Ok(Cost { seconds, peak_bytes })
    }

    fn figures(&self, costs: &[Cost], undisturbed: &LoadResult, disturbed: &LoadResult) -> [Figure; 3] {
        let name = self.name;
        let seconds = median(&Vec::from_iter(costs.iter().map(|cost| cost.seconds)));
        let time = Figure::plain(format!("{name}: time"), seconds, "s");
        let peak_bytes = costs.iter().map(|cost| cost.peak_bytes).max().unwrap_or_default();
        [
            match self.seconds_max {
                Some(seconds) => time.must_be(Threshold::AtMost(seconds)),
                None => time,
            },
            Figure::plain(
                format!("{name}: kmsctl's peak memory"),
                peak_bytes as f64 / 1e6,
                "MB",
            ),
            Figure::plain(
                format!("{name}: Encrypt's median beside it"),
                disturbed.median_us(),
                "us",
            )
            .by("undisturbed", disturbed.median_us() / undisturbed.median_us())
            .ratio_must_be(Threshold::AtMost(2.0)),
        ]
    }
}

/// Every key has a policy of its own, so that none is parsed only once for many keys.
async fn create_keys(connections: &Connections, keys: u64) -> anyhow::Result<Vec<String>> {
    each_of(keys, |number| {
        let mut kms = connections.client(number);
        let team = json!({"StringNotEquals": {"kms:EncryptionContext:team": number.to_string()}});
        let statements = json!([
            {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"},
            {"Effect": "Deny", "Principal": "*", "Action": "kms:Decrypt", "Resource": "*", "Condition": team},
        ]);
        let request = CreateKeyRequest {
            policy: Some(policy(&statements)),
            ..Default::default()
        };
        async move {
            let created = kms.create_key(request).await?.into_inner();
            Ok(created.key_metadata.context("no metadata")?.arn)
        }
    })
    .await
}

async fn create_users(cluster: &TestCluster, node: &NodeName, arns: &[String]) -> anyhow::Result<()> {
    let iam = Iam::connect(cluster, node)?;
    let shared = policy(&json!({"Effect": "Allow", "Action": "kms:*", "Resource": arns[0]}));
    let group = ("GroupName", "staff");
    iam.call("CreateGroup", &[group]).await?;
    iam.call(
        "PutGroupPolicy",
        &[group, ("PolicyName", "shared"), ("PolicyDocument", &shared)],
    )
    .await?;

    let manager = ("UserName", USER_OF_ALL_KEYS);
    let everything = policy(&json!({"Effect": "Allow", "Action": "kms:*", "Resource": "*"}));
    iam.call("CreateUser", &[manager]).await?;
    iam.call("CreateAccessKey", &[manager]).await?;
    iam.call(
        "PutUserPolicy",
        &[manager, ("PolicyName", "all"), ("PolicyDocument", &everything)],
    )
    .await?;

    // The manager counts too, because the full size reaches an account's quota of users.
    each_of(arns.len() as u64 / KEYS_PER_USER - 1, |number| {
        let own = arns.chunks(KEYS_PER_USER as usize).nth(number);
        let document = policy(&json!({"Effect": "Allow", "Action": "kms:Decrypt", "Resource": own}));
        let (iam, name) = (iam.clone(), format!("user-{number}"));
        async move {
            let user = ("UserName", name.as_str());
            iam.call("CreateUser", &[user]).await?;
            iam.call("CreateAccessKey", &[user]).await?;
            iam.call("AddUserToGroup", &[user, group]).await?;
            iam.call(
                "PutUserPolicy",
                &[user, ("PolicyName", "own"), ("PolicyDocument", &document)],
            )
            .await
        }
    })
    .await
    .map(drop)
}
