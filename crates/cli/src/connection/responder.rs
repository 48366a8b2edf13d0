//! Finds the node that has answered a call, so that a long-running command can go straight to it with the
//! next.

use super::encoded::{EncodedCall, Reply, decode};
use super::fallback::is_outage;
use super::{Connection, Rpc};
use crate::failure::Failure;

/// A responder's time limit is this fraction of its connection's, because a failure there is followed by a
/// whole call.
const TIMEOUT_DIVISOR: u32 = 4;

/// The node that has served or refused a call.
pub(crate) struct Responder {
    /// Calls only that node, over the same network connection.
    pub(crate) connection: Connection,
    pub(crate) url: String,
    /// Whether it is the node that every call tries first.
    pub(crate) is_first_choice: bool,
}

impl Connection {
    /// Like [`Self::call`], but also returns the node that has responded, and prints no note about a
    /// stand-in.
    pub(crate) async fn call_for_responder<Q: Rpc>(
        self,
        request: Q,
    ) -> (Result<Q::Response, Failure>, Option<Responder>) {
        for stand_in in &self.fallback.stand_ins {
            stand_in.fallback.on_first_success.set(None);
        }

        let call = EncodedCall::new(Q::METHOD, request.encode_to_vec(), self.request_id());
        let result = self.send(&call).await;
        let url = match &result {
            Ok((node, _)) => Some(node.url.clone()),
            Err(failure @ Failure::Service { endpoint, .. }) if !is_outage(failure) => Some(endpoint.clone()),
            Err(_) => None,
        };

        let result = result.and_then(|(node, reply)| {
            let Reply::Message(response) = reply else {
                unreachable!("no request of a streaming method implements Rpc");
            };
            decode(response).map_err(|status| call.failure(&status, &node.url))
        });
        (result, url.and_then(|url| self.into_responder(&url)))
    }

    fn into_responder(self, url: &str) -> Option<Responder> {
        let timeout = self.timeout / TIMEOUT_DIVISOR;
        let (position, (url, connection)) = self
            .split()
            .into_iter()
            .enumerate()
            .find(|(_, (own_url, _))| own_url == url)?;

        Some(Responder {
            connection: Self {
                timeout,
                ..connection
            },
            url,
            is_first_choice: position == 0,
        })
    }
}
