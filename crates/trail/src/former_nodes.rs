//! The verifier's facts about nodes that have left a region. They separate a trail that was lost with its
//! disk from one that was tampered with.

use crate::changes::node_of;
use crate::verify::TrailId;
use crate::{CALL, Digest, Event, Note, writer_id};
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};

/// The `eventSource` of operators' calls.
pub const ADMIN_SOURCE: &str = "admin.concord-kms";

/// Why lines are missing at the end of a trail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Absence {
    /// The lines should be there.
    Unexplained,
    /// The node has left the region, and the lines were never copied.
    Lost,
    /// The lines were lost with a node that has left the region, and an operator has acknowledged the loss.
    Acknowledged,
    /// The node has left the region, and the copy's retention has ended.
    Expired,
}

#[derive(Default)]
pub(crate) struct FormerNodes {
    /// The present members of a region. Only an online check knows them.
    pub(crate) members: BTreeMap<String, BTreeSet<u64>>,
    /// The last line of each trail that was copied to another node.
    pub(crate) copied: BTreeMap<TrailId, u64>,
    /// The members before a restore.
    pub(crate) restored: BTreeSet<TrailId>,
    /// Each node on which a region was restored, with the key that the region had before.
    former_keys: BTreeMap<TrailId, String>,
    removed: BTreeSet<TrailId>,
    acknowledged: BTreeSet<TrailId>,
    expired: BTreeSet<TrailId>,
}

impl FormerNodes {
    /// Records a successful RemoveNode call.
    pub(crate) fn read_call(&mut self, event: &Event<'_>) {
        let is_removal = event.event_name == "RemoveNode" && event.event_source == ADMIN_SOURCE;
        if !is_removal || event.event_type != CALL || event.error_code.is_some() {
            return;
        }
        let number = |json: Option<&RawValue>, name: &str| {
            serde_json::from_str::<serde_json::Value>(json?.get()).ok()?[name].as_u64()
        };
        let generation = number(event.response_elements.as_deref(), "generation");
        let generation = generation.and_then(|number| u32::try_from(number).ok());
        if let Some(node) = number(event.request_parameters.as_deref(), "nodeId") {
            let writer = writer_id(node, generation.unwrap_or(0));
            self.removed.insert((event.aws_region.to_string(), writer));
        }
    }

    /// Applies a note that a trusted signature covers. An unsigned one could excuse any forgery.
    pub(crate) fn read_signed(&mut self, (region, trail): &TrailId, note: Note) {
        let place = |node| (region.clone(), node);
        match note {
            Note::RegionRestored {
                former_nodes,
                former_key,
                ..
            } => {
                let key = Digest(former_key.0).to_string();
                self.former_keys.insert(place(node_of(*trail)), key);
                self.restored.extend(former_nodes.into_iter().map(place));
            }
            Note::LossAcknowledged { node, .. } => drop(self.acknowledged.insert(place(node))),
            Note::CopyExpired { node } => drop(self.expired.insert(place(node))),
            _ => {}
        }
    }

    /// Whether `key` is a valid signing key for `trail` because the region had it before a restore that
    /// followed the trail's node. The restored node has a higher id than all nodes before it.
    pub(crate) fn had_key(&self, (region, trail): &TrailId, key: &str) -> bool {
        let mut restores = self.former_keys.iter();
        restores.any(|((of, node), former)| of == region && *node > node_of(*trail) && former == key)
    }

    /// Explains why a trail ends at line `last`, which is 0 if it is absent.
    pub(crate) fn absence(&self, trail: &TrailId, last: u64) -> Absence {
        let node = (trail.0.clone(), node_of(trail.1));
        let has_left = match self.members.get(&node.0) {
            Some(members) => !members.contains(&node.1),
            None => {
                self.removed.contains(&node)
                    || self.restored.contains(&node)
                    || self.acknowledged.contains(&node)
                    || self.expired.contains(&node)
            }
        };
        if !has_left {
            Absence::Unexplained
        } else if self.expired.contains(&node) {
            Absence::Expired
        } else if self.copied.get(trail).is_some_and(|copied| *copied > last) {
            Absence::Unexplained
        } else if self.acknowledged.contains(&node) {
            Absence::Acknowledged
        } else {
            Absence::Lost
        }
    }
}
