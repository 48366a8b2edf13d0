//! Prints the course of a recovery, and obtains its decisions and secrets from the options or at the
//! terminal.

use kms_diagnosis::{Action, Decision, Step};
use kms_proto::admin::v1::SealSecret;
use kms_text::count;

use super::{Recover, say};
use crate::actions::recover::{Event, Operator, Source};
use crate::actions::{Notice, lost_revocations};
use crate::confirm::{confirm, is_interactive};
use crate::failure::Failure;
use crate::output::lost_revocations::show;
use crate::output::{self, notices, status};
use crate::session::Session;
use crate::sites::survey::Survey;

/// The operator who has run `kmsctl recover`.
pub(super) struct Terminal<'t> {
    arguments: &'t Recover,
    session: &'t Session,
    /// The region whose secret the options name. `None` if that is unclear.
    secret_owner: Option<String>,
    /// The decisions that were made at the terminal, each with its region.
    answers: Vec<(String, Decision)>,
    /// The regions whose loss was accepted at the terminal.
    accepted_losses: Vec<String>,
}

impl<'t> Terminal<'t> {
    pub(super) fn new(arguments: &'t Recover, session: &'t Session, survey: &Survey) -> Self {
        Self {
            arguments,
            session,
            secret_owner: survey.secret_owner(session),
            answers: Vec::new(),
            accepted_losses: Vec::new(),
        }
    }

    fn describe_source(&self, source: &Source) -> String {
        let Source {
            region,
            description,
            ends_at,
            ..
        } = source;
        let keys = count(source.keys, "key");
        let line = format!("source   {region}: {description}, with {keys}, up to {ends_at}");

        // Otherwise the question whether to accept the losses shows them.
        match &source.losses {
            Some(losses) if self.arguments.dry_run || self.arguments.accept_loss => {
                format!("{line}\nloss     {losses}")
            }
            _ => line,
        }
    }

    fn ask(&self, question: &str, option: &str) -> Result<(), Failure> {
        if is_interactive(self.arguments.yes) {
            return confirm(question, false);
        }
        Err(Failure::Undecided(format!(
            "this needs a decision:\n{question}\nTo go on, repeat the command with {option}"
        )))
    }
}

impl Operator for Terminal<'_> {
    fn report(&self, event: Event<'_>) -> Result<(), Failure> {
        let text = match event {
            Event::Waiting(step) => format!("waiting  {}", step.description),
            Event::Done(step) => format!("done     {}", step.description),
            Event::Stopped(step) => format!("stopped  {}", step.description),
            Event::Note(text) => format!("note     {text}"),
            Event::Source(source) => self.describe_source(source),
            Event::Tested { region, keys, nodes } => {
                let (keys, nodes) = (count(keys, "key"), count(nodes, "node"));
                format!("tested   {region}: the stored material of {keys} is readable on {nodes}")
            }
        };
        say(self.session, &text)
    }

    fn notifier(&self) -> Box<dyn FnMut(Notice)> {
        Box::new(notices::printer())
    }

    fn confirm_changed_plan(&mut self, plan: &[Step], step: &Step) -> Result<(), Failure> {
        say(self.session, &format!("\n{}\n", status::plan(plan)))?;

        // The options were given for a lesser step, such as replacing one node.
        if self.arguments.yes && !matches!(step.action, Action::AddNode { .. }) {
            return Err(Failure::Undecided(format!(
                "the plan has changed, and now replaces the data of {}: check why, and repeat the command to go on",
                step.region
            )));
        }
        confirm("The plan has changed, as shown above.", self.arguments.yes)
    }

    async fn decide(&mut self, survey: &Survey, step: &Step, decision: Decision) -> Result<(), Failure> {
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
            Decision::StillServing => (
                arguments.although_it_answers,
                format!(
                    "{region} refuses changes, but still serves other calls. A failover moves its callers to the successor, \
                     where keys without a copy do not work. Repairing {region} needs no failover."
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
            show(&lost_revocations::of_region(&survey.site(step, region)?.session).await);
        }
        self.ask(&question, decision.option())?;
        self.answers.push(answer);
        Ok(())
    }

    fn accept_losses(&mut self, region: &str, losses: &str) -> Result<(), Failure> {
        if !self.arguments.accept_loss && !self.accepted_losses.iter().any(|accepted| accepted == region) {
            let question = format!("The restore of {region} may give up keys or other changes.\n{losses}");
            self.ask(&question, "--accept-loss")?;
            self.accepted_losses.push(region.to_owned());
        }
        Ok(())
    }

    fn accept_late_council(&mut self, region: &str) -> Result<(), Failure> {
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

    fn read_secret(&mut self, region: &str, provider: &str) -> Result<SealSecret, Failure> {
        // The nodes of one region must never receive the secret of another.
        if self.arguments.secret.provider().is_some() && self.secret_owner.as_deref() != Some(region) {
            return Err(Failure::Undecided(format!(
                "{region} needs its own secret: repeat the command with its files, and name it with --context"
            )));
        }
        if self.arguments.secret.provider().is_none() {
            output::print_stderr(&format!("{region} needs the secret of its seal."));
        }
        self.arguments.secret.read(provider)
    }
}
