//! Architecture invariant 9: when rotated material becomes what encrypts, every replica of the primary's set at that
//! moment, Creating ones included, holds it in truth, not only by the primary's book. Where some are excluded, one other does.

use super::{Invariant, Seen, copy_in, glass_is_broken, has_ended, key_changes};
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::RegionName;

#[derive(Clone)]
pub(crate) struct RotatedMaterialIsHeld;

impl Invariant for RotatedMaterialIsHeld {
    fn observe(&mut self, seen: &Seen<'_>) -> Result<(), String> {
        for (before, after) in key_changes(seen) {
            let Some((key, copy)) = after.and_then(|k| Some((k, k.multi_region.as_ref()?))) else {
                continue;
            };
            let Some(current) = key.current_material else {
                continue;
            };
            if seen.here.state.material(&key.name, &current).is_none() {
                return Err(format!(
                    "{} encrypts {} under material it lacks",
                    seen.here.name, key.name.key_id
                ));
            }
            let became_current = before.is_some_and(|b| b.current_material != key.current_material);
            if !became_current || copy.role == Role::Replica || glass_is_broken(seen.regions) {
                continue;
            }
            let is_there = |name: &RegionName| {
                let there = seen.regions.iter().find(|there| there.name == *name);
                there.is_some_and(|there| {
                    there.restored
                        || there.state.material(&key.name, &current).is_some()
                        || !there.has_multi_region(&key.name)
                })
            };
            if copy.replicas.values().any(|replica| replica.excluded) && !copy.replicas.keys().any(is_there) {
                return Err(format!(
                    "{} encrypts {} under material that no other region holds",
                    seen.here.name, key.name.key_id
                ));
            }
            for (name, replica) in &copy.replicas {
                let counts = |name: &RegionName| !seen.here.state.is_away(name) && !replica.excluded;
                let Some(there) = seen
                    .regions
                    .iter()
                    .find(|r| r.name == *name && !r.restored && counts(name))
                else {
                    continue;
                };
                let lives = copy_in(there, &key.name).is_some_and(|c| c.incarnation == replica.incarnation);
                let holds = lives && there.state.material(&key.name, &current).is_some();
                if !holds && !has_ended(there, &key.name, replica.incarnation) {
                    return Err(format!(
                        "{} encrypts {} under material that {name} does not hold",
                        seen.here.name, key.name.key_id
                    ));
                }
            }
        }
        Ok(())
    }
}
