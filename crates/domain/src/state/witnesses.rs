//! A **witness** is a region that votes in the council, but holds no keys or identities. Other regions are **sites**.

use crate::model::rows::PeerRegion;
use crate::vocabulary::RegionName;
use crate::{Command, KmsError, State};
use std::sync::Arc;

impl State {
    /// Whether this region or a peer is a witness.
    pub fn is_witness(&self, name: &RegionName) -> bool {
        self.region()
            .is_some_and(|own| own.is_witness && own.name == *name)
            || self.peer(name).is_some_and(|peer| peer.is_witness)
    }

    /// The peers with which this region shares keys and identities, sorted by name. A witness has none.
    pub fn sites(&self) -> impl Iterator<Item = &Arc<PeerRegion>> {
        self.peers().filter(|peer| self.shares_with(peer))
    }

    /// Returns one of [`State::sites`].
    pub fn site(&self, name: &RegionName) -> Option<&Arc<PeerRegion>> {
        self.peer(name).filter(|peer| self.shares_with(peer))
    }

    /// Whether neither this region nor `peer` is a witness.
    pub fn shares_with(&self, peer: &PeerRegion) -> bool {
        !peer.is_witness && !self.region().is_some_and(|own| own.is_witness)
    }

    /// Checks that a region is no witness.
    ///
    /// # Errors
    /// [`KmsError::Validation`].
    pub fn check_not_witness(&self, name: &RegionName) -> Result<(), KmsError> {
        if self.is_witness(name) {
            return Err(KmsError::Validation(format!(
                "{name} is a witness, which only votes and holds no keys or identities: use another region"
            )));
        }
        Ok(())
    }

    /// Checks that this region may store what a command contains. The proposer calls this, to keep secrets out of the log.
    ///
    /// # Errors
    /// As [`State::check_not_witness`].
    pub fn check_may_hold(&self, command: &Command) -> Result<(), KmsError> {
        match (self.region(), command) {
            (
                Some(own),
                Command::CreateKey(_)
                | Command::CreateKeyFor(_)
                | Command::CreateServiceKey(_)
                | Command::CreateKmipObject(_)
                | Command::CreateKeyStore(_)
                | Command::CreateProxyStore(_)
                | Command::CreateAccount(_)
                | Command::CreateUnprotectedAccount(_)
                | Command::CreateAccessKey(_)
                | Command::PutIamResource(_),
            ) => self.check_not_witness(&own.name),
            _ => Ok(()),
        }
    }
}
