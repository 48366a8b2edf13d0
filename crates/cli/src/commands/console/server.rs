//! The console's HTTP server: checks `Host`, `Origin` and the bearer token, and routes the requests.

use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderName, HeaderValue, ORIGIN};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::changes::Change;
use super::confirmation::Refusal;
use super::reads::Read;
use super::{State, role};
use crate::approval;
use crate::failure::Failure;

const CONNECTIONS_MAX: usize = 128;
const BODY_BYTES_MAX: usize = 32 << 10;

/// The time limit for the head of a request, and again for its body. It also closes idle connections.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// The pages of the manual that problems link to: each one's path in a URL, and its Markdown.
static MANUAL: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/manual.rs"));

/// The pause after `accept` has failed, for example because the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The body of `POST /api/sign-in`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct SignInRequest {
    code: String,
}

/// The body of `POST /api/call`, which needs a token.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all_fields = "PascalCase")]
enum Call {
    Settings {},
    Status {},
    Read {
        context: String,
        read: Read,
    },
    RequestChange {
        context: String,
        change: Change,
        approval: Option<String>,
    },
    ChangeProgress {
        id: u64,
    },
}

/// An error response. Its body has the form of the errors of `kmsctl --output json`.
struct Rejection(StatusCode, Value);

impl Rejection {
    fn new(status: StatusCode, code: &str, message: &str) -> Self {
        Self(status, json!({ "Error": { "Code": code, "Message": message } }))
    }

    fn invalid(message: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "InvalidRequest", message)
    }
}

impl From<Failure> for Rejection {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Usage(message) => Self::invalid(&message),
            failure => Self(StatusCode::BAD_GATEWAY, failure.to_json()),
        }
    }
}

/// Accepts connections forever. It must run in a `LocalSet`.
pub(super) async fn serve(listener: TcpListener, state: Rc<State>) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };

        let state = Rc::clone(&state);
        let service = service_fn(move |request| {
            let state = Rc::clone(&state);
            Box::pin(async move { Ok::<_, Infallible>(respond(&state, request).await) })
        });

        spawn_local(async move {
            let mut builder = http1::Builder::new();
            builder.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT);
            // A broken connection concerns only its client, and must not write to the operator's terminal.
            drop(builder.serve_connection(TokioIo::new(stream), service).await);
            drop(slot);
        });
    }
}

async fn respond(state: &State, request: Request<Incoming>) -> Response<Full<Bytes>> {
    let (status, (content_type, body)) = match Box::pin(route(state, request)).await {
        Ok(content) => (StatusCode::OK, content),
        Err(Rejection(status, error)) => (status, json_content(&error)),
    };
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    for (name, value) in kms_console::security_headers(&[]) {
        let value = HeaderValue::try_from(value).expect("the security headers are ASCII");
        headers.insert(HeaderName::from_static(name), value);
    }
    response
}

fn json_content(value: &Value) -> (&'static str, Bytes) {
    ("application/json", Bytes::from(value.to_string()))
}

/// Returns the content type and the body of a successful response.
async fn route(state: &State, request: Request<Incoming>) -> Result<(&'static str, Bytes), Rejection> {
    check_host_and_origin(&request, &state.authority)?;
    let path = request.uri().path().to_owned();
    let not_found = || Rejection::new(StatusCode::NOT_FOUND, "NotFound", "there is no such page");
    if request.method() == Method::GET {
        if let Some(&(_, text)) = MANUAL.iter().find(|(page, _)| *page == path) {
            return Ok(("text/plain; charset=utf-8", Bytes::from_static(text.as_bytes())));
        }
        let asset = path.strip_prefix('/').and_then(|path| state.assets.get(path));
        let asset = asset.ok_or_else(not_found)?;
        return Ok((asset.content_type, Bytes::from(asset.bytes.into_owned())));
    }
    let result = match (request.method() == Method::POST, path.as_str()) {
        (true, "/api/sign-in") => sign_in(state, &parse_body(request).await?)?,
        (true, "/api/call") => {
            check_token(state, &request)?;
            Box::pin(run(state, parse_body(request).await?)).await?
        }
        _ => return Err(not_found()),
    };
    Ok(json_content(&result))
}

/// Returns a header that occurs exactly once.
fn header(request: &Request<Incoming>, name: HeaderName) -> Option<&str> {
    let mut values = request.headers().get_all(name).iter();
    let first = values.next()?;
    let second = values.next();
    if second.is_some() {
        return None;
    }
    first.to_str().ok()
}

/// Refuses DNS rebinding and requests from other sites. Browsers omit `Origin` only in a GET.
fn check_host_and_origin(request: &Request<Incoming>, authority: &str) -> Result<(), Rejection> {
    let origin = format!("http://{authority}");
    if !kms_console::is_own_host(header(request, HOST), authority) {
        let message = format!("the console is served only at {origin}/");
        return Err(Rejection::new(StatusCode::FORBIDDEN, "ForeignHost", &message));
    }
    let needs_origin = request.method() != Method::GET || request.headers().contains_key(ORIGIN);
    if needs_origin && header(request, ORIGIN) != Some(origin.as_str()) {
        let message = format!("the console accepts only requests whose Origin is {origin}");
        return Err(Rejection::new(StatusCode::FORBIDDEN, "ForeignOrigin", &message));
    }
    Ok(())
}

fn check_token(state: &State, request: &Request<Incoming>) -> Result<(), Rejection> {
    let token = header(request, AUTHORIZATION).and_then(|value| value.strip_prefix("Bearer "));
    if token.is_some_and(|token| state.sign_in.borrow().accepts(token, Instant::now())) {
        return Ok(());
    }
    let message = "this tab is not signed in: open a new link from `kmsctl console`";
    Err(Rejection::new(StatusCode::UNAUTHORIZED, "NotSignedIn", message))
}

async fn parse_body<T: DeserializeOwned>(request: Request<Incoming>) -> Result<T, Rejection> {
    let body = Limited::new(request.into_body(), BODY_BYTES_MAX).collect();
    let Ok(Ok(body)) = timeout(READ_TIMEOUT, body).await else {
        let message = format!("the request is incomplete, or longer than {BODY_BYTES_MAX} bytes");
        return Err(Rejection::invalid(&message));
    };
    serde_json::from_slice(&body.to_bytes()).map_err(|error| {
        let text = error.to_string();
        Rejection::invalid(
            text.rsplit_once(" at line ")
                .map_or(text.as_str(), |(cause, _)| cause),
        )
    })
}

fn sign_in(state: &State, request: &SignInRequest) -> Result<Value, Rejection> {
    let token = state.sign_in.borrow_mut().redeem(&request.code, Instant::now());
    let message = "this link has been used, or is more than a minute old";
    let token = token.ok_or_else(|| Rejection::new(StatusCode::UNAUTHORIZED, "InvalidCode", message))?;
    Ok(json!({ "Token": token }))
}

async fn run(state: &State, call: Call) -> Result<Value, Rejection> {
    match call {
        Call::Settings {} => {
            let session = state.monitor.session();
            Ok(json!({
                "CanConfirm": state.confirmations.has_terminal(),
                "Role": role::highest(session.config()),
                "PreferredContext": session.context_name().ok(),
                "ConfigArgument": session.config_argument().map(|path| path.display().to_string()),
            }))
        }
        Call::Status {} => Ok(state.monitor.status().await),
        Call::Read { context, read } => Ok(Box::pin(read.run(state.session(&context)?)).await?),
        Call::RequestChange {
            context,
            change,
            approval,
        } => {
            let mut session = Rc::clone(state.session(&context)?);
            if let Some(text) = approval {
                session = Rc::new(session.with_approval(approval::parse(&text).map_err(Failure::Usage)?));
            }
            change.validate()?;
            let requested = state.confirmations.request(&context, session, change);
            requested.map_err(|refusal| match refusal {
                Refusal::NoTerminal => Rejection::new(
                    StatusCode::FORBIDDEN,
                    "NoTerminal",
                    "nothing was changed, because there is no terminal to confirm it in: run `kmsctl console` \
                     in a terminal",
                ),
                Refusal::Busy => Rejection::new(
                    StatusCode::CONFLICT,
                    "AnotherChange",
                    "another change is waiting or running: finish it in the terminal first",
                ),
            })
        }
        Call::ChangeProgress { id } => {
            let progress = state.confirmations.progress(id);
            progress.ok_or_else(|| Rejection::invalid(&format!("change {id} is unknown")))
        }
    }
}
