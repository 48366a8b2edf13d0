//! Describes openraft's errors for operators. Their own texts contain the `Debug` output of internal types.

use std::error::Error;

use openraft::errors::{
    ChangeMembershipError, ClientWriteError, Fatal, ForwardReason, ForwardToLeader, LinearizableReadError,
    RaftError,
};

use crate::type_config::{NodeId, TypeConfig};

const NO_MAJORITY: &str = "the leader cannot reach a majority of the voters";

/// Describes why a proposal or a membership change failed.
pub(crate) fn write_error(error: &ClientWriteError<TypeConfig>) -> String {
    match error {
        ClientWriteError::ForwardToLeader(forward) => refusal(forward),
        ClientWriteError::LogEntryDiscarded(forward) => format!(
            "this node lost leadership during the change ({})",
            known_leader(forward.leader_id)
        ),
        ClientWriteError::PreconditionFailed(_) => "the membership has changed meanwhile".to_owned(),
        ClientWriteError::ChangeMembershipError(error) => match error {
            ChangeMembershipError::InProgress(_) => "another membership change is in progress".to_owned(),
            ChangeMembershipError::UncommittedLeaderLog(_) => {
                "the new leader has not committed an entry yet".to_owned()
            }
            ChangeMembershipError::EmptyMembership(_) => "the last voter cannot be removed".to_owned(),
            ChangeMembershipError::LearnerNotFound(missing) => {
                format!("node {} is not a member", missing.node_id)
            }
            _ => "the membership cannot change this way in one step".to_owned(),
        },
    }
}

/// Describes why the leader could not confirm a read.
pub(crate) fn read_error(error: &RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> String {
    match error {
        RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => refusal(forward),
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => NO_MAJORITY.to_owned(),
        RaftError::Fatal(error) => fatal(error),
    }
}

/// Describes why the Raft core has stopped.
pub(crate) fn fatal(error: &Fatal<TypeConfig>) -> String {
    match error {
        Fatal::StorageError(error) => {
            let cause = error.source().unwrap_or(error).to_string();
            // openraft puts the name of the cause's type before its text.
            cause.replace(&format!("{}: ", std::any::type_name::<std::io::Error>()), "")
        }
        Fatal::Panicked => "the Raft core failed with an internal error; see the node's log".to_owned(),
        Fatal::Stopped => "the node is shutting down".to_owned(),
    }
}

pub(crate) fn not_leader(leader: Option<NodeId>) -> String {
    format!("this node is not the leader ({})", known_leader(leader))
}

fn refusal(forward: &ForwardToLeader<TypeConfig>) -> String {
    match forward.reason {
        ForwardReason::NotLeader => not_leader(forward.leader_id),
        ForwardReason::LeadershipTransfer => "leadership is being transferred".to_owned(),
        ForwardReason::LeaseExpired => NO_MAJORITY.to_owned(),
    }
}

fn known_leader(leader: Option<NodeId>) -> String {
    match leader {
        Some(leader) => format!("node {leader} leads"),
        None => "no leader is known".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::StorageError;
    use openraft::errors::QuorumNotEnough;
    use openraft::type_config::TypeConfigExt;

    #[test]
    fn failed_reads_are_described_without_internal_types() {
        let no_quorum = QuorumNotEnough {
            cluster: String::new(),
            got: [1].into(),
        };
        let storage = StorageError::read_log_at_index(
            7,
            TypeConfig::err_from_error(&std::io::Error::other("the disk failed")),
        );
        for (error, expected) in [
            (RaftError::APIError(no_quorum.into()), NO_MAJORITY),
            (
                RaftError::APIError(ForwardToLeader::empty().into()),
                "this node is not the leader (no leader is known)",
            ),
            (RaftError::Fatal(storage.into()), "the disk failed"),
        ] {
            assert_eq!(read_error(&error), expected);
        }
    }
}
