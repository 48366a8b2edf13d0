//! The body of a request, which shows whether the handler is waiting for the client.

use crate::admission::Ticket;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// The body of a request. Only the time in which the handler waits for it uses up the client's grace.
pub struct RequestBody {
    body: Incoming,
    /// The ticket to notify, unless the connection is protected already.
    ticket: Option<Arc<Ticket>>,
}

impl RequestBody {
    pub(super) fn new(body: Incoming, ticket: &Arc<Ticket>) -> Self {
        let ticket = (!ticket.is_kept()).then(|| Arc::clone(ticket));
        if let Some(ticket) = &ticket {
            ticket.request_received();
        }
        Self { body, ticket }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        match &self.ticket {
            Some(ticket) if frame.is_pending() => ticket.body_awaited(),
            Some(ticket) => ticket.request_received(),
            None => {}
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
