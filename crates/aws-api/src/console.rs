//! Serves the account console's static files at `/console/`, and passes all other requests to the API.
//!
//! Nothing here reads the node's state or authenticates a caller. The pages are an ordinary client of the API.
//!
//! A load balancer also sends a stand-in the browsers that ask for its partner's address. They get the
//! partner's console, whose calls are signed for the partner like those of its applications.

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::Either;
use http::header::{ACCEPT, ACCEPT_ENCODING, ALLOW, CONTENT_ENCODING, CONTENT_TYPE, HOST, LOCATION, ORIGIN};
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::Full;
use kms_console::{Assets, Site, is_own_host, security_headers};
use kms_domain::vocabulary::RegionName;
use kms_platform::config::{Config, Console, Mode, Origin};
use kms_transport::http::{HandledRequest, RequestBody, RequestHandler};
use serde_json::json;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::future::ready;
use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};

const PREFIX: &str = "/console/";
const TEXT: &str = "text/plain; charset=utf-8";

/// An API, and the console if it is configured.
pub struct WithConsole<A> {
    api: Arc<A>,
    console: Option<ConsoleFiles>,
}

impl<A> WithConsole<A> {
    /// Adds the console to `api`, if `config` has a `[console]` section.
    pub fn new(api: Arc<A>, config: &Config) -> Self {
        let console = config.console.as_ref();
        let partners: Vec<&str> = config.stand_in_partners().map(RegionName::as_str).collect();
        Self {
            api,
            console: console
                .map(|console| ConsoleFiles::new(console, config.region.as_str(), &partners, config.mode)),
        }
    }
}

impl<A: RequestHandler> RequestHandler for WithConsole<A> {
    fn handle(
        &self,
        request: Request<RequestBody>,
        from: SocketAddr,
    ) -> impl Future<Output = HandledRequest> + Send {
        match &self.console {
            Some(console) if is_for_console(&request) => Either::Left(ready(HandledRequest {
                response: console.respond(&request),
                is_authenticated: false,
            })),
            _ => Either::Right(self.api.handle(request, from)),
        }
    }
}

/// Returns whether the request is for the console's path, or comes from a browser that was given only the origin.
fn is_for_console<B>(request: &Request<B>) -> bool {
    match request.uri().path() {
        "/" => {
            request.method() == Method::GET
                && request.uri().query().is_none()
                && header(request, &ACCEPT).is_some_and(|types| types.starts_with("text/html"))
        }
        path => path == "/console" || path.starts_with(PREFIX),
    }
}

fn header<'a, B>(request: &'a Request<B>, name: &HeaderName) -> Option<&'a str> {
    request.headers().get(name)?.to_str().ok()
}

/// Returns whether a `Host` is a loopback address, a name below `localhost`, or a name without a dot such as
/// that of a Compose service. A public site has none of these, so they do not allow DNS rebinding.
fn is_local(host: &str) -> bool {
    let Ok(authority) = host.to_ascii_lowercase().parse::<Authority>() else {
        return false;
    };
    let name = authority.host();
    match name.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.is_loopback(),
        Err(_) => !name.contains('.') || name.ends_with(".localhost"),
    }
}

/// The addresses and settings of one region's console.
struct RegionConsole {
    origins: Vec<Origin>,
    /// The contents of `config.json`.
    settings: Bytes,
}

impl RegionConsole {
    fn has_host(&self, host: Option<&str>) -> bool {
        self.origins.iter().any(|own| is_own_host(host, own.authority()))
    }
}

struct ConsoleFiles {
    assets: Assets,
    own: RegionConsole,
    partners: Vec<RegionConsole>,
    mode: Mode,
    headers: HeaderMap,
    /// The embedded files that have been requested with compression, by path. Their number bounds this cache.
    compressed: Mutex<BTreeMap<String, Bytes>>,
}

impl ConsoleFiles {
    fn new(console: &Console, region: &str, partners: &[&str], mode: Mode) -> Self {
        let provider = console.single_sign_on.iter();
        let provider =
            provider.flat_map(|provider| [provider.issuer_origin(), provider.token_origin.clone()]);
        let provider: Vec<String> = provider
            .flatten()
            .map(|origin| origin.as_str().to_owned())
            .collect();
        let headers = security_headers(&provider).into_iter().map(|(name, value)| {
            let value = HeaderValue::try_from(value).expect("origins contain only visible ASCII");
            (HeaderName::from_static(name), value)
        });

        let partners = partners.iter().filter_map(|&partner| {
            Some(RegionConsole {
                origins: vec![console.regions.get(partner)?.clone()],
                settings: settings(console, region, partner),
            })
        });

        Self {
            assets: match &console.folder {
                Some(folder) => Assets::from_folder(Site::Account, folder.clone()),
                None => Assets::embedded(Site::Account),
            },
            own: RegionConsole {
                origins: [std::slice::from_ref(&console.url), &console.other_urls].concat(),
                settings: settings(console, region, region),
            },
            partners: partners.collect(),
            mode,
            headers: headers.collect(),
            compressed: Mutex::default(),
        }
    }

    fn respond<B>(&self, request: &Request<B>) -> Response<Full<Bytes>> {
        let console = match self.console_for(request) {
            Ok(console) => console,
            Err(reason) => return self.response(StatusCode::FORBIDDEN, TEXT, reason),
        };
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let response = self.response(StatusCode::METHOD_NOT_ALLOWED, TEXT, "Use GET or HEAD.\n");
            return with_header(response, ALLOW, "GET, HEAD");
        }
        match request.uri().path().strip_prefix(PREFIX) {
            None => with_header(self.response(StatusCode::FOUND, TEXT, ""), LOCATION, PREFIX),
            Some("config.json") => {
                self.response(StatusCode::OK, "application/json", console.settings.clone())
            }
            Some(path) => self.file(path, header(request, &ACCEPT_ENCODING).is_some_and(accepts_gzip)),
        }
    }

    /// Returns the console at the request's host, or explains why a request for another host, or from another
    /// site's page, is refused.
    fn console_for<B>(&self, request: &Request<B>) -> Result<&RegionConsole, &'static str> {
        // HTTP/2 has the host in the URI.
        let in_uri = request.uri().authority().map(Authority::as_str);
        let host = in_uri.or_else(|| header(request, &HOST));
        let mut consoles = std::iter::once(&self.own).chain(&self.partners);
        let named = consoles.find(|console| console.has_host(host));

        // A development server cannot know the name and the port under which its container is published.
        let allows_host = self.mode == Mode::Development && host.is_some_and(is_local);
        if !allows_host && named.is_none() {
            return Err(match self.mode {
                Mode::Development => {
                    "The console is not served under this host name. Open it at localhost.\n"
                }
                Mode::Production => {
                    "The console is not served under this host name and port. Open the address in console.url \
                     of kmsd.toml, or add this one to console.other_urls.\n"
                }
            });
        }

        let console = named.unwrap_or(&self.own);
        let Some(origin) = request.headers().get(ORIGIN) else {
            return Ok(console);
        };

        let origin = origin.to_str().unwrap_or_default();
        let is_from_host = origin
            .split_once("://")
            .is_some_and(|(_, authority)| is_own_host(host, authority));
        let is_own =
            (allows_host && is_from_host) || console.origins.iter().any(|own| origin == own.as_str());
        is_own
            .then_some(console)
            .ok_or("The console does not accept requests from other sites.\n")
    }

    fn file(&self, path: &str, may_compress: bool) -> Response<Full<Bytes>> {
        let Some(asset) = self.assets.get(path) else {
            return self.response(StatusCode::NOT_FOUND, TEXT, "The console has no such file.\n");
        };
        let body = match asset.bytes {
            bytes if !may_compress => return self.response(StatusCode::OK, asset.content_type, bytes),
            Cow::Owned(bytes) => gzip(&bytes),
            Cow::Borrowed(bytes) => {
                let mut cache = self.compressed.lock().unwrap_or_else(PoisonError::into_inner);
                cache
                    .entry(path.to_owned())
                    .or_insert_with(|| gzip(bytes))
                    .clone()
            }
        };
        with_header(
            self.response(StatusCode::OK, asset.content_type, body),
            CONTENT_ENCODING,
            "gzip",
        )
    }

    fn response(
        &self,
        status: StatusCode,
        content_type: &'static str,
        body: impl Into<Full<Bytes>>,
    ) -> Response<Full<Bytes>> {
        let mut response = Response::new(body.into());
        *response.status_mut() = status;
        response.headers_mut().clone_from(&self.headers);
        with_header(response, CONTENT_TYPE, content_type)
    }
}

fn with_header<B>(mut response: Response<B>, name: HeaderName, value: &'static str) -> Response<B> {
    response
        .headers_mut()
        .insert(name, HeaderValue::from_static(value));
    response
}

/// Returns what the pages of `region` need before anyone has signed in, when `own` serves them. It is public.
fn settings(console: &Console, own: &str, region: &str) -> Bytes {
    let mut others: BTreeMap<&str, &str> = console
        .regions
        .iter()
        .map(|(name, origin)| (name.as_str(), origin.as_str()))
        .collect();
    others.insert(own, console.url.as_str());
    others.remove(region);

    let single_sign_on = console.single_sign_on.as_ref().map(|provider| {
        json!({
            "name": provider.name,
            "issuer": provider.issuer,
            "clientId": provider.client_id,
            "roles": provider.roles,
            "scopes": provider.scopes,
        })
    });

    let mut settings = json!({ "region": region, "otherRegions": others, "singleSignOn": single_sign_on });
    if region != own {
        settings["standIn"] = json!(own);
    }
    settings.to_string().into()
}

/// Returns whether `Accept-Encoding` lists gzip without a weight, as browsers do.
fn accepts_gzip(encodings: &str) -> bool {
    encodings.split(',').any(|encoding| encoding.trim() == "gzip")
}

fn gzip(bytes: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    let compressed = encoder.write_all(bytes).and_then(|()| encoder.finish());
    compressed.expect("writing to memory cannot fail").into()
}

#[cfg(test)]
mod tests {
    use super::{ConsoleFiles, HOST, Mode, ORIGIN, Request, json};

    #[test]
    fn local_hosts_are_served_only_in_development_mode() {
        let console = toml::from_str("url = 'http://localhost:4599'").unwrap();
        for host in ["localhost:8080", "kms:4599"] {
            let request = Request::builder().header(HOST, host).body(()).unwrap();
            let is_served = |mode| {
                ConsoleFiles::new(&console, "us-east-1", &[], mode)
                    .console_for(&request)
                    .is_ok()
            };
            assert!(is_served(Mode::Development) && !is_served(Mode::Production));
        }
    }

    #[test]
    fn stand_in_serves_the_console_of_its_partner_only() {
        let text = "url = 'https://eu.example'\n\
                    regions = { us-east-1 = 'https://us.example', ap-south-1 = 'https://ap.example' }";
        let console = toml::from_str(text).unwrap();
        let files = ConsoleFiles::new(&console, "eu-west-1", &["us-east-1"], Mode::Production);
        let settings = |host: &str, origin: &str| -> Option<serde_json::Value> {
            let request = Request::builder()
                .header(HOST, host)
                .header(ORIGIN, origin)
                .body(())
                .unwrap();
            let console = files.console_for(&request).ok()?;
            Some(serde_json::from_slice(&console.settings).unwrap())
        };

        let partner = json!({
            "region": "us-east-1",
            "standIn": "eu-west-1",
            "otherRegions": { "ap-south-1": "https://ap.example", "eu-west-1": "https://eu.example" },
            "singleSignOn": null,
        });
        assert_eq!(settings("us.example", "https://us.example"), Some(partner));

        let own = settings("eu.example", "https://eu.example").unwrap();
        assert_eq!(own["region"], "eu-west-1");
        assert!(own["standIn"].is_null());

        assert_eq!(settings("ap.example", "https://ap.example"), None);
        assert_eq!(settings("eu.example", "https://us.example"), None);
        assert_eq!(settings("us.example", "https://eu.example"), None);
    }
}
