//! The step of `kmsctl setup apply` that adds and tests the topology's automatic seals, and records which
//! seals the nodes no longer need. Shares, passphrases and removals are left to an operator.

use std::collections::BTreeSet;

use kms_proto::admin::v1::{AddSealRequest, RegionStatusResponse, SealStatus, TestSealRequest};
use kms_setup::seals::{DEFAULT_SEAL, RegionSeals};

use super::installation::Installation;
use super::report::{Report, Step};
use super::survey::Region;
use super::{differences, file_error};
use crate::comparison::{Action, Manual};
use crate::failure::Failure;
use crate::node_status::{current_seal, seals_of};
use crate::sites::seals::{SEAL_TIMEOUT, incomplete};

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

    let missing = manual_steps(installation, region, Manual::AddSeal);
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
    let doubts = manual_steps(installation, region, Manual::ConfirmSeal(name.to_owned()));
    if let Some(doubt) = doubts.into_iter().next() {
        return Ok(Some(doubt));
    }

    for (node, status) in region.nodes.clone() {
        let admin = installation.connect(&node.region, [&node], SEAL_TIMEOUT)?;
        let exists = current_seal(&status, name).is_some();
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

/// Returns the messages of the region's differences of this kind.
fn manual_steps(installation: &Installation, region: &Region, kind: Manual) -> Vec<String> {
    let action = Action::Manual(kind);
    let found = differences::of_region(installation, region).into_iter();
    found
        .filter(|difference| difference.action == action)
        .map(|difference| difference.message)
        .collect()
}

/// Records the former seals that no node has.
fn retire(
    installation: &Installation,
    region: &mut Region,
    seals: &RegionSeals,
    held: &BTreeSet<String>,
    report: &mut Report,
) -> Result<(), Failure> {
    let context = region.name.clone();
    for name in seals.retained().filter(|name| !held.contains(*name)) {
        report.warn(format!(
            "no node of {context} has seal \"{name}\" any more. Run `kmsctl setup` again to drop its settings. \
             Keep its file or key for as long as you keep older backups."
        ));
    }

    // The default seal is included for folders in which an earlier release has dropped its settings.
    let former = seals.retained().chain([DEFAULT_SEAL]);
    let unused = former.filter(|name| !held.contains(*name) && !seals.declares(name));
    region.update_record(installation, |record| {
        record.unused_seals.extend(unused.map(str::to_owned))
    })
}
