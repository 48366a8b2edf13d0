//! Keeps a claimant from sending a key's materials to a region that has no copy of that key.
//!
//! A claim goes to every council member, and the receipt `MaterialsWanted` makes the claimant send its materials. The
//! claimant's record may predate the responder's copy, so the responder proves possession. The leaders exchange and
//! verify that proof beside the receipt, and it enters no log.

use super::AnyReceipt;
use super::receive_key::verified_possession;
use crate::State;
use crate::model::key::Key;
use crate::model::multi_region::{AcceptOutcome, Possession};
use crate::model::rows::PeerRegion;
use crate::multi_region::keys::outgoing::possession_of;
use crate::multi_region::keys::protection::is_account_partner;
use crate::multi_region::peer_crypto::{PossessionContext, Reseal};
use crate::state::copies::is_known_to_hold;
use crate::vocabulary::KeyOrigin;

impl AnyReceipt {
    /// Proves to `claimant` that this region has the key, if its receipt asks for materials.
    pub fn prove_possession<R: Reseal>(
        &self,
        state: &State,
        claimant: &PeerRegion,
        reseal: &R,
    ) -> Option<Box<Possession>> {
        let key = self.wanted_key(state)?;
        let region = state.region()?;
        let context = PossessionContext {
            holder: (&region.name, region.incarnation),
            verifier: (&claimant.name, claimant.incarnation),
            resolution: state.generation(),
        };

        // Every copy has the oldest material.
        let oldest = state.materials_of(key.name, 0).next()?;
        possession_of(state, region, key, &oldest.material_id, &context, reseal)
    }

    /// Whether this receipt from `peer` asks for materials, although that region is neither known nor proven to have a
    /// copy. Such a receipt must not be recorded.
    pub fn is_unproven_request<R: Reseal>(
        &self,
        state: &State,
        peer: &PeerRegion,
        possession: &Option<Box<Possession>>,
        reseal: &R,
    ) -> bool {
        let Some((key, region)) = self.wanted_key(state).zip(state.region()) else {
            return false;
        };

        // A replica from before the first import can prove nothing. It receives only commitments, never the bytes.
        if key.origin == KeyOrigin::External && key.owner().is_none() {
            return false;
        }

        let is_known = key
            .multi_region
            .as_deref()
            .is_some_and(|copy| is_known_to_hold(copy, &peer.name));

        // A partner's copy from before the first import can prove nothing. It receives only commitments, too.
        let is_partner = key.is_protected_import()
            && key.owner() == Some(&region.name)
            && is_account_partner(state, key, &peer.name);

        !is_known
            && !is_partner
            && verified_possession(state, region, peer, &key.name, possession, reseal).is_none()
    }

    /// This region's copy of the key whose materials the receipt asks for.
    fn wanted_key<'a>(&self, state: &'a State) -> Option<&'a Key> {
        match self {
            Self::Key(receipt) if matches!(receipt.outcome, AcceptOutcome::MaterialsWanted { .. }) => {
                state.key(&receipt.key).map(|key| &**key)
            }
            _ => None,
        }
    }
}
