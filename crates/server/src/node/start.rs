//! The steps of start-up: loading the certificates, opening the data folder and the audit trail, and starting
//! Raft and replication. Each error names the step that failed. `sealed.rs` obtains the root key.

use super::sealed::Unsealed;
use super::{ListenerTls, NodeError, Readiness, Running};
use kms_admin::Rebuilder;
use kms_crypto::wrap::RootKeyId;
use kms_iam::web_identity::Fetcher;
use kms_key_stores::{KeyStores, Parts};
use kms_keyring::Keyring;
use kms_keyring::cache::MaterialCache;
use kms_platform::clock::Clock;
use kms_platform::config::{Config, HttpListener};
use kms_platform::data_folder::{NodeDisk, log_options, owner};
use kms_platform::feature_level;
use kms_platform::object_stores::StoreHealth;
use kms_platform::tls::{Clients, NodeDialler, RegionDialler, ReloadingTls, TlsFiles};
use kms_raft::{EmittedEffect, Node, NodeOptions, RaftSettings, Started};
use kms_service::audit::{Audit, TrailFiles, TrailStart};
use kms_storage::{DataFolder, ImageOptions, Replacement, SnapshotOptions, read_generation};
use kms_tasks::backup::{BackupCreator, Backups};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::mpsc;

/// A started node, and the channel of effects that its applied log entries emit.
pub(super) struct StartedNode {
    pub(super) running: Arc<Running>,
    pub(super) effects: mpsc::Receiver<EmittedEffect>,
}

/// Starts every part of an unsealed node except the listeners.
pub(super) async fn start(
    config: Config,
    tls: ListenerTls,
    unsealed: Unsealed,
    readiness: Readiness,
    rebuilder: Arc<Rebuilder>,
) -> Result<StartedNode, NodeError> {
    #[cfg(feature = "faults")]
    inject_key_quota(&config.data_dir);
    let issuers = Fetcher::new(config.web_identity.as_ref()).map_err(NodeError::WebIdentity)?;
    let Unsealed {
        seals,
        keyring,
        disk,
        calls,
        opened,
    } = unsealed;
    let clock = Clock::new(&config.data_dir);

    let trail = open_trail(&config, &disk, &clock).await?;
    let Started { node, effects } =
        start_raft(&config, &tls, &disk, keyring.root().id(), &clock, &trail).await?;

    let dialler = NodeDialler::new(Arc::clone(&tls.raft), &config.cluster, config.region.clone());
    let audit = Arc::new(Audit::new(
        &config,
        trail,
        Arc::clone(&disk),
        (node.clone(), dialler.clone()),
        Arc::clone(&keyring),
        clock.clone(),
    ));
    audit.record_unsealing(&calls, opened).await;

    let replication = start_replication(&config, &tls, &node, &keyring, (&clock, &audit));
    let key_stores = start_key_stores(&config, &node, &keyring, &clock)?;

    let creator = BackupCreator::new(&node, &keyring, seals.store(), &clock);
    let running = Running {
        key_stores,
        seals,
        raft: node,
        replication,
        disk,
        keyring,
        cache: Arc::new(MaterialCache::new(
            config.limits.material_cache_entries_max,
            config.limits.material_cache_age(),
        )),
        usage: Arc::default(),
        refused_keys: Arc::default(),
        pending_uses: Arc::default(),
        backups: Backups::of(&config, creator, dialler),
        store_health: StoreHealth::default(),
        clock,
        audit,
        readiness,
        tls,
        issuers: Arc::new(issuers),
        rebuilder,
        started_at: Instant::now(),
        config,
    };
    Ok(StartedNode {
        running: Arc::new(running),
        effects,
    })
}

/// Lowers the quota of keys per account to the number in the data folder's `fault-keys-per-account` file, so
/// that tests can reach it.
#[cfg(feature = "faults")]
fn inject_key_quota(data_dir: &Path) {
    let text = std::fs::read_to_string(data_dir.join("fault-keys-per-account"));
    if let Some(keys) = text.ok().and_then(|text| text.trim().parse().ok()) {
        kms_domain::fault_injection::limit_keys_per_account(keys);
    }
}

/// Puts the data in place that a rebuild has prepared, if any. Returns the generation of the data folder.
pub(super) async fn adopt_new_data(config: &Config) -> Result<u32, NodeError> {
    Replacement::complete(&config.data_dir)?;

    let resumed = TrailStart::resume(config, Clock::new(&config.data_dir).own().0).await;
    resumed.map_err(|source| NodeError::Process {
        what: "beginning the audit trail",
        source,
    })?;
    Ok(read_generation(&config.data_dir)?)
}

/// Loads the certificates of every listener.
pub(super) fn load_tls(config: &Config) -> Result<ListenerTls, NodeError> {
    let load = |listener, files: TlsFiles| {
        ReloadingTls::load_renewable(listener, files, config.mode, &config.data_dir)
            .map(Arc::new)
            .map_err(|source| NodeError::Tls { listener, source })
    };
    let http = config.http.as_ref().and_then(HttpListener::tls_files);
    Ok(ListenerTls {
        first_fetch: tokio::sync::watch::Sender::default(),
        lists_shared_at: tokio::sync::watch::Sender::default(),
        http: http.map(|files| load("http", files)).transpose()?,
        xks: config
            .xks
            .as_ref()
            .map(|xks| load("xks", xks.tls_files()))
            .transpose()?,
        kmip: config
            .kmip
            .as_ref()
            .map(|kmip| load("kmip", kmip.tls_files(Clients::Kmip(Default::default()))))
            .transpose()?,
        client: load("client", config.client.tls_files(Clients::Grpc))?,
        admin: load("admin", (&config.admin).into())?,
        raft: load("raft", config.node_tls_files(&config.raft))?,
        replication: load(
            "replication",
            config.node_tls_files(&config.replication.listener()),
        )?,
    })
}

/// Opens the data folder, or formats it if it is new. Both can take long, so they run on a blocking thread.
pub(super) async fn open_disk(config: &Config, keyring: &Arc<Keyring>) -> Result<Arc<DataFolder>, NodeError> {
    let path = config.data_dir.clone();
    let identity = owner(config);
    let keyring = Arc::clone(keyring);
    let opened = tokio::task::spawn_blocking(move || {
        DataFolder::open_or_format(&path, &identity, &*keyring, log_options(&path))
    });
    let disk = opened.await.map_err(|e| NodeError::Process {
        what: "opening the data folder",
        source: e.into(),
    })??;
    tracing::info!(store = %disk.store_id(), boot = disk.boot().count, "data folder open");
    Ok(Arc::new(disk))
}

async fn start_raft(
    config: &Config,
    tls: &ListenerTls,
    disk: &Arc<DataFolder>,
    root_key: RootKeyId,
    clock: &Clock,
    trail: &TrailFiles,
) -> Result<Started, NodeError> {
    let dialler = NodeDialler::new(Arc::clone(&tls.raft), &config.cluster, config.region.clone());
    let clock = clock.clone();
    let options = NodeOptions {
        disk: Arc::clone(disk),
        other_disks: vec![Arc::clone(&trail.monitor)],
        dial: Arc::new(dialler),
        settings: raft_settings(config),
        snapshots: SnapshotOptions::default(),
        image: ImageOptions::default(),
        root_key_id: root_key.0,
        clock: Arc::new(move || clock.reading()),
        recorder: trail.event_recorder(config, disk),
        feature_level: feature_level::known(&config.data_dir),
        advertise: config.replication.advertise.clone(),
    };
    Ok(Node::start(options).await?)
}

/// Starts the replication driver. It sends shipments only while this node is the leader.
fn start_replication(
    config: &Config,
    tls: &ListenerTls,
    node: &Node,
    keyring: &Arc<Keyring>,
    (clock, audit): (&Clock, &Arc<Audit>),
) -> kms_replication::Handle {
    let clock = clock.clone();
    kms_replication::start(kms_replication::Options {
        region: Arc::new(node.clone()),
        key_ring: Arc::<Keyring>::clone(keyring),
        dial: Arc::new(RegionDialler::new(Arc::clone(&tls.replication), &config.cluster)),
        clock: Arc::new(move || clock.now()),
        limits: replication_limits(config),
        witness: Some(Arc::<Audit>::clone(audit)),
        partners: config.stand_in_partners().cloned().collect(),
    })
}

/// Starts the connections to HSMs and external key store proxies.
fn start_key_stores(
    config: &Config,
    node: &Node,
    keyring: &Arc<Keyring>,
    clock: &Clock,
) -> Result<Arc<KeyStores>, NodeError> {
    let parts = Parts {
        raft: node.clone(),
        keyring: Arc::clone(keyring),
        clock: clock.clone(),
    };
    KeyStores::start(config, parts).map_err(|problem| NodeError::Process {
        what: "key stores",
        source: std::io::Error::other(problem),
    })
}

/// Opens or creates the audit trail. This reads files, so it runs on a blocking thread.
async fn open_trail(config: &Config, disk: &Arc<DataFolder>, clock: &Clock) -> Result<TrailFiles, NodeError> {
    let config = config.clone();
    let disk = Arc::clone(disk);
    let clock = clock.clone();
    let opened = tokio::task::spawn_blocking(move || {
        let calls = |folder: &Path| Arc::new(NodeDisk::new(folder)) as _;
        Ok(TrailFiles::open(&config, &disk, &clock, calls)?)
    });
    opened.await.map_err(|e| NodeError::Process {
        what: "opening the audit trail",
        source: e.into(),
    })?
}

/// Returns the limits for sending and receiving shipments.
pub(super) fn replication_limits(config: &Config) -> kms_replication::Limits {
    kms_replication::Limits {
        in_flight_bytes_max: config.limits.replication_in_flight_bytes_max,
        ..kms_replication::Limits::default()
    }
}

fn raft_settings(config: &Config) -> RaftSettings {
    let consensus = &config.consensus;
    RaftSettings {
        heartbeat_ms: consensus.heartbeat_ms,
        election_ms_min: consensus.election_ms_min,
        election_ms_max: consensus.election_ms_max,
        snapshot_every_entries: consensus.snapshot_every_entries,
        quiet_snapshot_entries: consensus.snapshot_every_entries.saturating_mul(5),
        keep_entries: consensus.keep_entries,
        snapshot_timeout_s: consensus.snapshot_timeout_s,
        boot_count_interval_ms: consensus.boot_count_interval_ms,
        raise_feature_level_after_s: consensus.raise_feature_level_after_s,
        ..RaftSettings::default()
    }
}
