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
use super::{
    absolute, account, backups, council, declared_seals, guards, membership, protection, regions, seals,
    survey, usage,
};
use crate::failure::Failure;
use crate::options::Options;
use crate::parse;

/// Arguments of `kmsctl setup apply`.
#[derive(Args, Debug)]
#[command(after_help = "\
The command does only what is missing, and is safe to interrupt and to run again. It uses the addresses in
PLAN and the operator's key in --out or, if that is absent, in your kmsctl.toml. It writes AWS profiles to OUT/aws.

It asks before it adds or removes nodes of an existing region. Without a terminal or --yes, it only warns.

It adds and tests the topology's file, pkcs11 and kms seals, and exits with status 5 if one does not open.

It never bootstraps a region that existed before and never replaces a pinned identity: it exits with status 5
and points to docs/runbooks/lost-disks.md. It exits with status 6 if a node is not ready in time.")]
pub(super) struct Apply {
    /// Topology file (TOML); `kmsctl setup --help` describes its fields
    plan: PathBuf,
    /// The folder that `kmsctl setup` wrote
    #[arg(long, value_name = "FOLDER")]
    out: PathBuf,
    /// The operator whose certificate is used [default: the first one in PLAN]
    #[arg(long, value_name = "NAME")]
    operator: Option<String>,
    /// How long to wait for the nodes, and for each later step
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse::duration)]
    wait: Duration,
    /// Add and remove nodes without asking for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl Apply {
    pub(super) fn run(&self, options: &Options) -> Result<(), Failure> {
        let topology = Topology::read(&self.plan).map_err(usage)?;
        let out = absolute(&self.out)?;
        let installation = Installation::open(topology, out, self.operator.as_deref(), self.wait, options)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(Failure::local("cannot start the runtime"))?;
        let mut report = Report::new(options.output, installation.topology.warnings());
        let steps = Box::pin(run_steps(&installation, self.yes, &mut report));
        let result = tokio::task::LocalSet::new().block_on(&runtime, steps);
        let printed = report.finish(result.is_ok().then_some(&installation));
        result
            .map_err(|failure| installation.explain(failure))
            .and(printed)
    }
}

async fn run_steps(installation: &Installation, yes: bool, report: &mut Report) -> Result<(), Failure> {
    seals::distribute(installation, report).await?;

    let mut all = survey::survey(installation).await?;
    guards::check(installation, &all)?;
    for region in &all {
        seals::check_root_keys(installation, region, report);
    }

    for region in &mut all {
        Box::pin(membership::reconcile(installation, region, yes, report)).await?;
        regions::bootstrap(installation, region, report).await?;
        Box::pin(backups::adopt(installation, region, report)).await?;
        Box::pin(backups::require(installation, region, report)).await?;
    }

    regions::pair(installation, &mut all, report).await?;
    council::complete(installation, &mut all, report).await?;
    account::create(installation, &all, report).await?;
    Box::pin(protection::protect(installation, &all, report)).await?;

    // This comes last, so that a broken HSM does not hold up the other steps.
    Box::pin(declared_seals::converge(installation, &mut all, report)).await
}
