//! What a recovery needs from the person who runs it, and what it tells them.

use kms_diagnosis::{Decision, Step};
use kms_proto::admin::v1::SealSecret;

use super::Source;
use crate::actions::Notice;
use crate::failure::Failure;
use crate::sites::survey::Survey;

/// Something that has happened in a recovery.
#[derive(Clone, Copy)]
pub(crate) enum Event<'a> {
    /// A step has become due that the nodes take by themselves.
    Waiting(&'a Step),
    Done(&'a Step),
    /// A step has failed, and its region gets no further one.
    Stopped(&'a Step),
    /// A sentence about something that the operator must know or follow up.
    Note(&'a str),
    /// A node has read the source of a restore for the first time.
    Source(&'a Source),
    /// The stored material of this many keys is readable on this many nodes.
    Tested {
        region: &'a str,
        keys: u64,
        nodes: usize,
    },
}

/// The person who runs a recovery. Unless a method says otherwise, its failure stops only the region that it
/// concerns.
pub(crate) trait Operator {
    /// Shows an event.
    fn report(&self, event: Event<'_>) -> Result<(), Failure>;

    /// Returns the receiver for the notices of one action.
    fn notifier(&self) -> Box<dyn FnMut(Notice)>;

    /// Fails unless the recovery may follow `plan`, whose `step` replaces data and was not in the confirmed
    /// plan. A failure stops the whole recovery.
    fn confirm_changed_plan(&mut self, plan: &[Step], step: &Step) -> Result<(), Failure>;

    /// Fails unless the decision of `step` has been made. It is called before every attempt.
    async fn decide(&mut self, survey: &Survey, step: &Step, decision: Decision) -> Result<(), Failure>;

    /// Fails unless the restore of `region` may give up `losses`. It is called before every attempt.
    fn accept_losses(&mut self, region: &str, losses: &str) -> Result<(), Failure>;

    /// Fails unless `region` may rejoin a council that was formed after its restore. No resolution then has its former
    /// incarnation, so the other regions neither notice the restore nor know the key that signed its handovers.
    fn accept_late_council(&mut self, region: &str) -> Result<(), Failure>;

    /// Returns the secret of a seal of `region` that has this provider.
    fn read_secret(&mut self, region: &str, provider: &str) -> Result<SealSecret, Failure>;
}
