//! Replays the archived log on top of a backup, to its end or to a point in time.

use super::contents::{Contents, ContentsError, Origin};
use super::deleted_keys::trace::KeyTrace;
use super::store::{BackupStore, SEGMENTS_PER_PAGE_MAX, Segment, timestamp};
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};
use jiff::Timestamp;
use kms_backup::{Damage, Head, Reader};
use kms_crypto::wrap::{BackupKey, RootKey};
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::{KeyArn, MaterialId};
use kms_domain::{Row, State};
use kms_object_store::Download;
use kms_raft::{FEATURE_LEVEL, Replay, ReplayEntry};
use kms_storage::ProgressLog;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The most segments that are downloaded at once.
const DOWNLOADS_MAX: usize = 4;

/// The time between two lines about the progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// The point at which a replay stops.
#[derive(Debug, Clone, Copy)]
pub enum Until {
    /// After the entry with this index.
    Index(u64),
    /// Before the first entry that was proposed after this time.
    Time(Timestamp),
}

impl Until {
    pub(super) fn is_before_backup(self, head: &Head) -> bool {
        self.is_before(head.log_index, Some(head.made_at_ms))
    }

    fn is_before(self, index: u64, time_ms: Option<u64>) -> bool {
        match self {
            Self::Index(last) => last < index,
            Self::Time(last) => time_ms.is_some_and(|time_ms| last < timestamp(time_ms)),
        }
    }
}

impl fmt::Display for Until {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Index(index) => write!(f, "log index {index}"),
            Self::Time(time) => time.fmt(f),
        }
    }
}

/// A summary of a replay.
#[derive(Debug)]
pub struct Replayed {
    /// The number of entries that were applied to the backup.
    pub entries: u64,
    /// The index of the last entry in the resulting state.
    pub last_index: u64,
    /// When the last intact file was written. The store cannot show the loss of all files after it.
    pub ends_at: Timestamp,
    /// Whether the log reaches the point at which the replay was to stop.
    pub has_stopped: bool,
    /// The number of entries after the point at which the replay stopped.
    pub discarded_entries: u64,
    /// The key material that those entries add.
    pub discarded_materials: Vec<(KeyArn, MaterialId)>,
    /// The reason why still later changes, which are discarded too, could not be examined.
    pub unexamined: Option<String>,
}

/// Applies the segments that follow a backup to its `contents`. After an error, discard the contents.
///
/// # Errors
/// [`ContentsError::BrokenLog`] if a segment before `until` is missing or damaged. It is never skipped.
pub fn replay<'a>(
    store: &'a BackupStore,
    contents: &'a mut Contents,
    until: Option<Until>,
) -> LocalBoxFuture<'a, Result<Replayed, ContentsError>> {
    // Boxing keeps the caller's crate from generating this code again.
    Box::pin(replay_log(store, contents, until))
}

async fn replay_log(
    store: &BackupStore,
    contents: &mut Contents,
    until: Option<Until>,
) -> Result<Replayed, ContentsError> {
    let refused = |text: String| Err(ContentsError::Refused(text));
    let (Origin::Backup(backup), Some(region)) = (&contents.origin, contents.state().region().cloned())
    else {
        return refused("the archived log can only follow a backup".to_owned());
    };
    let base_index = backup.log_index;
    let made_at = timestamp(backup.made_at_ms);
    if let Some(until) = until.filter(|until| until.is_before_backup(backup)) {
        return refused(format!(
            "the backup of {made_at}, at log index {base_index}, is later than {until}"
        ));
    }

    contents.later.has_chosen_end = until.is_some();
    let mut replayer = Replayer {
        region,
        root: contents.keyring.root(),
        current: &mut contents.replay,
        until,
        stopped: None,
        trace: None,
        verified: (base_index, made_at),
    };
    replayer.stop_before(base_index + 1, None);
    let catalog = store.catalog().await?;
    let broken = Box::pin(replayer.apply_all(store)).await?;
    let (verified_index, ends_at) = replayer.verified;

    // After a root key rotation or a purge, the history continues in a full backup.
    let later = catalog
        .of(replayer.region.incarnation)
        .filter(|backup| backup.head.log_index > verified_index)
        .last();
    let broken = broken.or(later.map(|backup| {
        format!(
            "the archived log does not reach the newer backup {}",
            backup.file.location
        )
    }));

    let stopped = replayer
        .stopped
        .filter(|stopped| stopped.last.index <= verified_index);
    let has_stopped = stopped.is_some();
    let mut discarded_materials = Vec::new();
    match (stopped, &broken, until) {
        (Some(stopped), ..) => {
            discarded_materials = materials_added(&stopped.state, &contents.replay.state);
            // A damaged segment may have left entries in the state that do not count as examined.
            contents.replay.last.index = verified_index;
            contents.later.examine(&stopped.state, &contents.replay);

            // The newest membership is kept, so that no node that joined later can rejoin.
            contents.replay = Replay {
                members: contents.replay.members.clone(),
                ..stopped
            };
        }
        (None, Some(reason), _) => return Err(ContentsError::BrokenLog(verified_index, reason.clone())),
        (None, None, Some(until @ Until::Index(_))) => {
            return refused(format!(
                "the archived log ends at index {verified_index}, before {until}"
            ));
        }
        (None, None, _) => {}
    }

    let last_index = contents.replay.last.index;
    Ok(Replayed {
        entries: last_index - base_index,
        last_index,
        ends_at,
        has_stopped,
        discarded_entries: verified_index - last_index,
        discarded_materials,
        unexamined: broken,
    })
}

/// Replays the segments that follow a backup for as long as `trace` needs them. Returns the reason if one of
/// them is missing or damaged. Discard the state in `contents` afterwards.
pub(super) async fn trace_key(
    store: &BackupStore,
    contents: &mut Contents,
    trace: &mut KeyTrace,
) -> Result<Option<String>, ContentsError> {
    let Some(region) = contents.state().region().cloned() else {
        return Ok(None);
    };

    let mut replayer = Replayer {
        verified: (contents.replay.last.index, timestamp(region.log_time.0)),
        region,
        root: contents.keyring.root(),
        current: &mut contents.replay,
        until: None,
        stopped: None,
        trace: Some(trace),
    };
    Box::pin(replayer.apply_all(store)).await
}

struct Replayer<'a> {
    /// The region in the backup, whose key must have signed every segment.
    region: Arc<Region>,
    root: Arc<RootKey>,
    /// The replay continues past `until`, to find out what stopping there discards.
    current: &'a mut Replay,
    until: Option<Until>,
    /// The state at `until`.
    stopped: Option<Replay>,
    /// Receives every state, in a search for a deleted key.
    trace: Option<&'a mut KeyTrace>,
    /// The last index and the time of the last file that passed all checks.
    verified: (u64, Timestamp),
}

impl Replayer<'_> {
    /// Applies segments until none follows. Returns the reason if the store has later changes all the same.
    async fn apply_all(&mut self, store: &BackupStore) -> Result<Option<String>, ContentsError> {
        let mut reported_at = Instant::now();
        let mut progress = ProgressLog::start("replaying the archived log", "entries");
        loop {
            let start = self.verified.0;
            let page = store.segments_after(self.region.incarnation, start).await?;
            let mut end = start;
            let mut chain = Vec::new();
            for (segment, _) in &page {
                if segment.continues(end) {
                    end = segment.last;
                    chain.push(*segment);
                }
            }

            let downloads =
                stream::iter(chain).map(|segment| async move { (segment, store.download(segment).await) });
            let mut downloads = downloads.buffered(DOWNLOADS_MAX);
            while let Some((segment, download)) = downloads.next().await {
                if reported_at.elapsed() >= REPORT_INTERVAL {
                    reported_at = Instant::now();
                    let (index, time) = self.verified;
                    (store.report)(&format!(
                        "Replaying: at log index {index} of at least {end}, from {time:.0}."
                    ));
                }

                progress.advance(segment.last.saturating_sub(self.verified.0));
                if let Err(error) = self.apply(segment, download?) {
                    let reason = format!("{}: {error}", store.segment_location(segment));
                    // An interrupted download is no reason to give up changes.
                    return match error.downcast_ref() {
                        Some(Damage::Io(_)) => Err(ContentsError::Refused(reason)),
                        _ => Ok(Some(reason)),
                    };
                }

                if let Some(trace) = &mut self.trace {
                    trace.confirm();
                    if trace.ends_at(segment.last) {
                        return Ok(None);
                    }
                }
            }

            match page.iter().find(|(segment, _)| segment.last > end) {
                Some((next, _)) if end == start => {
                    return Ok(Some(format!(
                        "the log entries {} to {} are missing before {}",
                        end + 1,
                        next.first - 1,
                        store.segment_location(*next)
                    )));
                }
                None if page.len() < SEGMENTS_PER_PAGE_MAX => return Ok(None),
                // A gap is listed again, because a listing can miss a file that a running region is adding.
                _ => {}
            }
        }
    }

    fn apply(&mut self, segment: Segment, file: Download) -> Result<(), Box<dyn std::error::Error>> {
        let reader = Reader::open_segment(file)?;
        let head = reader.head().clone();
        let region = &self.region;
        segment.check(&head)?;
        if head.signing_public != region.signing_public {
            return Err("it is not signed by its region's key".into());
        }
        if head.feature_level > FEATURE_LEVEL {
            return Err(ContentsError::TooNew(head.feature_level).into());
        }

        let key = BackupKey::unwrap(
            &self.root,
            &region.cluster,
            &region.name,
            reader.id(),
            &head.wrapped_key,
        )
        .map_err(|_| "the backup's root key does not decrypt it")?;
        reader.read_entries::<Box<dyn std::error::Error>>(&key, |entry| {
            if entry.index > self.current.last.index {
                let decoded =
                    ReplayEntry::decode(entry.term, entry.index, Bytes::copy_from_slice(entry.payload))?;
                self.stop_before(entry.index, decoded.time().map(|time| time.0));
                self.current.apply(decoded);
                if let Some(trace) = &mut self.trace {
                    trace.observe(&self.current.state);
                }
            }
            Ok(())
        })?;

        if self.current.hash.to_bytes() != head.state_hash[..] {
            return Err(
                "its entries do not lead to the state hash in its header, so it belongs to another history"
                    .into(),
            );
        }

        self.verified = (segment.last, timestamp(head.made_at_ms));
        self.stop_before(segment.last.saturating_add(1), Some(head.made_at_ms));
        Ok(())
    }

    /// Keeps the current state if `until` lies before the next entry, which has this index and time.
    fn stop_before(&mut self, index: u64, time_ms: Option<u64>) {
        if self.stopped.is_none() && self.until.is_some_and(|until| until.is_before(index, time_ms)) {
            self.stopped = Some(self.current.clone());
        }
    }
}

/// Lists the materials whose bytes are in `later` but not in `earlier`.
pub(super) fn materials_added(earlier: &State, later: &State) -> Vec<(KeyArn, MaterialId)> {
    let added = later.rows().filter_map(|row| {
        let Row::Material(material) = row else {
            return None;
        };
        let kept = earlier.material(&material.key, &material.material_id);
        if material.wrapped.is_none() || kept.is_some_and(|kept| kept.wrapped.is_some()) {
            return None;
        }
        Some((later.key_arn(&material.key)?, material.material_id))
    });
    added.collect()
}
