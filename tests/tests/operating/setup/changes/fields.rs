//! Changes every field of the topology, one at a time, while the nodes keep running.

use super::site::{APPLY, SETUP, Site};
use anyhow::Context;

const BASE: &str = "
kmip = true
home_region = 'us-east-1'
backup = { folder = 'HERE/backups', create_folder = false }
endpoints.us-east-1 = { host = 'localhost', port = PORT3 }
balancer.networks = ['127.0.0.2/32']
stand_in.regions = ['us-east-1', 'eu-west-1']
regions.us-east-1.1 = 'localhost:PORT1'
regions.eu-west-1.1 = 'localhost:PORT2'
regions.sa-east-1.1 = 'localhost:PORT4'
";

/// The prefixes of the tables whose fields each need a case. The others are copied to `kmsd.toml` or the chart.
const TABLES: [&str; 5] = ["", "backup.", "endpoints.us-east-1.", "balancer.", "stand_in."];

const NEW_BALANCER_FILE: &str = "haproxy.cfg on the load balancers";

/// Each change, with the refusal or the step that setup or the dry run must print.
const CASES: &[(&str, &str)] = &[
    ("cluster = 'other'", "cannot be renamed"),
    ("account = '444455556666'", "account 444455556666 does not exist"),
    (
        "operators = ['alice']",
        "manual   operator/bob is no longer in the topology",
    ),
    ("viewers = ['vera']", "viewers/vera/expected.toml"),
    ("auditors = ['aldo']", "auditors/aldo/expected.toml"),
    ("approvals = true", "approvals are not in force"),
    ("kmip = false", "kmsd.toml (kmip)"),
    ("kmip_rsa = true", "RSA certificate for KMIP"),
    ("home_region = 'eu-west-1'", "has its home in us-east-1"),
    ("data_dir = 'other'", "kmsd.toml (data_dir)"),
    ("mode = 'production'", ", mode, "),
    (
        "listen = '127.0.0.3'",
        "kmsd.toml (admin, client, http, kmip, probes, raft, replication)",
    ),
    ("valid_days = 3000", "Install the files that were written"),
    ("backup.folder = 'HERE/other'", "writes its backups to"),
    ("backup.url = 's3://bucket/backups'", "set exactly one of"),
    ("backup.every_h = 1", "kmsd.toml (backup)"),
    ("backup.keep = 1", "kmsd.toml (backup)"),
    ("backup.rehearse_every_s = 9", "kmsd.toml (backup)"),
    ("backup.create_folder = true", "kmsd.toml (backup)"),
    (
        "backup.required = true",
        "apply    us-east-1 does not require backups",
    ),
    (
        "backup = { required = true, create_folder = true }",
        "needs create_folder = false",
    ),
    (
        "object_store = { region = 'here', endpoint = 'https://localhost:PORT9', credentials_file = 's3' }
        audit.archive = 's3://bucket/audit'",
        "kmsd.toml (audit, object_store)",
    ),
    ("audit.archive = 'HERE/archive'", "kmsd.toml (audit)"),
    (
        "seal.second = { provider = 'file', path = 'second.key' }",
        "seal \"second\" is missing",
    ),
    (
        "region_seal.eu-west-1.provider = 'shamir'",
        "eu-west-1 seal add shamir",
    ),
    (
        "endpoints.us-east-1.host = 'kms.localhost'",
        "certificate for kms.localhost",
    ),
    ("endpoints.us-east-1.port = PORT9", "kmsd.toml (console)"),
    ("endpoints.us-east-1.grpc_port = PORT9", NEW_BALANCER_FILE),
    ("endpoints.us-east-1.kmip_port = PORT9", NEW_BALANCER_FILE),
    ("endpoints.us-east-1.bind = '127.0.0.3'", NEW_BALANCER_FILE),
    (
        "endpoints.us-east-1.machines = ['lb.localhost']",
        NEW_BALANCER_FILE,
    ),
    ("balancer.source = '127.0.0.2'", NEW_BALANCER_FILE),
    (
        "balancer.networks = ['127.0.0.3/32']",
        "kmsd.toml (client, http, kmip)",
    ),
    (
        "stand_in.regions = ['us-east-1', 'sa-east-1']",
        "kmsd.toml (stand_in)",
    ),
    ("stand_in.guest_sessions = true", "kmsd.toml (stand_in)"),
    ("stand_in.forward_plaintexts = true", "kmsd.toml (stand_in)"),
    (
        "stand_in.protected_accounts = ['111122223333']",
        "does not protect account",
    ),
    ("stand_in.retired = ['eu-west-1']", "in stand_in.retired must"),
    ("failover.automatic_after_s = 300", "kmsd.toml (failover)"),
    ("settings.log.format = 'json'", "kmsd.toml (log)"),
    (
        "region_settings.eu-west-1.log.format = 'json'",
        "eu-west-1 lacks the current kmsd.toml (log)",
    ),
    (
        "node_settings.us-east-1.1.log.format = 'json'",
        "us-east-1 lacks the current kmsd.toml (log)",
    ),
    (
        "kubernetes.sa-east-1.namespace = 'kms'\nregions.sa-east-1.1 = 'kms-0'",
        "the Helm chart runs only in production mode",
    ),
    ("regions.sa-east-1.witness = true", "which cannot change"),
    (
        "regions.sa-east-1.2 = 'localhost:PORT9'",
        "node 2 in sa-east-1 is unreachable",
    ),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn every_changed_field_is_refused_or_yields_a_step() -> anyhow::Result<()> {
    // Apply succeeds, although no balancer runs.
    let mut site = Site::start(BASE).await?;
    site.expect_actions(&["Balancer"]).await?;
    site.run("cp -Rp prod base").await?;

    let base = site.topology.clone();
    let script =
        format!("rm -r prod; cp -Rp base prod; ({SETUP} && {APPLY} --dry-run --wait 1s) 2>&1 || true");
    let unchanged = site.run(&script).await?;
    let mut failures = Vec::new();
    for (fields, expected) in CASES {
        site.topology = base.clone();
        site.edit(fields)?;

        let printed = site.run(&script).await?;
        if !printed.contains(expected) || unchanged.contains(expected) {
            failures.push(format!("{fields} does not cause {expected:?}:\n{printed}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));

    // The error for an unknown field lists those that exist.
    for table in TABLES {
        site.topology = base.clone();
        site.edit(&format!("{table}unknown = 1"))?;

        let printed = site.run(&script).await?;
        let (_, names) = printed
            .split_once("`unknown`, expected")
            .with_context(|| printed.clone())?;
        for name in names
            .lines()
            .next()
            .unwrap_or_default()
            .split('`')
            .skip(1)
            .step_by(2)
        {
            let field = format!("{table}{name}");
            let mut rests = CASES
                .iter()
                .filter_map(|(fields, _)| fields.strip_prefix(field.as_str()));
            assert!(
                rests.any(|rest| rest.starts_with([' ', '.'])),
                "{field} has no case"
            );
        }
    }

    site.passed();
    Ok(())
}
