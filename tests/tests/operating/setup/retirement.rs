//! Retires a running site behind HAProxy with the commands of the runbook, and with approvals. Its callers keep its name.

use super::{AS_ALICE, HEADER, Nodes, WITHIN};
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, Credentials};
use kms_harness::documented_commands::{check_output, fenced_blocks};
use kms_harness::haproxy::Haproxy;
use kms_harness::imports::import_over_http;
use kms_harness::ports::PortBlock;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const SETUP: &str = "kmsctl setup topology.toml --out prod";
const APPLY: &str = "kmsctl setup apply topology.toml --out prod";
const RUNBOOK: &str = include_str!("../../../../docs/operations/retire-site.md");

/// Runs the command `$retire` with its approvals, and kills it after the failover.
const INTERRUPT: &str = r"
codes=$(command $retire 2>&1 | sed -n 's/^ *kmsctl approve //p' || true)
approvals=$(command kmsctl --config people/bob/kmsctl.toml approve -y $codes | grep -o -- '--approval [^ ]*')
touch interrupted.log
(exec $retire $approvals >> interrupted.log) &
until grep -q 'failed over' interrupted.log; do kill -0 $!; sleep 0.1; done
kill $! || true
wait $! || true
";

const ROLE: &str = "arn:aws:iam::111122223333:role/app";

/// The attempts that the AWS SDKs make by default.
const ATTEMPTS: usize = 3;

struct Installation {
    haproxy: Haproxy,
    nodes: Nodes,
    scratch: Scratch,
    ports: PortBlock,
}

impl Installation {
    async fn run(&self, script: &str) -> anyhow::Result<String> {
        shell(self.scratch.path(), &format!("{AS_ALICE}{script}")).await
    }

    /// Runs a command that must fail, and returns its output.
    async fn refusal(&self, command: &str) -> anyhow::Result<String> {
        self.run(&format!("if {command} 2>&1; then exit 1; fi")).await
    }

    fn write_topology(&self, fields: &str) -> anyhow::Result<()> {
        let base = self.ports.base();
        let topology = format!(
            "{HEADER}approvals = true
            endpoints.us-east-1 = {{ host = 'localhost', port = {}, grpc_port = {} }}
            balancer = {{ networks = ['127.0.0.2/32'], source = '127.0.0.2' }}
            stand_in.regions = ['us-east-1', 'eu-west-1']
            regions.eu-west-1.1 = '127.0.0.1:{}'
            {fields}",
            base + 1,
            base + 2,
            base + 10
        );
        Ok(fs::write(self.scratch.path().join("topology.toml"), topology)?)
    }

    fn start_haproxy(&mut self, log: &str) -> anyhow::Result<()> {
        let log = File::create(self.scratch.path().join(log))?;
        self.haproxy
            .start(|command| command.args(["-f", "prod/us-east-1/haproxy.cfg"]).stdout(log))
    }

    /// Returns a client that signs for us-east-1.
    fn client(&self, port: u16) -> anyhow::Result<AwsClient> {
        let ca = self.scratch.path().join("prod/operators/alice/client-ca.pem");
        AwsClient::at_port(port, "us-east-1").with_tls(&ca)
    }

    fn administrator(&self) -> anyhow::Result<Credentials> {
        let text = fs::read_to_string(self.scratch.path().join("prod/aws/credentials"))?;
        let value = |name: &str| {
            let mut lines = text.lines().filter_map(|line| line.split_once('='));
            let (_, value) = lines
                .find(|(key, _)| key.trim() == name)
                .context("no credentials")?;
            anyhow::Ok(value.trim().to_owned())
        };
        Ok(Credentials::from_keys(
            value("aws_access_key_id")?,
            value("aws_secret_access_key")?,
            None,
        ))
    }
}

/// Calls KMS. Only a broken connection is retried, so every error from a node fails the call.
async fn call(
    client: &AwsClient,
    caller: &Credentials,
    operation: &str,
    request: &Value,
) -> anyhow::Result<Value> {
    let mut result = client.kms(caller, operation, request).await;
    for _ in 1..ATTEMPTS {
        if result.is_err() {
            result = client.kms(caller, operation, request).await;
        }
    }

    let response = result?;
    ensure!(response["__type"].is_null(), "{operation}: {response}");
    Ok(response)
}

async fn assume_new_role(client: &AwsClient, administrator: &Credentials) -> anyhow::Result<Credentials> {
    let trust = json!({"Statement": {"Effect": "Allow", "Principal": {"AWS": "111122223333"}, "Action": "sts:AssumeRole"}});
    let policy = json!({"Statement": {"Effect": "Allow", "Action": "kms:*", "Resource": "*"}});
    for (action, parameters) in [
        (
            "CreateRole",
            vec![("AssumeRolePolicyDocument", trust.to_string())],
        ),
        (
            "PutRolePolicy",
            vec![
                ("PolicyName", "keys".to_owned()),
                ("PolicyDocument", policy.to_string()),
            ],
        ),
    ] {
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("Action", action), ("Version", "2010-05-08"), ("RoleName", "app")])
            .extend_pairs(parameters)
            .finish();
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        let response = client.raw(administrator, "iam", &headers, &form).await?;
        ensure!(!response.contains("<Error>"), "{response}");
    }

    let parameters = [("RoleArn", ROLE), ("RoleSessionName", "load")];
    client.sts(Some(administrator), "AssumeRole", &parameters).await
}

/// Encrypts and decrypts as each caller, and checks that the responses have the key's ARN.
async fn use_key(client: &AwsClient, callers: &[Credentials], arn: &Value) -> anyhow::Result<()> {
    for caller in callers {
        let request = json!({"KeyId": "alias/app", "Plaintext": "eA=="});
        let encrypted = call(client, caller, "Encrypt", &request).await?;
        let request = json!({"KeyId": arn, "CiphertextBlob": encrypted["CiphertextBlob"]});
        let decrypted = call(client, caller, "Decrypt", &request).await?;
        ensure!(
            encrypted["KeyId"] == *arn && decrypted["KeyId"] == *arn && decrypted["Plaintext"] == "eA==",
            "{encrypted} {decrypted}"
        );
    }
    Ok(())
}

/// Returns the command in a section of the runbook, and the output that the section shows.
fn printed(heading: &str) -> anyhow::Result<(String, String)> {
    let blocks = fenced_blocks(RUNBOOK, heading)?;
    let block = |wanted: &str| {
        let found = blocks.iter().find(|(language, _)| *language == wanted);
        found.map(|(_, text)| text.trim().to_owned())
    };

    let command = block("sh").with_context(|| format!("{heading} has no command"))?;
    Ok((command, block("text").unwrap_or_default()))
}

/// Checks everything that must stop the retirement, and then retires the site.
async fn retire(installation: &Installation, imported: &str) -> anyhow::Result<()> {
    installation.write_topology("stand_in.retired = ['us-east-1']")?;

    let (list, shown) = printed("## 2. List what exists only there")?;
    check_output(&installation.run(&format!("{list} 2>&1 || true")).await?, &shown)?;

    // One site and a witness would not be a valid topology, so the witness leaves too.
    let (command, shown) = printed("## 3. Retire the site")?;
    let command = format!("{command} --retire arbiter");

    let listed = installation.run(&format!("{APPLY} --yes")).await?;
    ensure!(
        listed.contains(&format!("{imported} (no other copy)")) && listed.contains("--retire us-east-1"),
        "{listed}"
    );
    ensure!(!listed.contains("unprotect"), "{listed}");

    let refused = installation.refusal(&command).await?;
    ensure!(
        refused.contains("1 key would be lost") && refused.contains(imported),
        "{refused}"
    );

    let unconfirmed = installation.refusal(&format!("{command} --accept-loss")).await?;
    ensure!(unconfirmed.contains("add --yes"), "{unconfirmed}");
    let command = format!("{command} --yes");

    // `command` bypasses the function that fetches the approvals.
    let unapproved = installation
        .refusal(&format!("command {command} --accept-loss"))
        .await?;
    ensure!(unapproved.contains("kmsctl approve"), "{unapproved}");
    let council = installation.run("kmsctl -o json council status").await?;
    ensure!(council.contains(r#""Resolution": 1,"#), "{council}");

    installation
        .run(&format!("retire='{command} --accept-loss'{INTERRUPT}"))
        .await?;
    let resumed = installation
        .run(&format!("cat interrupted.log; {command} --accept-loss"))
        .await?;
    check_output(&resumed, &shown)?;

    let repeated = installation.run(&command).await?;
    ensure!(repeated.contains("us-east-1 is already retired"), "{repeated}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn retiring_a_running_site_fails_no_call_of_a_protected_key() -> anyhow::Result<()> {
    let Some(program) = std::env::var_os("CONCORD_HAPROXY") else {
        skipped("retiring a site", "CONCORD_HAPROXY is not set");
        return Ok(());
    };
    let scratch = Scratch::new("retirement")?;
    let mut installation = Installation {
        haproxy: Haproxy::new(program, scratch.path()),
        nodes: Nodes::default(),
        scratch,
        ports: PortBlock::take()?,
    };

    let base = installation.ports.base();
    let leaving = format!(
        "home_region = 'us-east-1'
        regions.us-east-1.1 = '127.0.0.1:{}'
        regions.arbiter = {{ witness = true, 1 = '127.0.0.1:{}' }}",
        base + 20,
        base + 30
    );
    installation.write_topology(&leaving)?;
    installation.run(&format!("{SETUP}; mkdir people")).await?;
    let out = installation.scratch.path().join("prod");
    installation.nodes.start_all(&binaries()?, &out)?;
    installation
        .run(&format!("{APPLY}; cp -Rp people/alice before"))
        .await?;
    installation.start_haproxy("haproxy-before.log")?;

    // The balancer may start with the stand-in, whose sessions would not be valid at the home.
    let home = installation.client(base + 26)?;
    let administrator = installation.administrator()?;
    let created = call(&home, &administrator, "CreateKey", &json!({})).await?;
    let arn = &created["KeyMetadata"]["Arn"];
    let alias = json!({"AliasName": "alias/app", "TargetKeyId": arn});
    call(&home, &administrator, "CreateAlias", &alias).await?;
    let imported = call(&home, &administrator, "CreateKey", &json!({"Origin": "EXTERNAL"})).await?;
    let imported = imported["KeyMetadata"]["Arn"].as_str().context("no ARN")?;
    let at_home =
        async |operation: &str, request: Value| call(&home, &administrator, operation, &request).await;
    import_over_http(at_home, imported, &[7; 32]).await?;
    let session = assume_new_role(&home, &administrator).await?;
    let callers = [administrator, session];

    let client = installation.client(base + 1)?;
    for client in [&installation.client(base + 16)?, &client] {
        until("the key to work", WITHIN, || use_key(client, &callers, arn)).await?;
    }

    let is_done = AtomicBool::new(false);
    let load = async {
        while !is_done.load(Ordering::Relaxed) {
            use_key(&client, &callers, arn).await?;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        anyhow::Ok(())
    };
    let retirement = async {
        let result = Box::pin(retire(&installation, imported)).await;
        is_done.store(true, Ordering::Relaxed);
        result
    };
    let (loaded, retired) = tokio::join!(Box::pin(load), Box::pin(retirement));
    retired?;
    loaded?;

    until("the retired site to fence itself", WITHIN, || async {
        let script = "command kmsctl --config before/kmsctl.toml -c us-east-1 status || true";
        let status = installation.run(script).await?;
        ensure!(status.contains("us-east-1 is fenced"), "{status}");
        Ok(())
    })
    .await?;

    // The new configuration has only the successor's nodes.
    let (update, _) = printed("## 4. Update the files")?;
    installation.run(&update).await?;
    installation.start_haproxy("haproxy-after.log")?;
    installation.haproxy.await_reload().await?;
    use_key(&client, &callers, arn).await?;

    let (verify, _) = printed("## Verify")?;
    let status = installation.run(&format!("{verify} || true")).await?;
    for expected in ["1 key stops (no stand-in)", "no second copy"] {
        assert!(status.contains(expected), "{expected}: {status}");
    }
    for unexpected in ["us-east-1", "arbiter"] {
        assert!(!status.contains(unexpected), "{unexpected}: {status}");
    }

    installation.haproxy.kill().await?;
    installation.scratch.passed();
    Ok(())
}
