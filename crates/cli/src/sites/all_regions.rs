//! Makes one call in every region, even while the selected one is down.

use futures_util::future::join_all;
use kms_proto::admin::v1::{PeerHealth, RegionStatusResponse};

use super::nodes::{query_node, require_site};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};

/// The outcome in each region, by name.
pub(crate) type Outcomes<T> = Vec<(String, Result<T, Failure>)>;

/// Makes a call in the selected region and in all its peers at the same time. It omits witnesses.
pub(crate) async fn in_all_regions<T>(
    session: &Session,
    call: impl AsyncFn(&Connection) -> Result<T, Failure>,
) -> Result<Outcomes<T>, Failure> {
    let (connection, known) = first_region(session).await?;
    let is_site = known.health.as_ref().is_some_and(|health| !health.witness);
    let own = is_site.then(|| (known.region.clone(), Ok(connection)));
    let sites = peers_of(&known).filter(|peer| !peer.witness);
    let peers = sites.map(|peer| (peer.region.clone(), session.admin_of(&peer.region, TIMEOUT)));
    let regions = own.into_iter().chain(peers);

    let calls = regions.map(|(region, connection)| {
        let (call, cluster) = (&call, &known.cluster);
        async move {
            let checked = async {
                let connection = connection?;
                require_site(&connection, cluster, &region).await?;
                call(&connection).await
            };
            let outcome = Box::pin(checked).await;
            (region, outcome)
        }
    });

    Ok(join_all(calls).await)
}

/// Queries the selected region or, if that is down, one that is paired with it.
async fn first_region(session: &Session) -> Result<(Connection, RegionStatusResponse), Failure> {
    let selected = session.context_name()?;
    let connection = session.admin(TIMEOUT)?;
    let failure = match query_node(&connection).await {
        Ok(node) if node.health.is_some() => return Ok((connection, node)),
        Ok(_) => Failure::Incomplete("Health"),
        Err(failure) => failure,
    };
    for name in session.config().contexts.keys().filter(|name| *name != selected) {
        if let Ok(connection) = session.admin_of(name, TIMEOUT)
            && let Ok(node) = query_node(&connection).await
            && node.region == *name
            && peers_of(&node).any(|peer| peer.region == selected)
        {
            return Ok((connection, node));
        }
    }
    Err(failure)
}

fn peers_of(node: &RegionStatusResponse) -> impl Iterator<Item = &PeerHealth> {
    node.health.iter().flat_map(|health| &health.peers)
}
