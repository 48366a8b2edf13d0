//! Enables the web console in the configurations of a local cluster.

use crate::cluster::{Cluster, Endpoint};
use crate::files::{read_text, write_private};
use std::collections::BTreeMap;
use std::path::Path;

/// The tables that [`Cluster::enable_console`] replaces. It keeps any others, such as single sign-on.
const TABLES: [&str; 2] = ["[console]", "[console.regions]"];

impl Cluster {
    /// Writes `[console]` into every node's configuration, which takes effect at the node's next start.
    ///
    /// `forwarded` has the loopback URL of each region that is reached through another port. `folder` replaces
    /// the embedded pages.
    ///
    /// # Errors
    /// If a configuration cannot be read or written.
    pub fn enable_console(
        &self,
        forwarded: &BTreeMap<String, String>,
        folder: Option<&Path>,
    ) -> anyhow::Result<()> {
        let url_of = |region: &String| {
            forwarded
                .get(region)
                .cloned()
                .or_else(|| self.http_endpoint(region))
        };

        for node in self.nodes() {
            let own = self.address(&node, Endpoint::Http);
            let url = forwarded.get(&node.region).unwrap_or(&own);
            let mut section = format!("[console]\nurl = {url:?}\n");
            if let Some(folder) = folder {
                section += &format!("folder = {}\n", serde_json::to_string(folder)?);
            }

            section += "\n[console.regions]\n";
            for region in self.regions().iter().filter(|region| **region != node.region) {
                section += &format!("{region:?} = {:?}\n", url_of(region).unwrap_or_default());
            }

            let path = self.node(&node).config();
            let rest = without_tables(&read_text(&path)?, &TABLES);
            write_private(&path, format!("{}\n\n{section}", rest.trim_end()).as_bytes())?;
        }
        Ok(())
    }

    /// Returns the address of the console of a region's first node, if that node has one.
    pub fn console_url(&self, region: &str) -> Option<String> {
        let node = self.nodes_of(region).into_iter().next()?;
        let config = read_text(&self.node(&node).config()).ok()?;
        let mut section = config.lines().skip_while(|line| *line != TABLES[0]);
        let url = section.find_map(|line| line.strip_prefix("url = "))?;
        Some(format!("{}/console/", url.trim_matches('"')))
    }
}

pub(crate) fn without_tables(config: &str, tables: &[&str]) -> String {
    let mut is_dropped = false;
    let kept = config.split_inclusive('\n').filter(|line| {
        if line.starts_with('[') {
            is_dropped = tables.contains(&line.trim_end());
        }
        !is_dropped
    });
    kept.collect()
}
