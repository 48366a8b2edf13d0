//! What an action reports while it runs.

/// Receives the notices of one action.
pub(crate) type Notify<'a> = &'a mut dyn FnMut(Notice);

/// Progress, or a problem that does not stop an action.
#[derive(Debug)]
pub(crate) enum Notice {
    /// This many keys have no primary yet.
    FailingOver { keys: u64 },
    /// The progress of a failover could not be read this time.
    ProgressUnknown { problem: String },
    /// A failback waits for `region`, which lacks this many records, if that is known.
    CatchingUp { region: String, records: Option<u64> },
    /// A failback has moved this many keys so far.
    FailingBack { region: String, keys: u64 },
    /// The service has refused to settle one key's rolled-back changes. The action fails with its last
    /// refusal.
    ChangesNotSettled { problem: String },
    /// The service has refused to settle the disputes of one of several resources.
    DisputeNotSettled { arn: String, problem: String },
    /// A new node has received the seals of another.
    SealsCopied { from: u64, to: u64 },
    /// These nodes need a secret, which is read next.
    SealedNodes { region: String, node_ids: Vec<u64> },
    /// A node's own report on a call that moves data.
    Transferring { report: String },
    /// No member could read the audit trail of a node that is being removed.
    TrailNotCopied { node_id: u64, problems: String },
    /// The holder has the whole audit trail of a removed node.
    TrailKept { node_id: u64, holder_id: u64 },
    /// The holder may lack the last lines of that trail. Without a problem, it is still copying.
    TrailUnconfirmed {
        node_id: u64,
        holder_id: u64,
        problem: Option<String>,
    },
}
