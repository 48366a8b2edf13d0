//! Passes effects from apply to the tasks that act on them.
//!
//! Effects are hints. The work that they request is also visible in the state, so polling finds any that a
//! full queue drops.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kms_domain::Effect;
use tokio::sync::mpsc;

/// The most effects that may be queued. Later ones are dropped.
pub(crate) const EFFECTS_WAITING_MAX: usize = 16_384;

/// An effect of a committed entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EmittedEffect {
    /// The index of the entry.
    pub log_index: u64,
    /// The requested work.
    pub effect: Effect,
}

/// Emits effects. Those meant for the leader are emitted only while this node leads.
pub(crate) struct EffectSender {
    sender: mpsc::Sender<EmittedEffect>,
    leads: Arc<AtomicBool>,
}

impl EffectSender {
    pub(crate) fn new(sender: mpsc::Sender<EmittedEffect>, leads: Arc<AtomicBool>) -> Self {
        Self { sender, leads }
    }

    /// Queues the effects without waiting, so that a slow receiver cannot delay apply.
    pub(crate) fn emit(&self, log_index: u64, effects: Vec<Effect>) {
        for effect in effects {
            if is_for_every_node(&effect) || self.leads.load(Ordering::Relaxed) {
                let _ = self.sender.try_send(EmittedEffect { log_index, effect });
            }
        }
    }
}

fn is_for_every_node(effect: &Effect) -> bool {
    matches!(effect, Effect::Evict { .. })
}
