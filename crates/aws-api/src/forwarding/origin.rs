//! The caller of a request that this region forwards, and the request's record in this region's audit trail.

use super::Reply;
use kms_authz::{Action, Context};
use kms_domain::vocabulary::RegionName;
use kms_platform::errors::OperationError;
use kms_service::audit::Audit;
use kms_service::call::deadline;
use kms_service::{Call, ReadOnly};
use serde_json::Value;
use std::net::SocketAddr;

/// The longest error code that is recorded from another region's response.
const CODE_CHARS_MAX: usize = 128;

/// How a request reached this region.
pub(crate) struct Origin<'a> {
    pub(crate) audit: &'a Audit,
    pub(crate) from: SocketAddr,
    pub(crate) context: Context,
    pub(crate) action: Action,
    pub(crate) is_change: bool,
    /// The id of this region's own response.
    pub(crate) request_id: &'a str,
    pub(crate) forwarded_by: Option<&'a RegionName>,
}

impl Origin<'_> {
    /// Starts the record of forwarding the request to the region `to`.
    ///
    /// # Errors
    /// If the trail could not take the record.
    pub(super) fn begin<'r>(&'r self, to: &'r RegionName) -> Result<Forwarding<'r>, OperationError> {
        let mut call = Call::new(ReadOnly(self.action), self.context.clone(), None, deadline(None));
        call.response_id = Some(self.request_id.to_owned());
        call.forwarded_by = self.forwarded_by.cloned();
        self.audit.check_forwardable(&call, self.is_change)?;

        Ok(Forwarding {
            audit: self.audit,
            call: Box::new(call),
            is_change: self.is_change,
            to,
            awaits_outcome: true,
        })
    }
}

/// The record of a request that is being forwarded. Dropping it records a cancellation.
pub(super) struct Forwarding<'a> {
    audit: &'a Audit,
    call: Box<Call<ReadOnly>>,
    is_change: bool,
    to: &'a RegionName,
    awaits_outcome: bool,
}

impl Forwarding<'_> {
    /// Records the outcome that the caller receives.
    pub(super) async fn end(
        mut self,
        outcome: Result<&Reply, &OperationError>,
    ) -> Result<(), OperationError> {
        self.awaits_outcome = false;
        if let Some(id) = outcome.ok().and_then(request_id_of) {
            self.call.response_id = Some(id);
        }

        let error = match outcome {
            Ok(reply) => error_of(reply),
            Err(error) => Some((error.exception().to_owned(), error.to_string())),
        };
        self.audit
            .record_forwarded(&self.call, self.is_change, self.to, error)
            .await
    }

    /// Records nothing, because this region handles and records the request itself.
    pub(super) fn abandon(mut self) {
        self.awaits_outcome = false;
    }
}

impl Drop for Forwarding<'_> {
    fn drop(&mut self) {
        if self.awaits_outcome {
            self.audit.queue_cancelled_forward(&self.call, self.to);
        }
    }
}

/// Returns the id under which the other region has recorded the request.
fn request_id_of(reply: &Reply) -> Option<String> {
    let id = reply.headers.get("x-amzn-requestid")?.to_str().ok()?;
    uuid::Uuid::parse_str(id).is_ok().then(|| id.to_owned())
}

/// Returns the code and the message of an error response in JSON or XML.
fn error_of(reply: &Reply) -> Option<(String, String)> {
    if reply.status.is_success() {
        return None;
    }

    let text = String::from_utf8_lossy(&reply.body);
    let json: Value = serde_json::from_str(&text).unwrap_or_default();
    let member = |name: &str, element: &str| json[name].as_str().or_else(|| xml_text(&text, element));

    let code = member("__type", "Code").unwrap_or("InternalFailure");
    let message = member("message", "Message").unwrap_or_default();
    Some((code.chars().take(CODE_CHARS_MAX).collect(), message.to_owned()))
}

/// Returns the content of the first `element` in `xml`.
fn xml_text<'a>(xml: &'a str, element: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{element}>"))?;
    rest.split('<').next()
}
