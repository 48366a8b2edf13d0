//! Runs the guide to moving from AWS as printed, with moto in its place. `moving_in.py` and
//! `leaving_aws.py` in `tests/interop` have the steps.

use kms_harness::calls::SETTLED;
use kms_harness::cluster::ACCOUNT;
use kms_harness::continuous_backup::use_region_store;
use kms_harness::failover::pair_as_stand_ins;
use kms_harness::files::write_private;
use kms_harness::guide::{Guide, REGIONS, is_installed_or_skip};
use kms_harness::names::NodeName;
use kms_harness::operators::{Person, enable_approvals};
use kms_harness::ports::PortBlock;
use kms_harness::test_cluster::{TestCluster, append_config, long};
use kms_harness::wait::until;
use std::fs;
use tokio::process::Child;

const PAGE: &str = include_str!("../../../docs/guides/migration.md");
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/interop");
const PAUSE: &str = "### 5. Try it without AWS";
const RESUME: &str = "#### If a caller fails";
const OLD_PROFILE: &str = "[old]\naws_access_key_id = old\naws_secret_access_key = old\n";

/// Starts two partners with a protected account and required backups.
async fn start_regions(test: &str) -> anyhow::Result<TestCluster> {
    let cluster = TestCluster::make(test, &REGIONS, 1, |_| ()).await?;
    pair_as_stand_ins(&cluster)?;
    cluster
        .nodes()
        .iter()
        .try_for_each(|node| use_region_store(&cluster, node))?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;
    let commands: [&[&str]; 3] = [
        &["council", "form"],
        &["accounts", "protect", ACCOUNT],
        &["backup", "require", "on"],
    ];
    for command in commands {
        until(command[0], SETTLED, || async { cluster.kmsctl(command) }).await?;
    }
    Ok(cluster)
}

/// The guide, adapted to a running moto.
struct Move<'a> {
    cluster: &'a TestCluster,
    guide: Guide<'a>,
    source_url: String,
    moto: Child,
    _ports: PortBlock,
}

impl<'a> Move<'a> {
    async fn start(cluster: &'a TestCluster) -> anyhow::Result<Self> {
        let ports = PortBlock::take()?;
        let source_url = format!("http://127.0.0.1:{}", ports.base());
        let credentials = cluster.folder().join("old.credentials");
        write_private(&credentials, OLD_PROFILE.as_bytes())?;
        fs::write(
            cluster.aws_credentials(),
            fs::read_to_string(cluster.aws_credentials())? + OLD_PROFILE,
        )?;
        let page = PAGE
            .replace("migrate plan", &format!("migrate plan --from {source_url}"))
            .replace("/etc/concord/aws-credentials", &credentials.to_string_lossy());
        let mut guide = Guide::new(cluster, &page).await?;
        guide.environment = vec![
            ("KMSCTL_CONFIG", cluster.kmsctl_config().into()),
            ("AWS_CONFIG_FILE", cluster.aws_config().into()),
            ("AWS_SHARED_CREDENTIALS_FILE", cluster.aws_credentials().into()),
            ("AWS_PROFILE", format!("concord-{}", REGIONS[0]).into()),
            (
                "AWS_ENDPOINT_URL_KMS",
                cluster.http_endpoint(REGIONS[0]).unwrap().into(),
            ),
            ("SOPS_DISABLE_VERSION_CHECK", "1".into()),
            ("SOURCE_URL", source_url.clone().into()),
            ("VAULT_LISTEN", format!("127.0.0.1:{}", ports.base() + 1).into()),
            ("CONCORD_LONG", long().to_string().into()),
        ];
        let moto = guide.start(
            &format!("python3 -B {SCRIPTS:?}/previous_kms.py {}", ports.base()),
            "moto.log",
        )?;
        Ok(Self {
            cluster,
            guide,
            source_url,
            moto,
            _ports: ports,
        })
    }

    async fn steps(&self, steps: &str) -> anyhow::Result<()> {
        self.run_python("moving_in.py", steps).await
    }

    async fn leaving_steps(&self, steps: &str) -> anyhow::Result<()> {
        self.run_python("leaving_aws.py", steps).await
    }

    async fn run_python(&self, script: &str, steps: &str) -> anyhow::Result<()> {
        let command = format!("python3 -B {SCRIPTS:?}/{script} {steps}");
        self.guide.run_script(&command).await.map(drop)
    }

    fn section(&self) -> anyhow::Result<String> {
        let section = self.guide.block("### 1. Prepare", "toml")?;
        Ok(format!("\n{section}\nendpoint = {:?}\n", self.source_url))
    }

    async fn configure(&self, node: &NodeName) -> anyhow::Result<()> {
        append_config(self.cluster, node, &self.section()?)?;
        self.cluster.kill(node)?;
        self.restart(node).await
    }

    async fn remove_section(&self, node: &NodeName) -> anyhow::Result<()> {
        let path = self.cluster.node(node).config();
        fs::write(&path, fs::read_to_string(&path)?.replace(&self.section()?, ""))?;
        self.cluster.kill(node)?;
        self.restart(node).await
    }

    /// Starts each real program anew, and lets it read its data.
    async fn restart_readers(&self) -> anyhow::Result<()> {
        self.steps("clients_read_their_data").await?;
        self.leaving_steps("vault_unseals_and_accepts_its_recovery_key")
            .await
    }

    /// Follows the guide from its fourth step to its end, after a trial that comes too early.
    async fn leave(&mut self, owner: &NodeName, partner: &NodeName) -> anyhow::Result<()> {
        self.leaving_steps("trial_finds_that_vault_needs_aws").await?;
        self.cluster.kill(owner)?;
        self.restart(owner).await?;
        self.leaving_steps("pause_survives_a_restart").await?;
        self.guide.run(RESUME).await?;

        for recipe in [
            "### 4. Re-encrypt the data",
            "#### sops",
            "#### Vault's `awskms` seal",
        ] {
            self.guide.run(recipe).await?;
        }
        self.guide
            .save("#### AWS Encryption SDK", "python", "recipe.py")?;
        self.steps("rewrite_data").await?;
        self.leaving_steps("vault_rewraps_its_keys").await?;

        self.moto.kill().await?;
        self.steps("forgotten_data_is_retryable").await?;
        self.guide.run(PAUSE).await?;
        self.restart_readers().await?;

        self.remove_section(owner).await?;
        self.remove_section(partner).await?;
        self.restart_readers().await?;
        self.leaving_steps("missing_section_warns_without_a_pause").await
    }

    async fn restart(&self, node: &NodeName) -> anyhow::Result<()> {
        self.cluster.start(node)?;
        self.cluster.region_ready(&node.region).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn clients_read_old_data_and_then_need_no_source() -> anyhow::Result<()> {
    if !is_installed_or_skip("moving from AWS", &["sops", "vault"]) {
        return Ok(());
    }
    let cluster = start_regions("from-aws").await?;
    let [owner, partner] = REGIONS.map(|region| NodeName::new(region, 1));
    let mut moving = Move::start(&cluster).await?;
    moving.configure(&owner).await?;
    moving.steps("prepare store_data").await?;
    moving.leaving_steps("store_vault_and_signing_key").await?;
    moving.guide.run("### 2. Adopt the keys").await?;
    moving
        .steps("keys_keep_their_settings unconfigured_stand_in_is_retryable")
        .await?;
    moving.configure(&partner).await?;
    moving
        .steps(
            "replica_is_closed_until_its_own_plan clients_read_their_data policies_and_states_guard_old_data \
             other_account_needs_a_grant dependence_is_visible outage_is_retryable_and_delays_nothing_else",
        )
        .await?;

    moving
        .leaving_steps(
            "only_the_old_private_key_is_imported refused_key_is_reported stray_ciphertext_fails_alone \
             failed_attempts_are_recorded",
        )
        .await?;

    cluster.kill(&owner)?;
    moving.steps("stand_in_guards_old_data").await?;
    moving.leaving_steps("stand_in_pauses_on_its_own").await?;
    moving.restart(&owner).await?;
    moving.leaving_steps("stand_in_is_part_of_the_status").await?;

    moving.leave(&owner, &partner).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn large_plan_is_checked_approved_killed_and_repeated() -> anyhow::Result<()> {
    if !is_installed_or_skip("a large plan", &[]) {
        return Ok(());
    }
    let cluster = start_regions("large-plan").await?;
    let mut moving = Move::start(&cluster).await?;
    enable_approvals(&cluster).await?;
    Person::new(&cluster, "operator", "second")?;
    moving.steps("prepare create_many_keys").await?;
    moving.steps("plan_survives_paging_and_throttling").await?;
    moving.moto.kill().await?;
    moving
        .steps("one_bad_key_stops_the_plan harmless_warnings_are_grouped killed_apply_can_be_repeated")
        .await?;
    cluster.kill(&NodeName::new(REGIONS[1], 1))?;
    moving.steps("adoption_needs_every_region").await?;
    moving
        .leaving_steps("pause_needs_no_approval_and_names_a_missing_stand_in")
        .await?;
    cluster.passed();
    Ok(())
}
