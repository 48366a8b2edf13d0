//! Compares a region's replicated settings, its peers and its load balancer with the topology.

use std::time::Duration;

use kms_proto::EVERY_ACCOUNT;
use kms_proto::admin::v1::NodeHealth;
use kms_proto::balancer::is_check_recent;
use kms_setup::expected::Expected;

use super::{Action, Call, Difference, Manual, Region, describe_account};

pub(super) fn compare(expected: &Expected, region: &Region<'_>, all: &[Region<'_>]) -> Vec<Difference> {
    let Some(health) = &region.newest.health else {
        return Vec::new();
    };

    let mut differences = Vec::from_iter(backups(region));
    differences.extend(peers(expected, region, health));
    differences.extend(council(region, all));
    differences.extend(protection(region, health));
    differences.extend(balancer(region));
    differences
}

fn backups(region: &Region<'_>) -> Option<Difference> {
    let name = &region.expected.name;
    let is_new =
        region.record.is_some_and(|record| record.must_require_backup) && region.expected.has_backups;
    let wanted = region.expected.backup_required.or(is_new.then_some(true))?;
    if wanted == region.requires_backups() {
        return None;
    }

    if !wanted {
        let message = format!("{name} requires backups, but the topology has backup.required = false.");
        return Some(Difference::call(Call::RequireBackup(false), message));
    }
    if region
        .node_health()
        .any(|health| health.backup_interval_s.is_none())
    {
        let message = format!(
            "{name} does not require backups yet. Run `kmsctl setup apply` once every node runs with [backup]."
        );
        return Some(Difference::new(Action::Manual(Manual::ConfigureBackups), message));
    }
    Some(Difference::call(
        Call::RequireBackup(true),
        format!("{name} does not require backups."),
    ))
}

fn peers(expected: &Expected, region: &Region<'_>, health: &NodeHealth) -> Vec<Difference> {
    let name = &region.expected.name;
    let mut differences = Vec::new();
    for other in expected.regions.iter().filter(|other| other.name != *name) {
        if health.peers.iter().all(|peer| peer.region != other.name) {
            differences.push(Difference::call(
                Call::Pair,
                format!("{name} is not paired with {}.", other.name),
            ));
        }
    }

    for peer in &health.peers {
        if expected.regions.iter().all(|other| other.name != peer.region) {
            let peer = &peer.region;
            differences.push(Difference::manual(format!(
                "{name} is paired with {peer}, which is not in the topology. Add it, or remove it permanently with \
                 `kmsctl setup apply --retire {peer}`."
            )));
        }
    }
    differences
}

/// A region reports only the seats of its peers, so the best-informed other region is asked.
fn council(region: &Region<'_>, all: &[Region<'_>]) -> Option<Difference> {
    let name = &region.expected.name;
    let others = all.iter().filter(|other| other.expected.name != *name);
    let view = others
        .filter_map(|other| other.newest.health.as_ref())
        .max_by_key(|health| health.council_resolution)?;
    let is_behind = view.council_resolution < region.newest.health.as_ref()?.council_resolution;
    if is_behind
        || view
            .peers
            .iter()
            .any(|peer| peer.region == *name && peer.council_member)
    {
        return None;
    }

    if region.record.is_some_and(|record| record.joined_council) {
        return Some(Difference::manual(format!(
            "{name} was dismissed from the council, so its keys cannot fail over. To undo that, run `kmsctl council \
             admit {name}` in a member region."
        )));
    }
    Some(Difference::call(
        Call::JoinCouncil,
        format!("{name} is not a member of the council."),
    ))
}

fn protection(region: &Region<'_>, health: &NodeHealth) -> Vec<Difference> {
    let name = &region.expected.name;
    let listed = &region.expected.protected_accounts;
    let partners = region.expected.partners.join(",");

    // With the default, an account that has a setting of its own belongs to the topology too.
    let has_default = listed.iter().any(|account| account == EVERY_ACCOUNT);
    let (implied, unwanted): (Vec<_>, Vec<_>) = health
        .protected_accounts
        .iter()
        .filter(|(account, stored)| !stored.is_empty() && !listed.contains(account))
        .map(|(account, _)| account)
        .partition(|_| has_default);

    let mut differences = Vec::new();
    for account in listed.iter().chain(implied) {
        // If all partners are retired, there is no site to copy to.
        if !partners.is_empty() && health.protected_accounts.get(account) != Some(&partners) {
            let message = format!(
                "{name} does not protect {} at {partners}.",
                describe_account(account)
            );
            let difference = Difference::call(Call::Protect(account.clone()), message);
            differences.push(difference.with_own_problem_if(health.protection_problem.is_some()));
        }
    }

    for account in unwanted {
        let word = kms_text::shell_word(account);
        differences.push(Difference::manual(format!(
            "account {word} is not in protected_accounts, but stays protected in {name}. Add it there, or \
             turn that off with `kmsctl -c {name} accounts unprotect {word}`."
        )));
    }
    differences
}

fn balancer(region: &Region<'_>) -> Option<Difference> {
    // A node that reads its configuration from a pipe was not installed from the generated files.
    let is_known = region.node_health().any(|health| health.configuration.is_some());
    let age_ms = region
        .node_health()
        .filter_map(|health| health.balancer_check_age_ms)
        .min();
    let is_checked = age_ms.map(Duration::from_millis).is_some_and(is_check_recent);
    if !region.expected.has_balancer || !is_known || is_checked {
        return None;
    }

    let name = &region.expected.name;
    let message = format!(
        "no load balancer checks {name}. Install {name}/haproxy.cfg on its balancers, and start HAProxy."
    );
    Some(Difference::new(Action::Balancer, message).with_own_problem_if(age_ms.is_some()))
}
