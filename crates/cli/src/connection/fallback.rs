//! Sends a KMS call to the region's stand-ins if the region itself is unavailable.
//!
//! A stand-in decides which operations it serves, and refuses the others without running them. A change falls back only
//! if no node can have applied it, because one region does not know the request ids of another.

use std::cell::Cell;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use tonic::metadata::AsciiMetadataValue;

use super::encoded::{EncodedCall, Reply};
use super::{Connection, Node, Repeat};
use crate::exit_code::ExitCode;
use crate::failure::Failure;

/// The error for `--for-region` with a command that no stand-in serves.
pub(crate) const ONLY_KEY_COMMANDS: &str =
    "--for-region applies only to key commands, and not to IAM or operator commands";

/// The part that a connection has in falling back: it has stand-ins, is one, or neither.
#[derive(Default)]
pub(super) struct Fallback {
    pub(super) stand_ins: Vec<Connection>,
    /// For each listed stand-in that has no connection, its name and the reason.
    misconfigured: Vec<String>,
    /// The region for which this connection's nodes stand in.
    pub(super) addressed: Option<AsciiMetadataValue>,
    /// Called when one of this region's nodes first serves a call.
    pub(super) on_first_success: Rc<Cell<Option<Callback>>>,
}

type Callback = Box<dyn FnOnce()>;

impl Fallback {
    pub(super) fn without_stand_ins(&self) -> Self {
        Self {
            addressed: self.addressed.clone(),
            on_first_success: Rc::clone(&self.on_first_success),
            ..Self::default()
        }
    }
}

impl Connection {
    /// Addresses all calls to `region`, for which this connection's nodes stand in.
    pub(crate) fn addressed_to(mut self, region: &str) -> Result<Self, Failure> {
        let invalid = |_| Failure::Usage(format!("{region:?} is not the name of a region"));
        self.fallback.addressed = Some(region.parse().map_err(invalid)?);
        Ok(self)
    }

    /// Runs `callback` when a call first succeeds.
    pub(crate) fn on_first_success(self, callback: impl FnOnce() + 'static) -> Self {
        self.fallback.on_first_success.set(Some(Box::new(callback)));
        self
    }

    /// Adds the stand-in `name`. A mistake in its context is reported only when a call needs it.
    pub(crate) fn add_stand_in(&mut self, name: &str, connection: Result<Self, Failure>) {
        match connection {
            Ok(connection) => self.fallback.stand_ins.push(connection),
            Err(failure) => self.fallback.misconfigured.push(format!("{name}: {failure}")),
        }
    }

    /// Whether the calls are addressed to another region.
    pub(crate) fn is_stand_in(&self) -> bool {
        self.fallback.addressed.is_some()
    }

    /// Returns the reply to `call`, and the node that sent it. The box keeps the callers' futures small.
    pub(super) fn send<'a>(
        &'a self,
        call: &'a EncodedCall,
    ) -> LocalBoxFuture<'a, Result<(&'a Node, Reply), Failure>> {
        Box::pin(self.try_regions(call))
    }

    /// Whether `call` has somewhere to go if this region is unavailable.
    pub(super) fn may_fall_back(&self, call: &EncodedCall) -> bool {
        let has_stand_ins = !self.fallback.stand_ins.is_empty() || !self.fallback.misconfigured.is_empty();
        has_stand_ins && call.method.addressed_path.is_some()
    }

    async fn try_regions(&self, call: &EncodedCall) -> Result<(&Node, Reply), Failure> {
        if self.is_stand_in() && call.method.addressed_path.is_none() {
            return Err(Failure::Usage(ONLY_KEY_COMMANDS.to_owned()));
        }

        let mut may_be_applied = false;
        let cause = match self.try_region(call, &mut may_be_applied).await {
            Err(failure) if self.may_fall_back(call) && is_outage(&failure) => failure,
            Err(refusal) => return self.try_home(call, refusal).await,
            reply => return reply,
        };

        let is_change = call.method.repeat != Repeat::Reads;
        // A request id from the command line may repeat a change whose outcome was unknown.
        if is_change && (may_be_applied || self.invocation_id.is_some()) {
            let lines = self.fallback.stand_ins.iter().map(Self::withheld).collect();
            return Err(unserved(cause, lines));
        }

        let mut lines = self.fallback.misconfigured.clone();
        for stand_in in &self.fallback.stand_ins {
            match stand_in.try_region(call, &mut may_be_applied).await {
                Err(failure) if is_outage(&failure) && is_change && may_be_applied => {
                    let line = format!(
                        "{} may have made the change, so repeat it only with `{}`",
                        stand_in.context,
                        stand_in.selecting_options()
                    );
                    return Err(unserved(failure, vec![line]));
                }
                Err(failure) if is_outage(&failure) => lines.push(format!("{}: {failure}", stand_in.context)),
                result => return result,
            }
        }
        Err(unserved(cause, lines))
    }

    pub(super) async fn try_region(
        &self,
        call: &EncodedCall,
        may_be_applied: &mut bool,
    ) -> Result<(&Node, Reply), Failure> {
        let reply = self.try_nodes(call, may_be_applied).await?;
        if let Some(callback) = self.fallback.on_first_success.take() {
            callback();
        }
        Ok(reply)
    }

    /// Explains why this stand-in has not received a change.
    fn withheld(&self) -> String {
        format!(
            "{} was not asked, because the change might be made twice. If that is harmless, as for a revocation, \
             repeat the command with `{}`",
            self.context,
            self.selecting_options()
        )
    }

    /// Returns the options that send a command directly to this stand-in.
    fn selecting_options(&self) -> String {
        let region = self
            .fallback
            .addressed
            .as_ref()
            .and_then(|region| region.to_str().ok());
        format!(
            "--context {} --for-region {}",
            self.context,
            region.unwrap_or_default()
        )
    }
}

/// Whether a region has failed to serve a call, rather than rejected the call or its caller.
pub(super) fn is_outage(failure: &Failure) -> bool {
    failure.exit_code() == ExitCode::Unavailable && !failure.is_unconfirmed_change()
}

fn unserved(cause: Failure, stand_ins: Vec<String>) -> Failure {
    Failure::Unserved {
        cause: Box::new(cause),
        stand_ins,
    }
}
