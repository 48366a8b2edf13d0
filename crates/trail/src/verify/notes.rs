//! Reads the notes in a trail: checkpoints, deletions, restarts, and what became of former nodes.

use super::{TrailId, Verifier};
use crate::changes::node_of;
use crate::event::Note;
use crate::{Checkpoint, Event, Head};
use std::sync::Arc;

impl Verifier {
    /// Reads the note at line `sequence` of the current trail.
    pub(super) fn read_note(&mut self, sequence: u64, event: &Event<'_>) {
        let details = event.service_event_details.as_ref();
        let note = details.and_then(|details| serde_json::from_str(details.get()).ok());
        let Some(reading) = self.trails.get_mut(&self.current) else {
            return;
        };
        let witness = Arc::new(self.current.clone());
        let is_chain_of_changes = node_of(self.current.1) != self.current.1;

        match note {
            Some(Note::LinesRemoved {
                through,
                digest,
                changes,
                ..
            }) => {
                reading.removed.insert(through, digest);
                if let Some(changes) = changes {
                    self.record_witness(changes, &witness);
                }
            }
            Some(Note::LinesDamaged { lines }) if is_chain_of_changes => {
                self.add_finding(
                    sequence,
                    format!(
                        "a file was already damaged when records were copied from it (damaged lines: {lines})"
                    ),
                );
            }
            Some(Note::TrailCopied(head)) => {
                let copied = self
                    .former
                    .copied
                    .entry((head.region.clone(), head.node))
                    .or_default();
                *copied = head.sequence.max(*copied);
                self.record_witness(head, &witness);
            }
            Some(
                note @ (Note::RegionRestored { .. }
                | Note::LossAcknowledged { .. }
                | Note::CopyExpired { .. }),
            ) => {
                reading.unsigned_notes.push((sequence, note));
            }
            Some(Note::NodeStarted { .. } | Note::WritingResumed { .. }) => {
                reading.resumed_ms = reading.report.last_ms
            }
            Some(Note::Checkpoint(checkpoint)) => self.read_checkpoint(sequence, *checkpoint, &witness),
            _ => {}
        }
    }

    /// Checks a checkpoint's signature, and records the heads that it lists, even if the signature is wrong.
    fn read_checkpoint(&mut self, sequence: u64, checkpoint: Checkpoint, witness: &Arc<TrailId>) {
        let Some(reading) = self.trails.get(&self.current) else {
            return;
        };
        let written_ms = reading.report.last_ms;

        let head = &checkpoint.head;
        let own = reading.digest(head.sequence.min(reading.report.last));
        let is_own = (&head.region, head.node) == (&self.current.0, self.current.1);
        let holds = is_own && checkpoint.is_signed() && own.is_none_or(|own| *own == head.digest);
        if holds {
            self.accept_signature(sequence, &checkpoint);
        }

        if let Some(parts) = &mut self.parts {
            parts.record(&checkpoint.seen, written_ms);
        }
        for seen in checkpoint.seen {
            self.record_witness(seen, witness);
        }

        if !holds {
            self.add_finding(
                sequence,
                format!("the signature does not match line {}", head.sequence),
            );
        }
    }

    /// Records a valid signature, and applies the notes about former nodes that are now signed.
    fn accept_signature(&mut self, sequence: u64, checkpoint: &Checkpoint) {
        let Some(reading) = self.trails.get_mut(&self.current) else {
            return;
        };

        reading.sign(sequence, checkpoint, |key| {
            self.trusted
                .as_ref()
                .is_none_or(|trusted| trusted.eq_ignore_ascii_case(key))
                || self.former.had_key(&self.current, key)
        });

        let signed = reading.report.signed;
        for (_, note) in reading.unsigned_notes.extract_if(.., |(at, _)| *at <= signed) {
            self.former.read_signed(&self.current, note);
        }
    }

    /// Remembers how far another trail went according to the current one.
    fn record_witness(&mut self, head: Head, witness: &Arc<TrailId>) {
        let heads = self.seen.entry((head.region, head.node)).or_default();
        heads
            .entry((head.sequence, head.digest))
            .or_insert_with(|| Arc::clone(witness));
    }
}
