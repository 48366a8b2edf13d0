//! Asks for the approvals of a step before it changes anything.

use kms_diagnosis::{Action, Step};
use kms_proto::admin::v1::{CheckApprovalRequest, RebuildNodeRequest};

use super::{Operator, Recovery};
use crate::actions::approvals;
use crate::failure::Failure;
use crate::session::TIMEOUT;
use crate::sites::survey::{Node, Site, Survey};

impl<O: Operator> Recovery<'_, O> {
    /// Fails with the request codes of every region that a step and those after it involve, so that one approval covers
    /// them all. `restore` is the restore that is due, whose node alone can verify its region's approvals.
    pub(super) async fn require_approvals(
        &self,
        survey: &Survey,
        step: &Step,
        restore: Option<(&Node, &RebuildNodeRequest)>,
    ) -> Result<(), Failure> {
        let region = &step.region;
        let recovery = |region: &String| CheckApprovalRequest {
            recovery: Some(region.clone()),
            ..Default::default()
        };

        let mut calls = Vec::new();
        if let Some((node, request)) = restore.filter(|(node, _)| node.status.approvals) {
            calls.push((node.session.admin(TIMEOUT)?, recovery(region)));
            if request.accept_loss {
                let rebuild_node = Some(RebuildNodeRequest {
                    secret: None,
                    ..request.clone()
                });
                let check = CheckApprovalRequest {
                    rebuild_node,
                    ..Default::default()
                };
                calls.push((node.session.admin(TIMEOUT)?, check));
            }
        }

        let is_involved = |site: &&Site| {
            let is_peer = |planned: &Step| match &planned.action {
                Action::Pair { with } => *with == site.name,
                Action::Finish { has_replicas } => *has_replicas && !site.is_witness,
                _ => false,
            };
            if site.name == *region {
                restore.is_none()
            } else {
                survey
                    .plan
                    .iter()
                    .any(|planned| planned.region == *region && is_peer(planned))
            }
        };
        for site in survey.cluster_of(step).filter(is_involved) {
            if site.best.as_ref().is_some_and(|best| best.approvals) {
                // A site's own recovery includes its part in that of the others, so it needs no second approval.
                let is_own = |planned: &Step| {
                    let replaces_data = matches!(
                        planned.action,
                        Action::Restore { .. } | Action::CreateWitness | Action::Finish { .. }
                    );
                    replaces_data && planned.region == site.name
                };
                let recovered = if survey.plan.iter().any(is_own) {
                    &site.name
                } else {
                    region
                };
                calls.push((site.session.admin_here(TIMEOUT)?, recovery(recovered)));
            }
        }

        let calls = calls
            .iter()
            .map(|(connection, check)| (connection, check.clone()));
        Box::pin(approvals::check_all(calls.collect())).await
    }
}
