//! Suppresses repeated warnings and errors. The first occurrence is logged, followed by summaries at growing
//! intervals and a final one when the problem ends.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// How often the reporter thread checks for due summaries.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A problem has ended if it has not recurred for this long.
const ENDS_AFTER: Duration = Duration::from_secs(10);

/// The delay before the first summary. Later delays double, up to `REMINDER_DELAY_MAX`.
const REMINDER_DELAY: Duration = Duration::from_secs(60);
const REMINDER_DELAY_MAX: Duration = Duration::from_secs(3600);

/// The most distinct problems that are tracked. Every occurrence of any further problem is logged.
const KINDS_MAX: usize = 256;

/// The most text that is stored for each problem.
const TEXT_BYTES_MAX: usize = 500;

/// A warning or error event, formatted as text.
#[derive(Default)]
struct Problem {
    /// Identifies repetitions: all fields except `error`, which may differ each time.
    kind: String,
    text: String,
}

impl Visit for Problem {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let formatted = match field.name() {
            "message" => format!("{value:?}"),
            name => format!(" {name}={value:?}"),
        };
        self.text += &formatted;
        if field.name() != "error" {
            self.kind += &formatted;
        }
    }
}

struct OngoingProblem {
    text: String,
    first: Instant,
    last: Instant,
    times: u64,
    remind_at: Instant,
}

/// A report about a problem that has occurred more than once.
#[derive(Debug, PartialEq, Eq)]
struct Summary {
    text: String,
    lasted: Duration,
    times: u64,
    over: bool,
}

/// A tracing layer that tracks ongoing problems by kind, and filters out their repetitions.
#[derive(Clone, Default)]
pub(super) struct Repetitions(Arc<Mutex<HashMap<String, OngoingProblem>>>);

impl Repetitions {
    /// Counts an occurrence, and returns whether it should be logged.
    fn is_new(&self, mut problem: Problem, now: Instant) -> bool {
        for text in [&mut problem.kind, &mut problem.text] {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        }
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(ongoing) = all.get_mut(&problem.kind) {
            ongoing.text = problem.text;
            ongoing.last = now;
            ongoing.times += 1;
            return false;
        }
        if all.len() < KINDS_MAX {
            let ongoing = OngoingProblem {
                text: problem.text,
                first: now,
                last: now,
                times: 1,
                remind_at: now + REMINDER_DELAY,
            };
            all.insert(problem.kind, ongoing);
        }
        true
    }

    fn due_summaries(&self, now: Instant) -> Vec<Summary> {
        let mut summaries = Vec::new();
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, ongoing| {
            let over = now >= ongoing.last + ENDS_AFTER;
            let lasted = ongoing.last - ongoing.first;
            if ongoing.times > 1 && (over || now >= ongoing.remind_at) {
                ongoing.remind_at = now + lasted.min(REMINDER_DELAY_MAX);
                summaries.push(Summary {
                    text: ongoing.text.clone(),
                    lasted,
                    times: ongoing.times,
                    over,
                });
            }
            !over
        });
        summaries
    }

    /// Runs the thread that logs the summaries.
    pub(super) fn run_reporter(&self) {
        loop {
            thread::sleep(POLL_INTERVAL);
            for summary in self.due_summaries(Instant::now()) {
                let text = summary.text;
                let seconds = summary.lasted.as_secs();
                let times = summary.times;
                if summary.over {
                    tracing::info!(seconds, times, "no longer: {text}");
                } else {
                    tracing::warn!(seconds, times, "still: {text}");
                }
            }
        }
    }
}

impl<S: Subscriber> Layer<S> for Repetitions {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        // Never suppress the logging module's own events, such as the summaries.
        if *metadata.level() > Level::WARN || metadata.target().starts_with("kms_platform::logging") {
            return true;
        }
        let mut problem = Problem::default();
        event.record(&mut problem);
        self.is_new(problem, Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn silent(peer: u64, error: &str) -> Problem {
        Problem {
            kind: format!("a member does not answer peer={peer}"),
            text: format!("a member does not answer peer={peer} error={error}"),
        }
    }

    #[test]
    fn repeated_problem_is_summarized_at_growing_intervals() {
        let (repetitions, begin) = (Repetitions::default(), Instant::now());
        let (mut shown, mut reported) = (0, Vec::new());
        for second in 0..300 {
            let now = begin + Duration::from_secs(second);
            if second <= 200 {
                shown += usize::from(repetitions.is_new(silent(3, &second.to_string()), now));
            }
            for summary in repetitions.due_summaries(now) {
                assert_eq!(summary.text, silent(3, &second.min(200).to_string()).text);
                reported.push((second, summary.lasted.as_secs(), summary.times, summary.over));
            }
        }
        assert_eq!(shown, 1);
        assert_eq!(
            reported,
            [(60, 60, 61, false), (120, 120, 121, false), (210, 200, 201, true)]
        );
    }

    #[test]
    fn single_occurrence_is_logged_without_a_summary() {
        let (repetitions, begin) = (Repetitions::default(), Instant::now());
        assert!(repetitions.is_new(silent(3, "refused"), begin));
        assert!(
            repetitions.is_new(silent(4, "refused"), begin),
            "another member is a separate problem"
        );
        assert_eq!(repetitions.due_summaries(begin + ENDS_AFTER), []);
        assert!(repetitions.is_new(silent(3, "refused"), begin + ENDS_AFTER));
    }

    #[test]
    fn problems_beyond_the_limit_are_logged_but_not_tracked() {
        let (repetitions, now) = (Repetitions::default(), Instant::now());
        for peer in 0..KINDS_MAX as u64 + 10 {
            assert!(repetitions.is_new(silent(peer, "refused"), now));
        }
        assert_eq!(repetitions.0.lock().unwrap().len(), KINDS_MAX);
    }
}
