//! If the last thing that a caller did to an imported material of a protected key was to delete it, or to import it with an
//! expiry, then no site uses it beyond that. This holds at once in each site that knows of the call, and in all sites
//! once they have converged, unless every copy that knew of it is gone.

use super::{AppliedEntry, Invariant};
use crate::simulation::harness::region::SimRegion;
use kms_domain::Command;
use kms_domain::model::key::{ImportTerm, KeyName};
use kms_domain::vocabulary::{Incarnation, MaterialId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default, Clone)]
pub(crate) struct EndedImportsStayEnded {
    last_calls: BTreeMap<(KeyName, MaterialId), Call>,
}

/// An acknowledged import or deletion.
#[derive(Debug, Clone)]
struct Call {
    term: ImportTerm,
    /// The incarnations of the sites whose copy of the key has learned of it.
    known_in: BTreeSet<Incarnation>,
}

impl Invariant for EndedImportsStayEnded {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        self.record_call(entry)?;

        let here = entry.here.region().incarnation;
        for ((name, _), call) in &mut self.last_calls {
            let Some(key) = entry.here.state.key(name) else {
                call.known_in.remove(&here);
                continue;
            };
            if key.import_terms().contains(&call.term) {
                call.known_in.insert(here);
            }
            if call.known_in.contains(&here) {
                check(entry.here, name, call)?;
            }
        }
        Ok(())
    }

    fn converged(&self, regions: &[SimRegion]) -> Result<(), String> {
        for ((name, _), call) in &self.last_calls {
            let knows = |region: &SimRegion| call.known_in.contains(&region.region().incarnation);
            if regions.iter().any(knows) {
                regions.iter().try_for_each(|region| check(region, name, call))?;
            }
        }
        Ok(())
    }
}

impl EndedImportsStayEnded {
    fn record_call(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        let (name, material_id, until) = match &entry.proposal.command {
            Command::ImportKeyMaterial(import) => {
                let until = import.expires.unwrap_or(ImportTerm::NO_EXPIRY);
                (import.key, Some(import.material.material_id), until)
            }
            Command::DeleteImportedKeyMaterial(delete) => {
                (delete.key, delete.material_id, ImportTerm::DELETED)
            }
            _ => return Ok(()),
        };
        let Some(material_id) = material_id.filter(|_| !entry.changes.is_empty()) else {
            return Ok(());
        };

        // A restored site can import into a key whose protection it has forgotten.
        self.last_calls.remove(&(name, material_id));
        let Some(key) = entry.here.state.key(&name).filter(|key| key.owner().is_some()) else {
            return Ok(());
        };

        let author = entry.here.region().incarnation;
        let is_its_term =
            |term: &&ImportTerm| (term.material_id, term.author, term.until) == (material_id, author, until);
        let term = key.import_terms().iter().find(is_its_term);
        let call = Call {
            term: term.ok_or("an import or a deletion left no term")?.clone(),
            known_in: BTreeSet::from([author]),
        };
        self.last_calls.insert((name, material_id), call);
        Ok(())
    }
}

fn check(region: &SimRegion, name: &KeyName, call: &Call) -> Result<(), String> {
    let row = region.state.material(name, &call.term.material_id);
    let held = row.filter(|row| row.wrapped.is_some());
    let expiry = held
        .and_then(|row| row.imported.as_ref())
        .map(|imported| imported.expires);

    match expiry.map(|expires| expires.unwrap_or(Timestamp(u64::MAX))) {
        Some(until) if until > call.term.until => Err(format!(
            "{} has material of {name} until {until:?} despite {call:?}; its terms are {:?}",
            region.name,
            region.state.key(name).map(|key| key.import_terms())
        )),
        _ => Ok(()),
    }
}
