//! The body of a request, whose end shows that the client has done its part.

use crate::admission::Ticket;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// The body of a request. Once it has been read, the connection is not evicted before its first response.
pub struct RequestBody {
    body: Incoming,
    /// The ticket to notify at the end of the body, unless the connection is protected already.
    ticket: Option<Arc<Ticket>>,
}

impl RequestBody {
    pub(super) fn new(body: Incoming, ticket: &Arc<Ticket>) -> Self {
        let ticket = (!ticket.is_kept()).then(|| Arc::clone(ticket));
        let mut this = Self { body, ticket };
        if this.body.is_end_stream() {
            this.report_end();
        }
        this
    }

    fn report_end(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            ticket.request_received();
        }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if frame.is_none() || self.body.is_end_stream() {
            self.report_end();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
