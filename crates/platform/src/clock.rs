//! The source of wall-clock time for log entries and responses.
//!
//! If the node's clock is skewed, it uses the region's time instead, which is the median of the nodes'
//! clocks. After that time has jumped, nothing is deleted because of it until it has lasted for an hour.

use kms_domain::vocabulary::Timestamp;
use kms_raft::ClockReading;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The offset from the region's time at which a clock counts as skewed. Below it, the local clock is more
/// precise than readings taken over the network.
pub const CLOCK_OFFSET_MS_MAX: u64 = 1_000;

/// How long the region's time is extrapolated from one reading. After that it counts as unknown, because the
/// monotonic clock may drift.
const ANCHOR_LIFETIME: Duration = Duration::from_secs(3_600);

/// A clock that differs from the expected time by more than this has jumped. Smaller errors reject no signature.
pub const JUMP_MS_MIN: u64 = 60_000;

/// The largest step that log time takes without a hold.
pub const LOG_TIME_STEP_MS_MAX: u64 = 3_600_000;

/// How long a time must last before log time takes a larger step to it.
const HOLD: Duration = Duration::from_secs(3_600);

/// A reading of the region's time, and the monotonic instant at which it was taken.
#[derive(Debug, Clone, Copy)]
struct Anchor {
    region: Timestamp,
    at: Instant,
    /// The log time at that instant.
    log_time: Timestamp,
    /// When the region's time last jumped, or was first read.
    steady_since: Instant,
}

impl Anchor {
    fn time_at(&self, instant: Instant) -> Timestamp {
        self.region
            .plus_ms(milliseconds(instant.saturating_duration_since(self.at)))
    }

    fn predicts(&self, time: Timestamp, instant: Instant) -> bool {
        self.time_at(instant).0.abs_diff(time.0) <= JUMP_MS_MIN
    }
}

/// Returns the whole milliseconds of a duration, saturating at `u64::MAX`.
pub fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The node's wall clock, checked against the region's time.
#[derive(Debug, Clone, Default)]
pub struct Clock {
    anchor: Arc<RwLock<Option<Anchor>>>,
    is_disputed: Arc<AtomicBool>,
    #[cfg(feature = "faults")]
    fault: fault::Offset,
}

impl Clock {
    /// Creates the clock. With the `faults` feature, tests can offset it through a file in `data_dir`. Other
    /// builds ignore `data_dir`.
    pub fn new(data_dir: &std::path::Path) -> Self {
        #[cfg(feature = "faults")]
        {
            tracing::warn!("this build can move its clock (feature `faults`); it is for tests only");
            Self {
                fault: fault::Offset::new(data_dir),
                ..Self::default()
            }
        }
        #[cfg(not(feature = "faults"))]
        {
            let _ = data_dir;
            Self::default()
        }
    }

    /// Returns the local time, or the region's time if the two differ by [`CLOCK_OFFSET_MS_MAX`] or more.
    pub fn now(&self) -> Timestamp {
        let own = self.own();
        match self.region() {
            Some(region) if own.0.abs_diff(region.0) >= CLOCK_OFFSET_MS_MAX => region,
            _ => own,
        }
    }

    /// Returns the uncorrected local time, for comparing clocks. A time before 1970 becomes 1970.
    pub fn own(&self) -> Timestamp {
        let since_epoch = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_millis();
        let unix_ms = u64::try_from(since_epoch).unwrap_or(u64::MAX);
        #[cfg(feature = "faults")]
        let unix_ms = self.fault.moved(unix_ms);
        Timestamp(unix_ms)
    }

    /// Returns how many milliseconds the local clock is ahead of the region's time (negative if behind), or
    /// `None` if the region's time is unknown.
    pub fn offset_ms(&self) -> Option<i64> {
        let region = self.region()?;
        let own = i128::from(self.own().0);
        i64::try_from(own - i128::from(region.0)).ok()
    }

    /// Records the region's time and its log time at the instant `at`.
    pub fn set_region_time(&self, region: Timestamp, at: Instant, log_time: Timestamp) {
        let mut anchor = self.anchor.write().unwrap_or_else(PoisonError::into_inner);
        let steady = anchor.filter(|before| before.predicts(region, at));
        *anchor = Some(Anchor {
            region,
            at,
            log_time,
            steady_since: steady.map_or(at, |before| before.steady_since),
        });
    }

    /// Returns the region's time, if known. It is extrapolated with the monotonic clock, so a jump of the
    /// wall clock does not affect it.
    pub fn region(&self) -> Option<Timestamp> {
        let anchor = self.anchor()?;
        let now = Instant::now();
        (now < anchor.at + ANCHOR_LIFETIME).then(|| anchor.time_at(now))
    }

    /// Returns the region's time, unless log time is held back from it. Deletions by age must use this.
    pub fn confirmed(&self) -> Option<Timestamp> {
        let log_time = self.anchor()?.log_time;
        self.region()
            .filter(|now| self.remaining_hold(log_time, *now).is_none())
    }

    /// Returns how much longer the time `now` must last before `log_time` may advance to it, if it must wait.
    pub fn remaining_hold(&self, log_time: Timestamp, now: Timestamp) -> Option<Duration> {
        #[cfg(feature = "faults")]
        if self.fault.skips_hold() {
            return None;
        }
        let remaining = HOLD.checked_sub(self.steady_for(now));
        let is_far_ahead = now.since_ms(log_time) > LOG_TIME_STEP_MS_MAX;
        if is_far_ahead { remaining } else { None }
    }

    /// Returns the reading that this node reports to the others.
    pub fn reading(&self) -> ClockReading {
        let corrected = self.now();
        ClockReading {
            local: self.own(),
            corrected,
            steady_ms: milliseconds(self.steady_for(corrected)),
        }
    }

    /// Whether the nodes' clocks disagree, and none of them is preferable.
    pub fn is_disputed(&self) -> bool {
        self.is_disputed.load(Ordering::Relaxed)
    }

    /// Records the result of a comparison for [`Self::is_disputed`].
    pub fn set_disputed(&self, is_disputed: bool) {
        self.is_disputed.store(is_disputed, Ordering::Relaxed);
    }

    /// Returns how long the region's time has been consistent with `now`.
    fn steady_for(&self, now: Timestamp) -> Duration {
        let anchor = self
            .anchor()
            .filter(|anchor| anchor.predicts(now, Instant::now()));
        anchor.map_or(Duration::ZERO, |anchor| anchor.steady_since.elapsed())
    }

    fn anchor(&self) -> Option<Anchor> {
        *self.anchor.read().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(feature = "faults")]
mod fault {
    //! A clock offset for tests. It comes from the file `fault-clock-offset-ms` in the data folder, which is
    //! read on every use, or otherwise from the variable `CONCORD_FAULT_CLOCK_OFFSET_MS`.

    use std::path::{Path, PathBuf};

    #[derive(Debug, Clone, Default)]
    pub(crate) struct Offset {
        file: PathBuf,
        from_environment_ms: i64,
    }

    impl Offset {
        pub(crate) fn new(data_dir: &Path) -> Self {
            let from_environment_ms = std::env::var("CONCORD_FAULT_CLOCK_OFFSET_MS")
                .ok()
                .and_then(|text| text.trim().parse().ok())
                .unwrap_or(0);
            Self {
                file: data_dir.join("fault-clock-offset-ms"),
                from_environment_ms,
            }
        }

        /// Whether the file `fault-clock-no-hold` exists, so that an offset stands for time that has passed.
        pub(crate) fn skips_hold(&self) -> bool {
            self.file.with_file_name("fault-clock-no-hold").exists()
        }

        pub(crate) fn moved(&self, unix_ms: u64) -> u64 {
            let from_file = std::fs::read_to_string(&self.file)
                .ok()
                .and_then(|text| text.trim().parse().ok());
            unix_ms.saturating_add_signed(from_file.unwrap_or(self.from_environment_ms))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tests may be built with or without `faults`, so this checks the behaviour that the build should
    /// have.
    #[test]
    fn clock_offset_applies_only_with_the_faults_feature() {
        let folder = tempfile::tempdir().unwrap();
        let year_ms: u64 = 365 * 86_400_000;
        std::fs::write(folder.path().join("fault-clock-offset-ms"), year_ms.to_string()).unwrap();
        let real = Clock::default().now();
        let read = Clock::new(folder.path()).now();
        let moved = read.since_ms(real) >= year_ms;
        assert_eq!(moved, cfg!(feature = "faults"));
    }

    #[test]
    fn large_step_is_held_until_the_new_time_has_lasted_an_hour() {
        let (clock, now) = (Clock::default(), Instant::now());
        let log_time = clock.own();
        let far = log_time.plus_days(200);
        assert_eq!(
            clock.remaining_hold(log_time, log_time.plus_ms(LOG_TIME_STEP_MS_MAX)),
            None
        );
        assert_eq!(clock.remaining_hold(log_time, far), Some(HOLD));

        clock.set_region_time(
            Timestamp(far.0 - milliseconds(HOLD)),
            now.checked_sub(HOLD).unwrap(),
            log_time,
        );
        clock.set_region_time(far, now, log_time);
        assert_eq!(clock.remaining_hold(log_time, far), None);
        assert!(clock.confirmed() >= Some(far));

        let further = far.plus_days(1);
        assert_eq!(clock.remaining_hold(log_time, further), Some(HOLD));
        clock.set_region_time(further, now, log_time);
        assert!(clock.remaining_hold(log_time, further) > Some(HOLD / 2));
        assert_eq!(clock.confirmed(), None);
    }

    #[test]
    fn skewed_clock_uses_region_time_until_the_anchor_expires() {
        const HOUR_MS: u64 = 3_600_000;
        let clock = Clock::default();
        assert_eq!(clock.offset_ms(), None);
        let own = clock.own();
        clock.set_region_time(Timestamp(own.0 - HOUR_MS), Instant::now(), own);
        assert!(own.since_ms(clock.now()) > HOUR_MS - 60_000);
        assert!(clock.offset_ms().unwrap() >= i64::try_from(HOUR_MS).unwrap());
        clock.set_region_time(Timestamp(own.0 + HOUR_MS), Instant::now(), own);
        assert!(clock.now().since_ms(own) >= HOUR_MS);
        assert!(clock.offset_ms().unwrap() < 0);
        let long_ago = Instant::now().checked_sub(ANCHOR_LIFETIME).unwrap();
        clock.set_region_time(Timestamp(own.0 + HOUR_MS), long_ago, own);
        assert_eq!(clock.offset_ms(), None);
        assert!(clock.now().since_ms(own) < 60_000);
    }

    #[test]
    fn no_default_feature_moves_the_clock() {
        for manifest in [
            include_str!("../Cargo.toml"),
            include_str!("../../service/Cargo.toml"),
            include_str!("../../server/Cargo.toml"),
            include_str!("../../tasks/Cargo.toml"),
        ] {
            let manifest: toml::Table = toml::from_str(manifest).unwrap();
            let features = manifest["features"].as_table().unwrap();
            assert!(features.contains_key("faults"));
            let default = features.get("default").and_then(|d| d.as_array());
            assert!(default.is_none_or(|features| features.is_empty()));
        }
    }
}
