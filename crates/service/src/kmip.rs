//! Commits KMIP objects and their changes, and waits until they would survive the loss of this region. Also
//! confirms with the other regions that an object does not exist.

use crate::authorization::Authorizer;
use crate::change::{AppliedChange, AuthorizedChange};
use crate::confirmation::{names, wait_limit};
use crate::{Call, CallAction, DECISION_AGE_MAX, Service};
use kms_authz::Authorized;
use kms_domain::feature_level::KMIP_LEVEL;
use kms_domain::model::command::{CreateKmipObject, NewMaterial};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{Incarnation, KeyOrigin, KmipOperation, KmipScope, MaterialId, RegionName};
use kms_domain::{Command, Reply, State};
use kms_kmip::{NewObject, Reason, Request, Scope};
use kms_platform::errors::OperationError;
use std::sync::Arc;
use tokio::time::timeout;

impl Service {
    /// Stores a new object under `name`, which must have a random multi-Region id. `authorize` also returns the
    /// regions that get a replica. A repeated request returns the name of the first attempt.
    ///
    /// An object that is not confirmed in time stays pending. Destroying it would be unsafe: if only the receipt
    /// was lost, a client may already have found it in the other region.
    pub async fn create_kmip_object<A: CallAction>(
        &self,
        call: &Call<A>,
        mut name: KeyName,
        new: &NewObject,
        authorize: impl Fn(&Authorizer<'_, A>) -> Result<(Authorized, Vec<RegionName>), OperationError>,
    ) -> Result<KeyName, OperationError> {
        let changed = self
            .commit(call, &(), authorize, |(allowed, regions)| {
                self.creation(allowed, name, new, regions)
            })
            .await?;
        if let Reply::KeyCreated { key_id } = changed.reply {
            name.key_id = key_id;
        }
        let is_released = |state: &State| {
            state
                .key(&name)
                .is_some_and(|key| !state.is_kmip_object_pending(key))
        };
        let mut views = self.node.watch_views();
        drop(
            timeout(
                wait_limit(call.deadline).0,
                views.wait_for(|view| is_released(&view.state)),
            )
            .await,
        );
        if is_released(&self.node.view().state) {
            return Ok(name);
        }
        let awaited = match self.node.view().state.kmip_quorum(changed.allowed.1.iter()) {
            (0, _) => "the backup store".to_owned(),
            (_, regions) => names(&regions),
        };
        Err(OperationError::Unconfirmed(format!(
            "object {} has not reached {awaited}, so do not use its value yet; it becomes available once it has",
            name.key_id
        )))
    }

    fn creation(
        &self,
        allowed: &Authorized,
        name: KeyName,
        new: &NewObject,
        regions: &[RegionName],
    ) -> Result<AuthorizedChange, OperationError> {
        let state = allowed.state();
        let mut object = new.object.clone();
        // After a failover, only members of the council can verify a primary.
        object.regions = regions
            .iter()
            .filter(|region| state.generation() == 0 || state.is_member(region))
            .cloned()
            .collect();
        self.check_kmip_quorum(state, object.regions.iter())?;
        let level = new.feature_level();
        let is_older = |region| {
            self.replication
                .feature_level(region)
                .is_some_and(|theirs| theirs < level)
        };
        if level > KMIP_LEVEL && (!state.has_level(level) || object.regions.iter().any(is_older)) {
            let message = format!("this kind of object needs feature level {level} in all its regions");
            return Err(Reason::GeneralFailure.because(message).into());
        }
        let material_id = MaterialId(self.keyring.random_bytes());
        let wrapped = self
            .keyring
            .wrap_material(state, name, material_id, KeyOrigin::Kmip, &new.material)?;
        let wrapping_key = wrapped.wrapping_key;
        let command = CreateKmipObject {
            name,
            object,
            incarnation: Incarnation(self.keyring.random_bytes()),
            material: NewMaterial { material_id, wrapped },
        };
        Ok(
            AuthorizedChange::new(allowed, Command::CreateKmipObject(Box::new(command)))
                .wrapped_under(wrapping_key),
        )
    }

    /// Rejects a change before it is proposed if too few of an object's `replicas` could confirm it.
    pub fn check_kmip_quorum<'a>(
        &self,
        state: &State,
        replicas: impl Iterator<Item = &'a RegionName>,
    ) -> Result<(), OperationError> {
        let (needed, regions) = state.kmip_quorum(replicas);
        let obstacles: Vec<String> = regions
            .iter()
            .filter_map(|region| {
                if self.replication.is_unreachable(region) {
                    return Some(format!("{region} cannot be reached"));
                }
                (self.replication.feature_level(region)? < KMIP_LEVEL)
                    .then(|| format!("{region} needs feature level {KMIP_LEVEL}"))
            })
            .collect();
        if regions.len() - obstacles.len() >= needed {
            return Ok(());
        }
        Err(OperationError::Unavailable(format!(
            "nothing was changed, because another region must confirm the change: {}",
            obstacles.join(", ")
        )))
    }

    /// Waits until enough regions have a change to an object.
    pub async fn confirm_kmip_change<A, T>(
        &self,
        call: &Call<A>,
        name: KeyName,
        changed: &AppliedChange<T>,
    ) -> Result<(), OperationError> {
        let Reply::SharedChanged(stamp) = &changed.reply else {
            return Ok(());
        };
        self.await_confirmation(call, |state| state.kmip_confirmation(&name, stamp))
            .await
    }

    /// Fails unless "not found" is also the answer to `request` in every other region that the client may call
    /// and that is not lost. `state` must be the one that was read when the request arrived.
    pub async fn confirm_kmip_absence(
        &self,
        call: &Call<KmipOperation>,
        state: &Arc<State>,
        scope: &KmipScope,
        request: &Request,
    ) -> Result<(), OperationError> {
        if !state.has_level(KMIP_LEVEL) {
            let message = format!(
                "this region receives no objects below feature level {KMIP_LEVEL}; try another region"
            );
            return Err(Reason::GeneralFailure.because(message).into());
        }
        let mut regions = Authorizer::new(call, state).kmip_regions(scope, request.key_id());
        regions.retain(|region| !state.is_lost(region));
        let searched = Scope {
            state,
            account: call.account(),
            name: scope,
            now: self.clock.now(),
        };
        self.replication
            .confirm_kmip_absence(&regions, searched, &request.to_search())
            .await?;
        if call
            .read_at
            .is_some_and(|read_at| read_at.elapsed() > DECISION_AGE_MAX)
        {
            let latest = self.read_view(call.deadline).await?;
            call.clear_rulings();
            Authorizer::new(call, &latest.view.state).kmip(scope, request.key_id())?;
        }
        Ok(())
    }
}
