//! `kmsctl setup` generates an installation's files from a topology file. `kmsctl setup apply` then takes the
//! started nodes to a working installation. Neither uses `kmsctl.toml`, which is one of the generated files.

mod account;
mod apply;
mod aws_files;
mod backups;
mod council;
mod declared_seals;
mod differences;
mod guards;
mod installation;
mod kubernetes;
mod membership;
mod protection;
mod regions;
mod report;
mod retirement;
mod seals;
mod survey;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use kms_setup::generated::Generated;
use kms_setup::record::RegionRecord;
use kms_setup::seals::RegionSeals;
use kms_setup::topology::{EXAMPLE, KUBERNETES_EXAMPLE, Topology};
use kms_setup::write::{Paths, awaited_requests, clock_warnings, leftover_certificates, write};
use serde_json::json;

use self::apply::Apply;
use crate::failure::{Failure, usage};
use crate::options::Options;
use crate::output::{self, Format};

/// Arguments of `kmsctl setup`.
#[derive(Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    disable_help_subcommand = true,
    after_help = format!(
        "A topology file with every field:\n\n{EXAMPLE}\nWith --kubernetes, describe a region like this:\n\n\
         {KUBERNETES_EXAMPLE}\nRun the command again after changing the topology, or to \
         replace expired certificates. Valid files are kept.\nSee docs/operations/setup.md and docs/operations/kubernetes.md."
    )
)]
pub(crate) struct Setup {
    /// Topology file (TOML)
    #[arg(value_name = "TOPOLOGY", required = true)]
    plan: Option<PathBuf>,
    /// Output folder, with one subfolder for each node and each operator
    #[arg(long, value_name = "FOLDER", required = true)]
    out: Option<PathBuf>,
    /// Folder for the private keys of the certificate authorities [default: OUT/authorities]
    #[arg(long, value_name = "FOLDER")]
    authorities: Option<PathBuf>,
    /// The kmsd binary, which generates root keys and checks settings [default: kmsd beside kmsctl, or in PATH]
    #[arg(long, value_name = "FILE")]
    kmsd: Option<PathBuf>,
    /// Write Helm values and Secret manifests for the regions that have a [kubernetes.REGION] section
    #[arg(long)]
    kubernetes: bool,
    #[command(subcommand)]
    command: Option<SetupCommand>,
}

#[derive(Debug, Subcommand)]
enum SetupCommand {
    /// Bootstrap and pair the started regions, add and remove nodes, and create the first account and access key
    Apply(Apply),
}

impl Setup {
    /// Runs the command. It must not be called from within an async runtime.
    pub(crate) fn run(&self, options: &Options) -> Result<(), Failure> {
        let format = options.output;
        match (&self.command, &self.plan, &self.out) {
            (Some(SetupCommand::Apply(apply)), _, _) => {
                reject_target_options(options).and_then(|()| apply.run(options))
            }
            (None, Some(plan), Some(out)) => self.generate(format, plan, out),
            (None, _, _) => Err(Failure::Usage("TOPOLOGY and --out are required".to_owned())),
        }
    }

    fn generate(&self, format: Format, plan: &Path, out: &Path) -> Result<(), Failure> {
        let mut topology = Topology::read(plan).map_err(usage)?;
        kubernetes::check_option(&topology, self.kubernetes)?;
        let out = absolute(out)?;
        let paths = Paths {
            authorities: self
                .authorities
                .clone()
                .unwrap_or_else(|| out.join("authorities")),
            out,
            kmsd: self.kmsd.clone().unwrap_or_else(default_kmsd),
        };

        // Every file in a new folder is new, so a count is more useful than a list.
        let is_new_folder = !paths.out.read_dir().is_ok_and(|mut files| files.next().is_some());

        let record = Generated::read_or_start(&topology, &paths).map_err(usage)?;
        topology.check_choices(&record).map_err(usage)?;
        topology.use_defaults_of(&record);

        let clock_warnings = clock_warnings(&topology, &paths).map_err(usage)?;
        let written = write(&topology, &paths).map_err(usage)?;
        let written: Vec<String> = written.iter().map(|path| path.display().to_string()).collect();

        let next = next_steps(&topology, &absolute(plan)?, &paths, &written)?;
        let warnings = [
            clock_warnings,
            topology.warnings(),
            seals::former_seals(&topology, &paths.out)?,
            seals::missing_files(&topology, &paths.out, &written),
            kms_setup::witness::warnings(&topology, &paths.out).map_err(usage)?,
            awaited_requests(&topology, &paths.out),
            leftover_certificates(&topology, &paths).map_err(usage)?,
        ]
        .concat();

        let value = json!({ "Written": written, "Next": next, "Warnings": warnings });
        output::print(format, &value, || {
            let mut text = if written.is_empty() {
                "All files are up to date.\n".to_owned()
            } else if is_new_folder {
                format!("Wrote {} files to {}.\n", written.len(), paths.out.display())
            } else {
                format!("Written:\n  {}\n", written.join("\n  "))
            };
            for warning in &warnings {
                text += &format!("\nWarning: {warning}\n");
            }
            format!("{text}\n{next}")
        })
    }
}

fn next_steps(
    topology: &Topology,
    plan: &Path,
    paths: &Paths,
    written: &[String],
) -> Result<String, Failure> {
    let mut text = String::new();
    for current in written.iter().filter_map(|path| path.strip_suffix(".new")) {
        text += &format!(
            "{current} may have been edited, so it was kept. Replace it with {current}.new. To keep your settings \
             of a kmsd.toml, first put them under [settings] in the topology and run this command again.\n"
        );
    }
    let is_applied = |region: &String| RegionRecord::path(&paths.out, region).exists();
    if !written.is_empty() && topology.regions.keys().any(is_applied) {
        text += "Install the files that were written. `kmsctl setup apply --dry-run` then names the nodes \
                 that need a restart.\n";
    }
    for path in written.iter().filter(|path| path.ends_with("/haproxy.cfg")) {
        text += &format!("Install {path} on the load balancers (docs/operations/load-balancer.md).\n");
    }

    if !topology.kubernetes.is_empty() {
        text += &kubernetes::next_steps(topology, &paths.out, written)?;
    }
    let apply = format!(
        "kmsctl setup apply {} --out {}",
        shell_word(plan),
        shell_word(&paths.out)
    );
    if written.is_empty() && topology.regions.keys().all(is_applied) {
        return Ok(format!(
            "{text}To compare the installation with the topology, run:\n  {apply} --dry-run"
        ));
    }
    text += &if topology.kubernetes.len() == topology.regions.len() {
        format!("When the pods of all new regions are ready, finish the installation:\n  {apply}\n")
    } else {
        steps_on_machines(topology, &paths.out, &apply)
    };

    let mut regions = topology.regions.keys();
    let keep = if regions.all(|region| !uses_generated_root_key(topology, &paths.out, region)) {
        "in a safe place."
    } else {
        "and each region's root.key in a safe place. Backups cannot be restored without the root key."
    };
    Ok(format!("{text}Keep {} {keep}", paths.authorities.display()))
}

/// Returns whether a region's nodes are configured to read the `root.key` that setup generates.
fn uses_generated_root_key(topology: &Topology, out: &Path, region: &str) -> bool {
    topology.seal_section(region).is_none()
        || RegionSeals::read(topology, out, region).is_ok_and(|seals| seals.retains_root_key_file())
}

fn steps_on_machines(topology: &Topology, out: &Path, apply: &str) -> String {
    let needs_init = |region: &&str| {
        !uses_generated_root_key(topology, out, region)
            && !topology.kubernetes.contains_key(*region)
            && !RegionRecord::path(out, region).exists()
    };
    let regions = topology.regions.keys().map(String::as_str);
    let new: Vec<&str> = regions.filter(needs_init).collect();
    let init = if new.is_empty() {
        String::new()
    } else {
        format!(
            "   In each new region ({}), create the root key and its seals on exactly one node, and keep any \
             shares:\n   kmsd seal init --config kmsd.toml\n",
            new.join(", ")
        )
    };
    let mut regions = topology.regions.keys();
    let restore = if regions.any(|region| RegionRecord::path(out, region).exists()) {
        "To restore a region, follow docs/runbooks/recover.md instead of these steps.\n"
    } else {
        ""
    };
    format!(
        "{restore}1. Copy each new folder REGION/node-N to its machine and start the node there:\n   \
         kmsd run --config kmsd.toml\n   \
         The Ansible playbook can do this, with inventory.json (docs/operations/ansible.md).\n{init}\
         2. When all nodes are running, finish the installation:\n   {apply}\n"
    )
}

/// Quotes a path, if necessary, so that it can be pasted into a shell.
fn shell_word(path: &Path) -> String {
    kms_text::shell_word(&path.to_string_lossy())
}

/// Rejects the global options that would seem to limit `setup apply`.
fn reject_target_options(options: &Options) -> Result<(), Failure> {
    if options.has_target() || options.timeout.is_some() {
        return Err(usage(
            "setup apply acts on every region of the topology, so it takes no --context, --endpoint or \
             --timeout. Use --wait to change how long it waits",
        ));
    }
    Ok(())
}

/// Printed commands and generated profiles use absolute paths, so that they work from any folder.
fn absolute(path: &Path) -> Result<PathBuf, Failure> {
    std::path::absolute(path).map_err(Failure::local(format!("cannot resolve {}", path.display())))
}

/// Reports an error of `kms_setup` that occurs after the installation may have been changed.
fn file_error(error: impl std::fmt::Display) -> Failure {
    Failure::local("setup stopped")(std::io::Error::other(format!("{error:#}")))
}

fn default_kmsd() -> PathBuf {
    let beside = std::env::current_exe().ok().map(|own| own.with_file_name("kmsd"));
    beside
        .filter(|kmsd| kmsd.is_file())
        .unwrap_or_else(|| "kmsd".into())
}
