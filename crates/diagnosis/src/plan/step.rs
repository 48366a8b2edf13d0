//! The steps of a plan. Their serialized form is part of the JSON of `kmsctl status` and `kmsctl recover`.

use serde::Serialize;

/// One step back to health.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Step {
    /// The cluster of the region; `None` if no node has named it.
    pub cluster: Option<String>,
    /// The region that the step recovers.
    pub region: String,
    /// The action.
    #[serde(flatten)]
    pub action: Action,
    /// The decision that a person must make first.
    pub decision: Option<Decision>,
    /// The step as a sentence.
    pub description: String,
}

/// The action of a step.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
#[serde(tag = "Action", rename_all = "snake_case", rename_all_fields = "PascalCase")]
pub enum Action {
    /// Opens the sealed nodes.
    Unseal,
    /// Restores the region from its best source.
    Restore {
        /// The node that becomes the first member.
        node_id: u64,
    },
    /// Creates a witness again. It has nothing to restore.
    CreateWitness,
    /// Makes a node a voter, in place of any earlier disk of its id.
    AddNode {
        /// The node.
        node_id: u64,
    },
    /// Applies the revocations that a restore has undone.
    ApplyRevocations,
    /// Lets the region and another one trust each other's present identities.
    Pair {
        /// The other region.
        with: String,
    },
    /// Forms the first council, without which no region can be readmitted.
    FormCouncil {
        /// The site that proposes this.
        by: String,
    },
    /// Gives the region's seat in the council to its new incarnation.
    Readmit {
        /// The site that proposes this.
        by: String,
    },
    /// Forms the council again, from restored regions.
    Refound {
        /// The members that take no part.
        without: Vec<String>,
    },
    /// Lifts the fence of a region that has no peers.
    Unfence,
    /// Declares regions lost.
    FailOver {
        /// The region, and every other member that is down.
        lost: Vec<String>,
        /// The successor.
        to: String,
    },
    /// Moves the region's keys and accounts back to it.
    FailBack {
        /// The site that manages them now.
        from: String,
    },
    /// Records lost audit trails, and tests decryption.
    Finish {
        /// Whether other sites must first recreate replicas that the restore lacked.
        has_replicas: bool,
    },
    /// Makes the changes again that a failover has rolled back.
    AdoptChanges,
    /// Chooses between the two values of each disputed setting.
    SettleDisputes,
    /// Waits for something that the regions do automatically.
    Wait,
    /// Something that no command can do.
    ByHand,
}

impl Action {
    /// Whether the step needs no other region.
    pub const fn concerns_nodes(&self) -> bool {
        matches!(
            self,
            Self::Unseal | Self::Restore { .. } | Self::CreateWitness | Self::AddNode { .. }
        )
    }
}

/// A question that only a person can answer.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Decision {
    /// Whether the old disks are gone for good. A disk that is not mounted looks like an empty one.
    DisksAreGone,
    /// Whether to act without a majority of the regions. That takes two operators.
    BreakGlass,
    /// Whether to apply revocations that may be half of a replacement, or that a restore was meant to undo.
    Revocations,
    /// Which values of the disputed settings to keep.
    Disputes,
    /// Whether to fail back, although that erases the material that was imported at the successor.
    ImportedMaterial,
    /// Whether to fail over from a site that refuses changes, although that stops the keys that work only there.
    StillServing,
}

impl Decision {
    /// The option of `kmsctl recover` that answers the question.
    pub const fn option(self) -> &'static str {
        match self {
            Self::DisksAreGone => "--disks-are-gone",
            Self::BreakGlass => "--break-glass",
            Self::Revocations => "--apply-revocations",
            Self::Disputes => "--keep-disputed",
            Self::ImportedMaterial => "--move-imported-material",
            Self::StillServing => "--although-it-answers",
        }
    }
}
