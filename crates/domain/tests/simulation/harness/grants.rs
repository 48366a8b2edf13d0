//! The work of callers and leaders on grants.

use super::world::World;
use kms_domain::model::command::{EndGrant, PauseGrants};
use kms_domain::model::grant::{Grant, GrantPrincipal};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{GrantId, GrantOperation, Timestamp};
use kms_domain::{Command, KmsError, Reply};

impl World {
    pub(crate) fn create_grant(&mut self, here: usize, key: KeyName) -> Result<GrantId, KmsError> {
        let grant = Grant {
            key,
            id: GrantId(self.prng.bytes()),
            name: String::new(),
            creation_date: Timestamp(self.now_ms),
            grantee: GrantPrincipal {
                arn: "arn:aws:iam::444455556666:root".to_owned(),
                id: None,
            },
            retiring: None,
            issuing_account: key.account,
            operations: [GrantOperation::Decrypt].into(),
            constraint: None,
        };
        match self.propose_now(here, Command::CreateGrant(Box::new(grant)))? {
            Reply::GrantCreated { id } => Ok(id),
            other => panic!("CreateGrant returned {other:?}"),
        }
    }

    pub(crate) fn end_grant(&mut self, here: usize, key: KeyName, id: GrantId) -> Result<Reply, KmsError> {
        self.propose_now(here, Command::EndGrant(EndGrant { key, id }))
    }

    pub(crate) fn pause_grants(
        &mut self,
        here: usize,
        there: usize,
        pauses: bool,
    ) -> Result<Reply, KmsError> {
        let peer = self.regions[there].name.clone();
        self.propose_now(here, Command::PauseGrants(PauseGrants { peer, pauses }))
    }

    /// Creates or ends a grant on a random key of `here`, or queues all grants for `there` again.
    pub(crate) fn change_grants(&mut self, here: usize, there: usize) {
        let state = self.regions[here].state.clone();
        let keys: Vec<KeyName> = state.keys().map(|key| key.name).collect();
        let Some(key) = self.prng.pick(&keys).copied() else {
            return;
        };

        let ids: Vec<GrantId> = state.grants_on(key).map(|grant| grant.id).collect();
        match (self.prng.below(20), self.prng.pick(&ids).copied()) {
            (0, _) => {
                drop(self.pause_grants(here, there, true));
                drop(self.pause_grants(here, there, false));
            }
            (1..=8, Some(id)) => drop(self.end_grant(here, key, id)),
            _ if ids.len() < 5 => drop(self.create_grant(here, key)),
            _ => {}
        }
    }
}
