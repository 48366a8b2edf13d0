//! Finds the sites that a search or a report covers, even while the selected one is down.

use std::time::Duration;

use futures_util::future::join_all;
use kms_proto::admin::v1::{GetLossesRequest, RegionStatusResponse};

use super::nodes::query_node;
use super::observe::TIMEOUT as STATUS_TIMEOUT;
use super::reason;
use crate::connection::Connection;
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::floor::require_floor;
use crate::gap::Gap;
use crate::session::Session;

/// The time limit of a call to a site. It is long because a node reads files and may query the other nodes.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A region's own site, or a witness.
pub(crate) struct Site {
    pub(crate) name: String,
    pub(crate) is_witness: bool,
    /// Its nodes, or the reason why they cannot be asked.
    pub(crate) nodes: Result<Nodes, String>,
}

/// The nodes of a site that responds.
pub(crate) struct Nodes {
    pub(crate) connection: Connection,
    status: RegionStatusResponse,
}

/// The selected site and its peers.
pub(crate) struct Sites {
    selected: Site,
    peers: Vec<Site>,
    /// The former peers that were retired or dismissed. Only their archives remain.
    retired: Vec<String>,
}

impl Sites {
    /// Queries only the selected site.
    pub(crate) async fn only_selected(session: &Session) -> Result<Self, Failure> {
        Ok(Self::around(
            Nodes::query(|timeout| session.admin(timeout)).await?,
        ))
    }

    /// Queries the selected site and all its peers. Fails if it refuses, or if neither it nor a peer responds.
    pub(crate) async fn find(session: &Session) -> Result<Self, Failure> {
        let mut sites = match Nodes::query(|timeout| session.admin(timeout)).await {
            Ok(nodes) if nodes.has_region() => Self::around(nodes),
            Err(failure) if failure.exit_code() != ExitCode::Unavailable => return Err(failure),
            own => {
                let problem = own.as_ref().map_or_else(reason, |_| NO_REGION.to_owned());
                match Box::pin(Self::through_peer(session, problem)).await {
                    Some(sites) => sites,
                    None => return own.map(Self::around),
                }
            }
        };

        let Some((_, first)) = sites.responding().next() else {
            return Ok(sites);
        };
        let known = &first.status;
        let peers = known.health.iter().flat_map(|health| &health.peers);
        let queries = peers
            .filter(|peer| peer.region != sites.selected.name)
            .map(|peer| Box::pin(Site::query(session, &known.cluster, &peer.region, peer.witness)));
        let (peers, mut lost) = tokio::join!(join_all(queries), first.lost_regions());

        sites.peers.extend(peers);
        lost.retain(|region| sites.all().all(|site| site.name != *region));
        sites.retired = lost;
        Ok(sites)
    }

    fn around(nodes: Nodes) -> Self {
        Self {
            selected: Site::responding(nodes),
            peers: Vec::new(),
            retired: Vec::new(),
        }
    }

    /// Looks for a region that is or was paired with the selected one, which cannot be asked because of `problem`.
    async fn through_peer(session: &Session, problem: String) -> Option<Self> {
        let (selected, context) = session.context().ok()?;
        let region = context.region.as_deref().unwrap_or(selected);

        for (name, other) in &session.config().contexts {
            // Another cluster can have a region of the same name, but not the same authority.
            if name == selected || other.admin_server_ca != context.admin_server_ca {
                continue;
            }
            let Ok(nodes) = Nodes::query(|timeout| session.admin_of(name, timeout)).await else {
                continue;
            };
            let is_witness = (nodes.status.health.iter().flat_map(|health| &health.peers))
                .find(|peer| peer.region == region)
                .map(|peer| peer.witness);
            if is_witness.is_some() || nodes.lost_regions().await.iter().any(|lost| lost == region) {
                let selected = Site {
                    name: region.to_owned(),
                    is_witness: is_witness.unwrap_or(false),
                    nodes: Err(problem),
                };
                let peers = vec![Site::responding(nodes)];
                return Some(Self {
                    selected,
                    peers,
                    retired: Vec::new(),
                });
            }
        }
        None
    }

    /// Returns a gap for each retired site, whose records no search covers.
    pub(crate) fn retired_gaps(&self) -> impl Iterator<Item = Gap> {
        self.retired.iter().map(|name| Gap::retired_site(name))
    }

    pub(crate) fn selected(&self) -> &Site {
        &self.selected
    }

    /// Returns all sites, the selected one first.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Site> {
        std::iter::once(&self.selected).chain(&self.peers)
    }

    pub(crate) fn responding(&self) -> impl Iterator<Item = (&Site, &Nodes)> {
        self.all()
            .filter_map(|site| Some((site, site.nodes.as_ref().ok()?)))
    }
}

const NO_REGION: &str = "its nodes are sealed, or have no data";

impl Site {
    fn responding(nodes: Nodes) -> Self {
        Self {
            name: nodes.status.region.clone(),
            is_witness: nodes.status.health.as_ref().is_some_and(|health| health.witness),
            nodes: Ok(nodes),
        }
    }

    async fn query(session: &Session, cluster: &str, name: &str, is_witness: bool) -> Self {
        let nodes = match Nodes::query(|timeout| session.admin_of(name, timeout)).await {
            Ok(nodes) if !nodes.has_region() => Err(NO_REGION.to_owned()),
            Ok(Nodes { status, .. }) if status.cluster != cluster || status.region != name => Err(format!(
                "its context belongs to {} of {}",
                status.region, status.cluster
            )),
            queried => queried.map_err(|failure| reason(&failure)),
        };
        Self {
            name: name.to_owned(),
            is_witness,
            nodes,
        }
    }
}

impl Nodes {
    async fn query(connect: impl Fn(Duration) -> Result<Connection, Failure>) -> Result<Self, Failure> {
        let probe = connect(STATUS_TIMEOUT)?;
        Box::pin(require_floor(&probe)).await?;
        let first = Self {
            status: Box::pin(query_node(&probe)).await?,
            connection: connect(CALL_TIMEOUT)?,
        };
        if first.has_region() {
            return Ok(first);
        }

        // A node that is sealed or has lost its disk knows nothing of the others.
        let each_node = probe.each_node();
        let statuses = join_all(each_node.iter().map(query_node)).await;
        let member = first
            .connection
            .each_node()
            .into_iter()
            .zip(statuses)
            .filter_map(|(connection, status)| {
                Some(Self {
                    connection,
                    status: status.ok()?,
                })
            })
            .find(Self::has_region);
        Ok(member.unwrap_or(first))
    }

    /// The regions that were ever declared lost. Empty if the site does not say.
    async fn lost_regions(&self) -> Vec<String> {
        let losses = Box::pin(self.connection.call(GetLossesRequest {})).await;
        let lost = losses.into_iter().flat_map(|losses| losses.regions);
        lost.map(|lost| lost.region).collect()
    }

    fn has_region(&self) -> bool {
        !self.status.incarnation.is_empty()
    }
}
