//! The edit history of a replicated row, which shows who changed which [`Setting`] when two regions have
//! managed the row at the same time.
//!
//! A history is a version vector, together with the last edits of each setting. One version of a row has
//! changed a setting if the other version does not know that setting's last edit. Unlike a comparison with
//! the row at the takeover, this stays correct across any sequence of failovers and restores.

use super::iam::IamResource;
use super::key::Key;
use super::multi_region::RecordId;
use super::setting::{Setting, Settings, Value, differences};
use crate::vocabulary::{AliasName, Incarnation, RegionName, first_counter};
use std::sync::{Arc, LazyLock};

/// The number of last edits that a row keeps. They take about 5 KiB.
const LAST_EDITS_MAX: usize = 128;

/// The approximate size above which a history is refused, so that its row still fits into a shipment.
const HISTORY_BYTES_MAX: usize = 512 << 10;

/// The first revision of edits in a fenced region. The row's own revisions would repeat those that the
/// region assigned after its backup.
pub(crate) const FENCED_REVISION: u64 = first_counter(u32::MAX as u64);

/// Identifies one change to a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Edit {
    /// The incarnation of the region that made it.
    pub author: Incarnation,
    /// The row's revision after the change. The upper half is a generation.
    pub revision: u64,
}

/// An edit that gave a setting its current value, or removed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastEdit {
    /// The digest of the setting's name, which can be long.
    pub setting: u64,
    /// The edit.
    pub edit: Edit,
    /// Whether the edit moved an alias here from another key.
    pub moves_alias: bool,
}

/// A value that a returning region had given to a setting, and about which someone must decide.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dispute {
    /// The setting.
    pub setting: Setting,
    /// The returned value, or `None` for a removal. The row has the other value.
    pub value: Option<Value>,
    /// The region that returned it.
    pub region: RegionName,
    /// The edit that set it.
    pub edit: Edit,
    /// The effect of the returned value until the decision.
    pub kind: DisputeKind,
}

/// The effect of the returned value of a [`Dispute`] until someone decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DisputeKind {
    /// It has no effect.
    Waiting,
    /// A call must be allowed with both values.
    Enforced,
    /// As `Enforced`, for a permission that the returning region replaced with another. Removing it at once
    /// would deny calls that both regions allow. It is removed when the row's disputes are settled.
    Replaced,
}

/// The edits that a row includes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// The row's revision when the history began. Any earlier change may have touched any setting.
    pub base: u64,
    /// The newest included edit of each author in each generation.
    pub known: Vec<Edit>,
    /// The last edits of the settings, oldest first. Concurrent edits with the same result are all listed.
    pub last_edits: Vec<LastEdit>,
    /// Like `known`, for the edits that no longer fit into `last_edits`.
    pub dropped: Vec<Edit>,
    /// The open disputes.
    pub disputes: Vec<Dispute>,
}

/// The settings of one copy of a row, with their history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// The settings.
    pub settings: Settings,
    /// The edits that led to them.
    pub history: History,
}

/// An operator's decision about the disputes of one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SettleDisputes {
    /// The key or identity.
    pub record: RecordId,
    /// The setting, or `None` for all disputed settings of the row.
    pub setting: Option<Setting>,
    /// Whether the returned values replace the row's.
    pub adopts: bool,
}

impl Edit {
    pub(crate) const fn generation(self) -> u64 {
        self.revision / first_counter(1)
    }

    /// Whether the revisions of the two edits show which came first.
    fn is_comparable(self, other: Self) -> bool {
        self.author == other.author && self.generation() == other.generation()
    }
}

impl Dispute {
    /// The dispute of an account or an access key that `region` had enabled, with knowledge of the deactivation `cause`.
    pub(crate) fn activation(region: RegionName, cause: Edit) -> Self {
        Self {
            setting: Setting::Status,
            value: Some(Value::Text("active".to_owned())),
            region,
            edit: cause,
            kind: DisputeKind::Waiting,
        }
    }

    /// Whether a call must also be allowed with the returned value.
    pub fn is_enforced(&self) -> bool {
        // Policies can test these even while they wait for review.
        let is_tested = matches!(self.setting, Setting::Name | Setting::Tag(_) | Setting::Alias(_));
        self.kind != DisputeKind::Waiting || is_tested
    }
}

impl History {
    /// The history of a row that has none, because a region below feature level 14 wrote it.
    pub(crate) fn starting_at(base: u64) -> Self {
        Self {
            base,
            ..Self::default()
        }
    }

    /// Returns the form in which a row holds its history. Most keys are never edited, and share one.
    pub fn shared(self) -> Arc<Self> {
        static EMPTY: LazyLock<Arc<History>> = LazyLock::new(Arc::default);
        if self == **EMPTY {
            Arc::clone(&EMPTY)
        } else {
            Arc::new(self)
        }
    }

    /// Whether the row includes `edit`. An edit without an author stands for the base of another history.
    pub(crate) fn knows(&self, edit: Edit) -> bool {
        let covers = |known: &Edit| {
            let is_same_author = edit.author == known.author || edit.author == Incarnation::UNKNOWN;
            is_same_author && known.generation() == edit.generation() && known.revision >= edit.revision
        };
        edit.revision <= self.base || self.known.iter().any(covers)
    }

    /// Whether this history has an edit that `other` does not know.
    pub fn is_ahead_of(&self, other: &Self) -> bool {
        !other.knows(self.base_edit()) || self.known.iter().any(|edit| !other.knows(*edit))
    }

    const fn base_edit(&self) -> Edit {
        Edit {
            author: Incarnation::UNKNOWN,
            revision: self.base,
        }
    }

    pub(crate) fn last_edits_of(&self, setting: &Setting) -> impl Iterator<Item = &LastEdit> + use<'_> {
        let setting = digest(setting);
        self.last_edits.iter().filter(move |last| last.setting == setting)
    }

    /// The generation in which an alias was last set or removed, or 0 if no edit of it is listed.
    pub(crate) fn alias_generation(&self, alias: &AliasName) -> u64 {
        let edits = self.last_edits_of(&Setting::Alias(alias.clone()));
        edits.map(|last| last.edit.generation()).max().unwrap_or(0)
    }

    /// Returns an edit that may have changed `setting`, and that `other` does not know.
    pub(crate) fn unknown_edit(&self, setting: &Setting, other: &Self) -> Option<Edit> {
        let mut candidates: Vec<Edit> = self.last_edits_of(setting).map(|last| last.edit).collect();
        if candidates.is_empty() {
            candidates.extend(&self.dropped);
            candidates.push(self.base_edit());
        }
        candidates.into_iter().find(|edit| !other.knows(*edit))
    }

    /// Adds a new edit, at `revision` unless its author has already used that.
    pub(crate) fn begin_edit(&mut self, author: Incarnation, revision: u64) -> Edit {
        let mut edit = Edit { author, revision };
        if let Some(previous) = self.known.iter().find(|known| known.is_comparable(edit)) {
            edit.revision = revision.max(previous.revision.saturating_add(1));
        }

        keep_newest(&mut self.known, edit);
        edit
    }

    /// Records a local edit of `setting`. It supersedes all earlier edits and disputes of that setting.
    pub(crate) fn record(&mut self, setting: &Setting, edit: Edit, moves_alias: bool) {
        let digest = digest(setting);
        self.last_edits.retain(|last| last.setting != digest);
        self.disputes.retain(|dispute| dispute.setting != *setting);
        self.attribute(setting, edit, moves_alias);
    }

    /// Adds `edit` to those that gave `setting` its value.
    pub(crate) fn attribute(&mut self, setting: &Setting, edit: Edit, moves_alias: bool) {
        let setting = digest(setting);
        self.add_last_edit(LastEdit {
            setting,
            edit,
            moves_alias,
        });
    }

    fn add_last_edit(&mut self, last: LastEdit) {
        if !self.last_edits.contains(&last) {
            self.last_edits.push(last);
        }

        // A setting loses all its edits at once, because `dropped` is consulted only for settings without
        // any.
        while self.last_edits.len() > LAST_EDITS_MAX {
            let oldest = self.last_edits[0].setting;
            for last in self.last_edits.extract_if(.., |last| last.setting == oldest) {
                keep_newest(&mut self.dropped, last.edit);
            }
        }
    }

    /// Includes the edits of `other`. The row has not taken the values of the settings in `untaken`.
    pub(crate) fn learn(&mut self, other: &Self, untaken: &[&Setting]) {
        let untaken: Vec<u64> = untaken.iter().map(|setting| digest(setting)).collect();
        for last in &other.last_edits {
            if !self.knows(last.edit) && !untaken.contains(&last.setting) {
                self.add_last_edit(*last);
            }
        }
        for edit in &other.dropped {
            if !self.knows(*edit) {
                keep_newest(&mut self.dropped, *edit);
            }
        }

        if !self.knows(other.base_edit()) {
            self.base = other.base;
        }
        for edit in &other.known {
            keep_newest(&mut self.known, *edit);
        }
    }

    /// Whether the history is small enough to be stored and shipped, and has only settings that a row with a history has.
    pub(crate) fn is_within_limits(&self) -> bool {
        const ENTRY_BYTES: usize = 64;

        let text_bytes = |dispute: &Dispute| {
            let value = match &dispute.value {
                Some(Value::Policy(text)) => text.len(),
                Some(Value::Text(text)) => text.len(),
                Some(Value::KmipState(object)) => format!("{object:?}").len(),
                Some(Value::Present | Value::Reference(_) | Value::Seconds(_)) | None => 0,
            };
            dispute.setting.to_string().len() + value
        };
        let entries = self.known.len() + self.last_edits.len() + self.dropped.len() + self.disputes.len();
        entries * ENTRY_BYTES + self.disputes.iter().map(text_bytes).sum::<usize>() <= HISTORY_BYTES_MAX
            && self
                .disputes
                .iter()
                .all(|dispute| dispute.setting != Setting::Status)
    }
}

impl Version {
    /// Whether a setting was edited since `earlier`, but has the same value again.
    pub(crate) fn has_reverted_edits(&self, earlier: &Self) -> bool {
        let changed: Vec<u64> = differences(&self.settings, &earlier.settings)
            .into_iter()
            .map(digest)
            .collect();
        let listed = self
            .history
            .last_edits
            .iter()
            .filter(|last| !changed.contains(&last.setting));
        let mut edits = listed.map(|last| &last.edit).chain(&self.history.dropped);
        edits.any(|edit| !earlier.history.knows(*edit))
    }
}

fn keep_newest(edits: &mut Vec<Edit>, edit: Edit) {
    match edits.iter_mut().find(|other| other.is_comparable(edit)) {
        Some(other) => other.revision = other.revision.max(edit.revision),
        None => edits.push(edit),
    }
}

/// The FNV-1a hash of a setting's name. Two settings with the same hash merely count as edited together.
/// Tag keys that differ only in ASCII case do so, because conditions treat them as one tag.
fn digest(setting: &Setting) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let mut name = setting.to_string();
    if matches!(setting, Setting::Tag(_)) {
        name.make_ascii_lowercase();
    }
    name.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}

fn close_disputes(history: &mut Option<Arc<History>>, is_closed: impl Fn(&Setting) -> bool) {
    if let Some(history) = history.as_mut().filter(|history| !history.disputes.is_empty()) {
        Arc::make_mut(history)
            .disputes
            .retain(|dispute| !is_closed(&dispute.setting));
    }
}

impl IamResource {
    /// The open disputes.
    pub fn disputes(&self) -> &[Dispute] {
        self.history.as_ref().map_or(&[], |history| &history.disputes)
    }

    /// Ends the disputes about a setting. A new value does that by itself, so only an operation that may
    /// write the current value again needs this.
    pub fn close_disputes(&mut self, setting: &Setting) {
        let kind = self.kind();
        close_disputes(&mut self.history, |other| setting.is_same_on(kind, other));
    }

    /// The settings and their history.
    pub fn version(&self) -> Version {
        let history = self.history.as_deref().cloned();
        Version {
            settings: self.settings(),
            history: history.unwrap_or_else(|| History::starting_at(self.changed)),
        }
    }
}

impl Key {
    /// The history of a key whose settings are or were replicated.
    pub fn history(&self) -> Option<&Arc<History>> {
        self.multi_region.as_ref()?.history.as_ref()
    }

    pub(crate) fn set_history(&mut self, history: Option<Arc<History>>) {
        if let Some(copy) = &mut self.multi_region {
            copy.history = history;
        }
    }

    /// See [`History::alias_generation`].
    pub(crate) fn alias_generation(&self, alias: &AliasName) -> u64 {
        self.history()
            .map_or(0, |history| history.alias_generation(alias))
    }

    /// Whether this copy has the same settings as its primary and the other copies that follow it.
    pub fn shares_settings(&self) -> bool {
        self.kmip.is_some() || self.link_in_force().is_some()
    }

    /// The open disputes.
    pub fn disputes(&self) -> &[Dispute] {
        self.history().map_or(&[], |history| &history.disputes)
    }

    /// See [`IamResource::close_disputes`].
    pub(crate) fn close_disputes(&mut self, setting: &Setting) {
        if let Some(copy) = &mut self.multi_region {
            close_disputes(&mut copy.history, |other| other == setting);
        }
    }

    /// The shared revision in the form of [`Edit::revision`].
    pub(crate) fn edit_revision(&self) -> u64 {
        let copy = self.multi_region.as_deref();
        copy.map_or(0, |copy| {
            first_counter(copy.epoch.generation()).saturating_add(copy.shared_revision)
        })
    }

    /// The settings and their history.
    pub fn version(&self) -> Version {
        let history = self.history().map(|history| History::clone(history));
        Version {
            settings: self.settings(),
            history: history.unwrap_or_else(|| History::starting_at(self.edit_revision())),
        }
    }
}
