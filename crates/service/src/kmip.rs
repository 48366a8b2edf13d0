//! Commits KMIP objects and their changes, and waits until they would survive the loss of this region.

use crate::authorization::Authorizer;
use crate::change::{AppliedChange, AuthorizedChange};
use crate::confirmation::{names, wait_limit};
use crate::{Call, CallAction, Service};
use kms_authz::Authorized;
use kms_domain::model::command::{CreateKmipObject, NewMaterial};
use kms_domain::model::key::KeyName;
use kms_domain::model::kmip::KmipObject;
use kms_domain::vocabulary::{Incarnation, KeyOrigin, MaterialId, RegionName};
use kms_domain::{Command, Reply, State};
use kms_kmip::{NewObject, Scope};
use kms_platform::errors::OperationError;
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
        // A Re-key may have freed a name since the call began.
        let (allowed, regions) = self.read_latest(call, &authorize).await?;
        self.reserve_kmip_change(
            allowed.state(),
            name,
            &self.placed(allowed.state(), new, &regions)?,
        )
        .await?;
        // A taken label is not reserved. The error waits until `commit` has ruled out a repeated request.
        let label_check = allowed.state().check_kmip_labels(&name, &new.object);
        let changed = self.commit(call, &(), authorize, |(allowed, latest)| {
            label_check.clone()?;
            if *latest != regions {
                return Err(OperationError::Unavailable(
                    "the object's regions have just changed; try again".into(),
                ));
            }
            self.creation(allowed, name, new, latest)
        });
        if let Reply::KeyCreated { key_id } = changed.await?.reply {
            name.key_id = key_id;
        }
        self.await_kmip_release(call, name).await.and(Ok(name))
    }

    /// Makes the reservations for a change, unless a label is taken in `state`. The caller must reject that change.
    pub async fn reserve_kmip_change(
        &self,
        state: &State,
        name: KeyName,
        object: &KmipObject,
    ) -> Result<(), OperationError> {
        object.check_limits()?;
        if state.check_kmip_labels(&name, object).is_err() {
            return Ok(());
        }
        let scope = Scope {
            state,
            account: name.account,
            name: &object.scope,
            now: self.clock.now(),
        };
        self.replication.reserve_kmip_change(scope, name, object).await
    }

    /// Waits until this node's state meets a condition, for as long as a call waits for other regions.
    pub async fn await_state<A>(&self, call: &Call<A>, condition: impl Fn(&State) -> bool) -> bool {
        let mut views = self.node.watch_views();
        drop(
            timeout(
                wait_limit(call.deadline).0,
                views.wait_for(|view| condition(&view.state)),
            )
            .await,
        );
        condition(&self.node.view().state)
    }

    /// Waits until clients may use an object that this region has created.
    pub async fn await_kmip_release<A>(&self, call: &Call<A>, name: KeyName) -> Result<(), OperationError> {
        if self
            .await_state(call, |state| {
                state
                    .key(&name)
                    .is_some_and(|key| !state.is_kmip_object_pending(key))
            })
            .await
        {
            return Ok(());
        }
        let state = &self.node.view().state;
        let regions = state
            .kmip_object(&name)
            .into_iter()
            .flat_map(|(_, object)| &object.regions);
        let awaited = match state.kmip_quorum(regions.filter(|region| **region != self.region)) {
            (0, _) => "the backup store".to_owned(),
            (_, regions) => names(&regions),
        };
        Err(OperationError::Unconfirmed(format!(
            "object {} has not reached {awaited}, so do not use its value yet; it becomes available once it has",
            name.key_id
        )))
    }

    /// Returns a new object with the regions of its replicas, if enough of them can store it.
    fn placed(
        &self,
        state: &State,
        new: &NewObject,
        regions: &[RegionName],
    ) -> Result<KmipObject, OperationError> {
        let mut object = new.object.clone();
        // After a failover, only members of the council can verify a primary.
        object.regions = regions
            .iter()
            .filter(|region| state.generation() == 0 || state.is_member(region))
            .cloned()
            .collect();
        self.check_kmip_quorum(state, object.regions.iter())?;
        Ok(object)
    }

    fn creation(
        &self,
        allowed: &Authorized,
        name: KeyName,
        new: &NewObject,
        regions: &[RegionName],
    ) -> Result<AuthorizedChange, OperationError> {
        let state = allowed.state();
        let object = self.placed(state, new, regions)?;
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
            .filter(|region| self.replication.is_unreachable(region))
            .map(|region| format!("{region} cannot be reached"))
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
}
