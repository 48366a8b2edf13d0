//! The shared machinery of all operations. An operation either reads a linearizable view of the state or
//! commits a change through the Raft log.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod access_report;
mod action;
pub mod audit;
pub mod authorization;
mod backup;
pub mod batch;
pub mod call;
pub mod change;
mod conditions;
mod confirmation;
mod fairness;
mod handler;
pub mod key_uses;
pub mod kmip;
pub mod last_uses;
mod late_keys;
pub mod marker;
pub mod metadata;
pub mod needed_keys;
pub mod operation_metrics;
pub mod page;
pub mod policies;
mod previous_kms;
mod rates;
mod read;
mod ready;
pub mod refused_keys;
mod scans;
pub mod secret_fields;
pub mod service_keys;
pub mod sessions;
mod spare_pairs;
pub mod stand_in;
#[cfg(test)]
mod testing;
pub mod unflushed_uses;
pub mod usable_key;
pub mod usage;
pub mod validation;
mod work_pool;

pub use action::{CallAction, ReadOnly, UNKNOWN_OPERATION};
pub use call::{Call, RequestId, TimedView};
pub use kms_keyring::material_name;
pub use ready::await_revocation_lists;

use self::authorization::{AuthorizedKey, Authorizer};
use self::change::{AppliedChange, AuthorizedChange, ChangeRequest, commit_change, request_key};
pub use self::conditions::Members;
use self::fairness::Scheduler;
use self::rates::Rates;
use self::refused_keys::RefusedKeys;
use self::scans::Scans;
use self::spare_pairs::SparePairs;
use self::unflushed_uses::UnflushedUses;
use self::usage::KeyUsages;
use self::validation::KeyForms;
use self::work_pool::{GenerationPools, WorkPool};
use crate::audit::Audit;
use confirmation::{ChangeTarget, TimedOutRegions};
use kms_authz::{Caller, ConfiguredServices, Context};
use kms_crypto::KeyMaterial;
use kms_crypto::data_key_pair::DataKeyPair;
use kms_domain::model::error::StateProblem;
use kms_domain::model::key::{Key, KeyName, Material, WrappedMaterial};
use kms_domain::model::proposal::RequestKey;
use kms_domain::vocabulary::{DataKeyPairSpec, KeySpec, MaterialId, RegionName};
use kms_domain::{Command, KmsError, Operation, Reply, State};
use kms_key_stores::KeyStores;
use kms_keyring::Keyring;
use kms_keyring::cache::MaterialCache;
use kms_platform::clock::Clock;
use kms_platform::config::{Config, StandIn};
use kms_platform::errors::OperationError;
use kms_platform::rate_clock::RateClock;
use kms_platform::tls::ListenerTls;
use kms_proto::kms::v1;
use kms_raft::Node;
use late_keys::LateKeys;
use prost::Message;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use usable_key::CheckedKey;

/// If the authorization decision is older than this when the response is ready, the request is authorized and
/// run again.
pub const DECISION_AGE_MAX: Duration = Duration::from_secs(1);

/// A longer `User-Agent` header is truncated. The header is ASCII.
const USER_AGENT_BYTES_MAX: usize = 512;

/// The dependencies shared by all operations.
pub struct Service {
    node: Node,
    /// The driver that replicates to other regions.
    pub replication: kms_replication::Handle,
    store_checked: Option<tokio::sync::watch::Receiver<bool>>,
    tls: ListenerTls,
    /// The root key, and the region's keys that it protects.
    pub keyring: Arc<Keyring>,
    /// The connections to HSMs and external key store proxies.
    pub key_stores: Arc<KeyStores>,
    cache: Arc<MaterialCache>,
    /// Key uses that are not yet recorded in the log.
    pub usage: Arc<KeyUsages>,
    /// The keys that callers need, but that are pending deletion or lack their material.
    pub refused_keys: Arc<RefusedKeys>,
    pending_uses: Arc<last_uses::PendingUses>,
    /// Queries the other nodes for key uses that are not yet in the log.
    unflushed_uses: UnflushedUses,
    /// Generates RSA keys.
    pub generation: GenerationPools,
    /// Runs RSA private key operations.
    pub rsa: WorkPool,
    /// RSA key pairs that were generated in advance.
    pub spare_pairs: SparePairs,
    late_keys: LateKeys<KeySpec, KeyMaterial>,
    /// Data key pairs that were finished after their call's deadline, for its retry.
    pub late_pairs: LateKeys<DataKeyPairSpec, DataKeyPair>,
    /// The wall clock.
    pub clock: Clock,
    /// This node's audit trail.
    pub audit: Arc<Audit>,
    /// This node's region.
    pub region: RegionName,
    /// The services that may act on behalf of callers, by service name.
    pub services: ConfiguredServices,
    /// The regions for which this node stands in.
    pub stand_in: StandIn,
    /// The clock of rate limits.
    pub rate_clock: RateClock,
    rates: Rates,
    scheduler: Scheduler,
    scans: Scans,
    unresponsive: TimedOutRegions,
    slow: TimedOutRegions,
    /// The maximum number of on-demand rotations per key.
    pub on_demand_rotations_max: u32,
}

/// The parts of the node that a [`Service`] is built from.
pub struct ServiceParts<'a> {
    /// The node's configuration.
    pub config: &'a Config,
    /// This node's member of the region's Raft group.
    pub raft: &'a Node,
    /// The driver that replicates to other regions.
    pub replication: &'a kms_replication::Handle,
    /// The root key, and the region's keys that it protects.
    pub keyring: &'a Arc<Keyring>,
    /// The connections to HSMs and external key store proxies.
    pub key_stores: &'a Arc<KeyStores>,
    /// The cache of unwrapped key material.
    pub cache: &'a Arc<MaterialCache>,
    /// Key uses that are not yet recorded in the log.
    pub usage: &'a Arc<KeyUsages>,
    /// The keys that callers need, but that are pending deletion or lack their material.
    pub refused_keys: &'a Arc<RefusedKeys>,
    /// Uses of access keys and roles that are not yet recorded in every region.
    pub pending_uses: &'a Arc<last_uses::PendingUses>,
    /// The wall clock.
    pub clock: &'a Clock,
    /// This node's audit trail.
    pub audit: &'a Arc<Audit>,
    /// The certificates of the node's listeners.
    pub tls: &'a ListenerTls,
    /// Becomes true when calls need not wait for the node's first check of the backup store. `None` without a store.
    pub store_checked: Option<tokio::sync::watch::Receiver<bool>>,
}

impl Service {
    /// Creates the service for a running node.
    pub fn new(parts: &ServiceParts<'_>) -> Self {
        let node = parts.raft;
        let keyring = parts.keyring;
        let clock = parts.clock;
        let rate_clock = RateClock::new(&parts.config.data_dir);
        Self {
            node: node.clone(),
            replication: parts.replication.clone(),
            tls: parts.tls.clone(),
            store_checked: parts.store_checked.clone(),
            keyring: Arc::clone(keyring),
            key_stores: Arc::clone(parts.key_stores),
            cache: Arc::clone(parts.cache),
            usage: Arc::clone(parts.usage),
            refused_keys: Arc::clone(parts.refused_keys),
            pending_uses: Arc::clone(parts.pending_uses),
            unflushed_uses: UnflushedUses::new(parts),
            generation: GenerationPools::default(),
            rsa: WorkPool::new(work_pool::PRIVATE_OPERATIONS),
            spare_pairs: SparePairs::default(),
            late_keys: LateKeys::default(),
            late_pairs: LateKeys::default(),
            clock: clock.clone(),
            audit: Arc::clone(parts.audit),
            region: parts.config.region.clone(),
            services: Arc::new(parts.config.services.clone()),
            stand_in: parts.config.stand_in.clone().unwrap_or_default(),
            rates: Rates::new(parts.config.rates.clone(), rate_clock.clone()),
            rate_clock,
            scheduler: Scheduler::default(),
            scans: Scans::default(),
            unresponsive: TimedOutRegions::default(),
            slow: TimedOutRegions::default(),
            on_demand_rotations_max: parts.config.limits.on_demand_rotations_max,
        }
    }

    /// Builds the context of a call that arrives now. The user agent is truncated to the length kept in audit
    /// records.
    pub fn context(
        &self,
        caller: Caller,
        (source, is_secure): (SocketAddr, bool),
        user_agent: Option<&str>,
    ) -> Context {
        Context {
            caller,
            source: source.ip(),
            time: self.clock.now(),
            region: self.region.clone(),
            addressed_region: None,
            is_secure,
            user_agent: user_agent.map(|agent| agent.get(..USER_AGENT_BYTES_MAX).unwrap_or(agent).into()),
            services: Arc::clone(&self.services),
        }
    }

    /// Runs a private key operation. RSA operations run on a dedicated pool, because many at once would
    /// starve the async workers. P-256 and Ed25519 are fast enough to run inline.
    pub async fn private_operation<T: Send + 'static>(
        &self,
        call: &Call,
        material: &Arc<KeyMaterial>,
        operation: impl FnOnce(&KeyMaterial) -> T + Send + 'static,
    ) -> Result<T, OperationError> {
        let spec = material.spec();
        if matches!(spec, KeySpec::EccNistP256 | KeySpec::EccNistEdwards25519) {
            return Ok(operation(material));
        }

        let material = Arc::clone(material);
        let operation = move || operation(&material);
        if spec.is_rsa() {
            self.rsa.run_brief(call, operation).await
        } else {
            handler::run_in_parallel(operation).await
        }
    }

    /// Commits a change: calls `authorize`, builds the command with `decide`, and proposes it. Retries if a
    /// concurrent change makes the guard stale. Changes to multi-Region keys may then wait for confirmation
    /// from other regions.
    ///
    /// `authorize` is a separate step so that a repeated request is authorized again before it receives the
    /// stored response.
    pub async fn change<T: ChangeTarget>(
        &self,
        call: &Call,
        parameters: &impl Message,
        authorize: impl Fn(&Authorizer<'_>) -> Result<T, OperationError>,
        decide: impl Fn(&T) -> Result<AuthorizedChange, OperationError>,
    ) -> Result<AppliedChange<T>, OperationError> {
        self.change_as(call, request_key(call, parameters), authorize, decide)
            .await
    }

    /// Like [`Service::change`], with an idempotency key chosen by the operation.
    pub async fn change_as<T: ChangeTarget>(
        &self,
        call: &Call,
        request: RequestKey,
        authorize: impl Fn(&Authorizer<'_>) -> Result<T, OperationError>,
        decide: impl Fn(&T) -> Result<AuthorizedChange, OperationError>,
    ) -> Result<AppliedChange<T>, OperationError> {
        self.rates.count(call)?;
        self.await_ready(call.deadline).await?;

        let change = ChangeRequest {
            call,
            request,
            deadline: call.deadline,
            now: &|| self.clock.now(),
        };
        let changed = commit_change(&self.node, &change, authorize, |allowed| {
            self.check_confirmable(call, &self.node.view().state, allowed)?;
            decide(allowed)
        });
        let changed = changed.await?;

        self.replication
            .await_majority(changed.log_index, call.deadline)
            .await;
        self.confirm(call, &changed, decide).await?;
        self.await_copies(
            call,
            &changed.reply,
            changed.allowed.changed_key(),
            changed.state(),
        )
        .await;
        Ok(changed)
    }

    /// Waits for the partners of a linked key that was created or changed, and for a backup of new material.
    async fn await_copies(&self, call: &Call, reply: &Reply, changed_key: Option<KeyName>, state: &State) {
        let created = match *reply {
            Reply::KeyCreated { key_id } => Some(KeyName {
                account: call.account(),
                key_id,
            }),
            _ => None,
        };
        let Some(key) = created.or(changed_key) else {
            return;
        };

        let is_linked = state.key(&key).is_some_and(|row| row.link_in_force().is_some());
        if is_linked {
            self.replication.await_partners(Some(key), call.deadline).await;
        }

        let has_new_material = created.is_some()
            || matches!(
                call.action,
                Operation::ImportKeyMaterial | Operation::RotateKeyOnDemand
            );
        if has_new_material {
            self.await_backup(key, call.deadline).await;
        }
    }

    /// Like [`Service::change`], for IAM resources and access keys. `parameters` are hashed into the
    /// idempotency key.
    pub async fn change_iam<A: CallAction, T>(
        &self,
        call: &Call<A>,
        parameters: &BTreeMap<String, String>,
        authorize: impl Fn(&Authorizer<'_, A>) -> Result<T, OperationError>,
        decide: impl Fn(&T) -> Result<AuthorizedChange, OperationError>,
    ) -> Result<AppliedChange<T>, OperationError> {
        let parameters = v1::IamRequest {
            action: String::new(),
            parameters: parameters.clone(),
        };
        let changed = self.commit(call, &parameters, authorize, decide).await?;
        self.replication.await_partners(None, call.deadline).await;
        Ok(changed)
    }

    /// Like [`Service::change`], for any kind of action, and without waiting for a confirmation.
    pub async fn commit<A: CallAction, T>(
        &self,
        call: &Call<A>,
        parameters: &impl Message,
        authorize: impl Fn(&Authorizer<'_, A>) -> Result<T, OperationError>,
        decide: impl Fn(&T) -> Result<AuthorizedChange, OperationError>,
    ) -> Result<AppliedChange<T>, OperationError> {
        self.rates.count(call)?;
        self.await_ready(call.deadline).await?;

        let change = ChangeRequest {
            call,
            request: request_key(call, parameters),
            deadline: call.deadline,
            now: &|| self.clock.now(),
        };
        let changed = commit_change(&self.node, &change, authorize, decide).await?;
        self.replication
            .await_majority(changed.log_index, call.deadline)
            .await;
        Ok(changed)
    }

    /// Like [`Service::change`], for the common case of one command on one key. `member` is the name of the
    /// request parameter that holds `key_id`, for error messages.
    pub async fn change_key(
        &self,
        call: &Call,
        parameters: &impl Message,
        (member, key_id): (&str, &str),
        command: impl Fn(&AuthorizedKey) -> Command,
    ) -> Result<AppliedChange<AuthorizedKey>, OperationError> {
        self.change(
            call,
            parameters,
            |authorizer| authorizer.key(member, key_id, KeyForms::IdOrArn),
            |key| Ok(key.to_change(command(key))),
        )
        .await
    }

    /// Like [`Service::read`], for a cryptographic operation. On success, records it as the key's last use.
    pub async fn use_key<T>(
        &self,
        call: &Call,
        respond: impl Fn(&Authorizer<'_>) -> Result<(T, KeyName), OperationError>,
    ) -> Result<T, OperationError> {
        let (response, key) = self.read(call, respond).await?;
        self.record_key_use(call, key);
        Ok(response)
    }

    /// Records a successful cryptographic use of a key.
    pub fn record_key_use(&self, call: &Call, key: KeyName) {
        let request_id = call.request_id.as_ref().map(RequestId::as_str);
        self.usage.record(key, call.action, self.clock.now(), request_id);
    }

    /// Generates key material. RSA keys are generated on a dedicated pool. One that is finished after the
    /// call's deadline is kept for the retry.
    pub async fn generate_material(&self, call: &Call, spec: KeySpec) -> Result<KeyMaterial, OperationError> {
        let keyring = Arc::clone(&self.keyring);
        let generate = move || keyring.with_rng(|rng| KeyMaterial::generate(spec, rng));
        if !spec.is_rsa() {
            return Ok(generate()?);
        }

        let pool = self.generation.select(spec == KeySpec::Rsa2048);
        self.late_keys.take_or_generate(call, pool, spec, generate).await
    }

    /// Generates new material for `key` and wraps it under the region's wrapping key.
    pub fn wrap_new_material(
        &self,
        state: &State,
        key: &Key,
    ) -> Result<(MaterialId, WrappedMaterial), OperationError> {
        self.keyring
            .generate_material(state, key.name, key.spec, key.origin)
    }

    /// Returns the row and the unwrapped bytes of [`CheckedKey::material_in_use`].
    pub fn current_material<'k>(
        &self,
        key: &'k CheckedKey,
    ) -> Result<(&'k Material, Arc<KeyMaterial>), OperationError> {
        let unavailable = || OperationError::from(KmsError::KeyUnavailable(key.arn().clone()));
        self.material(key, &key.material_in_use()?)?
            .ok_or_else(unavailable)
    }

    /// Returns the row and the unwrapped bytes of one of the key's materials, or `None` if this region has no
    /// such material. Imported material that has expired by log time or by this node's clock is rejected,
    /// even if no pulse has deleted it yet.
    pub fn material<'k>(
        &self,
        key: &'k CheckedKey,
        id: &MaterialId,
    ) -> Result<Option<(&'k Material, Arc<KeyMaterial>)>, OperationError> {
        let state = key.state();
        let Some(row) = state.material(&key.name(), id) else {
            return Ok(None);
        };
        let expires = row.imported.as_ref().and_then(|imported| imported.expires);
        if expires.is_some_and(|at| at <= self.clock.now().max(state.log_time())) {
            return Err(KmsError::InvalidState(key.arn().clone(), StateProblem::PendingImport).into());
        }
        let unwrapped = self.cache.get_or_unwrap(row, key.row().spec, || {
            self.keyring.unwrap_material(state, key.row(), row)
        })?;
        Ok(Some((row, unwrapped)))
    }
}
