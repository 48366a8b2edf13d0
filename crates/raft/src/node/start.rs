//! Starts a node: loads the state from disk, then starts the Raft core and the background tasks.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures_util::future::BoxFuture;
use kms_storage::{
    DataFolder, DiskMonitor, ImageOptions, LogStore, ProgressLog, SnapshotOptions, SnapshotStore,
};
use openraft::errors::RaftError;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::availability::{ReadMonitor, probe_reads};
use super::confirm::Confirmations;
use super::fitness::{probe_members, resign_when_unfit};
use super::floor::raise_to_floor;
use super::links::Links;
use super::observe::observe;
use super::propose::ProposalBatcher;
use super::read_queue::ReadQueue;
use super::root_key::RootKeyIds;
use super::snapshot_now::{limit_log_size, snapshot_when_quiet};
use super::snapshot_repair::repair_snapshots;
use super::{Clock, Core, Inner, Node, boot_count, change, introduction, levels, read};
use crate::describe;
use crate::error::StartError;
use crate::log_store::RaftLog;
use crate::network::{
    Admission, CallerVerifier, Dial, ExpectedEntries, LocalNode, NetworkFactory, Peers, SnapshotInbox,
    VoteStream,
};
use crate::settings::RaftSettings;
use crate::state_machine::{
    EFFECTS_WAITING_MAX, EffectSender, EmittedEffect, EventRecorder, ImageFeed, StateMachine, View, blocking,
    recover,
};

/// A node logs its progress while more entries than this wait to be applied.
const QUIET_BACKLOG_ENTRIES_MAX: u64 = 10_000;

/// What a node needs to start.
pub struct NodeOptions {
    /// The open data folder of this node.
    pub disk: Arc<DataFolder>,
    /// The other disks that the node needs in order to serve, such as that of its audit trail.
    pub other_disks: Vec<Arc<DiskMonitor>>,
    /// Creates connections to peers.
    pub dial: Arc<dyn Dial>,
    /// Timeouts and limits.
    pub settings: RaftSettings,
    /// Limits of snapshot files.
    pub snapshots: SnapshotOptions,
    /// Limits of the image of the applied state.
    pub image: ImageOptions,
    /// The id of the node's root key. Not secret. Only nodes with the same root key can be bootstrapped
    /// together or added.
    pub root_key_id: [u8; 16],
    /// The wall clock, for [`Node::clocks`] on this node and on its peers.
    pub clock: Clock,
    /// Receives the automatic key events of applied entries, including those replayed at startup.
    pub recorder: Arc<dyn EventRecorder>,
    /// The highest feature level that this binary supports: [`kms_encoding::FEATURE_LEVEL`], except in tests.
    pub feature_level: u32,
    /// The URL at which other regions reach this node, for [`Node::advertised_endpoints`] on every member.
    pub advertise: String,
}

/// A started node and its stream of effects.
pub struct Started {
    /// The node's handle.
    pub node: Node,
    /// Effects of committed entries. Leader-only effects are emitted only while this node leads. Effects are
    /// dropped if the receiver falls too far behind.
    pub effects: mpsc::Receiver<EmittedEffect>,
}

impl Node {
    /// Starts the node from its data folder. A new node belongs to no group until it is bootstrapped or
    /// added.
    ///
    /// # Errors
    /// [`StartError`] if the settings contradict each other, the data folder cannot be used, or this version
    /// cannot read its contents.
    pub fn start(options: NodeOptions) -> BoxFuture<'static, Result<Started, StartError>> {
        // Boxed, so that openraft is instantiated in this crate and not again in each crate that starts a
        // node.
        Box::pin(Self::start_from_disk(options))
    }

    async fn start_from_disk(options: NodeOptions) -> Result<Started, StartError> {
        let NodeOptions {
            disk,
            other_disks: mut disks,
            dial,
            settings,
            snapshots,
            image,
            root_key_id,
            clock,
            recorder,
            feature_level,
            advertise,
        } = options;
        let identity = disk.identity().clone();
        let mut config = settings
            .to_config(&identity.region)
            .map_err(StartError::Settings)?;
        let has_predecessor = disk.generation() > 0;
        Arc::make_mut(&mut config).enable_elect = !has_predecessor;

        let opening = Arc::clone(&disk);
        let (snapshots, (recovered, image)) = blocking(move || {
            let snapshots = SnapshotStore::open(&opening, snapshots)?;
            let recovered = recover(&opening, &snapshots, image)?;
            Ok((snapshots, recovered))
        })
        .await?;
        levels::check_level_supported(&recovered.state, feature_level).map_err(StartError::State)?;
        let leads = Arc::new(AtomicBool::new(false));
        let (effects, effects_rx) = mpsc::channel(EFFECTS_WAITING_MAX);
        let image_progress = image.progress();
        let feed = ImageFeed::new(image, &recovered.membership);
        let effects = EffectSender::new(effects, Arc::clone(&leads));
        let mut machine = StateMachine::new(
            recovered,
            snapshots.clone(),
            feed,
            effects,
            recorder,
            feature_level,
        );
        let views = machine.views();
        let snapshot_request = machine.snapshot_request();

        let data_disk = DiskMonitor::start(disk.path(), Arc::clone(disk.log().commit_timer()))?;
        disks.insert(0, Arc::new(data_disk));
        let local = Arc::new(LocalNode::new(Arc::clone(&disk), views.clone()));
        let peers = Arc::new(Peers::new(dial, Arc::clone(&local), settings.clone()));
        machine.postpone_snapshots_for(peers.transfers.clone());
        let expected = ExpectedEntries::default();
        let network = NetworkFactory::new(Arc::clone(&peers), expected.clone());
        let log = RaftLog::new(disk.log().clone(), settings.append_bytes_max);

        // openraft may replay the log before it returns.
        let cancel = CancellationToken::new();
        let cancel_on_failure = cancel.clone().drop_guard();
        let backlog = log_backlog(views.clone(), disk.log().clone());
        tokio::spawn(cancel.clone().run_until_cancelled_owned(backlog));

        let raft = Box::pin(openraft::Raft::new(
            identity.node_id,
            config,
            network,
            log,
            machine,
        ))
        .await;
        let raft = raft.map_err(|error| match error {
            RaftError::APIError(error) => StartError::Settings(error.to_string()),
            RaftError::Fatal(error) => StartError::State(describe::fatal(&error)),
        })?;
        cancel_on_failure.disarm();

        let observed = observe(&raft, leads, local.watch_superseded(), cancel.clone());
        peers.follow(observed.membership.clone());
        let verifier = CallerVerifier::new(Arc::clone(&local), Arc::clone(&peers), raft.clone());
        let core = Arc::new(Core {
            batcher: ProposalBatcher::start(raft.clone(), settings.proposals_waiting_max, expected),
            raft,
            local: Arc::clone(&local),
            clock,
            peers,
            views,
            readers: ReadQueue::new(settings.reads_waiting_max),
            confirmations: Confirmations::default(),
            vote_stream: VoteStream::default(),
            log: disk.log().clone(),
            proposals_waiting: Semaphore::new(settings.proposals_waiting_max),
            proposals_waiting_bytes: Semaphore::new(settings.proposals_waiting_bytes_max),
            changing: tokio::sync::Mutex::default(),
            read_monitor: ReadMonitor::new(settings.outage_limit()),
            settings,
            observed: observed.clone(),
            root_key_ids: std::sync::Mutex::new(RootKeyIds {
                current: root_key_id,
                others: Vec::new(),
            }),
            feature_level,
            is_starting: true.into(),
            advertise,
            started_at: Instant::now(),
            links: std::sync::Mutex::new(Links::new(identity.node_id)),
            stalls: std::sync::Mutex::default(),
            disks,
        });
        if has_predecessor {
            let electing = allow_elections_once_member(Arc::clone(&core));
            tokio::spawn(cancel.clone().run_until_cancelled_owned(electing));
        }
        read::start_read_loop(&core, cancel.clone());
        boot_count::start(&core, Arc::clone(&disk), cancel.clone());
        introduction::start(&core, cancel.clone());
        change::start_joint_change_monitor(&core, cancel.clone());
        let monitors = futures_util::future::join4(
            probe_reads(Arc::clone(&core)),
            probe_members(Arc::clone(&core)),
            resign_when_unfit(Arc::clone(&core)),
            raise_to_floor(Arc::clone(&core)),
        );
        tokio::spawn(cancel.clone().run_until_cancelled_owned(monitors));
        let admission = Admission::new(local, Arc::clone(&core.peers), observed.membership, verifier);
        let inbox = SnapshotInbox::new(snapshots.clone());
        let inner = Arc::new(Inner {
            core,
            admission,
            inbox,
            disk,
            snapshots,
            snapshot_request,
            image: image_progress,
            cancel: cancel.clone(),
        });
        let node = Node { inner };
        tokio::spawn(
            cancel
                .clone()
                .run_until_cancelled_owned(repair_snapshots(node.clone())),
        );
        tokio::spawn(
            cancel
                .clone()
                .run_until_cancelled_owned(snapshot_when_quiet(node.clone())),
        );
        tokio::spawn(cancel.run_until_cancelled_owned(limit_log_size(node.clone())));
        Ok(Started {
            node,
            effects: effects_rx,
        })
    }
}

/// While a node receives the log, it passes through memberships in which its id stood for an earlier disk. If that disk
/// was the only voter, the node could elect itself.
async fn allow_elections_once_member(core: Arc<Core>) {
    let mut membership = core.observed.membership.clone();
    let names_this_disk = membership.wait_for(|membership| {
        let own = membership.get_node(&core.local.node_id());
        own.is_some_and(|member| member.store_id == core.local.store_id())
    });
    if names_this_disk.await.is_ok() {
        core.raft.runtime_config().elect(true);
    }
}

/// Logs the progress of a node that has many entries to apply, as after a restart or a received snapshot.
async fn log_backlog(views: watch::Receiver<Arc<View>>, log: LogStore) {
    loop {
        tokio::time::sleep(ProgressLog::INTERVAL).await;

        let applied = views.borrow().applied_index().unwrap_or(0);
        let last = log.last().map_or(0, |last| last.index);
        if last.saturating_sub(applied) > QUIET_BACKLOG_ENTRIES_MAX {
            tracing::info!("applying the log: at entry {applied} of {last}");
        }
    }
}
