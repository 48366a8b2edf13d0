//! Writes the files with which `kmsctl` later compares the installation with its topology.

use super::Writer;
use crate::expected::{self, Expected};
use crate::generated::Generated;
use crate::inventory::person_folder;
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
            let name = format!("{}/node-{}", node.region, node.id);
            let stamp = Stamp::read(&out.join(&name)).map_or_else(Stamp::generate, Ok)?;
            entry.digests = Some(stamp.digests(&Sections::parse(&self.config_of(&node, &[])?)?));
            stamps.push((name, stamp));
        }

        // With the time, revisions also grow after the output folder was lost.
        expected.revision = record.expected.as_ref().map_or(0, |previous| previous.revision);
        if record.expected.as_ref() != Some(&expected) {
            expected.revision = UNIX_EPOCH
                .elapsed()?
                .as_secs()
                .max(expected.revision.saturating_add(1));
        }

        // Recording the files that the user has added or edited leaves the generated ones up to date.
        let is_up_to_date = self.written.is_empty() && record.expected.as_ref() == Some(&expected);
        for (name, mut stamp) in stamps {
            stamp.revision = expected.revision;
            let text = record.stamp_files(&out, &name, &stamp)?;
            self.write_if_changed(&out.join(name).join(stamp::FILE), &text)?;
        }
        if is_up_to_date {
            self.written.clear();
        }

        let text = format!(
            "# Written by `kmsctl setup`. Keep it beside kmsctl.toml: `kmsctl status` compares the nodes with it.\n{}",
            toml::to_string(&expected)?
        );
        for (role, name) in topology.people() {
            self.write_if_changed(&person_folder(&out, role, name).join(expected::FILE), &text)?;
        }

        record.topology = topology.sections.clone();
        record.expected = Some(expected);
        record.write(&out)
    }
}
