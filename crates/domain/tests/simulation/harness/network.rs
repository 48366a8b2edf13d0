//! The network between regions. It can lose, repeat, delay and reorder messages without bound.

use super::model_crypto::Ciphertext;
use super::prng::Prng;
use kms_domain::messages::{AnyReceipt, AnyShipment};
use std::rc::Rc;

/// The limit on messages in flight. Beyond it, a network that reorders drops a message.
const IN_FLIGHT_MAX: usize = 4_096;

/// The limit on messages recorded for replay attacks.
const RECORDED_MAX: usize = 64;

/// A message between two regions, which are identified by their index.
#[derive(Clone)]
pub(crate) enum Message {
    Shipment {
        from: usize,
        to: usize,
        shipment: Rc<AnyShipment<Ciphertext>>,
    },
    Response {
        from: usize,
        to: usize,
        receipt: Rc<AnyReceipt>,
    },
}

impl Message {
    pub(crate) fn ends(&self) -> (usize, usize) {
        match self {
            Self::Shipment { from, to, .. } | Self::Response { from, to, .. } => (*from, *to),
        }
    }
}

/// The network's faults. `lost` and `repeated` are percentages of messages.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NetworkQuality {
    pub(crate) lost: usize,
    pub(crate) repeated: usize,
    pub(crate) reordered: bool,
}

impl NetworkQuality {
    pub(crate) const RELIABLE: Self = Self {
        lost: 0,
        repeated: 0,
        reordered: false,
    };
    pub(crate) const UNRELIABLE: Self = Self {
        lost: 15,
        repeated: 20,
        reordered: true,
    };
}

/// The messages in flight.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) quality: NetworkQuality,
    in_flight: Vec<Message>,
    /// The percentage of messages that are recorded, up to [`RECORDED_MAX`].
    pub(crate) recorded_percent: usize,
    /// Old messages that a compromised region can replay.
    pub(crate) recorded: Vec<Message>,
    /// The links on which no shipment arrives, as (sender, receiver). The opposite direction still gets its responses.
    pub(crate) broken_links: Vec<(usize, usize)>,
}

impl Network {
    pub(crate) fn new(quality: NetworkQuality) -> Self {
        Self {
            quality,
            in_flight: Vec::new(),
            recorded_percent: 5,
            recorded: Vec::new(),
            broken_links: Vec::new(),
        }
    }

    pub(crate) fn send(&mut self, message: Message) {
        if self.quality.reordered && self.in_flight.len() >= IN_FLIGHT_MAX {
            self.in_flight.remove(0);
        }
        self.in_flight.push(message);
    }

    pub(crate) fn in_flight(&self) -> &[Message] {
        &self.in_flight
    }

    pub(crate) fn take(&mut self, index: usize) -> Message {
        self.in_flight.remove(index)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Picks the next message to arrive. Returns `None` if it is lost or none is in flight. A repeated
    /// message stays in flight.
    pub(crate) fn next(&mut self, prng: &mut Prng) -> Option<Message> {
        if self.in_flight.is_empty() {
            return None;
        }
        let index = if self.quality.reordered {
            prng.below(self.in_flight.len())
        } else {
            0
        };
        if self.recorded.len() < RECORDED_MAX && prng.chance(self.recorded_percent) {
            self.recorded.push(self.in_flight[index].clone());
        }
        if prng.chance(self.quality.repeated) {
            return Some(self.in_flight[index].clone());
        }
        let message = if self.quality.reordered {
            self.in_flight.swap_remove(index)
        } else {
            self.in_flight.remove(index)
        };
        (!prng.chance(self.quality.lost)).then_some(message)
    }
}
