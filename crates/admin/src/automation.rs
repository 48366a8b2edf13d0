//! Automatic failover and failback.
//!
//! While a site is down or has returned, the leader asks every member for its status, and lets the planner of
//! `kmsctl recover` judge. It takes a step through the same calls as that command, as the operator `automatic`.

mod countdown;
mod followers;
mod suspension;
mod view;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::call::{AdminCall, OperatorCall};
use crate::{AdminParts, log_outcome};
use countdown::Countdown;
use http::HeaderMap;
use kms_diagnosis::{Candidate, Standing, automatic_steps, may_need_automatic_step};
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_platform::identity::{Operator, Peer, Role};
use kms_proto::admin::v1;
use kms_proto::automatic_failover::REQUESTER;
use kms_service::audit::AuditPayload;
use kms_service::{Call, Service};
use kms_text::count;
use metrics::{counter, gauge};
use tokio::time::{Instant, sleep};

/// The pause between two looks at the other regions.
const INTERVAL: Duration = Duration::from_secs(1);

/// The steps that a node is considering, for its status.
#[derive(Default)]
pub struct AutomaticSteps(Mutex<Vec<v1::AutomaticStep>>);

impl AutomaticSteps {
    fn get(&self) -> Vec<v1::AutomaticStep> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, steps: Vec<v1::AutomaticStep>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = steps;
    }
}

/// Takes the automatic steps of one node, and tells other regions what they need for theirs.
#[derive(Clone)]
pub struct Automation {
    pub(crate) service: Arc<Service>,
    pub(crate) parts: Arc<AdminParts>,
}

impl Automation {
    /// Takes the steps that become due while this node leads. Returns immediately if failover is manual.
    pub async fn run(self) {
        // An alert can only notice the first step if the counter was there before it.
        for step in ["failover", "failback"] {
            counter!("kms_automatic_steps_total", "step" => step).increment(0);
        }
        gauge!("kms_failover_paused").set(0);
        if self.parts.config.failover.is_none() {
            return;
        }

        let mut countdowns: BTreeMap<(String, bool), Countdown> = BTreeMap::new();
        loop {
            sleep(INTERVAL).await;
            let (candidates, resolution) = Box::pin(self.candidates()).await;

            // A countdown outlasts a short return, so that a site that keeps restarting fails over too.
            let now = Instant::now();
            countdowns.retain(|subject, countdown| {
                let is_subject = |candidate: &Candidate| {
                    (&candidate.region, candidate.is_failback) == (&subject.0, subject.1)
                };
                candidates.iter().any(is_subject) || (!subject.1 && countdown.pause(now))
            });

            let mut reports = Vec::new();
            for candidate in candidates {
                let subject = (candidate.region.clone(), candidate.is_failback);
                reports.push(countdowns.entry(subject).or_default().advance(candidate, now));
            }

            let due = reports.iter().find(|report| report.due_in_s == Some(0));
            let due = due.map(|report| (report.region.clone(), report.is_failback));
            self.parts.automatic_steps.set(reports);

            let Some(subject) = due else {
                continue;
            };
            match Box::pin(self.take(&subject, resolution)).await {
                Ok(()) => drop(countdowns.remove(&subject)),
                Err(error) => {
                    let countdown = countdowns.entry(subject).or_default();
                    countdown.record_failure(error.to_string(), Instant::now());
                }
            }
        }
    }

    /// Returns the steps to consider now, and the number of the newest resolution when they were planned.
    async fn candidates(&self) -> (Vec<Candidate>, u64) {
        let own_view = self.parts.raft.is_leader().then(|| self.own_view());
        let Some((peers, is_suspended)) = own_view.flatten() else {
            gauge!("kms_failover_paused").set(0);
            return (Vec::new(), 0);
        };

        let is_paused = is_suspended || peers.iter().any(|peer| peer.awaits_automatic_failback);
        gauge!("kms_failover_paused").set(u8::from(is_paused));
        if !peers.iter().any(may_need_automatic_step) {
            return (Vec::new(), 0);
        }

        let resolution = self.parts.raft.view().state.newest_resolution_number();
        let observations = Box::pin(self.observe()).await;
        let candidates = automatic_steps(&observations, self.parts.config.region.as_str());
        (candidates, resolution)
    }

    async fn take(
        &self,
        (region, is_failback): &(String, bool),
        resolution: u64,
    ) -> Result<(), OperationError> {
        let (step, outcome) = if *is_failback {
            // A failback waits long for a site that has stopped, and would delay its failover.
            let outcome = tokio::select! {
                outcome = Box::pin(self.fail_back(region)) => outcome,
                () = self.until_down(region) => incomplete(format!("{region} is down again")),
            };
            ("failback", outcome)
        } else {
            ("failover", Box::pin(self.fail_over(region, resolution)).await)
        };

        // The state decides, because an operator may have won a race, and a call can fail after the vote.
        let is_done = if *is_failback {
            outcome.is_ok()
        } else {
            self.peer(region)
                .is_some_and(|peer| peer.lost && peer.automatic_failovers > 0)
        };
        if is_done {
            counter!("kms_automatic_steps_total", "step" => step).increment(1);
            tracing::warn!(peer = %region, step, "took an automatic step");
        } else if let Err(error) = &outcome {
            tracing::warn!(peer = %region, step, %error, "an automatic step has failed");
        }
        outcome
    }

    fn peer(&self, region: &str) -> Option<v1::PeerHealth> {
        let (peers, _) = self.own_view()?;
        peers.into_iter().find(|peer| peer.region == region)
    }

    async fn until_down(&self, region: &str) {
        while !self.peer(region).is_some_and(|peer| Standing::of(&peer).is_down) {
            sleep(INTERVAL).await;
        }
    }

    async fn fail_over(&self, region: &str, resolution: u64) -> Result<(), OperationError> {
        let request = v1::PromoteAfterLossRequest {
            lost: vec![region.to_owned()],
            reason: format!("{region} was down for every member of the council during the whole delay"),
            successor: Some(self.parts.config.region.to_string()),
            expected_resolution: Some(resolution),
            returns_early: true,
            ..Default::default()
        };
        let handler = async |call: AdminCall, request| call.promote_after_loss(request).await;
        self.audited("PromoteAfterLoss", request, handler).await.map(drop)
    }

    /// Moves one page after another. The accounts are the last, so they stay here if a page fails.
    async fn fail_back(&self, region: &str) -> Result<(), OperationError> {
        let (mut marker, mut refused) = (None, Vec::new());
        loop {
            // Many keys take minutes, and an operator may want to stop a site meanwhile.
            if self.own_view().is_none_or(|(_, is_suspended)| is_suspended) {
                return incomplete("an operator has suspended it".to_owned());
            }

            let request = v1::GiveBackKeysRequest {
                region: region.to_owned(),
                marker,
                keeps_imported_material: true,
            };
            let handler = async |call: AdminCall, request| call.give_back_keys(request).await;
            let page = self.audited("GiveBackKeys", request, handler).await?;

            if page.unfinished > 0 {
                let keys = count(page.unfinished, "key");
                return incomplete(format!("{region} has not accepted {keys} yet"));
            }
            if let Some(problem) = page.accounts_problem {
                return incomplete(format!("the accounts have not moved: {problem}"));
            }

            refused.extend(page.refused.into_iter().take(1));
            marker = page.next_marker;
            if marker.is_none() {
                break;
            }
        }

        // Keys that cannot be expected to move stay here, as they do after `kmsctl recover`.
        let is_pending = self
            .peer(region)
            .is_some_and(|peer| peer.awaits_automatic_failback);
        match refused.first().filter(|_| is_pending) {
            Some(first) => incomplete(format!("{} cannot move back: {}", first.key, first.reason)),
            None => Ok(()),
        }
    }

    /// Runs an admin call with its audit records and its log line.
    async fn audited<Q, R, F>(
        &self,
        name: &'static str,
        request: Q,
        handler: impl FnOnce(AdminCall, Q) -> F,
    ) -> Result<R, OperationError>
    where
        Q: AuditPayload + Sync,
        R: AuditPayload,
        F: Future<Output = Result<R, OperationError>>,
    {
        let execute = |call, request| async move { handler(self.begin(call)?, request).await };
        let result = self.service.handle(self.call(name)?, Ok(request), execute).await;
        log_outcome(name, &requester().identity, result.as_ref().err());
        result
    }

    fn call(&self, name: &'static str) -> Result<Call<OperatorCall>, OperationError> {
        self.parts.call(name, &requester(), None, &HeaderMap::new())
    }

    fn begin(&self, call: Arc<Call<OperatorCall>>) -> Result<AdminCall, OperationError> {
        let (parts, service) = (Arc::clone(&self.parts), Arc::clone(&self.service));
        AdminCall::begin(parts, service, call, Role::Operator, None, None)
    }
}

/// No connection has this address, so the audit trail distinguishes automatic steps from any person's calls.
fn requester() -> Peer<Operator> {
    Peer {
        identity: Operator {
            name: REQUESTER.into(),
            role: Role::Operator,
        },
        address: SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
    }
}

fn incomplete(text: String) -> Result<(), OperationError> {
    Err(KmsError::IdentityConflict(text).into())
}
