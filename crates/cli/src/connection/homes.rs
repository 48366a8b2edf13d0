//! Sends an operator's change to the region that manages its subject, if the selected region refuses it for that reason.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use super::encoded::{EncodedCall, Reply};
use super::fallback::is_outage;
use super::{Connection, Node};
use crate::failure::Failure;

/// Prepares the connection to a region. That reads files, so it waits until a call needs it.
type Connect = Box<dyn Fn(&str) -> Option<Connection>>;

/// The other regions to which a connection's calls may go.
pub(super) struct Homes {
    connect: Connect,
    connections: BTreeMap<String, OnceCell<Option<Connection>>>,
}

impl Connection {
    /// Lets calls go to any of `regions` that the selected region names.
    pub(crate) fn following_homes(mut self, regions: impl Iterator<Item = String>, connect: Connect) -> Self {
        let connections = regions.map(|region| (region, OnceCell::new())).collect();
        self.homes = Some(Box::new(Homes { connect, connections }));
        self
    }

    /// Repeats `call` in the region that `refusal` names. Returns the refusal if there is none, or if that region is down,
    /// because its message then says what still works.
    pub(super) async fn try_home(
        &self,
        call: &EncodedCall,
        refusal: Failure,
    ) -> Result<(&Node, Reply), Failure> {
        let Some(home) = self.home_named_by(&refusal) else {
            return Err(refusal);
        };

        let mut may_be_applied = false;
        match home.try_region(call, &mut may_be_applied).await {
            Err(failure) if is_outage(&failure) && !may_be_applied => Err(refusal),
            result => result,
        }
    }

    fn home_named_by(&self, refusal: &Failure) -> Option<&Self> {
        let Failure::Service { details, .. } = refusal else {
            return None;
        };
        let (homes, region) = self.homes.as_ref().zip(details.home_region.as_ref())?;
        let connection = homes.connections.get(region)?;
        connection.get_or_init(|| (homes.connect)(region)).as_ref()
    }
}
