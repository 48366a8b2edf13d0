//! `kmsctl console`: its pages, the guided failover and failback, and the guards of its server.

use super::browser::{Browser, assets_folder, describe, start_cluster, start_configured};
use anyhow::Context;
use kms_harness::calls::{SETTLED, any_kms, create_key, replicate};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::names::NodeName;
use kms_harness::operators::{Person, add_operator, require_approvals};
use kms_harness::region_links::RegionLinks;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::until;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep_until, timeout};

const US: &str = "us-east-1";
const EU: &str = "eu-west-1";
const ASIA: &str = "ap-southeast-1";

/// The `--timeout` of the consoles. It is longer than the default, because other tests keep the machine busy.
const TIMEOUT_MS: u64 = 30_000;

const CODE_LIFETIME: Duration = Duration::from_secs(60);

/// Returns a browser if script(1) is installed too, which gives the console a terminal.
pub(super) fn find_browser(guarantee: &str) -> anyhow::Result<Option<Browser>> {
    if std::process::Command::new("script")
        .arg("--version")
        .output()
        .is_err()
    {
        skipped(guarantee, "it needs script(1)");
        return Ok(None);
    }
    Browser::find(guarantee)
}

/// The command line of a console. It finds its configuration through `KMSCTL_CONFIG`.
fn console_command(cluster: &Cluster) -> Vec<String> {
    let kmsctl = cluster.binaries().kmsctl.display().to_string();
    let folder = assets_folder().map(|folder| format!("--console-folder={}", folder.display()));
    let words = [kmsctl, "console".to_owned(), format!("--timeout={TIMEOUT_MS}ms")];
    words.into_iter().chain(folder).collect()
}

/// The input that all scenarios need.
pub(super) fn input(cluster: &TestCluster) -> anyhow::Result<Value> {
    let console = json!({
        "command": console_command(cluster),
        "config": cluster.kmsctl_config(),
        "timeoutMs": TIMEOUT_MS,
    });
    Ok(json!({ "cluster": describe(cluster)?, "console": console }))
}

/// Serves the requests that all scenarios can make.
pub(super) fn respond(cluster: &Cluster, request: &Value) -> anyhow::Result<Value> {
    let (action, argument) = request
        .as_object()
        .and_then(|all| all.iter().next())
        .context("no action")?;
    if let Some(words) = argument.as_array().filter(|_| action == "kmsctl") {
        let words = words.iter().filter_map(Value::as_str);
        let words: Vec<&str> = words.chain(["--output=json", "--timeout=30s"]).collect();
        return Ok(serde_json::from_str(&cluster.kmsctl(&words)?)?);
    }
    let node: NodeName = argument.as_str().context("no node")?.parse()?;
    match action.as_str() {
        "kill" => cluster.kill(&node)?,
        "start" => cluster.start(&node)?,
        "pause" => cluster.node(&node).signal(Signal::SIGSTOP)?,
        "resume" => cluster.node(&node).signal(Signal::SIGCONT)?,
        _ => anyhow::bail!("unknown action {action}"),
    }
    Ok(Value::Null)
}

/// A console without a terminal. Dropping it kills the process.
struct Detached {
    _process: Child,
    link: String,
}

impl Detached {
    async fn start(cluster: &Cluster) -> anyhow::Result<Self> {
        let words = console_command(cluster);
        let mut process = Command::new(&words[0])
            .args(&words[1..])
            .env("KMSCTL_CONFIG", cluster.kmsctl_config())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        let mut lines = BufReader::new(process.stdout.take().context("no standard output")?).lines();
        loop {
            let line = timeout(SETTLED, lines.next_line())
                .await??
                .context("no link was printed")?;
            if line.contains("#code=") {
                let link = line.trim().to_owned();
                return Ok(Self {
                    _process: process,
                    link,
                });
            }
        }
    }

    fn authority(&self) -> &str {
        self.link.split('/').nth(2).unwrap_or_default()
    }

    /// Sends a request with exactly these headers, and returns the status, the head and the body.
    async fn send(
        &self,
        line: &str,
        headers: &[String],
        body: &str,
    ) -> anyhow::Result<(u16, String, String)> {
        let mut stream = TcpStream::connect(self.authority()).await?;
        let (headers, length) = (headers.join("\r\n"), body.len());
        let text = format!(
            "{line} HTTP/1.1\r\n{headers}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
        );
        stream.write_all(text.as_bytes()).await?;
        let mut response = String::new();
        timeout(SETTLED, stream.read_to_string(&mut response)).await??;
        let (head, body) = response
            .split_once("\r\n\r\n")
            .context("the response has no head")?;
        let status = head.split(' ').nth(1).context("no status")?.parse()?;
        Ok((status, head.to_lowercase(), body.to_owned()))
    }

    /// Sends a request as the console's own page does, and returns the status and the JSON of the response.
    async fn post(&self, path: &str, token: &str, body: &Value) -> anyhow::Result<(u16, Value)> {
        let authority = self.authority();
        let headers = [
            format!("host: {authority}"),
            format!("origin: http://{authority}"),
            format!("authorization: Bearer {token}"),
        ];
        let (status, _, body) = self
            .send(&format!("POST {path}"), &headers, &body.to_string())
            .await?;
        Ok((status, serde_json::from_str(&body)?))
    }

    async fn sign_in(&self) -> anyhow::Result<(u16, Value)> {
        let code = self.link.rsplit('=').next();
        self.post("/api/sign-in", "", &json!({ "Code": code })).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_refuses_foreign_unsigned_and_unconfirmed_requests() -> anyhow::Result<()> {
    let cluster = TestCluster::start("operator-guards", &[US], 1).await?;
    let console = Detached::start(&cluster).await?;
    let authority = console.authority();
    assert!(authority.starts_with("127.0.0.1:"), "{authority}");
    let (_, signed_in) = console.sign_in().await?;
    let token = signed_in["Token"].as_str().context("no token")?;
    assert_eq!(console.sign_in().await?.1["Error"]["Code"], "InvalidCode");

    let status = json!({ "Status": {} });
    for wrong in [
        "",
        &token[1..],
        console.link.rsplit('=').next().unwrap_or_default(),
    ] {
        assert_eq!(console.post("/api/call", wrong, &status).await?.0, 401);
    }
    let (host, origin) = (
        format!("host: {authority}"),
        format!("origin: http://{authority}"),
    );
    let bearer = format!("authorization: Bearer {token}");
    let (foreign_host, foreign_origin) = (host.replace("127.0.0.1", "localhost"), format!("{origin}0"));
    let null_origin = "origin: null".to_owned();
    for (line, headers, expected) in [
        ("POST /api/call", vec![&host, &origin, &bearer], 200),
        ("POST /api/call", vec![&host, &origin], 401),
        ("POST /api/call", vec![&host, &bearer], 403),
        ("POST /api/call", vec![&host, &foreign_origin, &bearer], 403),
        ("POST /api/call", vec![&host, &null_origin, &bearer], 403),
        ("POST /api/call", vec![&foreign_host, &origin, &bearer], 403),
        ("OPTIONS /api/call", vec![&host, &foreign_origin], 403),
        ("GET /api/call", vec![&host, &bearer], 404),
        ("GET /", vec![&host], 200),
        ("GET /", vec![&foreign_host], 403),
        ("GET /operator/main.js", vec![&host, &foreign_origin], 403),
        ("GET /operator/../../Cargo.toml", vec![&host], 404),
        ("GET /account/main.js", vec![&host], 404),
    ] {
        let headers: Vec<String> = headers.into_iter().cloned().collect();
        let body = if line.starts_with("POST") {
            status.to_string()
        } else {
            String::new()
        };
        let (code, head, _) = console.send(line, &headers, &body).await?;
        assert_eq!(code, expected, "{line} {headers:?}");
        assert!(
            head.contains("frame-ancestors 'none'") && !head.contains("access-control"),
            "{head}"
        );
    }

    let read = |context: &str, read: Value| json!({ "Read": { "Context": context, "Read": read } });
    let block = json!({ "Block": { "Who": ACCOUNT, "Reason": "no terminal" } });
    for (call, expected) in [
        (
            json!({ "Run": { "Arguments": ["keys", "list"] } }),
            "InvalidRequest",
        ),
        (
            read(US, json!({ "Blocks": { "Endpoint": "elsewhere" } })),
            "InvalidRequest",
        ),
        (read(EU, json!({ "Blocks": {} })), "InvalidRequest"),
        (read(US, block.clone()), "InvalidRequest"),
        (
            json!({ "RequestChange": { "Context": US, "Change": block } }),
            "NoTerminal",
        ),
    ] {
        assert_eq!(
            console.post("/api/call", token, &call).await?.1["Error"]["Code"],
            expected,
            "{call}"
        );
    }
    let blocks = console
        .post("/api/call", token, &read(US, json!({ "Blocks": {} })))
        .await?;
    assert_eq!(blocks, (200, json!({ "Blocks": [], "PartnerBlocks": [] })));

    for option in [
        "--invocation-id=a",
        "--console-folder=missing",
        "--context=missing",
    ] {
        let refused = cluster.kmsctl(&["console", option]).unwrap_err().to_string();
        assert!(refused.contains("exit status: 2"), "{refused}");
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn pages_are_accessible_and_changes_need_the_terminal() -> anyhow::Result<()> {
    let Some(browser) = find_browser("the operator console's pages")? else {
        return Ok(());
    };
    let cluster = TestCluster::make("operator-pages", &[US, EU], 2, |plan| {
        plan.regions = [(US.to_owned(), [1, 2, 3].into()), (EU.to_owned(), [1].into())].into();
    });
    let cluster = cluster.await?;
    start_configured(&cluster, "").await?;
    cluster.kmsctl(&["council", "form"])?;
    // The code of this console expires while the scenario runs.
    let unopened = Detached::start(&cluster).await?;
    let expired_at = Instant::now() + CODE_LIFETIME;

    let mut input = input(&cluster)?;
    let nodes = cluster.nodes_of(US);
    input["auditFolders"] = nodes
        .iter()
        .map(|node| json!(cluster.node(node).data().join("audit")))
        .collect();
    let mut detached = Vec::new();
    let serve = async |request: Value| {
        if request.get("linkWithoutTerminal").is_none() {
            return respond(&cluster, &request);
        }
        let console = Detached::start(&cluster).await?;
        let link = json!(console.link);
        detached.push(console);
        Ok(link)
    };
    browser.run_with("operator-pages.js", input, serve).await?;

    sleep_until(expired_at).await;
    assert_eq!(unopened.sign_in().await?.1["Error"]["Code"], "InvalidCode");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn consoles_tell_callers_apart_and_revoke_a_leaked_key() -> anyhow::Result<()> {
    let Some(browser) = find_browser("searches and leaks in the consoles")? else {
        return Ok(());
    };
    let cluster = start_cluster("operator-audit", &[US], 1).await?;
    let mut input = input(&cluster)?;
    input["auditorConfig"] = json!(Person::new(&cluster, "auditor", "audrey")?.config);
    let serve = async |request: Value| respond(&cluster, &request);
    browser.run_with("operator-audit.js", input, serve).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn guided_failover_and_failback_work_by_keyboard() -> anyhow::Result<()> {
    let Some(browser) = find_browser("the guided failover and failback")? else {
        return Ok(());
    };
    let cluster = start_cluster("operator-failover", &THREE_REGIONS, 1).await?;
    cluster.kmsctl(&["council", "form"])?;
    let mut keys = Vec::new();
    // The second key has no replica in the successor, so the third region takes it over.
    for replicas in [&[EU, ASIA][..], &[ASIA]] {
        let key = create_key(&mut any_kms(&cluster, US)?, true).await?;
        for region in replicas {
            replicate(&cluster, US, region, &key).await?;
        }
        keys.push(key);
    }
    let mut input = input(&cluster)?;
    input["keys"] = json!(keys);
    let serve = async |request: Value| respond(&cluster, &request);
    browser.run_with("operator-failover.js", input, serve).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn two_operators_fail_over_without_a_majority() -> anyhow::Result<()> {
    let Some(browser) = find_browser("the guided failover without a majority")? else {
        return Ok(());
    };
    let cluster = start_cluster("operator-break-glass", &[US, EU], 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    cluster.kmsctl(&["council", "form"])?;
    let key = create_key(&mut any_kms(&cluster, US)?, true).await?;
    until("the replica", SETTLED, || replicate(&cluster, US, EU, &key)).await?;
    // This change never reaches the other region, so the failover rolls it back.
    links.cut_off(US);
    cluster.kmsctl(&[
        "-c",
        US,
        "rotation",
        "enable",
        &key,
        "--days",
        "100",
        "--timeout",
        "30s",
    ])?;

    add_operator(&cluster)?;
    let second_config = cluster.folder().join("olga.toml");
    let config = std::fs::read_to_string(cluster.kmsctl_config())?;
    std::fs::write(&second_config, config.replace("callers/operator", "callers/olga"))?;
    let mut input = input(&cluster)?;
    input["key"] = json!(key);
    input["secondConfig"] = json!(second_config);
    let serve = async |request: Value| match request["repair"].as_str() {
        Some(region) => {
            links.repair(region);
            Ok(Value::Null)
        }
        None => respond(&cluster, &request),
    };
    browser.run_with("operator-break-glass.js", input, serve).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn pages_follow_the_role_and_ask_for_approvals() -> anyhow::Result<()> {
    let Some(browser) = find_browser("roles and approvals in the operator console")? else {
        return Ok(());
    };
    let cluster = start_cluster("operator-roles", &[US], 1).await?;
    let node = NodeName::new(US, 1);
    require_approvals(&cluster, &node)?;
    cluster.kill(&node)?;
    cluster.start(&node)?;
    cluster.region_ready(US).await?;
    cluster.kmsctl(&["blocks", "add", ACCOUNT, "--reason", "INC-1"])?;
    let mut input = input(&cluster)?;
    for (role, name) in [("viewer", "vera"), ("auditor", "audrey"), ("operator", "alice")] {
        input["configs"][role] = json!(Person::new(&cluster, role, name)?.config);
    }
    let serve = async |request: Value| respond(&cluster, &request);
    browser.run_with("operator-roles.js", input, serve).await?;
    cluster.passed();
    Ok(())
}
