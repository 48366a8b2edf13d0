//! Runs read-only operations on a linearizable view of the state.

use crate::authorization::Authorizer;
use crate::scans::ScanTurn;
use crate::{Call, CallAction, DECISION_AGE_MAX, Service, TimedView};
use kms_platform::errors::OperationError;
use std::future::ready;
use tokio::time::Instant;

impl Service {
    /// Runs a read-only operation on a linearizable view of the state. If it takes longer than one second, it
    /// runs again on a new view, because the caller's permission may have been revoked in the meantime.
    pub async fn read<A: CallAction, T>(
        &self,
        call: &Call<A>,
        respond: impl Fn(&Authorizer<'_, A>) -> Result<T, OperationError>,
    ) -> Result<T, OperationError> {
        self.read_then_run(call, respond, |response| ready(Ok(response)))
            .await
    }

    /// Like [`Service::read`], but follows the authorization step with asynchronous `work` that may wait in a
    /// queue.
    pub async fn read_then_run<A: CallAction, D, T, W>(
        &self,
        call: &Call<A>,
        decide: impl Fn(&Authorizer<'_, A>) -> Result<D, OperationError>,
        work: impl Fn(D) -> W,
    ) -> Result<T, OperationError>
    where
        W: Future<Output = Result<T, OperationError>>,
    {
        self.rates.count(call)?;

        let mut first_view = call.timed_view.clone();
        let mut turn = None;
        loop {
            let TimedView { view, read_at } = self.begin_read(call, first_view.take(), &mut turn).await?;
            let authorizer = Authorizer::new(call, &view.state);
            let decided = match &turn {
                Some(turn) => turn.run(|| decide(&authorizer))?,
                None => decide(&authorizer)?,
            };
            drop(view);

            let result = work(decided).await?;
            if read_at.elapsed() <= DECISION_AGE_MAX {
                return Ok(result);
            }
            check_time_to_repeat(call.deadline)?;
        }
    }

    /// Prepares one attempt of a read, and returns its view. A listing also gets its `turn`.
    async fn begin_read<A: CallAction>(
        &self,
        call: &Call<A>,
        known_view: Option<TimedView>,
        turn: &mut Option<ScanTurn>,
    ) -> Result<TimedView, OperationError> {
        let timed_view = match known_view {
            Some(timed_view) => timed_view,
            None => self.read_view(call.deadline).await?,
        };

        // A repetition keeps the turn, because the wait for it may be what made the view too old.
        if turn.is_none() && call.action.is_listing() {
            *turn = Some(Box::pin(self.scans.turn(call)).await?);
        }

        call.clear_rulings();
        Ok(timed_view)
    }

    /// Like [`Service::read`], but always reads a new view, which includes changes made since the call
    /// arrived.
    pub async fn read_latest<A: CallAction, T>(
        &self,
        call: &Call<A>,
        respond: impl Fn(&Authorizer<'_, A>) -> Result<T, OperationError>,
    ) -> Result<T, OperationError> {
        let timed_view = self.read_view(call.deadline).await?;
        call.clear_rulings();
        respond(&Authorizer::new(call, &timed_view.view.state))
    }

    /// Reads a linearizable view, once this node has caught up with peer regions.
    pub async fn read_view(&self, deadline: Instant) -> Result<TimedView, OperationError> {
        self.await_ready(deadline).await?;
        let view = self.node.read(deadline).await?;
        #[cfg(feature = "faults")]
        let view = kms_platform::faults::read(view);
        Ok(TimedView::now(view))
    }
}

fn check_time_to_repeat(deadline: Instant) -> Result<(), OperationError> {
    if Instant::now() >= deadline {
        return Err(OperationError::Timeout(
            "the response was not ready before the request deadline; try again".into(),
        ));
    }
    Ok(())
}
