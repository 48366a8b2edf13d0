//! The two listeners of a sealed node: the admin API with its health service, and the metrics.

use super::service::SealedService;
use crate::node::listeners::{bind, standard_routes};
use crate::node::{ListenerTls, NodeError, Readiness, open_files, plain_http};
use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use kms_platform::config::Config;
use kms_platform::identity::{
    Peer, {self},
};
use kms_platform::tls::Identify;
use kms_proto::admin::FILE_DESCRIPTOR_SET;
use kms_proto::admin::v1::admin_server::SERVICE_NAME;
use kms_transport::grpc;
use kms_transport::mutual_tls::incoming;
use metrics_exporter_prometheus::PrometheusHandle;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// How long the calls in flight may delay the start of the unsealed node. One of them has unsealed it.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest wait for an address to become free, and the pause between checks.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The running listeners. Dropping this value aborts them.
pub(super) struct SealedListeners {
    tasks: JoinSet<()>,
    stop: CancellationToken,
    addresses: [SocketAddr; 2],
}

impl SealedListeners {
    pub(super) fn open(
        config: &Config,
        tls: &ListenerTls,
        recorder: &PrometheusHandle,
        service: impl FnOnce(grpc::Router) -> SealedService,
    ) -> Result<Self, NodeError> {
        let mut tasks = JoinSet::new();
        let stop = CancellationToken::new();
        // The default readiness is "not serving".
        let routes = standard_routes(SERVICE_NAME, FILE_DESCRIPTOR_SET, &Readiness::default());
        let admin = Arc::new(service(grpc::Router::new(routes)));
        let cluster = config.cluster.clone();
        let identify: Identify<_> = Arc::new(move |_, chain, address| {
            let identity = identity::operator(&cluster, chain)?;
            Ok(Peer { identity, address })
        });
        let capacity = open_files::capacity_for_peers(config);
        let listener = bind("admin", config.admin.listen, capacity, &config.limits)?;
        let connections = incoming(
            listener,
            Arc::clone(&tls.admin),
            identify,
            &config.limits,
            Default::default(),
        );
        let messages = grpc::MessageLimits::public(&config.limits);
        tasks.spawn(grpc::serve(
            connections,
            admin,
            &config.limits,
            messages,
            stop.clone(),
        ));

        metrics::gauge!("kms_serving").set(0.0);
        let recorder = recorder.clone();
        let scrape =
            move || std::future::ready(([(CONTENT_TYPE, "text/plain; version=0.0.4")], recorder.render()));
        let routes = Router::new().route("/metrics", get(scrape));
        let address = config.metrics.listen;
        tasks.spawn(plain_http::listen(
            "metrics",
            address,
            routes,
            &config.limits,
            stop.clone(),
        )?);
        Ok(Self {
            tasks,
            stop,
            addresses: [config.admin.listen, config.metrics.listen],
        })
    }

    /// Closes the connections, so that their clients reconnect to the unsealed node, and waits until the
    /// addresses are free.
    pub(super) async fn close(mut self) {
        self.stop.cancel();
        let draining = async { while self.tasks.join_next().await.is_some() {} };
        if timeout(DRAIN_TIMEOUT, draining).await.is_err() {
            self.tasks.shutdown().await;
        }
        // A separate task owns each socket. If one stays bound, opening the next listener reports it.
        let released = async {
            for address in self.addresses {
                while TcpListener::bind(address).await.is_err() {
                    sleep(RELEASE_POLL_INTERVAL).await;
                }
            }
        };
        let _ = timeout(RELEASE_TIMEOUT, released).await;
    }
}
