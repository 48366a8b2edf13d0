//! Connects to each context's `http_endpoint`. No request follows, so the check leaves no audit record.

use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use hyper::Uri;
use kms_client::{Authorities, Endpoint};
use kms_diagnosis::HttpEndpoint;
use tokio::time::Instant;

use crate::session::Session;

/// The default time limit. A balancer holds new connections for up to 4.5 seconds while it switches.
const TIMEOUT: Duration = Duration::from_secs(6);

/// Returns the future that checks all endpoints, or none with `--endpoint`.
pub(crate) fn check_all(session: &Session) -> impl Future<Output = Vec<HttpEndpoint>> + use<> {
    let timeout = session.options().timeout.unwrap_or(TIMEOUT);

    let mut checks = Vec::new();
    for (name, context) in &session.config().contexts {
        if let Some(url) = context.http_endpoint.clone()
            && !session.has_endpoint()
        {
            let authority = context.http_server_ca.clone();
            let context = name.clone();
            checks.push(async move {
                let problem = connect(&url, authority.as_deref(), timeout).await.err();
                HttpEndpoint {
                    context,
                    url,
                    problem,
                }
            });
        }
    }
    join_all(checks)
}

async fn connect(url: &str, authority: Option<&Path>, timeout: Duration) -> Result<(), String> {
    let url = url.parse::<Uri>().map_err(|error| error.to_string())?;
    let tls = || {
        Ok(Authorities::read(authority)?
            .tls("http_server_ca")?
            .with_no_client_auth())
    };
    let endpoint = Endpoint::from_url(&url, tls).map_err(|error| error.to_string())?;

    endpoint
        .check(Instant::now() + timeout)
        .await
        .map_err(|error| error.to_string())
}
