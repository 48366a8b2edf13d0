//! One request to rebuild a node: checks that the node's data may be replaced, reads the source, and writes the new data
//! beside the old.

use super::{Outcome, Rebuilder, lock};
use crate::AdminParts;
use crate::access::approval::Signer;
use crate::convert::time;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{KmsError, State};
use kms_keyring::seal::manager::secret;
use kms_object_store::Patience;
use kms_platform::clock::Clock;
use kms_platform::config::Config;
use kms_platform::data_folder::rebuild::{self, Rebuild};
use kms_platform::errors::{OperationError, invalid};
use kms_platform::tls::RegionDialler;
use kms_proto::admin::v1;
use kms_seal::{Secret, Settings};
use kms_service::audit::TrailStart;
use kms_storage::{Replacement, is_formatted, write_generation};
use kms_tasks::backup::{self, BackupStore, Beyond, Contents, ContentsError, Destination, SealSource};
use kms_trail::{GENERATION_MAX, Note, writer_id};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

/// How each read waits for a bucket.
const PATIENCE: Patience = Patience {
    limit: Duration::from_secs(60),
    report: |line| tracing::warn!("{line}"),
};

/// The most characters of an accepted loss that the audit trail records.
const LOSS_CHARS_MAX: usize = 4_096;

pub(super) struct Job {
    /// The request, without its secret.
    request: v1::RebuildNodeRequest,
    secret: Option<Secret>,
    /// `None` on a sealed node.
    node: Option<Arc<AdminParts>>,
    operator: String,
    approved_by: Option<String>,
    /// How many revoked certificates the node knew when it admitted the operator.
    revoked_before: usize,
}

/// The state to restore.
struct Source {
    contents: Contents,
    beyond: Beyond,
    description: String,
    ends_at: Timestamp,
}

impl Job {
    pub(super) fn new(
        rebuilder: &Rebuilder,
        mut request: v1::RebuildNodeRequest,
        node: Option<Arc<AdminParts>>,
        (operator, approved_by): (&str, Option<String>),
    ) -> Result<Self, OperationError> {
        Ok(Self {
            secret: secret(request.secret.take())?,
            request,
            node,
            operator: operator.to_owned(),
            approved_by,
            revoked_before: rebuilder.tls.revoked_count(),
        })
    }

    pub(super) async fn run(self, rebuilder: &Rebuilder) -> Outcome {
        self.check_node(rebuilder)?;
        if !self.request.restores {
            return self.empty(rebuilder);
        }

        let source = match self.read_source(&rebuilder.config).await {
            Err(error @ ContentsError::RootKey(..)) if self.secret.is_none() => {
                let mut seals = rebuilder.config.seal.entries.values();
                return Ok(v1::RebuildNodeResponse {
                    sealed_reason: Some(error.to_string()),
                    needs_passphrase: seals.any(|seal| *seal == Settings::Passphrase),
                    ..Default::default()
                });
            }
            source => source.map_err(refused)?,
        };
        self.check_operator(rebuilder, source.contents.state()).await?;
        let signer = Signer::new(source.contents.keyring(), source.contents.state())?;
        *lock(&rebuilder.signer) = Some(Arc::new(signer));

        let losses = source.beyond.losses();
        let mut response = v1::RebuildNodeResponse {
            source: source.description,
            ends_at: Some(time(source.ends_at)),
            keys: source.contents.state().key_count() as u64,
            losses: losses.map(|losses| format!("{}\n{}", losses.trim(), source.beyond.remedies())),
            ..Default::default()
        };
        if self.request.dry_run {
            return Ok(response);
        }
        if let Some(losses) = response.losses.as_ref().filter(|_| !self.request.accept_loss) {
            return Err(refused(format!(
                "this restore may give up keys or other changes.\n{losses}"
            )));
        }

        response.notes = self
            .restore(rebuilder, source.contents, response.losses.as_deref())
            .await?;
        Ok(response)
    }

    /// Fails unless this is the node that the operator means, and no working region depends on its data.
    fn check_node(&self, rebuilder: &Rebuilder) -> Result<(), OperationError> {
        let Config { region, node_id, .. } = &rebuilder.config;
        let store_id = self.node.as_ref().map(|node| node.raft.store_id().to_string());
        if self.request.region != region.as_str() || self.request.store_id != store_id.unwrap_or_default() {
            return Err(refused(format!(
                "node {node_id} of {region} is not the node, or does not have the disk, that the request names"
            )));
        }
        if *rebuilder.needs_restart.borrow() {
            return Err(OperationError::Unavailable(format!(
                "node {node_id} is restarting"
            )));
        }

        match &self.node {
            None if is_formatted(&rebuilder.config.data_dir) => Err(refused(format!(
                "node {node_id} is sealed, and may have data: unseal it first"
            ))),
            Some(node) if self.has_data() && node.raft.has_quorum() && !self.is_dispensable(rebuilder) => {
                Err(refused(format!(
                    "node {node_id} belongs to a working quorum of {region}, so its data is not replaced"
                )))
            }
            // The node is being rejected by members that the operator may not reach. They have newer data than a backup.
            Some(node) if self.request.restores && !self.has_data() && node.raft.exclusion().is_some() => {
                Err(refused(format!(
                    "another node of {region} is running with its data, and has just contacted node {node_id}: make sure \
                     that `kmsctl status` reaches it"
                )))
            }
            _ => Ok(()),
        }
    }

    fn has_data(&self) -> bool {
        // After a restart without a quorum, a node may have applied nothing yet.
        self.node
            .as_ref()
            .is_some_and(|node| !node.raft.member_ids().is_empty())
    }

    /// Whether a quorum's data is outdated, or is the second of two restores that were started at the same time.
    fn is_dispensable(&self, rebuilder: &Rebuilder) -> bool {
        let is_lone_restore = self.node.as_ref().is_some_and(|node| {
            let is_fenced = node
                .raft
                .view()
                .state
                .region()
                .is_some_and(|region| region.fenced);
            is_fenced && node.raft.member_ids().len() == 1 && rebuilder.status().is_restored
        });
        self.is_rolled_back() || (is_lone_restore && !self.request.restores)
    }

    fn is_rolled_back(&self) -> bool {
        self.node.as_ref().is_some_and(|node| {
            let view = node.raft.view();
            let region = view.state.region();
            region.is_some_and(|region| region.fenced && !region.rollback_reporters.is_empty())
        })
    }

    /// Reads the node's own disk, unless the backup store is newer.
    async fn read_source(&self, config: &Config) -> Result<Source, ContentsError> {
        if let Some(node) = self.node.as_ref().filter(|_| self.has_data()) {
            let mut contents = backup::read_own_disk(config, &node.raft, &node.keyring)?;
            let beyond = Beyond::compare(config, &mut contents, PATIENCE).await;
            if beyond.comparison.newer_until.is_none() {
                return Ok(Source {
                    description: format!("the disk of node {}", config.node_id),
                    ends_at: contents.state().log_time(),
                    contents,
                    beyond,
                });
            }
        }

        config.backup.as_ref().ok_or(ContentsError::NoStore)?;
        let store = BackupStore::open(config)?.with_patience(PATIENCE);
        let newest = Box::pin(store.newest_to_restore(jiff::Timestamp::now(), None)).await?;
        let secret = self.secret.as_ref();
        let mut contents =
            backup::read_backup(config, &newest, secret, SealSource::RunningNode, PATIENCE).await?;
        let (replayed, beyond) = Beyond::replay(config, &store, &mut contents, None).await?;
        Ok(Source {
            contents,
            beyond,
            description: format!("{newest} and the archived log"),
            ends_at: Timestamp(u64::try_from(replayed.ends_at.as_millisecond()).unwrap_or_default()),
        })
    }

    /// Enforces the revocation lists of the source and of its peers. If any is new, the operator has to connect again.
    async fn check_operator(&self, rebuilder: &Rebuilder, state: &State) -> Result<(), OperationError> {
        let Rebuilder { config, tls, .. } = rebuilder;
        let dialler = RegionDialler::new(Arc::clone(&tls.replication), &config.cluster);
        for der in Box::pin(kms_replication::revocation_lists_of_peers(state, &dialler)).await {
            tls.keep_list(&der);
        }
        for list in state.revocation_lists() {
            tls.keep_list(&list.der);
        }
        tls.save_lists().map_err(refused)?;

        if tls.revoked_count() != self.revoked_before {
            return Err(OperationError::Unavailable(
                "the node has just learnt of revoked certificates, so repeat the call".to_owned(),
            ));
        }
        Ok(())
    }

    fn empty(&self, rebuilder: &Rebuilder) -> Outcome {
        let mut response = v1::RebuildNodeResponse::default();
        if self.request.dry_run {
            return Ok(response);
        }

        let generation = self.generation(rebuilder)?;
        let replacement = Replacement::begin(&rebuilder.config.data_dir).map_err(failed)?;
        write_generation(&replacement.path(), generation).map_err(failed)?;
        rebuild::record(&replacement.path(), Rebuild::Emptied).map_err(failed)?;

        let trail = TrailStart {
            writer: writer_id(rebuilder.config.node_id, generation),
            ..TrailStart::default()
        };
        response.notes = self.commit(rebuilder, replacement, trail, None)?;
        Ok(response)
    }

    /// Returns notes for the operator.
    async fn restore(
        &self,
        rebuilder: &Rebuilder,
        contents: Contents,
        losses: Option<&str>,
    ) -> Result<Vec<String>, OperationError> {
        let config = &rebuilder.config;
        let disks = contents.used_disks().map_err(refused)?.into_iter();
        let own = disks
            .filter(|disk| disk.node_id == config.node_id)
            .find(|disk| !disk.address.is_empty());
        let destination = Destination {
            address: own.map_or_else(|| self.request.raft_address.clone(), |disk| disk.address),
            generation_min: self.generation(rebuilder)?,
            is_running: true,
        };

        let replacement = Replacement::begin(&config.data_dir).map_err(failed)?;
        let staged = Config {
            data_dir: replacement.path(),
            ..config.clone()
        };
        let now = Clock::new(&config.data_dir).own();
        let restored = Box::pin(backup::restore(&staged, contents, destination, now)).await;
        let restored = restored.map_err(refused)?;

        let mut notes = restored.seal_notes;
        notes.extend(
            restored
                .applied
                .iter()
                .map(|action| format!("Applied a revocation that only the audit archive had: {action}")),
        );
        notes.extend(self.commit(rebuilder, replacement, restored.trail, losses)?);
        Ok(notes)
    }

    fn generation(&self, rebuilder: &Rebuilder) -> Result<u32, OperationError> {
        let generation = self.request.generation.max(rebuilder.generation + 1);
        if generation > GENERATION_MAX {
            return Err(invalid(format!("generation must be at most {GENERATION_MAX}")));
        }
        Ok(generation)
    }

    /// Makes the node restart with the new data. Returns a note if it keeps old data.
    fn commit(
        &self,
        rebuilder: &Rebuilder,
        replacement: Replacement,
        mut trail: TrailStart,
        losses: Option<&str>,
    ) -> Result<Vec<String>, OperationError> {
        let former = replacement.former_folder().map_err(failed)?;

        // A trail that was rolled back contradicts what other nodes have recorded of it, so it counts as lost.
        trail.survivor = (self.has_data() && !self.is_rolled_back()).then(|| former.clone());
        if let Some(node) = &self.node
            && !node.audit.is_signed().map_err(failed)?
        {
            trail.unsigned_writer = Some(node.audit.writer());
        }
        trail.notes.push(Note::NodeRebuilt {
            operator: self.operator.clone(),
            approved_by: self.approved_by.clone(),
            accepted_loss: losses.map(|text| text.chars().take(LOSS_CHARS_MAX).collect()),
        });
        trail.defer(&replacement.path()).map_err(failed)?;

        // The other nodes may have returned while the source was being read.
        self.check_node(rebuilder)?;
        replacement.commit(self.has_data()).map_err(failed)?;
        rebuilder.needs_restart.send_replace(true);

        let note = format!(
            "Node {} keeps its old data in {}. Delete that folder once you no longer need it, because it holds keys.",
            rebuilder.config.node_id,
            former.display()
        );
        Ok(Vec::from_iter(self.has_data().then_some(note)))
    }
}

fn refused(reason: impl Display) -> OperationError {
    KmsError::IdentityConflict(reason.to_string()).into()
}

fn failed(error: impl Display) -> OperationError {
    refused(format!("the node cannot write its new data: {error}"))
}
