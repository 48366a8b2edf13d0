//! Sends an operator's call to another region: a change to the region that manages its subject, if the selected region
//! refuses it for that reason, and a read of what the sites share to a partner, if the selected region is down.

use std::cell::{LazyCell, OnceCell};
use std::collections::BTreeMap;

use kms_proto::admin::v1::{
    GetCouncilRequest, GetLossesRequest, ListAccessKeysRequest, ListAccountsRequest, ListBlocksRequest,
    ListKmipDevicesRequest,
};

use super::encoded::{EncodedCall, Reply};
use super::fallback::is_outage;
use super::{Connection, Node, Rpc};
use crate::failure::Failure;

/// Prepares the connection to a region. That reads files, so it waits until a call needs it.
type Connect = Box<dyn Fn(&str) -> Option<Connection>>;

/// Prepares the connections to the partners that may answer a read.
type ConnectPartners = Box<dyn Fn() -> Vec<Connection>>;

/// The reads of what every site has a copy of.
const SHARED_READS: [&str; 6] = [
    GetCouncilRequest::METHOD.path,
    GetLossesRequest::METHOD.path,
    ListAccessKeysRequest::METHOD.path,
    ListAccountsRequest::METHOD.path,
    ListBlocksRequest::METHOD.path,
    ListKmipDevicesRequest::METHOD.path,
];

/// The other regions to which a connection's calls may go.
pub(super) struct Homes {
    connect: Connect,
    connections: BTreeMap<String, OnceCell<Option<Connection>>>,
    partners: LazyCell<Vec<Connection>, ConnectPartners>,
}

impl Connection {
    /// Lets calls go to any of `regions` that the selected region names, and to its `partners`.
    pub(crate) fn following_homes(
        mut self,
        regions: impl Iterator<Item = String>,
        connect: Connect,
        partners: ConnectPartners,
    ) -> Self {
        let connections = regions.map(|region| (region, OnceCell::new())).collect();
        self.homes = Some(Box::new(Homes {
            connect,
            connections,
            partners: LazyCell::new(partners),
        }));
        self
    }

    /// Repeats `call` in the region that `refusal` names. Returns the refusal if there is none, or if that region is down,
    /// because its message then says what still works.
    pub(super) async fn try_home(
        &self,
        call: &EncodedCall,
        refusal: Failure,
    ) -> Result<(&Node, Reply), Failure> {
        if is_outage(&refusal) && SHARED_READS.contains(&call.method.path) {
            return self.try_partners(call, refusal).await;
        }
        let Some(home) = self.home_named_by(&refusal) else {
            return Err(refusal);
        };

        let mut may_be_applied = false;
        match home.try_region(call, &mut may_be_applied).await {
            Err(failure) if is_outage(&failure) && !may_be_applied => Err(refusal),
            result => result,
        }
    }

    async fn try_partners(&self, call: &EncodedCall, outage: Failure) -> Result<(&Node, Reply), Failure> {
        for partner in self.homes.iter().flat_map(|homes| homes.partners.iter()) {
            match partner.try_region(call, &mut false).await {
                Err(failure) if is_outage(&failure) => {}
                result => return result,
            }
        }
        Err(outage)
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
