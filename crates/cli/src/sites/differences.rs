//! Compares the observed nodes with the topology that lies beside the operator's `kmsctl.toml`.

use std::path::Path;

use kms_diagnosis::{ContextObservation, TopologyDifference};
use kms_setup::expected::{self, Expected};

use crate::comparison::{Action, Difference, Observed, compare};

/// Compares the responses with the expected state beside the `kmsctl.toml` at `config`, if there is one.
pub(super) fn for_status(config: &Path, contexts: &[ContextObservation]) -> Vec<TopologyDifference> {
    let results = contexts.iter().flat_map(|context| &context.nodes);
    let mut observed = Observed {
        nodes: results.filter_map(|node| node.result.as_ref().ok()).collect(),
        ..Observed::default()
    };

    let expected = match Expected::read_beside(config) {
        Ok(Some(expected)) => expected,
        Ok(None) => return Vec::new(),
        Err(error) => {
            let unreadable = observed.nodes.iter().map(|node| TopologyDifference {
                cluster: node.cluster.clone(),
                region: node.region.clone(),
                message: format!(
                    "{error}. Copy {} from the output of `kmsctl setup` again.",
                    expected::FILE
                ),
                outdated_balancer: None,
            });
            return unreadable.collect();
        }
    };
    observed
        .nodes
        .retain(|node| node.cluster == expected.cluster && !kms_diagnosis::is_too_old(node));

    // An outdated copy says nothing about the installation.
    let mut differences = compare(&expected, &observed);
    if differences.iter().any(Difference::shows_outdated_topology) {
        differences.retain(Difference::shows_outdated_topology);
    }

    differences.retain(|difference| !difference.has_own_problem);
    let reported = differences.into_iter().map(|difference| TopologyDifference {
        cluster: expected.cluster.clone(),
        region: difference.region.unwrap_or_default(),
        message: difference.message,
        outdated_balancer: match difference.action {
            Action::ReloadBalancer(region) => Some(region),
            _ => None,
        },
    });
    reported.collect()
}
