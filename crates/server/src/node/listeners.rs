//! Opens the node's listeners, and defines the services that each one offers and the clients that it admits.

use super::health::HealthService;
use super::open_files::{capacity_for_callers, capacity_for_peers};
use super::start::replication_limits;
use super::{NodeError, Readiness, Running};
use kms_admin::{AdminParts, AdminService, Automation};
use kms_aws_api::{Authenticator, AwsApi, Balancing, RegionForwarder, WithConsole};
use kms_grpc_api::KmsService;
use kms_iam::web_identity::WebIdentities;
use kms_keyring::Keyring;
use kms_kmip_api::{ForwardedChanges, KmipServer};
use kms_platform::config::{HttpListener, Limits};
use kms_platform::identity::{
    IdentityError, Peer, {self},
};
use kms_platform::proxy_protocol::Balancers;
use kms_platform::restart_check::RestartCheck;
use kms_platform::tls::{Identify, ReloadingTls};
use kms_raft::CallingNode;
use kms_replication::{CallingRegion, ForwardedRequestHandler, ReceiverOptions};
use kms_service::audit::{Audit, TrailService};
use kms_service::unflushed_uses::UsageService;
use kms_service::{Service, ServiceParts};
use kms_tasks::backup::SharingService;
use kms_tasks::hierarchy::TransferService;
use kms_transport::admission::{Capacity, Listener};
use kms_transport::grpc::{
    Handler, MessageLimits, Router, {self},
};
use kms_transport::http::{BodyLimits, HttpServer};
use kms_transport::mutual_tls::incoming;
use kms_xks_proxy::XksProxy;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic_health::pb::health_server::HealthServer;

/// The service names that the health service reports.
const KMS: &str = "concord.kms.v1.Kms";
const ADMIN: &str = "concord.kms.admin.v1.Admin";
const REPLICATION: &str = "concord.kms.internal.replication.v1.ReplicationInternal";
const RAFT: &str = "concord.kms.internal.raft.v1.RaftInternal";

/// The frequent calls between nodes, which only pass a message on and wait for its result.
const SHORT_RAFT_CALLS: &[&str] = &[
    "/concord.kms.internal.raft.v1.RaftInternal/AppendEntries",
    "/concord.kms.internal.raft.v1.RaftInternal/ForwardProposal",
    "/concord.kms.internal.raft.v1.RaftInternal/ReadIndex",
];

/// The running listeners. The public ones (client, HTTP, XKS, KMIP, admin) stop before the internal ones (Raft,
/// replication), which the requests in flight still need.
pub(super) struct Listeners {
    public: Vec<JoinHandle<()>>,
    internal: Vec<JoinHandle<()>>,
    stop_public: CancellationToken,
    stop_internal: CancellationToken,
}

/// Opens all listeners. The Raft listener is first, because other nodes may be waiting for this node's vote.
/// A witness opens none for callers.
pub(super) fn listen(running: &Running) -> Result<Listeners, NodeError> {
    let mut listeners = Listeners {
        public: Vec::new(),
        internal: Vec::new(),
        stop_public: CancellationToken::new(),
        stop_internal: CancellationToken::new(),
    };

    let stop = &listeners.stop_internal;
    let service = service(running);
    let admin_service = admin_service(running, Arc::clone(&service));
    let automation = admin_service.automation();
    listeners
        .internal
        .push(raft(running, automation.clone(), stop.clone())?);

    let serves_callers = !is_witness(running);
    let http = running.config.http.as_ref().filter(|_| serves_callers);
    let http = http.map(|http| (http, Arc::new(aws_api(running, http, Arc::clone(&service)))));
    let forwarded_requests = http.as_ref().map(|(_, api)| Arc::clone(api));
    listeners.internal.push(replication(
        running,
        &service,
        (forwarded_requests, automation.clone()),
        stop.clone(),
    )?);

    let stop = &listeners.stop_public;
    listeners
        .public
        .push(admin(running, admin_service, stop.clone())?);
    if !serves_callers {
        return Ok(listeners);
    }

    // Automatic steps are operator calls, so they end with those.
    let steps = stop.clone().run_until_cancelled_owned(automation.run());
    listeners
        .public
        .push(tokio::spawn(async { steps.await.unwrap_or_default() }));

    listeners.public.extend(xks(running, &service, stop.clone())?);
    listeners.public.extend(kmip(running, &service, stop.clone())?);
    listeners.public.push(client(running, service, stop.clone())?);
    if let Some((http, api)) = http {
        listeners
            .public
            .push(aws_clients(running, http, api, stop.clone())?);
    }
    Ok(listeners)
}

/// Whether the node belongs to a witness, to which no client may send a key or a plaintext. The setting decides only
/// until the node has its region's state.
fn is_witness(running: &Running) -> bool {
    let view = running.raft.view();
    view.state
        .region()
        .map_or(running.config.witness, |region| region.is_witness)
}

/// Creates the request pipeline that the listeners share.
fn service(running: &Running) -> Arc<Service> {
    Arc::new(Service::new(&ServiceParts {
        config: &running.config,
        raft: &running.raft,
        replication: &running.replication,
        keyring: &running.keyring,
        key_stores: &running.key_stores,
        cache: &running.cache,
        usage: &running.usage,
        refused_keys: &running.refused_keys,
        pending_uses: &running.pending_uses,
        clock: &running.clock,
        audit: &running.audit,
        tls: &running.tls,
        store_checked: running
            .backups
            .as_ref()
            .map(|backups| backups.watch_first_check()),
    }))
}

impl Listeners {
    /// Stops accepting requests on the public listeners, and waits for the requests in flight.
    pub(super) async fn drain_public(&mut self) {
        self.stop_public.cancel();
        for task in self.public.drain(..) {
            join_listener(task).await;
        }
    }

    /// Stops accepting requests on the internal listeners, and waits for the requests in flight.
    pub(super) async fn drain_internal(&mut self) {
        self.stop_internal.cancel();
        for task in self.internal.drain(..) {
            join_listener(task).await;
        }
    }

    /// Aborts the listeners that did not drain in time.
    pub(super) fn abort(&self) {
        for task in self.public.iter().chain(&self.internal) {
            task.abort();
        }
    }
}

async fn join_listener(task: JoinHandle<()>) {
    if let Err(error) = task.await
        && error.is_panic()
    {
        tracing::error!("a listener task panicked");
    }
}

fn aws_api(running: &Running, http: &HttpListener, service: Arc<Service>) -> AwsApi {
    let limits = &running.config.limits;
    let authenticator = Authenticator::new(
        running.raft.clone(),
        Arc::clone(&running.keyring),
        running.clock.clone(),
        running.config.region.clone(),
    );
    let bodies = BodyLimits::new(limits.request_bytes_max, limits.http_body());
    let other_regions = http
        .hand_on
        .then(|| RegionForwarder::new(running.replication.clone(), service.stand_in.regions.clone()));
    AwsApi::new(
        service,
        authenticator,
        WebIdentities::new(
            running.raft.clone(),
            running.clock.clone(),
            Arc::clone(&running.issuers),
        ),
        bodies,
        other_regions,
        running.tls.http.is_some(),
        Balancing {
            has_balancer: running.config.stand_in.is_some() || !http.proxy_protocol_from.is_empty(),
            readiness: running.readiness.clone(),
        },
    )
}

fn aws_clients(
    running: &Running,
    http: &HttpListener,
    api: Arc<AwsApi>,
    stop: CancellationToken,
) -> Result<JoinHandle<()>, NodeError> {
    let limits = &running.config.limits;
    let tls = running.tls.http.clone();
    if tls.is_none() {
        tracing::warn!(address = %http.listen, "serving the AWS API in plain HTTP, without TLS");
    }
    let listener = bind("http", http.listen, capacity_for_callers(&running.config), limits)?;
    let listening = HttpServer::new("http", WithConsole::new(api, &running.config), tls, limits)
        .behind(http.proxy_protocol_from.clone());
    Ok(tokio::spawn(listening.serve(listener, stop)))
}

/// Opens the listener of the XKS proxy, if it is configured.
fn xks(
    running: &Running,
    service: &Arc<Service>,
    stop: CancellationToken,
) -> Result<Option<JoinHandle<()>>, NodeError> {
    let config = &running.config;
    let Some((xks, tls)) = config.xks.as_ref().zip(running.tls.xks.clone()) else {
        return Ok(None);
    };
    let proxy = XksProxy::new(
        config,
        xks,
        Arc::clone(service),
        running.raft.clone(),
        running.readiness.clone(),
    );
    let listener = bind("xks", xks.listen, capacity_for_callers(config), &config.limits)?;
    let listening =
        HttpServer::new("xks", proxy, Some(tls), &config.limits).behind(xks.proxy_protocol_from.clone());
    Ok(Some(tokio::spawn(listening.serve(listener, stop))))
}

/// Opens the KMIP listener, if it is configured.
fn kmip(
    running: &Running,
    service: &Arc<Service>,
    stop: CancellationToken,
) -> Result<Option<JoinHandle<()>>, NodeError> {
    let config = &running.config;
    let Some((kmip, tls)) = config.kmip.as_ref().zip(running.tls.kmip.clone()) else {
        return Ok(None);
    };

    let cluster = config.cluster.clone();
    tls.admit_devices(&running.raft);
    let identify: Identify<_> = Arc::new(move |tls, chain, address| {
        let identity = tls
            .device(chain)
            .map_or_else(|| identity::kmip_client(&cluster, chain), Ok);
        Ok(Peer { identity, address })
    });

    let socket = bind("kmip", kmip.listen, capacity_for_callers(config), &config.limits)?;
    let connections = incoming(
        socket,
        tls,
        identify,
        &config.limits,
        kmip.proxy_protocol_from.clone(),
    );
    let server = KmipServer::new(Arc::clone(service), &config.limits, stop);
    Ok(Some(tokio::spawn(server.serve(connections))))
}

fn client(
    running: &Running,
    service: Arc<Service>,
    stop: CancellationToken,
) -> Result<JoinHandle<()>, NodeError> {
    let routes = standard_routes(KMS, kms_proto::kms::FILE_DESCRIPTOR_SET, &running.readiness);
    let cluster = running.config.cluster.clone();
    let identify: Identify<_> = Arc::new(move |_, chain, address| {
        let identity = identity::caller(&cluster, chain)?;
        Ok(Peer { identity, address })
    });
    let listener = GrpcListener {
        name: "client",
        address: running.config.client.listen,
        capacity: capacity_for_callers(&running.config),
        tls: &running.tls.client,
        balancers: running.config.client.proxy_protocol_from.clone(),
        messages: MessageLimits::public(&running.config.limits),
    };
    serve(
        listener,
        identify,
        KmsService::new(service, running.readiness.clone(), Router::new(routes)),
        running,
        stop,
    )
}

fn admin_service(running: &Running, service: Arc<Service>) -> AdminService {
    let parts = AdminParts {
        backups: running.backups.clone(),
        store_health: running.store_health.clone(),
        seals: Arc::clone(&running.seals),
        key_stores: Arc::clone(&running.key_stores),
        config: running.config.clone(),
        raft: running.raft.clone(),
        replication: running.replication.clone(),
        disk: Arc::clone(&running.disk),
        keyring: Arc::clone(&running.keyring),
        clock: running.clock.clone(),
        audit: Arc::clone(&running.audit),
        readiness: running.readiness.clone(),
        tls: running.tls.clone(),
        restart_check: RestartCheck::start(&running.config),
        rebuilder: Arc::clone(&running.rebuilder),
        commit: crate::version::commit(),
        started_at: running.started_at,
        automatic_steps: Default::default(),
    };
    let routes = standard_routes(ADMIN, kms_proto::admin::FILE_DESCRIPTOR_SET, &running.readiness);
    AdminService::new(service, parts, Router::new(routes))
}

fn admin(
    running: &Running,
    service: AdminService,
    stop: CancellationToken,
) -> Result<JoinHandle<()>, NodeError> {
    let cluster = running.config.cluster.clone();
    let identify: Identify<_> = Arc::new(move |_, chain, address| {
        let identity = identity::operator(&cluster, chain)?;
        Ok(Peer { identity, address })
    });
    let listener = GrpcListener {
        name: "admin",
        address: running.config.admin.listen,
        capacity: capacity_for_peers(&running.config),
        tls: &running.tls.admin,
        balancers: Balancers::default(),
        messages: MessageLimits::public(&running.config.limits),
    };
    serve(listener, identify, service, running, stop)
}

fn raft(
    running: &Running,
    automation: Automation,
    stop: CancellationToken,
) -> Result<JoinHandle<()>, NodeError> {
    let trails = TrailService::server(Arc::clone(&running.audit));
    let usage = UsageService::server(running.raft.clone(), Arc::clone(&running.usage));
    let routes = standard_routes(RAFT, &[], &running.readiness)
        .add_service(running.raft.service())
        .add_service(trails)
        .add_service(TransferService::server(running.hierarchy()))
        .add_service(SharingService::server(running.backups.clone()))
        .add_service(automation.server())
        .add_service(usage);

    let cluster = running.config.cluster.clone();
    let own_region = running.config.region.clone();
    // Only the region is checked here. Each call checks the node id against the membership, because a removed
    // node keeps its certificate.
    let identify: Identify<_> = Arc::new(move |_, chain, _| {
        let (region, node_id) = identity::node(&cluster, chain)?;
        if region != own_region {
            return Err(IdentityError::NotAdmitted {
                uri: identity::uri_of(chain)?,
                admitted: format!("nodes of region {own_region}"),
            });
        }
        let region = region.to_string();
        Ok(CallingNode { region, node_id })
    });

    let listener = GrpcListener {
        name: "raft",
        address: running.config.raft.listen,
        capacity: capacity_for_peers(&running.config),
        tls: &running.tls.raft,
        balancers: Balancers::default(),
        messages: MessageLimits::internal(),
    };
    serve(
        listener,
        identify,
        Router::new(routes).with_short_calls(SHORT_RAFT_CALLS),
        running,
        stop,
    )
}

fn replication(
    running: &Running,
    service: &Arc<Service>,
    (forwarded_requests, automation): (Option<Arc<AwsApi>>, Automation),
    stop: CancellationToken,
) -> Result<JoinHandle<()>, NodeError> {
    let clock = running.clock.clone();
    let receiver = kms_replication::receiver(ReceiverOptions {
        region: Arc::new(running.raft.clone()),
        key_ring: Arc::<Keyring>::clone(&running.keyring),
        clock: Arc::new(move || clock.now()),
        limits: replication_limits(&running.config),
        forwarded_requests: forwarded_requests.map(|api| api as Arc<dyn ForwardedRequestHandler>),
        unflushed_uses: Some(Arc::<Service>::clone(service)),
        forwarded_kmip: Some(Arc::new(ForwardedChanges(Arc::clone(service)))),
        driver: Some(running.replication.clone()),
        status: Some(Arc::new(automation)),
        witness: Some(Arc::<Audit>::clone(&running.audit)),
        audit: Some(Arc::<Audit>::clone(&running.audit)),
    });
    let routes = standard_routes(REPLICATION, &[], &running.readiness).add_service(receiver);

    let cluster = running.config.cluster.clone();
    let own_region = running.config.region.clone();
    // Each call checks against the state that the region is paired, and that its pinned CA issued the
    // certificate.
    let identify: Identify<_> = Arc::new(move |tls, chain, _| {
        let (region, node_id) = identity::node(&cluster, chain)?;
        if region == own_region {
            return Err(IdentityError::NotAdmitted {
                uri: identity::uri_of(chain)?,
                admitted: "nodes of other regions".to_owned(),
            });
        }
        let issuing_ca_spki_sha256 = tls.issuer_spki_sha256(chain).ok_or(IdentityError::Revoked)?;
        Ok(CallingRegion {
            region,
            node_id,
            issuing_ca_spki_sha256,
        })
    });

    let listener = GrpcListener {
        name: "replication",
        address: running.config.replication.listen,
        capacity: capacity_for_peers(&running.config),
        tls: &running.tls.replication,
        balancers: Balancers::default(),
        messages: MessageLimits::internal(),
    };
    serve(listener, identify, Router::new(routes), running, stop)
}

/// Returns the services of every gRPC listener: health, and versions v1 and v1alpha of reflection. Reflection
/// describes the health service, the details of errors, and the public API in `descriptors`, if there is one.
pub(super) fn standard_routes(
    service: &'static str,
    descriptors: &'static [u8],
    readiness: &Readiness,
) -> Routes {
    let readiness = readiness.clone();
    let routes = Routes::new(HealthServer::new(HealthService { service, readiness }));
    let builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(descriptors)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
    };
    let built = builder()
        .build_v1()
        .and_then(|v1| Ok((v1, builder().build_v1alpha()?)));
    match built {
        Ok((v1, v1alpha)) => routes.add_service(v1).add_service(v1alpha),
        Err(error) => {
            tracing::error!(%error, "gRPC reflection is disabled: cannot decode this build's descriptors");
            routes
        }
    }
}

/// The settings in which the gRPC listeners differ.
struct GrpcListener<'a> {
    name: &'static str,
    address: SocketAddr,
    capacity: Capacity,
    tls: &'a Arc<ReloadingTls>,
    balancers: Balancers,
    messages: MessageLimits,
}

fn serve<I>(
    listener: GrpcListener<'_>,
    identify: Identify<I>,
    handler: impl Handler<I>,
    running: &Running,
    stop: CancellationToken,
) -> Result<JoinHandle<()>, NodeError>
where
    I: Clone + Send + Sync + 'static,
{
    let limits = &running.config.limits;
    let socket = bind(listener.name, listener.address, listener.capacity, limits)?;
    let connections = incoming(
        socket,
        Arc::clone(listener.tls),
        identify,
        limits,
        listener.balancers,
    );
    let serving = grpc::serve(connections, Arc::new(handler), limits, listener.messages, stop);
    Ok(tokio::spawn(serving))
}

/// Binds a listener's address and logs it.
pub(super) fn bind(
    listener: &'static str,
    address: SocketAddr,
    capacity: Capacity,
    limits: &Limits,
) -> Result<Listener, NodeError> {
    let bound = Listener::bind(listener, address, capacity, limits).map_err(|source| NodeError::Listen {
        listener,
        address,
        source,
    })?;
    tracing::info!(listener, %address, "listening");
    Ok(bound)
}
