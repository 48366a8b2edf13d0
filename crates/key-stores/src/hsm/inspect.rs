//! Reports on an HSM key store to operators: the state of each HSM, and the objects that belong to no key.

use super::keys::object_name;
use super::{HsmStores, PROPOSAL_TIMEOUT, counts};
use kms_domain::State;
use kms_domain::model::key::KeyName;
use kms_domain::model::key_store::KeyStore;
use kms_hsm::{LABEL_PREFIX, MemberState, MemberStatus};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1::{
    HsmKeyNearLimit, KeyStoreHealth, KeyStoreMember, ListOrphanedObjectsResponse, OrphanedObject,
};
use std::collections::BTreeMap;
use tokio::time::Instant;

/// The most objects in one response.
const ORPHANS_MAX: usize = 10_000;

const NO_KEY: &str = "NO_KEY";
const DELETED_KEY: &str = "DELETED_KEY";
const OTHER_KEY_STORE: &str = "OTHER_KEY_STORE";

impl HsmStores {
    /// Fills in the store's HSMs, its keys that are near their limit, and why this node cannot use it.
    pub(crate) fn describe(&self, state: &State, store: &KeyStore, health: &mut KeyStoreHealth) {
        let is_in_use = |name: &KeyName| {
            let key = state
                .key(name)
                .filter(|key| key.enabled && key.deletion.is_none());
            key.and_then(|key| key.store.as_ref())
                .is_some_and(|binding| binding.id == store.id)
        };
        let near_limit = self
            .counts
            .near_limit()
            .into_iter()
            .filter(|(key, _)| is_in_use(key));
        health
            .keys_near_limit
            .extend(near_limit.map(|(key, encryptions)| HsmKeyNearLimit {
                key_id: key.key_id.to_string(),
                encryptions,
                encryptions_max: counts::limit(),
            }));

        let session = self.sessions().get(&store.id).cloned();
        match (session, self.config_of(store)) {
            (Some(session), _) => {
                health.members = session.cluster.status().into_iter().map(member).collect();
                let problems: Option<Vec<String>> = health
                    .members
                    .iter()
                    .map(|member| Some(format!("HSM {}: {}", member.name, member.problem.as_ref()?)))
                    .collect();
                health.problem = problems.map(|problems| problems.join("; "));
            }
            (None, Ok(config)) => {
                health
                    .members
                    .extend(config.members.iter().map(|member| KeyStoreMember {
                        name: member.name.clone(),
                        location: member.module.display().to_string(),
                        state: "STOPPED".to_owned(),
                        problem: None,
                    }));
                health.problem = self.password(state, store).err();
            }
            (None, Err(problem)) => health.problem = Some(problem),
        }
    }

    /// Lists the objects in a connected store's HSMs that no key of the store uses.
    pub async fn orphans(&self, store: &KeyStore) -> Result<ListOrphanedObjectsResponse, OperationError> {
        let session = self.session(store).map_err(OperationError::Unavailable)?;
        let mut response = ListOrphanedObjectsResponse::default();

        let mut holders: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (member, listed) in session.cluster.list_keys().await {
            match listed {
                Ok(names) => {
                    for name in names {
                        holders.entry(name).or_default().push(member.clone());
                    }
                }
                Err(error) => response.not_searched.push(error.to_string()),
            }
        }

        // Read after listing, so that the keys that were created meanwhile are known.
        let view = self.parts.raft.read(Instant::now() + PROPOSAL_TIMEOUT).await?;
        for key in view.state.keys_in_store(store.id) {
            holders.remove(&object_name(store.id, key.name.key_id));
        }

        response
            .objects
            .extend(holders.into_iter().map(|(name, members)| OrphanedObject {
                reason: reason(&view.state, store, &name).to_owned(),
                label: format!("{LABEL_PREFIX}{name}"),
                members,
            }));
        response
            .objects
            .sort_by_key(|object| object.reason == OTHER_KEY_STORE);
        response.object_count = response.objects.len() as u64;
        response.objects.truncate(ORPHANS_MAX);
        Ok(response)
    }
}

fn member(status: MemberStatus) -> KeyStoreMember {
    let (state, problem) = match status.state {
        MemberState::Starting => ("STARTING", None),
        MemberState::Filling => ("FILLING", None),
        MemberState::Up => ("UP", None),
        MemberState::Down(error) => ("DOWN", Some(error.detail)),
    };
    KeyStoreMember {
        name: status.name,
        location: status.module.display().to_string(),
        state: state.to_owned(),
        problem,
    }
}

/// Returns why the object called `name` has no key in `store`.
fn reason(state: &State, store: &KeyStore, name: &str) -> &'static str {
    let Some((_, key_id)) = name.split_once('/').filter(|(id, _)| *id == store.id.as_str()) else {
        return OTHER_KEY_STORE;
    };
    let account = store.account;
    match key_id.parse() {
        Ok(key_id)
            if state
                .deleted_hsm_key(store.id, &KeyName { account, key_id })
                .is_some() =>
        {
            DELETED_KEY
        }
        _ => NO_KEY,
    }
}
