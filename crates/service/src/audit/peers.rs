//! The client and server of the internal RPCs with which nodes search, read and copy each other's trails.

use super::Audit;
use super::copying::copy_here;
use futures_util::future::join_all;
use kms_platform::tls::NodeDialler;
use kms_proto::admin::v1::{CopyAuditTrailResponse, ReadAuditTrailResponse};
use kms_proto::internal::trail::v1 as pb;
use kms_proto::internal::trail::v1::trail_internal_client::TrailInternalClient;
use kms_proto::internal::trail::v1::trail_internal_server::{TrailInternal, TrailInternalServer};
use kms_raft::CallingNode;
use kms_trail::{changes_of, node_of};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// The timeout for a request to another node. It leaves time to respond to the caller within 5 s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// One read stops adding lines when it reaches this size.
const READ_BYTES: usize = 1 << 20;

/// The size limit of a response. It fits a full page, provided that few of its lines are long.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

pub(super) type Client = TrailInternalClient<Channel>;

/// Connections to the region's other nodes.
pub(super) struct Peers {
    dialler: NodeDialler,
    channels: Mutex<BTreeMap<(u64, String), Channel>>,
}

impl Peers {
    pub(super) const fn new(dialler: NodeDialler) -> Self {
        Self {
            dialler,
            channels: Mutex::new(BTreeMap::new()),
        }
    }
}

impl Audit {
    /// Returns a client for each other member, or the reason why none can be created.
    fn others(&self) -> Vec<(u64, Result<Client, String>)> {
        let mut channels = self.peers.channels.lock().unwrap_or_else(PoisonError::into_inner);
        let others: Vec<_> = self
            .members()
            .filter(|(_, member)| member.node_id != self.node.node_id())
            .collect();
        channels.retain(|(node, address), _| {
            others
                .iter()
                .any(|(_, member)| member.node_id == *node && member.address == *address)
        });

        let mut channel_to = |node: u64, address: &String| {
            let key = (node, address.clone());
            if let Some(channel) = channels.get(&key) {
                return Ok(channel.clone());
            }
            let channel = self.peers.dialler.channel_to(node, address)?;
            channels.insert(key, channel.clone());
            Ok(channel)
        };

        let others = others.into_iter().map(|(writer, member)| {
            let channel = channel_to(member.node_id, &member.address);
            let client = channel.map(|channel| {
                TrailInternalClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
            });
            (writer, client)
        });
        others.collect()
    }

    /// Returns the signed heads of the other members' trails, skipping members that do not respond.
    pub(super) async fn heads_of_others(&self) -> Vec<(u64, String)> {
        let queries = self.others().into_iter().map(|(node, client)| async move {
            let response =
                with_timeout(client, async |mut client| client.head(pb::HeadRequest {}).await).await;
            Some((node, response.ok()?.head))
        });
        join_all(queries).await.into_iter().flatten().collect()
    }

    pub(super) fn client_of(&self, node: u64) -> Result<Client, String> {
        let other = self.others().into_iter().find(|(other, _)| *other == node);
        other.ok_or_else(|| format!("the region has no node {node}"))?.1
    }

    /// Sends each request to its node, and returns the responses in the same order.
    pub(super) async fn search_on(
        &self,
        requests: Vec<(u64, pb::SearchRequest)>,
    ) -> Vec<Result<pb::SearchResponse, String>> {
        let queries = requests.into_iter().map(|(node, request)| async move {
            if node == self.writer() {
                tokio::task::block_in_place(|| self.search(&request)).map_err(|error| error.to_string())
            } else {
                with_timeout(self.client_of(node), async |mut client| {
                    client.search(request).await
                })
                .await
            }
        });
        join_all(queries).await
    }

    /// Reads raw lines from a node's own trail, or from another `trail` that the node stores.
    ///
    /// # Errors
    /// Returns a description of the failure.
    pub async fn read(
        &self,
        node: u64,
        trail: Option<u64>,
        from: u64,
    ) -> Result<ReadAuditTrailResponse, String> {
        if node == self.writer() {
            tokio::task::block_in_place(|| self.read_here(trail, from)).map_err(|error| error.to_string())
        } else {
            read_from(self.client_of(node), trail, from).await
        }
    }

    /// Returns the ids of former nodes' trails. The copy of a member's trail is incomplete, and stays hidden.
    pub(super) fn former_trails(&self) -> Vec<u64> {
        let mut trails = self.former.trails();
        trails.retain(|trail| !self.is_member(node_of(*trail)));
        trails
    }

    /// Reads about [`READ_BYTES`] bytes of a trail that this node keeps: by default its own, or else its separate
    /// trail of changes, or a former node's trail.
    fn read_here(&self, trail: Option<u64>, from: u64) -> io::Result<ReadAuditTrailResponse> {
        let node = self.writer();
        let mut other_trails = self.former_trails();
        other_trails.extend(self.trail.changes().map(|_| changes_of(node)));
        let id = trail.unwrap_or(node);
        if id != node && !other_trails.contains(&id) {
            return Err(io::Error::other(format!("node {node} keeps no trail {id}")));
        }

        let own = if id == node {
            Some(&*self.trail)
        } else if id == changes_of(node) {
            self.trail.changes()
        } else {
            None
        };
        let mut response = ReadAuditTrailResponse {
            lines: Vec::new(),
            next: from,
            last: own.map_or_else(|| self.former.last(id), |own| own.last()),
            other_trails,
            archived: self.trail.status().archive.map_or(0, |status| status.archived),
        };

        while response.lines.len() < READ_BYTES {
            let read = own.map_or_else(
                || self.former.read(id, response.next),
                |own| own.read(response.next),
            );
            let Some((lines, next)) = read? else {
                break;
            };
            response.lines.extend(lines);
            response.next = next;
        }
        Ok(response)
    }
}

pub(super) async fn read_from(
    client: Result<Client, String>,
    trail: Option<u64>,
    from: u64,
) -> Result<ReadAuditTrailResponse, String> {
    with_timeout(client, async |mut client| {
        client.read(pb::ReadRequest { from, trail }).await
    })
    .await
}

impl Audit {
    /// Requests that `holder` copy the trails of `node`, and reports the progress.
    ///
    /// # Errors
    /// Returns the reason why the holder did not respond.
    pub async fn copy_trail(
        self: &Arc<Self>,
        node: u64,
        holder: u64,
    ) -> Result<CopyAuditTrailResponse, String> {
        if holder == self.writer() {
            return Ok(copy_here(self, node).await);
        }
        let client = self.client_of(holder);
        with_timeout(client, async |mut client| {
            client.start_copy(pb::StartCopyRequest { node }).await
        })
        .await
    }
}

async fn with_timeout<T>(
    client: Result<Client, String>,
    send: impl AsyncFnOnce(Client) -> Result<Response<T>, Status>,
) -> Result<T, String> {
    match tokio::time::timeout(REQUEST_TIMEOUT, send(client?)).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(status.message().to_owned()),
        Err(_) => Err("it did not respond in time".to_owned()),
    }
}

/// Serves trail requests from the other members of the region.
pub struct TrailService {
    audit: Arc<Audit>,
}

impl TrailService {
    /// Creates the service, for the Raft listener.
    pub fn server(audit: Arc<Audit>) -> TrailInternalServer<Self> {
        TrailInternalServer::new(Self { audit })
    }

    /// Rejects callers that are not members. A removed node still has a valid certificate.
    fn admit<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let caller = request.extensions().get::<CallingNode>();
        let is_member = caller.is_some_and(|caller| self.audit.node.member_ids().contains(&caller.node_id));
        if !is_member {
            return Err(Status::permission_denied(
                "the caller is not a member of the region",
            ));
        }
        Ok(())
    }
}

fn unreadable(error: io::Error) -> Status {
    Status::unavailable(format!("the audit trail cannot be read: {error}"))
}

#[tonic::async_trait]
impl TrailInternal for TrailService {
    async fn head(&self, request: Request<pb::HeadRequest>) -> Result<Response<pb::HeadResponse>, Status> {
        self.admit(&request)?;
        let head = self.audit.signed_head();
        Ok(Response::new(pb::HeadResponse { head }))
    }

    async fn search(
        &self,
        request: Request<pb::SearchRequest>,
    ) -> Result<Response<pb::SearchResponse>, Status> {
        self.admit(&request)?;
        let found = tokio::task::block_in_place(|| self.audit.search(request.get_ref()));
        found.map(Response::new).map_err(unreadable)
    }

    async fn start_copy(
        &self,
        request: Request<pb::StartCopyRequest>,
    ) -> Result<Response<CopyAuditTrailResponse>, Status> {
        self.admit(&request)?;
        let node = request.into_inner().node;
        Ok(Response::new(copy_here(&self.audit, node).await))
    }

    async fn read(
        &self,
        request: Request<pb::ReadRequest>,
    ) -> Result<Response<ReadAuditTrailResponse>, Status> {
        self.admit(&request)?;
        let pb::ReadRequest { from, trail } = request.into_inner();
        let read = tokio::task::block_in_place(|| self.audit.read_here(trail, from));
        read.map(Response::new).map_err(unreadable)
    }
}
