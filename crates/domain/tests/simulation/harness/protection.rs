//! The work of callers, operators and leaders on protected accounts.

use super::world::World;
use crate::released_levels::HANDOVER_BATCHES_LEVEL;
use kms_domain::model::command::BeginHandovers;
use kms_domain::model::command::{
    CreateKey, CreateKeyFor, DeleteAlias, DisableLinkedKey, ProtectKeys, ProtectedAccount, SetAlias,
};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{AliasName, KeyId, KeyOrigin};
use kms_domain::{Command, KmsError, Reply};

impl World {
    pub(crate) fn sites(&self) -> Vec<usize> {
        (0..self.regions.len())
            .filter(|here| !self.regions[*here].region().is_witness)
            .collect()
    }

    pub(crate) fn create_ordinary_key(&mut self, here: usize) -> Result<KeyName, KmsError> {
        let create = self.ordinary_key(here);
        let name = create.name;
        self.propose_now(here, Command::CreateKey(Box::new(create)))
            .and(Ok(name))
    }

    /// Has `here` create a key under the name of the region `owner`.
    pub(crate) fn create_key_for(&mut self, here: usize, owner: usize) -> Result<KeyName, KmsError> {
        let create = CreateKeyFor {
            owner: self.regions[owner].name.clone(),
            key: self.ordinary_key(here),
        };
        let name = create.key.name;
        self.propose_now(here, Command::CreateKeyFor(Box::new(create)))
            .and(Ok(name))
    }

    /// Has `here` create a key without material, under the name of the region `owner`.
    pub(crate) fn create_external_key(&mut self, here: usize, owner: usize) -> Result<KeyName, KmsError> {
        let key = CreateKey {
            origin: KeyOrigin::External,
            material: None,
            ..self.ordinary_key(here)
        };
        let name = key.name;

        let command = if here == owner {
            Command::CreateKey(Box::new(key))
        } else {
            let owner = self.regions[owner].name.clone();
            Command::CreateKeyFor(Box::new(CreateKeyFor { owner, key }))
        };
        self.propose_now(here, command).and(Ok(name))
    }

    pub(crate) fn ordinary_key(&mut self, here: usize) -> CreateKey {
        let Command::CreateKey(mut create) = self.create_key(here) else {
            unreachable!("create_key returns CreateKey");
        };
        create.name.key_id = KeyId::uuid(create.name.key_id.bytes);
        create.multi_region = None;
        *create
    }

    /// The command with which `here` deletes an alias in the region of `key`.
    pub(crate) fn delete_alias(&self, here: usize, key: KeyName, alias: AliasName) -> Command {
        let state = &self.regions[here].state;
        if state.key(&key).is_some_and(|key| state.is_partner_copy(key)) {
            return Command::DeleteAliasOf(SetAlias { alias, key });
        }

        let account = key.account;
        Command::DeleteAlias(DeleteAlias { account, alias })
    }

    /// Has `here` copy its ordinary keys to all other sites, or to none.
    pub(crate) fn protect(&mut self, here: usize, is_on: bool) -> Result<Reply, KmsError> {
        let partners = self.regions[here]
            .state
            .sites()
            .filter(|_| is_on)
            .map(|peer| peer.name.clone())
            .collect();
        let account = self.principal.account();
        self.propose_now(
            here,
            Command::ProtectAccount(ProtectedAccount { account, partners }),
        )
    }

    /// Does the leader's work: converts or releases some keys, and fetches the partners' pending disables. Returns whether
    /// there was any.
    pub(crate) fn maintain_protection(&mut self, here: usize) -> bool {
        let (state, own) = (self.regions[here].state.clone(), &self.regions[here]);
        let is_upgraded = (0..self.regions.len()).all(|there| self.level(there) == self.levels.last);
        let keys: Vec<_> = state
            .keys()
            .filter(|key| state.needs_protection_step(key) || (is_upgraded && state.lacks_deletion_id(key)))
            .map(|key| key.name)
            .take(2)
            .collect();
        let mut commands =
            Vec::from_iter((!keys.is_empty()).then_some(Command::ProtectKeys(ProtectKeys { keys })));
        for partner in self
            .regions
            .iter()
            .filter(|partner| !partner.cut_off && !own.cut_off)
        {
            for (key, disables) in partner.state.pending_disables(&own.name, None) {
                if !key.key_id.is_multi_region() && state.lacks_disable(&partner.name, &key, disables) {
                    commands.push(Command::DisableLinkedKey(DisableLinkedKey {
                        key,
                        reported: disables.to_vec(),
                    }));
                }
            }
        }
        for command in &commands {
            self.propose_now(here, command.clone()).unwrap();
        }
        !commands.is_empty()
    }

    /// Starts moving the protected keys that `here` has taken over back to their owners, and then the accounts.
    pub(crate) fn give_back(&mut self, here: usize) {
        let state = self.regions[here].state.clone();
        for key in state
            .keys()
            .filter(|key| state.is_partner_copy(key) && state.is_active_primary(key))
        {
            let command = self.update_primary(here, key, key.owner().unwrap()).unwrap();
            let command = match command {
                Command::UpdatePrimaryRegion(handover) if self.level(here) >= HANDOVER_BATCHES_LEVEL => {
                    Command::BeginHandovers(BeginHandovers {
                        handovers: vec![handover],
                    })
                }
                command => command,
            };
            drop(self.propose_now(here, command));
        }
        self.give_back_accounts(here);
    }
}
