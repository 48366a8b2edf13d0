//! Writes the files with which `kmsctl` later compares the installation with its topology.

use super::Writer;
use crate::expected::{self, Expected};
use crate::generated::Generated;
use crate::inventory::person_folder;
use crate::revision::{certificates_digest, expected_text, stamp_text};
use kms_text::stamp::{self, Sections, Stamp};
use std::time::UNIX_EPOCH;

impl Writer<'_> {
    /// Writes each node's stamp, each person's copy of the expected state, and finally the folder's record.
    pub(super) fn expectations(&mut self, mut record: Generated) -> anyhow::Result<()> {
        let topology = self.topology;
        let out = self.paths.out.clone();
        let mut expected = Expected::new(topology, &out)?;

        // The chart renders the configuration of a pod, from values that setup does not all know.
        let mut stamps = Vec::new();
        let entries = expected.regions.iter_mut().flat_map(|region| &mut region.nodes);
        for (entry, node) in entries
            .zip(topology.nodes()?)
            .filter(|(_, node)| node.pod.is_none())
        {
            let folder = out.join(&node.region).join(format!("node-{}", node.id));
            let stamp = Stamp::read(&folder).map_or_else(Stamp::generate, Ok)?;
            entry.digests = Some(stamp.digests(&Sections::parse(&self.config_of(&node, &[])?)?));
            stamps.push((folder, stamp));
        }

        let certificates = Some(certificates_digest(topology, &out, &self.paths.authorities)?);

        // With the time, revisions also grow after the output folder was lost.
        expected.revision = record.expected.as_ref().map_or(0, |previous| previous.revision);
        if record.expected.as_ref() != Some(&expected) {
            expected.revision = UNIX_EPOCH
                .elapsed()?
                .as_secs()
                .max(expected.revision.saturating_add(1));
        } else if record.certificates != certificates {
            expected.revision = expected.revision.saturating_add(1);
        }

        for (folder, mut stamp) in stamps {
            stamp.revision = expected.revision;
            self.write_if_changed(&folder.join(stamp::FILE), &stamp_text(&stamp)?)?;
        }

        let text = expected_text(&expected)?;
        for (role, name) in topology.people() {
            self.write_if_changed(&person_folder(&out, role, name).join(expected::FILE), &text)?;
        }

        record.certificates = certificates;
        record.topology = topology.sections.clone();
        record.expected = Some(expected);
        record.write(&out)
    }
}
