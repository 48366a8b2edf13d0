//! Obtains what only a person can give: a decision, the acceptance of a loss, a secret or an approval.

use kms_diagnosis::{Action, Decision, Step};
use kms_proto::admin::v1::{CheckApprovalRequest, RebuildNodeRequest, SealSecret};

use super::run::Recovery;
use super::sites::{Node, Site, Survey};
use crate::commands::approve;
use crate::commands::recovery::lost_revocations;
use crate::confirm::{confirm, is_interactive};
use crate::failure::Failure;
use crate::output;
use crate::session::TIMEOUT;

impl Recovery<'_> {
    /// Fails unless the step's decision has been made, by its option or at the terminal.
    pub(super) async fn decide(&mut self, survey: &Survey, step: &Step) -> Result<(), Failure> {
        let Some(decision) = step.decision else {
            return Ok(());
        };
        let arguments = self.arguments;
        let region = &step.region;
        let answer = (region.clone(), decision);

        let (is_given, question) = match decision {
            Decision::DisksAreGone => (
                arguments.disks_are_gone,
                format!(
                    "The old disks of {region} will be given up, and can never rejoin. A disk that is not mounted looks \
                     like an empty one, so check that first. Any old machine must stay off."
                ),
            ),
            Decision::BreakGlass => (
                arguments.break_glass.is_some(),
                "The regions that respond are not a majority. All others will be declared lost, and any that still \
                 runs keeps accepting changes (split brain). A second operator must agree."
                    .to_owned(),
            ),
            Decision::Revocations => (
                arguments.apply_revocations,
                format!(
                    "The lost revocations of {region} will be applied. One that replaced a policy, a grant or an access \
                     key may stop an application, or add access. To choose, use `kmsctl disaster revocations`."
                ),
            ),
            Decision::ImportedMaterial => (
                arguments.move_imported_material,
                format!(
                    "Key material was imported at the successor during the outage. It will move to {region}, and be erased \
                     at the successor, so those keys stop again if {region} does. Keep your own copy of it."
                ),
            ),
            Decision::Disputes if arguments.keep_disputed.is_some() => return Ok(()),
            Decision::Disputes => {
                return Err(Failure::Undecided(format!(
                    "{region} has disputed settings, which `kmsctl disaster review` shows. Settle them one by one, or \
                     add --keep-disputed current or --keep-disputed returned"
                )));
            }
        };
        if is_given || self.answers.contains(&answer) {
            return Ok(());
        }

        if decision == Decision::Revocations {
            lost_revocations::show(survey.site(step, region)?.session.admin(TIMEOUT)).await;
        }
        self.ask(&question, decision.option())?;
        self.answers.push(answer);
        Ok(())
    }

    /// Returns whether a restore may give up `losses`, and fails if there are some that it may not.
    pub(super) fn accept(&mut self, region: &str, losses: Option<&str>) -> Result<bool, Failure> {
        let Some(losses) = losses else {
            return Ok(false);
        };
        if !self.arguments.accept_loss && !self.accepted_losses.iter().any(|accepted| accepted == region) {
            let question = format!("The restore of {region} may give up keys or other changes.\n{losses}");
            self.ask(&question, "--accept-loss")?;
            self.accepted_losses.push(region.to_owned());
        }
        Ok(true)
    }

    /// Fails unless `region` may rejoin a council that was formed after its restore. No resolution then has its former
    /// incarnation, so the other regions neither notice the restore nor know the key that signed its handovers.
    pub(super) fn accept_late_council(&self, region: &str) -> Result<(), Failure> {
        if self.arguments.accept_loss {
            return Ok(());
        }
        let question = format!(
            "There was no council when {region} was restored, so the other sites cannot send it everything that its \
             backup lacks. Changes that it made to accounts, users and access keys after the backup may stay missing \
             there, and a replica that missed a move of its primary may stop following it."
        );
        self.ask(&question, "--accept-loss")
    }

    fn ask(&self, question: &str, option: &str) -> Result<(), Failure> {
        if is_interactive(self.arguments.yes) {
            return confirm(question, false);
        }
        Err(Failure::Undecided(format!(
            "this needs a decision:\n{question}\nTo go on, repeat the command with {option}"
        )))
    }

    /// Returns the secret of a region's seal, which is read at most once.
    pub(super) fn secret(&mut self, region: &str, provider: &str) -> Result<SealSecret, Failure> {
        if let Some(secret) = self.secrets.get(region) {
            return Ok(secret.clone());
        }

        // The nodes of one region must never receive the secret of another.
        if self.arguments.secret.provider().is_some() && self.secret_owner.as_deref() != Some(region) {
            return Err(Failure::Undecided(format!(
                "{region} needs its own secret: repeat the command with its files, and name it with --context"
            )));
        }
        if self.arguments.secret.provider().is_none() {
            output::print_stderr(&format!("{region} needs the secret of its seal."));
        }
        let secret = self.arguments.secret.read(provider)?;
        self.secrets.insert(region.to_owned(), secret.clone());
        Ok(secret)
    }

    /// Fails with the request codes of every region that a step and those after it involve, so that one approval covers
    /// them all. `restore` is the restore that is due, whose node alone can verify its region's approvals.
    pub(super) async fn require_approvals(
        &self,
        survey: &Survey,
        step: &Step,
        restore: Option<(&Node, &RebuildNodeRequest)>,
    ) -> Result<(), Failure> {
        let region = &step.region;
        let recovery = CheckApprovalRequest {
            recovery: Some(region.clone()),
            ..Default::default()
        };

        let mut calls = Vec::new();
        if let Some((node, request)) = restore.filter(|(node, _)| node.status.approvals) {
            calls.push((node.session.admin(TIMEOUT)?, recovery.clone()));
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
                calls.push((site.session.admin_here(TIMEOUT)?, recovery.clone()));
            }
        }

        let calls = calls
            .iter()
            .map(|(connection, check)| (connection, check.clone()));
        Box::pin(approve::check_all(calls.collect())).await
    }
}
