//! Measures the processor time that policies, grants and users add to a request, summed over the region's
//! nodes.
//!
//! Also checks whether the latency of AccessDenied reveals to another account that a key exists.

use crate::bench::operations::{CALLERS, PLAINTEXT_BYTES};
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::scale::{processor_seconds, wait_until_idle};
use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::http_callers::{Call, Callers, Signing, Target};
use kms_harness::iam_calls::Iam;
use kms_harness::load::each_of;
use kms_harness::names::NodeName;
use kms_proto::kms::v1::{CreateGrantRequest, CreateKeyRequest, GrantConstraints};
use serde_json::{Value, json};
use std::time::Instant;

/// An account with one user, and one key without a policy.
const EMPTY_ACCOUNT: &str = "444455556666";

struct DecisionBench<'a> {
    cluster: &'a Cluster,
    node: &'a NodeName,
    settings: &'a Settings,
    callers: Callers,
    iam: Iam,
}

/// Runs the authorization benchmarks against `node`, the region's leader.
///
/// # Errors
/// Fails if a request is not allowed or denied as its policies require.
pub async fn decisions(
    cluster: &Cluster,
    node: &NodeName,
    settings: &Settings,
) -> anyhow::Result<Vec<Figure>> {
    let target = Target::new(
        cluster.port(node, Endpoint::Http),
        &cluster.client_ca(),
        b"http/1.1",
    )?;
    let (callers, iam) = (Callers::new(&target, CALLERS), Iam::connect(cluster, node)?);
    let part = DecisionBench {
        cluster,
        node,
        settings,
        callers,
        iam,
    };
    let thousand = if settings.smoke { 10 } else { 1_000 };
    cluster.create_administrator_at_home(ACCOUNT).await?;
    let outsider = cluster.create_administrator_at_home(EMPTY_ACCOUNT).await?;
    let create = Call::new(&target, &node.region, &outsider, "CreateKey", "{}");
    let created: Value = serde_json::from_slice(&part.callers.call(0, &create.sign()?).await?.1)?;
    let plain = part.encrypt(
        &outsider,
        created["KeyMetadata"]["Arn"]
            .as_str()
            .context("CreateKey returned no ARN")?,
    );

    let guarded = part.key(Some(key_policy())).await?;
    let (application, volumes) = (part.user("application").await?, part.user("volumes").await?);
    part.attach_policies("application", &guarded).await?;
    let in_empty_account = part.grant(&guarded, 0, thousand).await?;
    let name = format!("Encrypt: 4 KB key policy, ten policies, {thousand} grants");
    let mut figures = vec![
        part.compare(name, &part.encrypt(&application, &guarded), &plain, 1.1)
            .await?,
    ];
    figures.push(part.refusals(&outsider, &guarded, 20 * thousand).await?);

    let (users, grants) = (5 * thousand, 50 * thousand);
    each_of(users - 3, |number| {
        part.iam
            .call("CreateUser", &[("UserName", &format!("user-{number}"))])
    })
    .await?;
    let full = part.key(None).await?;
    part.grant(&full, 0, grants - 3 * thousand).await?;
    let (mut costs, mut ratios) = (Vec::new(), Vec::new());
    for left in [3, 2, 1] {
        let on_empty_key = part.grant(&part.key(None).await?, 0, thousand).await?;
        let cost = part.grant(&full, grants - left * thousand, thousand).await?;
        costs.push(cost);
        ratios.push(cost / on_empty_key.min(in_empty_account));
    }
    let crowd = format!("{users} users, {grants} grants to one of them");
    figures.push(cost_figure(format!("CreateGrant: {crowd}"), &costs, &ratios, 2.0));
    figures.push(
        part.compare(
            format!("Encrypt: {crowd}"),
            &part.encrypt(&volumes, &full),
            &plain,
            2.0,
        )
        .await?,
    );
    let quick = part.encrypt_with(&volumes, &part.key(None).await?, &largest_context());
    let none_fits = part.encrypt_with(&volumes, &full, &largest_context());
    figures.push(
        part.slow(
            format!("authorization: {grants} grants, largest context"),
            &none_fits,
            &quick,
        )
        .await?,
    );
    for (what, condition) in costly_conditions() {
        let key = part.key(Some(costly_policy(&condition))).await?;
        let call = part.encrypt_with(&volumes, &key, &largest_context());
        figures.push(
            part.slow(
                format!("authorization: 32 KB of {what}, largest context"),
                &call,
                &quick,
            )
            .await?,
        );
    }
    Ok(figures)
}

/// Builds the worst-case encryption context: one long pair, and as many short pairs as fit beside it.
fn largest_context() -> Value {
    let short = (0..400).map(|at| (format!("Ä{at}"), "v".to_owned()));
    short.chain([("long".to_owned(), "a".repeat(2_000))]).collect()
}

/// Returns conditions that are expensive to evaluate against `largest_context` and do not match it.
fn costly_conditions() -> [(&'static str, Value); 4] {
    let (long, names) = ("kms:EncryptionContext:long", "kms:EncryptionContextKeys");
    [
        (
            "wildcards",
            json!({"StringLike": {long: format!("*{}b*", "a?".repeat(40))}}),
        ),
        (
            "variables",
            json!({"StringEquals": {long: vec!["${kms:EncryptionContext:x}"; 50]}}),
        ),
        (
            "lists",
            json!({"ForAnyValue:StringEqualsIgnoreCase": {names: vec!["Öö"; 50]}}),
        ),
        (
            "times",
            json!({"StringEquals": {long: "${aws:CurrentTime}".repeat(50)}}),
        ),
    ]
}

fn costly_policy(condition: &Value) -> String {
    let account =
        json!({"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"});
    let costly = json!({"Effect": "Deny", "Principal": "*", "Action": "kms:Encrypt", "Resource": "*", "Condition": condition});
    let mut statements = vec![&costly; 32_000 / (costly.to_string().len() + 1)];
    statements.push(&account);
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

fn cost_figure(name: String, costs: &[f64], ratios: &[f64], ratio_max: f64) -> Figure {
    Figure::plain(name, median(costs) * 1e6, "us")
        .by("no policies or grants", median(ratios))
        .ratio_must_be(Threshold::Below(ratio_max))
}

/// Builds a 4 KB key policy that delegates to the account. It is padded with Allow and Deny statements that
/// mention Encrypt but do not apply to the measured requests.
fn key_policy() -> String {
    let mut statements =
        vec![json!({"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"})];
    loop {
        let text = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
        if text.len() >= 4_096 {
            return text;
        }
        let number = statements.len();
        let (effect, who) = if number % 4 == 0 {
            ("Deny", "*")
        } else {
            ("Allow", "777788889999")
        };
        statements.push(json!({
            "Sid": format!("Team{number}"), "Effect": effect, "Principal": {"AWS": who}, "Resource": "*",
            "Action": ["kms:Encrypt", "kms:Decrypt", "kms:ReEncrypt*", "kms:GenerateDataKey*", "kms:DescribeKey"],
            "Condition": {"StringEquals": {"kms:EncryptionContext:team": format!("team-{number}")}},
        }));
    }
}

impl DecisionBench<'_> {
    async fn user(&self, name: &str) -> anyhow::Result<AwsCredentials> {
        self.iam.call("CreateUser", &[("UserName", name)]).await?;
        let created = self.iam.call("CreateAccessKey", &[("UserName", name)]).await?;
        let text = |member: &str| {
            created["AccessKey"][member]
                .as_str()
                .map(str::to_owned)
                .context("CreateAccessKey returned no credentials")
        };
        Ok(AwsCredentials {
            access_key_id: text("AccessKeyId")?,
            secret_access_key: text("SecretAccessKey")?,
        })
    }

    /// Attaches ten policies that allow Encrypt. Only one of them names `key`.
    async fn attach_policies(&self, user: &str, key: &str) -> anyhow::Result<()> {
        for number in 0..10 {
            let resource = if number == 0 {
                key.to_owned()
            } else {
                format!("{key}{number}")
            };
            let document = json!({"Version": "2012-10-17", "Statement": [
                {"Effect": "Allow", "Action": ["kms:Encrypt", "kms:Decrypt"], "Resource": resource},
                {"Effect": "Deny", "Action": "kms:ScheduleKeyDeletion", "Resource": "*"},
            ]});
            let name = format!("policy-{number}");
            self.iam
                .call(
                    "CreatePolicy",
                    &[("PolicyName", &name), ("PolicyDocument", &document.to_string())],
                )
                .await?;
            let arn = format!("arn:aws:iam::{ACCOUNT}:policy/{name}");
            self.iam
                .call("AttachUserPolicy", &[("UserName", user), ("PolicyArn", &arn)])
                .await?;
        }
        Ok(())
    }

    async fn key(&self, policy: Option<String>) -> anyhow::Result<String> {
        let created = self
            .cluster
            .kms(self.node)?
            .create_key(CreateKeyRequest {
                policy,
                ..Default::default()
            })
            .await?;
        Ok(created
            .into_inner()
            .key_metadata
            .context("CreateKey returned no ARN")?
            .arn)
    }

    fn cpu_seconds(&self) -> anyhow::Result<f64> {
        processor_seconds(self.cluster, &self.cluster.nodes_of(&self.node.region))
    }

    /// Creates `count` grants, one per volume number from `first`. Returns the processor seconds per grant.
    async fn grant(&self, key: &str, first: u64, count: u64) -> anyhow::Result<f64> {
        if !self.settings.smoke {
            wait_until_idle(self.cluster, &self.node.region).await?;
        }
        let (kms, before) = (self.cluster.kms(self.node)?, self.cpu_seconds()?);
        each_of(count, |number| {
            let request = CreateGrantRequest {
                key_id: key.to_owned(),
                grantee_principal: format!("arn:aws:iam::{ACCOUNT}:user/volumes"),
                operations: vec!["Encrypt".to_owned()],
                constraints: Some(GrantConstraints {
                    encryption_context_subset: [("volume".to_owned(), (first + number as u64).to_string())]
                        .into(),
                    ..Default::default()
                }),
                ..Default::default()
            };
            let mut kms = kms.clone();
            async move { Ok(kms.create_grant(request).await.map(drop)?) }
        })
        .await?;
        Ok((self.cpu_seconds()? - before) / count as f64)
    }

    fn encrypt(&self, caller: &AwsCredentials, key: &str) -> Call {
        self.encrypt_with(caller, key, &json!({"volume": "7"}))
    }

    fn encrypt_with(&self, caller: &AwsCredentials, key: &str, context: &Value) -> Call {
        let plaintext = STANDARD.encode([0x5a; PLAINTEXT_BYTES]);
        let body = json!({"KeyId": key, "Plaintext": plaintext, "EncryptionContext": context});
        Call::new(
            self.callers.target(),
            &self.node.region,
            caller,
            "Encrypt",
            body.to_string(),
        )
    }

    async fn compare(
        &self,
        name: String,
        call: &Call,
        plain: &Call,
        ratio_max: f64,
    ) -> anyhow::Result<Figure> {
        let cost = async |call| {
            let before = self.cpu_seconds()?;
            let measured = self
                .callers
                .closed(call, Signing::EachCall, self.settings.load)
                .await?
                .without_failures()?;
            anyhow::Ok((self.cpu_seconds()? - before) / measured.succeeded as f64)
        };
        let (mut costs, mut ratios) = (Vec::new(), Vec::new());
        for _ in 0..self.settings.repetitions {
            let (without, with) = (cost(plain).await?, cost(call).await?);
            costs.push(with);
            ratios.push(with / without);
        }
        Ok(cost_figure(name, &costs, &ratios, ratio_max))
    }

    /// Sends a request that must be denied, and returns its latency in seconds.
    async fn time_denial(&self, call: &Call) -> anyhow::Result<f64> {
        let (signed, began) = (call.sign()?, Instant::now());
        let (_, response) = self.callers.call(0, &signed).await?;
        let took = began.elapsed().as_secs_f64();
        anyhow::ensure!(
            String::from_utf8_lossy(&response).contains("AccessDenied"),
            "{response:?}"
        );
        Ok(took)
    }

    /// Measures how much longer `call` takes than `quick`, the same request on a key without policy or
    /// grants.
    async fn slow(&self, name: String, call: &Call, quick: &Call) -> anyhow::Result<Figure> {
        let mut times = Vec::new();
        for _ in 0..10 * self.settings.repetitions {
            times.push(self.time_denial(call).await? - self.time_denial(quick).await?);
        }
        Ok(Figure::plain(name, median(&times) * 1e3, "ms").must_be(Threshold::Below(5.0)))
    }

    /// Compares the latency of denials for an existing and a nonexistent key, requested in random order by
    /// another account.
    async fn refusals(&self, outsider: &AwsCredentials, key: &str, rounds: u64) -> anyhow::Result<Figure> {
        let missing = format!("{}000000000000", &key[..key.len() - 12]);
        let requests = [self.encrypt(outsider, key), self.encrypt(outsider, &missing)];
        let mut times_us = [Vec::new(), Vec::new()];
        for _ in 0..rounds {
            let which = rand::random_range(0..2);
            times_us[which].push(self.time_denial(&requests[which]).await? * 1e6);
        }
        let [forbidden, missing] = times_us.map(|times| median(&times));
        Ok(
            Figure::plain("AccessDenied for another account's key, median", forbidden, "us")
                .by("a nonexistent key", forbidden / missing)
                .ratio_must_be(Threshold::Below(1.02)),
        )
    }
}
