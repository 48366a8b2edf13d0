//! Notices that a stand-in partner has declared this region lost by break-glass.
//!
//! This region adopts that resolution only when an operator settles the split brain. Until then it rejects the partner's
//! revocations, so it must not attract callers.

use kms_domain::State;
use kms_domain::model::council::Resolution;
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::RegionName;
use kms_proto::internal::replication::v1 as pb;

use super::council::chain_of;
use super::{Handle, Shared};

impl Handle {
    /// Returns the stand-in partner whose break-glass resolution has superseded this region's newest one. A settlement
    /// ends this, and so does breaking the glass here too, because both replace the newest resolution.
    pub fn superseded_by(&self, state: &State) -> Option<RegionName> {
        let newest = state.newest_resolution()?.digest;
        let mut peers = state.peers().map(|peer| &peer.name);
        peers
            .find(|peer| self.shared.partners.superseded(peer) == Some(newest))
            .cloned()
    }
}

/// Compares a partner's signed resolutions with this region's, unless neither side's have changed.
pub(super) async fn examine(
    shared: &Shared,
    peer: &PeerRegion,
    response: &pb::GreetResponse,
) -> Result<(), String> {
    let state = shared.region.state();
    let Some(newest) = state.newest_resolution() else {
        return Ok(());
    };
    if !state.is_council_member() {
        return Ok(());
    }

    let digests = Some((newest.digest, response.newest_digest.clone()));
    let is_compared = shared
        .partners
        .update(&peer.name, |partner| partner.compared == digests);
    if is_compared == Some(true) {
        return Ok(());
    }

    let held = state.resolution(response.newest_resolution);
    let is_on_own_chain = held.is_some_and(|held| response.newest_digest == held.digest);
    let is_superseded = if is_on_own_chain {
        false
    } else {
        let chain = chain_of(shared, &state, &peer.name).await?;
        supersedes(&state, &peer.name, &chain)
    };
    if is_superseded {
        tracing::warn!(partner = %peer.name, "the partner has broken the glass: /readyz/keys fails until a settlement");
    }

    shared.partners.update(&peer.name, |partner| {
        partner.compared = digests;
        partner.superseded = is_superseded.then_some(newest.digest);
    });
    Ok(())
}

/// Whether the partner's verified chain breaks the glass after it has left this region's. If this region has declared
/// the partner lost too, both sides stay ready.
fn supersedes(state: &State, partner: &RegionName, chain: &[Resolution]) -> bool {
    let is_held = |theirs: &&Resolution| {
        state
            .resolution(theirs.number)
            .is_some_and(|own| own.digest == theirs.digest)
    };
    let common = chain.iter().take_while(is_held).count();
    let mut own = (common as u64 + 1..).map_while(|number| state.resolution(number));
    let declares_loss = |theirs: &Resolution| {
        theirs.motion.is_break_glass()
            && theirs.votes.iter().any(|vote| vote.region == *partner)
            && state
                .region()
                .is_some_and(|own| theirs.motion.lost.contains(&own.name))
    };
    common > 0
        && chain[common..].iter().any(declares_loss)
        && !own.any(|own| own.motion.lost.contains(partner))
}
