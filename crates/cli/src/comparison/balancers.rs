//! Finds the generated load balancers that are not running the file that the topology yields.

use std::collections::{BTreeMap, BTreeSet};

use kms_setup::expected::Expected;

use super::{Action, Difference, Region};

/// Lists one difference for each outdated file. Its balancer may reach only the nodes whose addresses have not changed,
/// so the reports of all regions count.
pub(super) fn compare(expected: &Expected, regions: &[Region<'_>]) -> Vec<Difference> {
    let mut outdated: BTreeMap<&str, (&str, BTreeSet<&str>)> = BTreeMap::new();
    for region in regions {
        for balancer in region.node_health().flat_map(|health| &health.balancers) {
            let current = expected.balancers.get(&balancer.region);
            if current.is_some_and(|revision| *revision != balancer.revision) {
                let (site, hosts) = outdated
                    .entry(&balancer.region)
                    .or_insert((&region.expected.name, BTreeSet::new()));
                hosts.insert(&balancer.host);

                // A retired region has no site of its own.
                if balancer.region == region.expected.name {
                    *site = &region.expected.name;
                }
            }
        }
    }

    let differences = outdated.into_iter().map(|(name, (site, hosts))| {
        let message = format!(
            "the load balancer of {name} on {} is not running your {name}/haproxy.cfg. If someone has run \
             `kmsctl setup` since you got your files, get the current ones. Otherwise, install that file there, and \
             reload HAProxy.",
            Vec::from_iter(hosts).join(", ")
        );
        Difference::new(Action::ReloadBalancer(name.to_owned()), message).in_region(site)
    });
    differences.collect()
}
