//! Says whether a region works and whether it can vote, from another region's heartbeats to it.
//!
//! Status, the planner, the automatic steps and the admin API all ask [`Standing::of`], so they cannot disagree.

use kms_proto::admin::v1::PeerHealth;
use kms_proto::floor::is_below_floor;
use kms_proto::heartbeat::{DOWN_AFTER_MS, VALID_MS};

/// The result of one region's heartbeats to another.
#[derive(Clone, Copy, Debug, Eq, PartialEq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkState {
    /// The last heartbeat succeeded.
    Up,
    /// No heartbeat has completed since the node started.
    Unknown,
    /// The last heartbeat failed, but the peer responded recently. It has just stopped, or it responds with
    /// an identity or a log position that the sender rejects.
    Faulty,
    /// The peer responds, but with a feature level below the floor, so the two exchange only heartbeats.
    BelowFloor,
    /// The peer has stopped responding.
    Silent,
}

impl LinkState {
    pub(crate) fn of(peer: &PeerHealth) -> Self {
        match (peer.last_heard_ms, &peer.problem) {
            (None, _) => Self::Unknown,
            (Some(..VALID_MS), _) if peer.feature_level.is_some_and(is_below_floor) => Self::BelowFloor,
            (Some(..VALID_MS), None) => Self::Up,
            (Some(..DOWN_AFTER_MS), Some(_)) => Self::Faulty,
            (Some(_), _) => Self::Silent,
        }
    }
}

/// What a region can do, as one of its peers sees it. For a few seconds after a fault, it is neither running nor down.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Standing {
    /// Whether the paired incarnation answers heartbeats. That needs no disk, so it may still be down.
    pub is_running: bool,
    /// Whether the member has served no call for some seconds.
    pub is_down: bool,
    /// Why it cannot vote, if it cannot.
    pub no_vote: Option<NoVote>,
}

/// Why a region cannot vote.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum NoVote {
    /// It was declared lost, and has not returned.
    Lost,
    /// The last heartbeat to it failed.
    Unreachable,
    /// Its feature level is below the floor.
    TooOld,
    /// It has a new incarnation, and the council still lists the former one.
    NotReadmitted,
    /// Its disks hang or are full, so it cannot record a vote.
    CannotWrite,
}

impl Standing {
    /// Judges a region by a node's view of it.
    pub fn of(peer: &PeerHealth) -> Self {
        Self::with_link(peer, LinkState::of(peer))
    }

    /// Like [`Standing::of`], where another node of the same region has a newer heartbeat.
    pub(crate) fn with_link(peer: &PeerHealth, link: LinkState) -> Self {
        let no_vote = match link {
            _ if peer.lost => Some(NoVote::Lost),
            LinkState::BelowFloor => Some(NoVote::TooOld),
            LinkState::Unknown | LinkState::Faulty | LinkState::Silent => Some(NoVote::Unreachable),
            LinkState::Up if peer.awaits_readmission => Some(NoVote::NotReadmitted),
            LinkState::Up => peer.write_problem.as_ref().map(|_| NoVote::CannotWrite),
        };

        // A region that is too old needs an upgrade, and must never be declared lost instead.
        let is_down = match link {
            LinkState::Unknown | LinkState::BelowFloor => false,
            LinkState::Silent => true,
            LinkState::Up | LinkState::Faulty => peer.outage.is_some() || peer.awaits_readmission,
        };

        Self {
            is_running: matches!(link, LinkState::Up | LinkState::BelowFloor),
            is_down,
            no_vote,
        }
    }

    /// Whether the region is known to serve calls.
    pub const fn works(self) -> bool {
        self.is_running && !self.is_down
    }
}

impl NoVote {
    /// The words that follow the region's name in a message.
    pub const fn phrase(self) -> &'static str {
        match self {
            Self::Lost => "is lost",
            Self::Unreachable => "is unreachable",
            Self::TooOld => "needs an upgrade",
            Self::NotReadmitted => "has not been readmitted",
            Self::CannotWrite => "cannot write to its disks",
        }
    }
}
