//! Measures how long nothing has blocked an automatic step, by the monotonic clock.

use std::time::Duration;

use kms_diagnosis::Candidate;
use kms_proto::admin::v1::AutomaticStep;
use tokio::time::Instant;

/// A countdown stands still during an interruption of up to this long, such as one lost response or a short return. It starts again after a
/// longer one, which includes a pause of this process. With a silent site, verdicts can be three seconds apart.
const INTERRUPTION_MAX: Duration = Duration::from_secs(10);

/// The first and the longest pause after a failed attempt.
const RETRY_AFTER: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(600));

#[derive(Default)]
pub(super) struct Countdown {
    /// How long nothing has blocked the step.
    unblocked_for: Duration,
    /// The time of the latest verdict without an obstacle.
    unblocked_at: Option<Instant>,
    /// Whether the latest verdict had an obstacle.
    is_blocked: bool,
    failure: Option<Failure>,
}

struct Failure {
    reason: String,
    at: Instant,
    pause: Duration,
}

impl Countdown {
    /// Takes the planner's newest verdict. The step is due if the result says that no time remains.
    pub(super) fn advance(&mut self, candidate: Candidate, now: Instant) -> AutomaticStep {
        let mut step = AutomaticStep {
            region: candidate.region,
            is_failback: candidate.is_failback,
            due_in_s: None,
            obstacle: None,
        };
        let was_blocked = std::mem::replace(&mut self.is_blocked, candidate.wait.is_err());
        let wait = match candidate.wait {
            Ok(wait) => wait,
            Err(obstacle) => {
                step.obstacle = Some(obstacle);
                return step;
            }
        };

        match self.unblocked_at.replace(now).map(|earlier| now - earlier) {
            Some(gap) if gap > INTERRUPTION_MAX => self.unblocked_for = Duration::ZERO,
            Some(gap) if !was_blocked => self.unblocked_for += gap,
            _ => {}
        }

        let mut left = wait.unblocked.saturating_sub(self.unblocked_for);
        if !wait.is_ready {
            left = left.max(Duration::from_secs(1));
        }
        if let Some(failure) = &self.failure {
            left = left.max(failure.pause.saturating_sub(now - failure.at));
            step.obstacle = Some(failure.reason.clone());
        }
        step.due_in_s = Some(left.as_secs() + u64::from(left.subsec_nanos() > 0));
        step
    }

    /// Stands still while there is no verdict. Returns whether the countdown may still continue.
    pub(super) fn pause(&mut self, now: Instant) -> bool {
        self.is_blocked = true;
        self.unblocked_at.is_some_and(|at| now - at <= INTERRUPTION_MAX)
    }

    /// Postpones the next attempt, for longer each time. The time that the attempt took is no interruption.
    pub(super) fn record_failure(&mut self, reason: String, now: Instant) {
        let (first, longest) = RETRY_AFTER;
        let pause = self
            .failure
            .as_ref()
            .map_or(first, |last| longest.min(last.pause * 2));
        self.failure = Some(Failure {
            reason,
            at: now,
            pause,
        });
        self.unblocked_at = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_diagnosis::Wait;

    /// Gives a countdown of 30 s a verdict in each second of a range, and returns the last remaining time.
    fn advance(
        countdown: &mut Countdown,
        start: Instant,
        seconds: (u64, u64),
        is_blocked: bool,
    ) -> Option<u64> {
        let wait = Wait {
            unblocked: Duration::from_secs(30),
            is_ready: true,
        };
        let mut last = None;
        for second in seconds.0..=seconds.1 {
            let candidate = Candidate {
                region: "us-east-1".to_owned(),
                is_failback: false,
                wait: if is_blocked {
                    Err("blocked".to_owned())
                } else {
                    Ok(wait)
                },
            };
            last = countdown
                .advance(candidate, start + Duration::from_secs(second))
                .due_in_s;
        }
        last
    }

    #[test]
    fn step_is_due_once_nothing_has_blocked_it_for_the_whole_wait() {
        let (mut countdown, start) = (Countdown::default(), Instant::now());
        assert_eq!(advance(&mut countdown, start, (0, 99), true), None);
        assert_eq!(advance(&mut countdown, start, (100, 129), false), Some(1));
        assert_eq!(advance(&mut countdown, start, (130, 130), false), Some(0));
        assert_eq!(advance(&mut countdown, start, (131, 131), true), None);
    }

    #[test]
    fn only_a_long_interruption_restarts_the_countdown() {
        let (mut countdown, start) = (Countdown::default(), Instant::now());
        advance(&mut countdown, start, (0, 10), false);
        advance(&mut countdown, start, (11, 13), true);
        assert_eq!(advance(&mut countdown, start, (14, 14), false), Some(20));
        advance(&mut countdown, start, (15, 24), true);
        assert_eq!(advance(&mut countdown, start, (25, 25), false), Some(30));

        // A paused process gets no verdicts at all.
        assert_eq!(advance(&mut countdown, start, (500, 500), false), Some(30));
    }

    #[test]
    fn short_return_of_the_site_only_pauses_the_countdown() {
        let (mut countdown, start) = (Countdown::default(), Instant::now());
        advance(&mut countdown, start, (0, 10), false);
        assert!(countdown.pause(start + Duration::from_secs(15)));
        assert_eq!(advance(&mut countdown, start, (18, 18), false), Some(20));
        assert!(!countdown.pause(start + Duration::from_secs(29)));
    }

    #[test]
    fn pause_after_a_failure_doubles() {
        let (mut countdown, start) = (Countdown::default(), Instant::now());
        advance(&mut countdown, start, (0, 30), false);
        for (second, pause) in [(45, 2), (60, 4), (75, 8)] {
            countdown.record_failure("no votes".to_owned(), start + Duration::from_secs(second));
            assert_eq!(
                advance(&mut countdown, start, (second, second), false),
                Some(pause)
            );
        }
    }
}
