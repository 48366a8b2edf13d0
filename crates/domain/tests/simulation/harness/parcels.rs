//! The work of the leaders of stand-in partners: they deliver parcels, leave them with other members, and collect them.

use super::model_crypto::{Ciphertext, ModelCrypto};
use super::world::World;
use crate::released_levels::PARCELS_LEVEL;
use kms_domain::Command;
use kms_domain::messages::{AnyShipment, add_to_parcel, parcel_commands, receive_record, ship_record};
use kms_domain::model::identity::Block;
use kms_domain::model::parcels::{
    AcceptParcel, ChangeKind, HeldParcel, QueueKeys, RecordParcels, ReleaseParcels, SetRecipients,
};
use kms_domain::model::peer_blocks::BlockTag;
use std::rc::Rc;
use std::sync::Arc;

/// The content of a parcel. The bytes of a [`HeldParcel`] are its index in [`World::parcels`].
pub(crate) struct Content {
    shipments: Vec<AnyShipment<Ciphertext>>,
    rest: AcceptParcel,
}

impl World {
    /// Makes all sites stand-in partners of each other.
    pub(crate) fn make_partners(&mut self) {
        self.parcels = Some(Vec::new());
    }

    /// Does one turn of the leader's work in `here`, if the sites are partners.
    pub(crate) fn exchange_parcels(&mut self, here: usize) {
        if !self.exchanges_parcels(here) {
            return self.record_levels(here);
        }

        let state = self.regions[here].state.clone();
        let peers = Vec::from_iter(state.sites().map(|site| site.name.clone()));
        let is_current = peers.len() == state.queued_partners().count()
            && peers.iter().all(|name| state.exchange(name).is_some());
        if !is_current {
            let (sites, partners) = (peers.clone(), peers.clone());
            self.propose_internally(here, Command::SetRecipients(SetRecipients { sites, partners }));
        }

        self.collect_parcels(here);
        for peer in &peers {
            self.send_parcel(here, self.index_of(peer));
        }
    }

    /// Starts the exchanges with the other sites that have parcels, from which `here` knows their level.
    fn record_levels(&mut self, here: usize) {
        let state = self.regions[here].state.clone();
        if !self.records_levels || !state.exchanges_parcels() {
            return;
        }

        let names = state.sites().map(|site| site.name.clone());
        let sites = Vec::from_iter(names.filter(|name| self.level(self.index_of(name)) >= PARCELS_LEVEL));
        if sites.iter().any(|name| state.exchange(name).is_none()) {
            let partners = Vec::new();
            self.propose_internally(here, Command::SetRecipients(SetRecipients { sites, partners }));
        }
    }

    /// Applies and releases what the reachable members hold for `here`.
    pub(crate) fn collect_parcels(&mut self, here: usize) {
        if !self.exchanges_parcels(here) {
            return;
        }

        let to = self.regions[here].name.clone();
        let holders = (0..self.regions.len()).filter(|holder| self.can_call(here, *holder));
        for holder in Vec::from_iter(holders) {
            for parcel in Vec::from_iter(self.regions[holder].state.held_parcels(&to).cloned()) {
                if !self.apply_parcel(here, &parcel) {
                    break;
                }

                let release = ReleaseParcels {
                    to: to.clone(),
                    from: parcel.from.clone(),
                    parcels: vec![parcel.through],
                };
                self.propose_internally(holder, Command::ReleaseParcels(release));
            }
        }
    }

    fn exchanges_parcels(&self, here: usize) -> bool {
        let region = &self.regions[here];
        self.parcels.is_some() && !region.region().is_witness && region.state.exchanges_parcels()
    }

    /// Whether both regions are connected, and each has pinned the other's present incarnation.
    fn can_call(&self, here: usize, there: usize) -> bool {
        let knows = |one: usize, other: usize| {
            let other = &self.regions[other];
            let pinned = self.regions[one].state.peer(&other.name);
            !other.cut_off && pinned.is_some_and(|peer| peer.incarnation == other.region().incarnation)
        };
        knows(here, there) && knows(there, here)
    }

    /// Delivers the queue for `there`, or else leaves its unshared part with a majority.
    fn send_parcel(&mut self, here: usize, there: usize) {
        let peer = self.regions[there].name.clone();
        let state = self.regions[here].state.clone();
        let exchange = state.exchange(&peer).unwrap();
        let incarnation = exchange.incarnation;

        let is_reachable = self.can_call(here, there);
        if is_reachable && !exchange.has_all_keys {
            let command = QueueKeys {
                peer: peer.clone(),
                incarnation,
                records: state.regional_records(None).collect(),
                is_last: true,
            };
            self.propose_internally(here, Command::QueueKeys(command));
        }

        let mut record = RecordParcels {
            peer,
            incarnation,
            through: 0,
            left_under: None,
        };
        if is_reachable
            && let Some(parcel) = self.pack(here, there, 0)
            && self.apply_parcel(there, &parcel)
        {
            record.through = parcel.through;
        } else if let Some(parcel) = self.pack(here, there, state.shared_through(exchange))
            && self.leave_with_majority(here, there, &parcel)
        {
            (record.through, record.left_under) = (parcel.through, Some(parcel.resolution));
        } else {
            return;
        }
        self.propose_internally(here, Command::RecordParcels(record));
    }

    fn leave_with_majority(&mut self, here: usize, there: usize, parcel: &HeldParcel) -> bool {
        let state = self.regions[here].state.clone();
        let mut stored = 0;
        for member in state.other_members() {
            let holder = self.index_of(&member.name);
            let command = Command::HoldParcel(Box::new(parcel.clone()));
            if holder != there && self.can_call(here, holder) && self.propose_internally(holder, command) {
                stored += 1;
            }
        }
        state.is_majority_with(stored)
    }

    /// Packs the changes for `there` that follow `after`. `None` if there are none.
    fn pack(&mut self, here: usize, there: usize, after: u64) -> Option<HeldParcel> {
        let (state, own) = (&self.regions[here].state, self.regions[here].region());
        let peer = state.peer(&self.regions[there].name)?;
        state.queued_changes(&peer.name, after).next()?;

        let mut shipments = Vec::new();
        let mut rest = AcceptParcel::new(own.name.clone(), own.incarnation, after);
        for change in state.queued_changes(&peer.name, after) {
            if change.kind == ChangeKind::Shipped {
                shipments.extend(ship_record(state, peer, &change.record, &ModelCrypto).unwrap());
            }
            add_to_parcel(state, &mut rest, change, tag_of);
        }

        let parcel = HeldParcel {
            to: peer.name.clone(),
            from: own.name.clone(),
            through: rest.through,
            after,
            to_incarnation: peer.incarnation,
            from_incarnation: own.incarnation,
            resolution: state.newest_resolution_number(),
            bytes: Arc::from(self.parcels.as_ref()?.len().to_be_bytes()),
        };
        self.parcels.as_mut()?.push(Rc::new(Content { shipments, rest }));
        Some(parcel)
    }

    /// Returns whether `here` is done with the parcel.
    fn apply_parcel(&mut self, here: usize, parcel: &HeldParcel) -> bool {
        let state = &self.regions[here].state;
        if !state.exchanges_parcels() || parcel.resolution > state.newest_resolution_number() {
            return false;
        }
        let Some(peer) = state.site(&parcel.from).cloned() else {
            return true;
        };

        let index = usize::from_be_bytes(parcel.bytes[..].try_into().unwrap());
        let content = Rc::clone(&self.parcels.as_ref().unwrap()[index]);
        for shipment in &content.shipments {
            if let Ok(command) = receive_record(&self.regions[here].state, &peer, shipment, &ModelCrypto) {
                self.propose_internally(here, command);
            }
        }

        let commands = parcel_commands(&self.regions[here].state, content.rest.clone());
        commands
            .into_iter()
            .all(|command| self.propose_internally(here, command))
    }

    /// Applies a command that has no caller, and returns whether it was accepted.
    fn propose_internally(&mut self, here: usize, command: Command) -> bool {
        let proposal = self.proposal(here, command);
        self.apply(here, &proposal).result.is_ok()
    }
}

/// A tag that differs between the blocks of one identity.
fn tag_of(block: &Block) -> BlockTag {
    let mut tag = BlockTag::default();
    tag[..8].copy_from_slice(&block.since.0.to_be_bytes());
    tag
}
