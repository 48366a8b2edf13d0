//! A compromised region. It has its own keys and every message that it has observed, and forges messages
//! freely. It may damage its own state, but must not be able to change anything that another region owns.

use super::model_crypto::{Ciphertext, ModelCrypto, commit, sign, wrap};
use super::world::World;
use kms_domain::Command;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::multi_region::{
    AcceptOutcome, HandoverProof, MaterialInRecord, Receipt, Role, Shipment, ShipmentBody,
};
use kms_domain::multi_region::{MaterialBinding, Reseal, shared_record};
use kms_domain::vocabulary::{Epoch, KeySpec};
use std::sync::Arc;

impl World {
    /// Runs one random attack by the region `attacker`.
    pub(crate) fn attack(&mut self, attacker: usize) {
        let victim = self.prng.below(self.regions.len());
        if victim == attacker {
            return;
        }
        match self.prng.below(6) {
            0 => self.replay(),
            1 => self.forge_receipt(attacker, victim),
            2 => self.forge_import_report(attacker, victim),
            3 => self.push_identity(attacker, victim),
            _ => self.push_record(attacker, victim),
        }
    }

    /// Resends a recorded message.
    fn replay(&mut self) {
        let recorded = self.network.recorded.clone();
        if let Some(message) = self.prng.pick(&recorded) {
            self.network.send(message.clone());
        }
    }

    /// Sends the victim a forged record of a key that the attacker does not own, and asserts that the victim
    /// does not accept it.
    fn push_record(&mut self, attacker: usize, victim: usize) {
        let Some(key) = self.foreign_key(attacker, victim) else {
            return;
        };
        let shipment = self.forged_shipment(attacker, victim, &key);
        if self.regions[victim]
            .state
            .peer(&self.regions[attacker].name)
            .is_none()
        {
            return;
        }
        let outcome = self.offer(attacker, victim, &shipment);
        self.trace_step(|| format!("attack by {attacker} on {victim}: {outcome:?}"));
        let taken = matches!(
            outcome,
            AcceptOutcome::Adopted { .. } | AcceptOutcome::HandoverDeclined { .. }
        );
        assert!(
            !taken,
            "seed {}: a forged record was accepted: {outcome:?}",
            self.seed
        );
        self.event_counts.count("a forged record was refused");
    }

    /// Passes a shipment from the attacker directly to the victim, and returns the victim's response.
    pub(crate) fn offer(
        &mut self,
        attacker: usize,
        victim: usize,
        shipment: &Shipment<Ciphertext>,
    ) -> AcceptOutcome {
        let state = self.regions[victim].state.clone();
        let peer = state.peer(&self.regions[attacker].name).unwrap();
        match kms_domain::messages::receive(&state, peer, shipment, &ModelCrypto) {
            Err(outcome) => outcome,
            Ok(wrapped) => {
                let proposal = self.proposal(victim, Command::AcceptShipment(Box::new(wrapped)));
                match self.apply(victim, &proposal).result {
                    Ok(kms_domain::Reply::RecordAccepted(outcome)) => outcome,
                    other => panic!("seed {}: {other:?}", self.seed),
                }
            }
        }
    }

    /// Picks one of the victim's keys for which the attacker has no legitimate claim to the primary role.
    fn foreign_key(&mut self, attacker: usize, victim: usize) -> Option<Arc<Key>> {
        let name = self.regions[attacker].name.clone();
        let state = &self.regions[victim].state;
        let keys: Vec<Arc<Key>> = state
            .keys()
            // A restored copy from before its first import cannot verify a sender. It believes a partner, and any
            // peer while its site is fenced.
            .filter(|key| {
                let is_restored = key.multi_region.iter().any(|copy| copy.unconfirmed);
                let partners = state.partners_of(key.name.account);
                let is_believed =
                    partners.is_some_and(|partners| partners.contains(&name)) || state.check_fence().is_err();
                !(is_restored && is_believed && key.is_protected_import() && key.current_material.is_none())
            })
            .filter(|key| {
                key.multi_region
                    .as_deref()
                    .is_some_and(|m| m.epoch.region != name && !self.was_handed(&key.name, attacker))
            })
            .cloned()
            .collect();
        self.prng.pick(&keys).cloned()
    }

    /// Whether any copy records a genuine handover to `region`, which may then really be the primary.
    fn was_handed(&self, key: &KeyName, region: usize) -> bool {
        let name = &self.regions[region].name;
        self.regions.iter().any(|holder| {
            let copy = holder.state.key(key).and_then(|k| k.multi_region.as_deref());
            copy.is_some_and(|m| m.epoch.region == *name || m.proofs.iter().any(|p| p.to.region == *name))
        })
    }

    fn forged_shipment(&mut self, attacker: usize, victim: usize, key: &Key) -> Shipment<Ciphertext> {
        let from = self.regions[attacker].region().clone();
        let to = self.regions[victim].name.clone();
        let copy = key.multi_region.clone().unwrap();
        let mut record = shared_record(&self.regions[victim].state, key).unwrap();
        let steps = [1, 2, 1_000][self.prng.below(3)];
        let next = Epoch {
            counter: copy.epoch.counter.saturating_add(steps),
            region: from.name.clone(),
            incarnation: from.incarnation,
        };
        let mut proofs: Vec<HandoverProof> = Vec::new();
        match self.prng.below(5) {
            // Cases 0 to 2 claim an epoch for the attacker: without a proof, with a self-signed proof, or
            // with the signature from another key's proof.
            0 => record.stamp.epoch = next.clone(),
            1 => {
                record.stamp.epoch = next.clone();
                proofs = vec![sign(&from.signing_public, &key.name, &copy.epoch, &next)];
            }
            2 => {
                record.stamp.epoch = next.clone();
                let mut proof = sign(&from.signing_public, &key.name, &copy.epoch, &next);
                proof.signature = self.stolen_signature(key);
                proofs = vec![proof];
            }
            // Impersonates the real primary.
            3 => record.stamp.shared_revision = record.stamp.shared_revision.saturating_add(5),
            // Downgrades the key spec.
            _ => {
                record.stamp.shared_revision = record.stamp.shared_revision.saturating_add(5);
                record.spec = KeySpec::Hmac224;
            }
        }
        record.replicas.remove(&from.name);
        record.replicas.insert(to.clone(), copy.incarnation);
        record.handover = None;
        let materials = self.forged_material(attacker, victim, key, &record.stamp);
        Shipment {
            from: from.name,
            from_incarnation: from.incarnation,
            to,
            key: key.name,
            body: ShipmentBody::Record {
                record: Box::new(record),
                replica_incarnation: copy.incarnation,
                materials,
                complete: true,
                known_materials: Vec::new(),
                possession: None,
                creation: None,
                proofs,
            },
        }
    }

    /// Returns a genuine signature from the handover of another key, or zeros if there is none.
    fn stolen_signature(&self, key: &Key) -> Arc<[u8]> {
        self.regions
            .iter()
            .flat_map(|region| region.state.keys())
            .filter(|other| other.name != key.name)
            .filter_map(|other| other.multi_region.as_deref())
            .flat_map(|copy| copy.proofs.iter())
            .map(|proof| proof.signature.clone())
            .next()
            .unwrap_or_else(|| Arc::from([0; 64]))
    }

    /// Forges different bytes under the id of the key's current material.
    fn forged_material(
        &mut self,
        attacker: usize,
        victim: usize,
        key: &Key,
        stamp: &kms_domain::model::multi_region::RecordStamp,
    ) -> Vec<MaterialInRecord<Ciphertext>> {
        let state = &self.regions[victim].state;
        let Some(current) = key
            .current_material
            .and_then(|id| state.material(&key.name, &id).cloned())
        else {
            return Vec::new();
        };
        let here = self.regions[attacker].region().clone();
        let peer = self.regions[victim].pinned_form();
        let binding = MaterialBinding {
            key: key.name,
            material_id: current.material_id,
            spec: key.spec,
            origin: key.origin,
            epoch: stamp.epoch.clone(),
            shared_revision: stamp.shared_revision,
        };
        let mut forged = (*current).clone();
        let secret = self.prng.bytes::<32>();
        match &mut forged.imported {
            Some(imported) => imported.commitment = wrap(&here, &commit(&secret)),
            None => forged.wrapped = Some(wrap(&here, &secret)),
        }
        let material = ModelCrypto.seal(&here, &peer, &binding, &forged).unwrap();
        vec![MaterialInRecord {
            material_id: current.material_id,
            rotation_date: None,
            rotation_kind: None,
            material,
            imported: None,
        }]
    }

    /// Sends an import report that names another region's replica, and asserts that it changes nothing.
    fn forge_import_report(&mut self, attacker: usize, victim: usize) {
        let from = self.regions[attacker].region().clone();
        let keys: Vec<Arc<Key>> = self.regions[victim].state.keys().cloned().collect();
        let Some(key) = self.prng.pick(&keys).cloned() else {
            return;
        };
        let others = key.multi_region.iter().flat_map(|copy| copy.replicas.iter());
        let Some(incarnation) = others
            .filter(|(region, _)| **region != from.name)
            .map(|(_, replica)| replica.incarnation)
            .next()
        else {
            return;
        };
        let materials = self.regions[victim].state.materials_of(key.name, 0);
        let report = Shipment {
            from: from.name,
            from_incarnation: from.incarnation,
            to: self.regions[victim].name.clone(),
            key: key.name,
            body: ShipmentBody::MaterialsImported {
                incarnation,
                revision: u64::MAX,
                materials: materials.map(|m| m.material_id).collect(),
                terms: Vec::new(),
            },
        };
        let proposal = self.proposal(victim, Command::AcceptShipment(Box::new(report)));
        let applied = self.apply(victim, &proposal);
        assert!(
            applied.changes.is_empty(),
            "seed {}: a forged import report changed rows: {:?}",
            self.seed,
            applied.changes
        );
    }

    /// Sends a receipt that names another region's replica, and asserts that it changes nothing.
    fn forge_receipt(&mut self, attacker: usize, victim: usize) {
        let name = self.regions[attacker].name.clone();
        let keys: Vec<Arc<Key>> = self.regions[victim].state.keys().cloned().collect();
        let Some(key) = self.prng.pick(&keys).cloned() else {
            return;
        };
        let Some(copy) = key.multi_region.as_deref().filter(|m| m.role == Role::Primary) else {
            return;
        };
        let target = copy.handover.as_ref().map(|h| h.target.clone());
        if target.as_ref() == Some(&name) {
            return;
        }
        // The attacker signs as itself, but names the incarnation of another region's replica.
        let Some(incarnation) = copy
            .replicas
            .iter()
            .find(|(region, _)| **region != name)
            .map(|(_, replica)| replica.incarnation)
        else {
            return;
        };
        // Unknown incarnations all have the same value, so this would be a legitimate receipt for the
        // attacker's own replica.
        if copy
            .replicas
            .get(&name)
            .is_some_and(|own| own.incarnation == incarnation)
        {
            return;
        }
        let materials_held = self.regions[victim]
            .state
            .materials_of(key.name, 0)
            .map(|m| m.material_id)
            .collect();
        let outcome = match self.prng.below(3) {
            0 => AcceptOutcome::Gone { incarnation },
            1 => AcceptOutcome::HandoverDeclined {
                epoch_counter: copy.epoch.counter.saturating_add(1),
                reason: "a lie".into(),
            },
            _ => AcceptOutcome::Adopted { stamp: copy.stamp() },
        };
        let receipt = Receipt {
            from: name,
            key: key.name,
            stamp: Some(copy.stamp()),
            incarnation,
            returned: None,
            cancelled: Vec::new(),
            rejoined: None,
            materials_held,
            complete: true,
            outcome,
        };
        let proposal = self.proposal(victim, Command::NoteReceipt(Box::new(receipt)));
        let applied = self.apply(victim, &proposal);
        assert!(
            applied.changes.is_empty(),
            "seed {}: a receipt for another region's replica changed rows: {:?}",
            self.seed,
            applied.changes
        );
    }
}
