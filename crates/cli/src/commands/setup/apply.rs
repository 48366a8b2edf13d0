//! `kmsctl setup apply`: the arguments and the order of the steps.
//!
//! Each step compares the topology with what the nodes report and does only what is missing, so the command
//! can be interrupted and repeated at any point. The guards all run before the first change to a region.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use kms_setup::topology::Topology;

use super::installation::Installation;
use super::report::Report;
use super::retirement::Retirement;
use super::{
    absolute, account, backups, council, declared_seals, differences, guards, membership, protection,
    regions, retirement, seals, survey,
};
use crate::comparison::{Action, Call, Difference, Manual};
use crate::failure::{Failure, usage};
use crate::options::Options;
use crate::parse;

/// Arguments of `kmsctl setup apply`.
#[derive(Args, Debug)]
#[command(after_help = "\
The command does only what is missing, and is safe to interrupt and to run again. It uses the addresses in
TOPOLOGY and the operator's key in --out or, if that is absent, in your kmsctl.toml. It writes AWS profiles to OUT/aws.

It asks before it adds, moves or removes nodes of an existing region, or stops requiring backups. Without a
terminal or --yes, it only warns. It retires a site that has left TOPOLOGY only if --retire names it, and you confirm
(docs/operations/retire-site.md).

It ends with the steps that remain, such as restarting a node (docs/operations/changes.md). It then exits with
status 5 only if a file, pkcs11 or kms seal does not open, or if the topology has approvals = true or
backup.required = true and that is not in force.

It never bootstraps a region that existed before and never replaces a pinned identity: it exits with status 5
and names `kmsctl recover`. It exits with status 6 if a node is not ready in time.")]
pub(super) struct Apply {
    /// Topology file (TOML); `kmsctl setup --help` describes its fields
    #[arg(value_name = "TOPOLOGY")]
    plan: PathBuf,
    /// The folder that `kmsctl setup` wrote
    #[arg(long, value_name = "FOLDER")]
    out: PathBuf,
    /// The operator whose certificate is used [default: the first one in TOPOLOGY]
    #[arg(long, value_name = "NAME")]
    operator: Option<String>,
    /// How long to wait for the nodes, and for each later step
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse::duration)]
    wait: Duration,
    /// Change the nodes of a region, stop requiring backups, or retire a site, without asking for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Wait until every member serves, list the differences from the topology, and change nothing
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    #[command(flatten)]
    retirement: Retirement,
}

impl Apply {
    pub(super) fn run(&self, options: &Options) -> Result<(), Failure> {
        let topology = Topology::read(&self.plan).map_err(usage)?;
        self.retirement.check_names(&topology)?;
        let out = absolute(&self.out)?;
        let installation = Installation::open(topology, out, self.operator.as_deref(), self.wait, options)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(Failure::local("cannot start the runtime"))?;

        let mut report = Report::new(options.output, installation.topology.warnings());
        if installation.generated.is_from_earlier_release() {
            report.warn(
                "the nodes' files were not compared with the topology, because an earlier release generated them. \
                 Run `kmsctl setup` again."
                    .to_owned(),
            );
        }

        let result = if self.dry_run {
            runtime.block_on(Box::pin(dry_run(&installation, &mut report)))
        } else {
            runtime.block_on(Box::pin(run_steps(
                &installation,
                self.yes,
                &self.retirement,
                &mut report,
            )))
        };

        match result {
            Ok(differences) if self.dry_run => report.finish_dry_run(&differences),
            Ok(differences) => {
                report.finish(&installation, &differences)?;
                check_protections(&installation, &differences)
            }
            Err(failure) => {
                // The cause of the failure matters more than a problem with the output.
                drop(report.finish_failed());
                Err(installation.explain(failure))
            }
        }
    }
}

/// Fails if the topology explicitly declares a protection that is not in force. Other differences leave the
/// exit status alone, because scripts restart their nodes and start their balancers afterwards.
fn check_protections(installation: &Installation, differences: &[Difference]) -> Result<(), Failure> {
    let backups_required = installation
        .topology
        .backup
        .as_ref()
        .and_then(|backup| backup.required);
    let missing = differences.iter().find(|difference| match difference.action {
        Action::Manual(Manual::EnableApprovals) => true,
        Action::Manual(Manual::ConfigureBackups) | Action::Apply(Call::RequireBackup(true)) => {
            backups_required == Some(true)
        }
        _ => false,
    });

    match missing {
        Some(difference) => Err(Failure::PartlyDone(format!(
            "the installation is not ready: {}",
            difference.message
        ))),
        None => Ok(()),
    }
}

/// Runs the guards and the comparison. It waits for the members, so that it can separate two restarts.
async fn dry_run(installation: &Installation, report: &mut Report) -> Result<Vec<Difference>, Failure> {
    let copies = seals::compare(installation, report).await?;
    if !copies.is_empty() {
        return Ok(copies);
    }

    let all = survey::survey(installation).await?;
    guards::check(installation, &all)?;
    Box::pin(retirement::list_unlisted(installation, &all, report)).await;

    for region in all.iter().filter(|region| region.live.is_some()) {
        seals::check_root_keys(installation, region, report);
        backups::ask_to_declare(installation, region, report);
        regions::wait_until_serving(installation, &region.name, &regions::listed_members(region)).await?;
    }

    Box::pin(differences::all(installation, &all)).await
}

/// Makes every call that it can, and returns the differences that remain.
async fn run_steps(
    installation: &Installation,
    yes: bool,
    retirement: &Retirement,
    report: &mut Report,
) -> Result<Vec<Difference>, Failure> {
    seals::distribute(installation, report).await?;

    let mut all = survey::survey(installation).await?;
    guards::check(installation, &all)?;
    if Box::pin(retirement.run(installation, &all, yes, report)).await? {
        all = survey::survey(installation).await?;
    }
    Box::pin(retirement::list_unlisted(installation, &all, report)).await;

    for region in &all {
        seals::check_root_keys(installation, region, report);
    }

    for region in &mut all {
        Box::pin(membership::reconcile(installation, region, yes, report)).await?;
        regions::bootstrap(installation, region, report).await?;
        Box::pin(backups::adopt(installation, region, report)).await?;
        Box::pin(backups::require(installation, region, yes, report)).await?;
    }

    regions::pair(installation, &mut all, report).await?;
    council::complete(installation, &mut all, report).await?;
    account::create(installation, &all, report).await?;
    Box::pin(protection::protect(installation, &all, report)).await?;

    // This comes last, so that a broken HSM does not hold up the other steps.
    Box::pin(declared_seals::converge(installation, &mut all, report)).await?;

    Box::pin(differences::all(installation, &all)).await
}
