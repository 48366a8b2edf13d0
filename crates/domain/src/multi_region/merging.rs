//! The rule for a region that returns: its removals apply, and its additions wait for review.
//!
//! Each setting is merged on its own. A returned value that cannot simply apply becomes a [`Dispute`] on the
//! row. Where that value may deny something, a call must be allowed with both values until someone decides.
//! `docs/concepts/revocations.md` states the guarantee.

pub(crate) mod iam;
pub(crate) mod keys;

use crate::State;
use crate::feature_level::PARCELS_LEVEL;
use crate::model::history::{Dispute, DisputeKind, Version};
use crate::model::kmip::KmipObject;
use crate::model::setting::{Setting, Value, differences};
use crate::rules::restrictions::restricts;
use crate::vocabulary::{AliasName, RegionName, Timestamp};
use std::cmp::Ordering;

/// Two versions of a row.
struct Merge<'a> {
    state: &'a State,
    /// The version of the region that manages the row now.
    held: &'a Version,
    /// The version that another region has returned.
    returned: &'a Version,
    /// That other region.
    region: &'a RegionName,
    /// Whether the managing region has changed this alias on another key, or has no room for it.
    is_alias_contested: &'a dyn Fn(&AliasName) -> bool,
}

/// The result for a setting that the returning region has changed.
enum Verdict {
    /// The returned value replaces the held one.
    Take,
    /// The held value stays.
    Keep,
    /// This stricter combination of both values replaces the held one.
    Combine(Value),
    /// The held value stays, and the returned one awaits a decision.
    Dispute(DisputeKind),
}

impl Merge<'_> {
    /// Returns the version that includes the edits of both. Merging the same version again changes nothing.
    fn run(&self) -> Version {
        let mut merged = self.held.clone();
        merged
            .history
            .disputes
            .retain(|dispute| !self.has_superseded(dispute));
        for dispute in &self.returned.history.disputes {
            if !self.held.history.knows(dispute.edit) {
                merged.history.disputes.push(dispute.clone());
            }
        }

        let mut untaken = Vec::new();
        for setting in differences(&self.held.settings, &self.returned.settings) {
            self.merge_setting(&mut merged, setting);
            if merged.settings.get(setting) == self.held.settings.get(setting) {
                untaken.push(setting);
            }
        }
        merged.history.learn(&self.returned.history, &untaken);

        // A dispute ends if the row has the returned value anyway.
        for dispute in std::mem::take(&mut merged.history.disputes) {
            if dispute.value.as_ref() == merged.settings.get(&dispute.setting) {
                merged.history.attribute(&dispute.setting, dispute.edit, false);
            } else {
                merged.history.disputes.push(dispute);
            }
        }
        merged
    }

    /// Whether the returning region knew the disputed value, and has edited the setting since.
    fn has_superseded(&self, dispute: &Dispute) -> bool {
        let history = &self.returned.history;
        let is_open = |other: &Dispute| other.setting == dispute.setting && other.edit == dispute.edit;
        let mut edits = history.last_edits_of(&dispute.setting);

        history.knows(dispute.edit)
            && !history.disputes.iter().any(is_open)
            && edits.any(|last| !self.held.history.knows(last.edit))
    }

    fn merge_setting(&self, merged: &mut Version, setting: &Setting) {
        let Some(edit) = self.returned.history.unknown_edit(setting, &self.held.history) else {
            return;
        };
        let value = self.returned.settings.get(setting);
        let dispute = |kind| Dispute {
            setting: setting.clone(),
            value: value.cloned(),
            region: self.region.clone(),
            edit,
            kind,
        };

        match self.verdict(setting) {
            Verdict::Keep => {}
            Verdict::Take => {
                merged.settings.remove(setting);
                merged
                    .settings
                    .extend(value.map(|value| (setting.clone(), value.clone())));
                merged.history.attribute(setting, edit, self.is_move(setting));
            }
            Verdict::Combine(combined) => {
                // The returning region has relaxed the setting, for example by recovering a destroyed object.
                if Some(&combined) != value && !self.have_both_changed(setting) {
                    merged.history.disputes.push(dispute(DisputeKind::Waiting));
                } else {
                    merged.history.attribute(setting, edit, false);
                }

                if merged.history.disputes.is_empty()
                    && let Some(recovered) = self.overruled_recovery(&combined)
                {
                    merged.history.disputes.push(Dispute {
                        value: Some(recovered),
                        ..dispute(DisputeKind::Waiting)
                    });
                }
                merged.settings.insert(setting.clone(), combined);
            }
            Verdict::Dispute(kind) => merged.history.disputes.push(dispute(kind)),
        }
    }

    /// Returns the `combined` state of a KMIP object as recovered, if one version may have undone its
    /// Destroy.
    ///
    /// A destroyed version can itself combine several edits, and does not show which was the Destroy. If the
    /// other version knows any of those edits, only an operator can decide.
    fn overruled_recovery(&self, combined: &Value) -> Option<Value> {
        let setting = &Setting::KmipState;
        let Value::KmipState(combined) = combined else {
            return None;
        };
        let is_destroyed = |version: &Version| match version.settings.get(setting) {
            Some(Value::KmipState(object)) => object.is_destroyed(),
            _ => false,
        };
        let (destroyed, kept) = match (is_destroyed(self.held), is_destroyed(self.returned)) {
            (true, false) => (self.held, self.returned),
            (false, true) => (self.returned, self.held),
            _ => return None,
        };

        let mut edits = destroyed.history.last_edits_of(setting);
        let may_be_recovered = self.state.has_level(PARCELS_LEVEL)
            && self.have_both_changed(setting)
            && edits.any(|last| kept.history.knows(last.edit));
        may_be_recovered.then(|| Value::KmipState(Box::new(combined.recovered(self.state.log_time()))))
    }

    /// Decides about a setting that the returning region has changed. A new kind of setting does not compile
    /// without a rule here.
    fn verdict(&self, setting: &Setting) -> Verdict {
        use DisputeKind::{Enforced, Replaced, Waiting};

        let held = self.held.settings.get(setting);
        let returned = self.returned.settings.get(setting);
        let have_both_changed = self.have_both_changed(setting);
        // Without a recorded edit, a missing setting may simply be one that the successor has added.
        let is_removal = returned.is_none() && (self.is_certain(setting) || !have_both_changed);

        match setting {
            // The returning region has also deleted the policy or group, so the held value denies every call.
            _ if !have_both_changed && self.state.refers_to_deleted(setting, held) => Verdict::Take,
            Setting::Policy | Setting::TrustPolicy | Setting::Boundary | Setting::KeySet => {
                Verdict::Dispute(Enforced)
            }
            Setting::InlinePolicy(_) | Setting::AttachedPolicy(_) | Setting::Group(_) => {
                if !is_removal || held.is_some_and(|value| restricts(self.state, setting, value)) {
                    Verdict::Dispute(Enforced)
                } else if self.returns_permissions() {
                    Verdict::Dispute(Replaced)
                } else {
                    Verdict::Take
                }
            }
            Setting::Device(..) | Setting::ClientId(_) if is_removal => Verdict::Take,
            Setting::Device(..) | Setting::ClientId(_) | Setting::Name | Setting::Status => {
                Verdict::Dispute(Waiting)
            }
            Setting::Tag(_) | Setting::Alias(_) if have_both_changed => Verdict::Dispute(Waiting),
            Setting::Tag(_) | Setting::Alias(_) if is_removal => Verdict::Take,
            Setting::Alias(alias) if (self.is_alias_contested)(alias) => Verdict::Dispute(Waiting),
            // The alias leaves its previous key, and would name no key at all while it waited.
            Setting::Alias(_) if self.is_move(setting) => Verdict::Take,
            Setting::Tag(_) | Setting::Alias(_) => Verdict::Dispute(Enforced),
            Setting::SessionDuration | Setting::KmipState => {
                stricter(held, returned).map_or(Verdict::Keep, Verdict::Combine)
            }
            Setting::Description | Setting::Thumbprints if have_both_changed => Verdict::Keep,
            Setting::Description | Setting::Thumbprints => Verdict::Take,
        }
    }

    fn have_both_changed(&self, setting: &Setting) -> bool {
        self.held
            .history
            .unknown_edit(setting, &self.returned.history)
            .is_some()
    }

    /// Whether the returned history has an edit of this very setting.
    fn is_certain(&self, setting: &Setting) -> bool {
        self.returned.history.last_edits_of(setting).next().is_some()
    }

    fn is_move(&self, alias: &Setting) -> bool {
        self.returned
            .history
            .last_edits_of(alias)
            .any(|last| last.moves_alias)
    }

    /// Whether the returning region has added or changed a policy or a group of this user, role or group.
    fn returns_permissions(&self) -> bool {
        self.returned.settings.iter().any(|(setting, value)| {
            matches!(
                setting,
                Setting::InlinePolicy(_) | Setting::AttachedPolicy(_) | Setting::Group(_)
            ) && self.held.settings.get(setting) != Some(value)
                && self
                    .returned
                    .history
                    .unknown_edit(setting, &self.held.history)
                    .is_some()
        })
    }
}

/// Whether `region` took no changes after the resolution with this number: it survived that failover, or that
/// resolution readmitted it after a restore. If the successor's copy is merely older, this region's replaces
/// it.
fn was_present_at(state: &State, region: &RegionName, number: u64) -> bool {
    let member = |number: u64| state.resolution(number)?.motion.member(region);
    let is_readmitted = member(number) != member(number.saturating_sub(1));
    let has_survived = state
        .resolution(number)
        .is_some_and(|resolution| !resolution.motion.lost.contains(region));
    number == state.generation() && (has_survived || is_readmitted)
}

fn stricter(held: Option<&Value>, returned: Option<&Value>) -> Option<Value> {
    match held.zip(returned)? {
        (Value::Seconds(held), Value::Seconds(returned)) => Some(Value::Seconds(*held.min(returned))),
        (Value::KmipState(held), Value::KmipState(returned)) => {
            Some(Value::KmipState(Box::new(later_state(held, returned))))
        }
        _ => None,
    }
}

/// The state that is further along the life cycle, with the earliest dates at which either side ended a use.
fn later_state(held: &KmipObject, returned: &KmipObject) -> KmipObject {
    let earliest =
        |date: fn(&KmipObject) -> Option<Timestamp>| date(held).into_iter().chain(date(returned)).min();
    let activation_date = match held.state.cmp(&returned.state) {
        Ordering::Less => returned.activation_date,
        Ordering::Equal => held.activation_date.max(returned.activation_date),
        Ordering::Greater => held.activation_date,
    };

    let is_new_compromise = held.compromise_date.is_none() && returned.compromise_date.is_some();
    let revocation = if is_new_compromise || held.revocation.is_none() {
        &returned.revocation
    } else {
        &held.revocation
    };

    KmipObject {
        state: held.state.max(returned.state),
        is_disabled: held.is_disabled || returned.is_disabled,
        activation_date,
        deactivation_date: earliest(|object| object.deactivation_date),
        compromise_date: earliest(|object| object.compromise_date),
        destroy_date: earliest(|object| object.destroy_date),
        revocation: revocation.clone(),
        ..held.clone()
    }
}
