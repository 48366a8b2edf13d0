//! The sites that a report about the whole cluster can ask.

use std::time::Duration;

use super::{Session, region_of};
use crate::connection::Connection;
use crate::failure::Failure;

/// A site's name, and a connection to its admin listeners.
pub(crate) struct ClusterSite {
    pub(crate) name: String,
    pub(crate) connection: Connection,
}

impl Session {
    /// Returns the selected context's site, and then the other sites of its cluster that have a context.
    pub(crate) fn cluster_sites(&self, timeout: Duration) -> Result<Vec<ClusterSite>, Failure> {
        let (context_name, context) = self.context()?;
        let mut sites = vec![ClusterSite {
            name: region_of(context_name, context).to_owned(),
            connection: self.admin_here(timeout)?,
        }];

        for name in self.config.contexts.keys().filter(|name| *name != context_name) {
            sites.extend(self.admin_beside(name, timeout).map(|connection| ClusterSite {
                name: name.clone(),
                connection,
            }));
        }
        Ok(sites)
    }
}
