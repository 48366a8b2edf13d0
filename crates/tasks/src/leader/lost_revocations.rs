//! Applies the lost revocations that were accepted before the region could apply them, for example because their
//! subject had yet to arrive from a peer. The region stays fenced until then.

use super::{Leader, propose};
use kms_domain::model::command::SettleLostRevocation;
use kms_domain::{Command, Guard};

pub(super) async fn apply_accepted(leader: &Leader) {
    let view = leader.raft.view();
    let accepted: Vec<u64> = view.state.accepted_revocations().map(|row| row.id).collect();

    for id in accepted {
        // An earlier item may have cleared the way for this one.
        let view = leader.raft.view();
        let row = view.state.lost_revocation(id);
        if row.is_some_and(|row| row.revocation.obstacle(&view.state).is_none()) {
            let command = Command::SettleLostRevocation(SettleLostRevocation { id, applies: true });
            propose(leader, Guard::default(), command).await;
        }
    }
}
