//! Decides and runs the items of a batch.
//!
//! A batch for an HSM, an XKS proxy or an RSA key can take longer than a decision may be old. It therefore
//! runs in rounds. Each round decides every group on a new view, and starts items while that decision is
//! fresh. The output of an earlier round is kept only if the latest decision allows it, with the same key
//! material. The batch ends with a round whose decision is still fresh.

use super::BatchRequest;
use super::items::{Decision, Group, Items, Outcome};
use super::work::Output;
use crate::encryption::read_through::{identify_key, identifying_service};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kms_platform::errors::OperationError;
use kms_service::batch::TimeSlice;
use kms_service::{Call, DECISION_AGE_MAX, Service, TimedView};
use tokio::time::{Instant, timeout, timeout_at};

/// The most items of one batch that wait for an HSM, an XKS proxy or the RSA threads at a time.
const RUNNING_ITEMS_MAX: usize = 8;

impl Items {
    /// Gives every admitted item an outcome.
    ///
    /// # Errors
    /// If the state cannot be read. The outcomes must then be withheld, because their decisions may be stale.
    pub(super) async fn run(
        &mut self,
        service: &Service,
        call: &Call,
        request: &dyn BatchRequest,
    ) -> Result<(), OperationError> {
        if self.outcomes.iter().all(Option::is_some) {
            return Ok(());
        }

        // The last quarter of the time is for the final decision, so that the finished items are returned.
        let stop_at = call.deadline - call.deadline.saturating_duration_since(Instant::now()) / 4;
        Box::pin(self.identify_keys(service, call, request)).await?;
        let mut view = match &call.timed_view {
            Some(view) => view.clone(),
            None => service.read_view(call.deadline).await?,
        };
        let mut turn = service.batch_turn(call).await?;

        loop {
            let stale_at = view.read_at + DECISION_AGE_MAX;
            let mut slice = TimeSlice::start();
            self.decide(service, call, request, view, &mut slice).await;

            let waits =
                |group: &Group| matches!(&group.decision, Decision::Allowed(work) if !work.is_inline());
            if self.groups.iter().any(waits) {
                drop(turn.take());
            }
            let running = self.run_pending(service, call, stale_at, &mut slice);
            if timeout_at(stop_at, running).await.is_err() {
                let text = "the batch reached its deadline before this item finished; send the item again";
                for outcome in &mut self.outcomes {
                    outcome.get_or_insert_with(|| Err(OperationError::Timeout(text.to_owned())));
                }
            }

            if Instant::now() < stale_at {
                return Ok(());
            }
            view = service.read_view(call.deadline).await?;
        }
    }

    /// Asks the previous KMS for the keys of foreign ciphertexts, for at most half of the remaining time.
    async fn identify_keys(
        &self,
        service: &Service,
        call: &Call,
        request: &dyn BatchRequest,
    ) -> Result<(), OperationError> {
        let is_foreign = |group: &Group| group.subject.foreign.is_some();
        let source = request
            .source()
            .filter(|source| source.key_id.is_none() && self.groups.iter().any(is_foreign));
        if let Some(source) = &source
            && let Some(previous) = identifying_service(service, call).await?
        {
            let asking = futures_util::stream::iter(0..self.groups.len()).for_each_concurrent(
                RUNNING_ITEMS_MAX,
                |index| async move {
                    let Group {
                        subject, admitted, ..
                    } = &self.groups[index];
                    if let (&[position], Ok(parameters)) =
                        (admitted.as_slice(), source.for_decrypting(subject))
                    {
                        identify_key(previous, call, &parameters.input(self.data[position].expose())).await;
                    }
                },
            );
            // The decision fails the items that have no response.
            drop(
                timeout(
                    call.deadline.saturating_duration_since(Instant::now()) / 2,
                    asking,
                )
                .await,
            );
        }
        Ok(())
    }

    /// Decides every group that has not been refused, and discards the outcomes that the decision does not
    /// cover.
    async fn decide(
        &mut self,
        service: &Service,
        call: &Call,
        request: &dyn BatchRequest,
        view: TimedView,
        slice: &mut TimeSlice,
    ) {
        for group in &mut self.groups {
            let Some(&first) = group.admitted.first() else {
                continue;
            };
            let earlier_materials = match &group.decision {
                Decision::Pending => None,
                Decision::Allowed(work) => Some(work.materials()),
                Decision::Refused => continue,
            };

            slice.yield_if_over().await;
            let (decided, rulings) = view.decide(call, |authorizer| {
                request.decide(service, authorizer, &group.subject, self.data[first].expose())
            });
            group.rulings = rulings;

            group.decision = match decided {
                Ok(mut work) => {
                    if earlier_materials.is_some_and(|earlier| earlier != work.materials()) {
                        for &position in &group.admitted {
                            self.outcomes[position] = None;
                        }
                    }
                    work.prepare(service, group.admitted.len());
                    Decision::Allowed(Box::new(work))
                }
                Err(error) => {
                    for &position in &group.admitted {
                        self.outcomes[position] = Some(Err(error.clone()));
                    }
                    Decision::Refused
                }
            };
        }
    }

    /// Runs the items that have no outcome, but starts none from `stale_at` on.
    async fn run_pending(
        &mut self,
        service: &Service,
        call: &Call,
        stale_at: Instant,
        slice: &mut TimeSlice,
    ) {
        let mut running = FuturesUnordered::new();
        'starting: for group in &self.groups {
            let Decision::Allowed(work) = &group.decision else {
                continue;
            };
            for &position in &group.admitted {
                if self.outcomes[position].is_some() {
                    continue;
                }
                if running.len() == RUNNING_ITEMS_MAX {
                    store(&mut self.outcomes, running.next().await);
                }
                if slice.yield_if_over().await >= stale_at {
                    break 'starting;
                }
                let data = self.data[position].expose();
                running.push(async move { (position, work.run(service, call, data).await) });
            }
        }
        while !running.is_empty() {
            store(&mut self.outcomes, running.next().await);
        }
    }
}

fn store(outcomes: &mut [Outcome], finished: Option<(usize, Result<Output, OperationError>)>) {
    if let Some((position, outcome)) = finished {
        outcomes[position] = Some(outcome);
    }
}
