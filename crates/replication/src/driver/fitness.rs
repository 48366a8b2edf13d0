//! Tracks what a region's heartbeat responses say about its ability to serve and to write.
//!
//! Each response comes from one node, and the next heartbeat after a bad one goes to another. A fault is therefore the
//! region's only once no node has been free of it for a while.

use std::time::Duration;

use kms_proto::heartbeat::DOWN_AFTER_MS;
use tokio::time::Instant;

/// The most characters that are kept of a reason from another region.
const REASON_CHARS_MAX: usize = 400;

/// Why a node cannot do its work, although it answers heartbeats.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Faults {
    /// Why it serves no call.
    pub outage: Option<String>,
    /// Why it commits no change, or only revocations.
    pub write_problem: Option<String>,
}

/// One of the faults: its newest reason, and the first of the responses that have all shown it.
#[derive(Debug, Clone, Default)]
struct Fault(Option<(String, Instant)>);

impl Fault {
    fn record(&mut self, reason: Option<&str>, now: Instant) {
        let since = self.0.as_ref().map_or(now, |(_, since)| *since);
        self.0 = reason.map(|reason| (reason.chars().take(REASON_CHARS_MAX).collect(), since));
    }

    fn lasting(&self, now: Instant) -> Option<String> {
        let (reason, since) = self.0.as_ref()?;
        (now - *since >= Duration::from_millis(DOWN_AFTER_MS)).then(|| reason.clone())
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Fitness {
    outage: Fault,
    write_problem: Fault,
    /// The first of the newest heartbeats, if all of those have succeeded and shown no fault.
    works_since: Option<Instant>,
}

impl Fitness {
    pub(super) fn record_response(
        &mut self,
        outage: Option<&str>,
        write_problem: Option<&str>,
        now: Instant,
    ) {
        self.outage.record(outage, now);
        self.write_problem.record(write_problem, now);
        self.works_since = (!self.has_fault()).then(|| self.works_since.unwrap_or(now));
    }

    /// The faults stay, because a node with a hung disk misses some heartbeats.
    pub(super) fn record_silence(&mut self) {
        self.works_since = None;
    }

    /// Whether the last response showed a fault.
    pub(super) const fn has_fault(&self) -> bool {
        self.outage.0.is_some() || self.write_problem.0.is_some()
    }

    pub(super) fn lasting_faults(&self, now: Instant) -> Faults {
        Faults {
            outage: self.outage.lasting(now),
            write_problem: self.write_problem.lasting(now),
        }
    }

    pub(super) fn works_for(&self, now: Instant) -> Option<Duration> {
        self.works_since.map(|since| now - since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_is_the_regions_only_once_no_node_has_been_free_of_it() {
        let (mut fitness, start) = (Fitness::default(), Instant::now());
        let at = |second| start + Duration::from_secs(second);
        for second in 0..=20 {
            fitness.record_response(
                (second % 3 != 0).then_some("it hangs"),
                Some("it is full"),
                at(second),
            );
            let faults = fitness.lasting_faults(at(second));
            assert_eq!(
                (faults.outage, faults.write_problem.is_some()),
                (None, second >= 5)
            );
        }

        fitness.record_silence();
        assert_eq!(fitness.lasting_faults(at(24)).outage.as_deref(), Some("it hangs"));
    }

    #[test]
    fn any_fault_or_silence_restarts_the_time_that_a_region_has_worked() {
        let interruptions: [fn(&mut Fitness, Instant); 3] = [
            |fitness, _| fitness.record_silence(),
            |fitness, now| fitness.record_response(Some("it hangs"), None, now),
            |fitness, now| fitness.record_response(None, Some("it is full"), now),
        ];
        let (mut fitness, mut now) = (Fitness::default(), Instant::now());
        for interrupt in interruptions {
            fitness.record_response(None, None, now);
            now += Duration::from_secs(4);
            fitness.record_response(None, None, now);
            assert_eq!(fitness.works_for(now), Some(Duration::from_secs(4)));

            interrupt(&mut fitness, now);
            assert_eq!(fitness.works_for(now), None);
        }
    }
}
