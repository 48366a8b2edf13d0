//! The step of `kmsctl setup apply` that adds and tests the topology's automatic seals, and records which
//! seals the nodes no longer need. It prints the commands for shares, passphrases and removals, but never
//! runs them.

use std::collections::BTreeSet;

use kms_proto::admin::v1::{AddSealRequest, RegionStatusResponse, SealStatus, TestSealRequest};
use kms_seal::Provider;
use kms_setup::seals::{DEFAULT_SEAL, RegionSeals};

use super::file_error;
use super::installation::Installation;
use super::report::{Report, Step};
use super::seals::{root_key, seals_of};
use super::survey::Region;
use crate::commands::seal::nodes::{SEAL_TIMEOUT, incomplete};
use crate::failure::Failure;

/// Fails unless every declared automatic seal opens on every node.
pub(super) async fn converge(
    installation: &Installation,
    regions: &mut [Region],
    report: &mut Report,
) -> Result<(), Failure> {
    let mut problems = Vec::new();
    for region in regions {
        problems.extend(converge_region(installation, region, report).await?);
    }

    if problems.is_empty() {
        return Ok(());
    }
    Err(incomplete(
        "the installation is not ready, because a seal of the topology is missing or does not open",
        &problems,
        "Keep every root key file and every other seal. Check that each node has its current kmsd.toml and the \
         files that it names, which needs no restart. Then run this command again.",
    ))
}

/// Returns why the region's declared automatic seals are not all in place.
async fn converge_region(
    installation: &Installation,
    region: &mut Region,
    report: &mut Report,
) -> Result<Vec<String>, Failure> {
    let seals =
        RegionSeals::read(&installation.topology, &installation.out, &region.name).map_err(file_error)?;
    let held: BTreeSet<String> = held_seals(region).map(|seal| seal.name.clone()).collect();
    region.update_record(installation, |record| {
        // Without a history, any declared seal may have been removed on purpose.
        let declared = || seals.declared().map(|(name, _)| name.to_owned()).collect();
        let seen = record.seals.get_or_insert_with(declared);
        seen.retain(|name| seals.declares(name));
        seen.extend(held.iter().cloned());
        record.unused_seals.retain(|name| !held.contains(name));
    })?;

    // A topology without a section has not asked for a plain file on nodes that have moved to other seals.
    let mut problems = Vec::new();
    let mut has_opened = false;
    let has_section = installation.topology.seal_section(&region.name).is_some();
    if has_section {
        for (name, _) in seals.declared().filter(|(_, provider)| provider.is_automatic()) {
            problems.extend(add_or_test(installation, region, name, report).await?);
            has_opened = true;
        }
    }
    if !problems.is_empty() {
        return Ok(problems);
    }

    let missing = missing_seals(installation, region, &seals);
    if has_section
        && !has_opened
        && let Some((node, _)) = region.nodes.iter().find(|(_, status)| has_no_seal(status))
    {
        let problem = format!("{node} has no seal, so it could not start again");
        return Ok([vec![problem], missing].concat());
    }

    let can_start = has_opened
        || region
            .nodes
            .iter()
            .all(|(_, status)| seals_of(status).any(|seal| seal.tested));
    if missing.is_empty() && can_start {
        retire(installation, region, &seals, &held, report)?;
    }
    for warning in missing {
        report.warn(warning);
    }
    Ok(Vec::new())
}

/// Whether a running node has its root key only in memory, as when its configuration no longer names its
/// file.
fn has_no_seal(status: &RegionStatusResponse) -> bool {
    status.seals.as_ref().is_some_and(|node| node.seals.is_empty())
}

/// Iterates over the seals that the nodes had before this step.
fn held_seals(region: &Region) -> impl Iterator<Item = &SealStatus> {
    region.nodes.iter().flat_map(|(_, status)| seals_of(status))
}

/// Makes sure that an automatic seal opens on every node, or returns why it does not. The nodes take turns,
/// so that a wrong PIN reaches a token only once, and a shared token gets only one key pair.
async fn add_or_test(
    installation: &Installation,
    region: &mut Region,
    name: &str,
    report: &mut Report,
) -> Result<Option<String>, Failure> {
    let was_seen = region
        .record
        .seals
        .as_ref()
        .is_some_and(|seen| seen.contains(name));
    if was_seen && held_seals(region).all(|seal| seal.name != name) {
        return Ok(Some(format!(
            "{0} lacks seal \"{name}\". If it was removed on purpose, delete it from the topology. Otherwise \
             run: kmsctl --context {0} seal add {name}",
            region.name
        )));
    }

    for (node, status) in region.nodes.clone() {
        let admin = installation.connect(&node.region, [&node], SEAL_TIMEOUT)?;
        let exists = seals_of(&status)
            .any(|seal| seal.name == name && Some(seal.root_key_id.as_str()) == root_key(&status));
        let outcome = if exists {
            let request = TestSealRequest {
                name: name.to_owned(),
                secret: None,
            };
            admin.call(request).await.map(drop)
        } else {
            let request = AddSealRequest {
                name: name.to_owned(),
                ..AddSealRequest::default()
            };
            admin.call(request).await.map(drop)
        };
        if let Err(failure) = outcome {
            return Ok(Some(format!("seal \"{name}\" of {node}: {failure}")));
        }

        if !exists {
            region.update_record(installation, |record| {
                record.seals.get_or_insert_default().insert(name.to_owned());
                record.unused_seals.remove(name);
            })?;
            report.done(
                Step::Seals,
                &format!("added and tested seal \"{name}\" on {node}"),
            )?;
        }
    }
    Ok(None)
}

/// Returns a warning for each declared seal that only an operator may add. Any seal of the same provider
/// counts, because a restore may rename shares.
fn missing_seals(installation: &Installation, region: &Region, seals: &RegionSeals) -> Vec<String> {
    let context = &region.name;
    let has_section = installation.topology.seal_section(context).is_some();
    let reports_seals = region.nodes.iter().any(|(_, status)| status.seals.is_some());

    let mut warnings = Vec::new();
    for (name, provider) in seals.declared() {
        let options = match provider {
            Provider::Shamir => format!(
                " --provider shamir{} --shares-out {context}-shares",
                seals.quorum_options(name)
            ),
            Provider::Passphrase => " --provider passphrase".to_owned(),
            _ if has_section => continue,
            _ => String::new(),
        };
        if reports_seals && held_seals(region).all(|seal| seal.provider != provider.as_str()) {
            warnings.push(format!(
                "{context} lacks the topology's {provider} seal. Describe its actual seals in the topology, or run: \
                 kmsctl --context {context} seal add {name}{options}"
            ));
        }
    }
    warnings
}

/// Records the former seals that no node has, and says how to remove the others.
fn retire(
    installation: &Installation,
    region: &mut Region,
    seals: &RegionSeals,
    held: &BTreeSet<String>,
    report: &mut Report,
) -> Result<(), Failure> {
    let context = region.name.clone();
    for name in seals.retained() {
        report.warn(if held.contains(name) {
            format!(
                "{context} still has seal \"{name}\", which is not in the topology. To remove it, make sure that you \
                 have recovery shares and a new backup, run `kmsctl --context {context} seal remove {name}`, and run \
                 this command again."
            )
        } else {
            format!(
                "no node of {context} has seal \"{name}\" any more. Run `kmsctl setup` again to drop its settings. \
                 Keep its file or key for as long as you keep older backups."
            )
        });
    }

    // The default seal is included for folders in which an earlier release has dropped its settings.
    let former = seals.retained().chain([DEFAULT_SEAL]);
    let unused = former.filter(|name| !held.contains(*name) && !seals.declares(name));
    region.update_record(installation, |record| {
        record.unused_seals.extend(unused.map(str::to_owned))
    })
}
