//! The imported material of protected keys.
//!
//! **The bytes** are imported at the key's primary. The owner never sends them. A successor sends those that it has to
//! the owner with every record, including the offer of the primary role, and erases them once the owner has taken it.
//!
//! **Imports and deletions** are [`ImportTerm`]s, which all copies merge. An import supersedes the terms that its site
//! knows, and the strictest of the others applies. A deletion or an earlier expiry therefore wins over an import that did
//! not know of it. The primary's record carries the terms, and a replica returns its own in its report. A
//! partner also gets them in a parcel, because a returning primary sends no report until it has followed its
//! successor.

use super::incoming::RecordView;
use super::protection::not_managed_here;
use super::reports::report_imports;
use super::shared_change::shared_change;
use crate::limits::IMPORT_TERMS_PER_KEY_MAX;
use crate::model::key::{ImportTerm, Key, KeyName, Material, WrappedMaterial};
use crate::model::multi_region::MaterialInRecord;
use crate::model::rows::Row;
use crate::multi_region::merging::keys::may_have_diverged;
use crate::rules::keys::{count_authz_change, key_after};
use crate::rules::materials::{erase_bytes, evict, import_of, material_after};
use crate::vocabulary::{Incarnation, KeyArn, MaterialId, RegionName, Timestamp};
use crate::{Changes, KmsError, State};
use std::cmp::Reverse;
use std::sync::Arc;

impl State {
    /// Checks that this site accepts imports into the key. For a protected key, only the primary does.
    ///
    /// # Errors
    /// If another site manages the key, or a failover or failback is in progress.
    pub fn check_imports_here(&self, key: &Key, arn: &KeyArn) -> Result<(), KmsError> {
        if key.is_protected_import() && !self.is_active_primary(key) {
            return Err(not_managed_here(key, arn.clone()));
        }
        Ok(())
    }
}

/// Records that this site has imported a material for use `until` a time, or has deleted it. Does nothing unless the key
/// is protected.
pub(crate) fn add_term(state: &State, key: &mut Key, material_id: MaterialId, until: Timestamp) {
    let Some(own) = state.region() else {
        return;
    };
    if !key.is_protected_import() {
        return;
    }

    let mut new = ImportTerm {
        material_id,
        author: own.incarnation,
        number: 1,
        until,
        is_superseded: false,
    };
    for term in &mut import_of(key).terms {
        if term.material_id != material_id {
            continue;
        }
        if term.author == new.author {
            new.number = term.number.saturating_add(1);
        }
        term.is_superseded |= until != ImportTerm::DELETED;
    }

    merge_terms(state, key, &[new]);
}

/// Gives a key that has just become protected a term for each of its materials.
pub(super) fn add_first_terms(state: &State, key: &mut Key) {
    for material in state.materials_of(key.name, 0) {
        let Some(imported) = &material.imported else {
            continue;
        };
        let until = match material.wrapped {
            Some(_) => imported.expires.unwrap_or(ImportTerm::NO_EXPIRY),
            None => ImportTerm::DELETED,
        };
        add_term(state, key, material.material_id, until);
    }
}

/// Writes a key whose bytes or terms have changed here, and queues what the other copies must learn of that.
pub(crate) fn put_changed_import(state: &State, changes: &mut Changes, mut key: Key) {
    let has_new_terms = state
        .key(&key.name)
        .is_some_and(|held| held.import_terms() != key.import_terms());

    // A primary that is lost or is handing over passes its terms on once it follows a record, or has the role again.
    if has_new_terms && state.has_role(&key) {
        shared_change(state, changes, key);
    } else {
        report_imports(state, changes, &mut key);
        changes.put(Row::Key(Arc::new(key)));
    }
}

/// Merges the terms of a record, and stores or erases bytes accordingly. The record's materials must have their rows.
pub(super) fn accept_imports(
    state: &State,
    changes: &mut Changes,
    key: &mut Key,
    shipped: &[MaterialInRecord<WrappedMaterial>],
    view: &RecordView<'_>,
) {
    let Some(import) = &view.record.import else {
        return;
    };
    if !key.is_protected_import() {
        return;
    }
    merge_terms(state, key, &import.terms);

    let handover = key.multi_region.as_ref().and_then(|copy| copy.handover.as_ref());
    let has_failed_back = handover.is_some_and(|offer| offer.epoch == view.record.stamp.epoch)
        && !view.is_of_lost_region(state);
    if !state.is_partner_copy(key) {
        for brought in shipped {
            store_bytes(state, changes, key, brought, view);
        }
    } else if has_failed_back {
        for material in materials_after(state, changes, key) {
            erase_bytes(changes, key, &material);
        }
    }

    apply_terms(state, changes, key);
    if let Some(held) = state.key(&key.name) {
        count_authz_change(held, key);
    }
}

/// Merges the terms in a replica's report or a partner's parcel. A replica that has never been the primary
/// can only have deleted material. A former primary may also have acknowledged another replica's deletion
/// during its handover.
pub(crate) fn accept_reported_terms(
    state: &State,
    changes: &mut Changes,
    (from, from_incarnation): (&RegionName, Incarnation),
    name: &KeyName,
    terms: &[ImportTerm],
) {
    let Some(held) = key_after(state, changes, name).filter(|key| key.is_protected_import()) else {
        return;
    };
    let was_primary = held
        .link()
        .is_some_and(|link| link.former_primaries.contains(from));
    let may_have_imported = held
        .multi_region
        .as_ref()
        .is_some_and(|copy| may_have_diverged(state, from, &copy.takeovers));
    let is_plausible_deletion = |term: &ImportTerm| {
        let is_passed_on = was_primary && !term.is_superseded;
        term.until == ImportTerm::DELETED && (term.author == from_incarnation || is_passed_on)
    };
    let mut accepted = terms.to_vec();
    accepted.retain(|term| may_have_imported || is_plausible_deletion(term));

    let mut key = Key::clone(&held);
    merge_terms(state, &mut key, &accepted);
    if key != *held {
        apply_terms(state, changes, &mut key);
        count_authz_change(&held, &mut key);
        put_changed_import(state, changes, key);
    }
}

/// Keeps each author's newest term for each material. The order of merges does not matter.
pub(super) fn merge_terms(state: &State, key: &mut Key, others: &[ImportTerm]) {
    let name = key.name;
    let subject = |term: &ImportTerm| (term.material_id, term.author.0);
    let terms = &mut import_of(key).terms;

    terms.extend_from_slice(others);
    terms.sort_by_key(|term| {
        (
            subject(term),
            Reverse((term.number, term.is_superseded)),
            term.until,
        )
    });
    terms.dedup_by_key(|term| subject(term));

    // The terms of a material that was deleted before it became current outlast its row, because a lost site may have
    // rotated to it. They are the first to go.
    if terms.len() > IMPORT_TERMS_PER_KEY_MAX {
        terms.retain(|term| state.material(&name, &term.material_id).is_some() || others.contains(term));
        terms.truncate(IMPORT_TERMS_PER_KEY_MAX);
    }
}

/// The time until which the key's terms allow a material to be used. `None` if it has none.
fn allowed_until(key: &Key, material_id: MaterialId) -> Option<Timestamp> {
    key.import_terms()
        .iter()
        .filter(|term| term.material_id == material_id && !term.is_superseded)
        .map(|term| term.until)
        .min()
}

/// Erases the bytes of deleted materials, and sets the expiry of the others. A pulse erases those that have expired.
pub(super) fn apply_terms(state: &State, changes: &mut Changes, key: &mut Key) {
    for material in materials_after(state, changes, key) {
        let Some(until) = allowed_until(key, material.material_id) else {
            continue;
        };
        if until == ImportTerm::DELETED {
            erase_bytes(changes, key, &material);
            continue;
        }

        let mut limited = Material::clone(&material);
        if let Some(imported) = &mut limited.imported {
            imported.expires = expiry(until);
        }
        if material.wrapped.is_some() && limited != *material {
            changes.put(Row::Material(Arc::new(limited)));
        }
    }
}

/// Stores the bytes that a successor has sent to the owner, unless they are here already, or were deleted or have expired.
fn store_bytes(
    state: &State,
    changes: &mut Changes,
    key: &mut Key,
    brought: &MaterialInRecord<WrappedMaterial>,
    view: &RecordView<'_>,
) {
    let id = brought.material_id;
    let (Some(bytes), Some(until)) = (&brought.imported, allowed_until(key, id)) else {
        return;
    };
    let Some(held) = material_after(state, changes, &key.name, &id) else {
        return;
    };
    if held.wrapped.is_some() || until <= state.log_time() {
        return;
    }

    let mut material = Material {
        wrapped: Some(bytes.clone()),
        revision: held.revision.saturating_add(1),
        ..Material::clone(&held)
    };
    if let Some(imported) = &mut material.imported {
        imported.expires = expiry(until);
        // A successor keeps the bytes, so they need not wait for a backup. A primary relies only on reports.
        if !state.has_role(key) {
            imported.imported_in.insert(view.from.clone());
        }
    }
    evict(changes, &material);
    changes.put(Row::Material(Arc::new(material)));

    import_of(key).absent.remove(&id);
    key.revisions.material = key.revisions.material.saturating_add(1);
}

fn expiry(until: Timestamp) -> Option<Timestamp> {
    (until != ImportTerm::NO_EXPIRY).then_some(until)
}

/// The materials that the key had before this command, as they will be once `changes` are written.
fn materials_after(state: &State, changes: &Changes, key: &Key) -> Vec<Arc<Material>> {
    state
        .materials_of(key.name, 0)
        .filter_map(|material| material_after(state, changes, &key.name, &material.material_id))
        .collect()
}
