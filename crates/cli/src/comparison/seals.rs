//! Compares the nodes' seals with the declared ones.

use kms_proto::admin::v1::{RegionStatusResponse, SealStatus};
use kms_setup::expected::ExpectedSeal;

use super::{Action, Call, Difference, Manual, Region};
use crate::node_status::{current_seal, seals_of};

pub(super) fn compare(region: &Region<'_>) -> Vec<Difference> {
    if region.newest.seals.is_none() {
        return Vec::new();
    }

    let expected = region.expected;
    let mut differences: Vec<Difference> = expected
        .seals
        .iter()
        .filter_map(|seal| missing(region, seal))
        .collect();

    // A removal is advised only once every node is known to open the declared seals.
    let have_all_responded = region.nodes.len() == expected.nodes.len();
    let can_all_start = region
        .nodes
        .iter()
        .all(|(_, status)| can_start(&expected.seals, status));
    if !differences.is_empty() || !have_all_responded || !can_all_start {
        return differences;
    }

    let context = &expected.name;
    for name in &expected.former_seals {
        if has_seal(region, |seal| seal.name == *name) {
            differences.push(Difference::manual(format!(
                "{context} still has seal \"{name}\", which is not in the topology. To remove it, make sure that you \
                 have recovery shares and a new backup, run `kmsctl --context {context} seal remove {name}`, and \
                 then `kmsctl setup apply`."
            )));
        }
    }
    differences
}

fn has_seal(region: &Region<'_>, test: impl Fn(&SealStatus) -> bool) -> bool {
    region
        .nodes
        .iter()
        .flat_map(|(_, status)| seals_of(status))
        .any(test)
}

fn can_start(declared: &[ExpectedSeal], status: &RegionStatusResponse) -> bool {
    let mut automatic = declared.iter().filter(|seal| seal.manual_options.is_none());
    seals_of(status).any(|seal| seal.tested)
        && automatic.all(|seal| current_seal(status, &seal.name).is_some_and(|held| held.tested))
}

fn missing(region: &Region<'_>, declared: &ExpectedSeal) -> Option<Difference> {
    let context = &region.expected.name;
    let name = &declared.name;

    if let Some(options) = &declared.manual_options {
        // Any seal of the same provider counts, because a restore may rename shares.
        let provider = &declared.provider;
        if has_seal(region, |seal| seal.provider == *provider) {
            return None;
        }

        let message = format!(
            "{context} lacks the topology's {provider} seal. Describe its actual seals in the topology, or run: \
             kmsctl --context {context} seal add {name}{options}"
        );
        return Some(Difference::new(Action::Manual(Manual::AddSeal), message));
    }

    if region
        .nodes
        .iter()
        .all(|(_, status)| current_seal(status, name).is_some())
    {
        return None;
    }

    let is_held = has_seal(region, |seal| seal.name == *name);
    let was_held = region.record.is_some_and(|record| record.may_have_seal(name));
    if was_held && !is_held {
        let message = format!(
            "{context} lacks seal \"{name}\". If it was removed on purpose, delete it from the topology. Otherwise \
             run: kmsctl --context {context} seal add {name}"
        );
        return Some(Difference::new(
            Action::Manual(Manual::ConfirmSeal(name.clone())),
            message,
        ));
    }

    let message = format!("seal \"{name}\" is missing from nodes of {context}.");
    Some(Difference::call(Call::AddSeal, message).with_own_problem_if(is_held))
}
