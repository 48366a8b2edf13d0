//! The position at which a paginated search continues, and its text in a marker.

use kms_domain::vocabulary::Timestamp;
use kms_proto::admin::v1::AuditFilter;
use kms_proto::internal::trail::v1::{LinePlace, SiteQuery};
use kms_trail::archive::Place;
use std::collections::{BTreeMap, BTreeSet};

/// The name under which a position knows the site that searches.
pub(super) const OWN_SITE: &str = "";

/// The position at which a paginated search continues.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Position {
    /// When the search began. This bounds the results of nodes that were unreachable then. Other nodes are
    /// bounded by line number, because their clocks may have been ahead.
    until_ms: u64,
    /// The place below which the archives continue.
    pub(super) floor: Option<Place>,
    pub(super) sites: BTreeMap<String, SitePosition>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct SitePosition {
    /// For each node, the line number below which the search continues.
    pub(super) cursors: BTreeMap<u64, u64>,
    /// The nodes that an earlier page has already reported as unreachable.
    pub(super) unreachable: BTreeSet<u64>,
    /// The same for the whole site, and for its archive.
    pub(super) is_down: bool,
    pub(super) has_archive_failed: bool,
}

impl Position {
    /// Returns the position for a search that starts at `now`.
    pub fn now(now: Timestamp) -> Self {
        Self {
            until_ms: now.0,
            ..Self::default()
        }
    }

    pub(super) fn is_down(&self, site: &str) -> bool {
        self.sites.get(site).is_some_and(|site| site.is_down)
    }

    /// Returns the query for the next lines of a site.
    pub(super) fn query(&self, site: &str, filter: AuditFilter, limit: u32, with_archive: bool) -> SiteQuery {
        let site = self.sites.get(site).cloned().unwrap_or_default();
        // The archive has stood in for these nodes, so they would repeat its lines if they returned.
        let skipped_nodes = site.unreachable.into_iter().filter(|_| with_archive);
        SiteQuery {
            filter: Some(filter),
            limit,
            until_ms: self.until_ms,
            cursors: site.cursors,
            skipped_nodes: skipped_nodes.collect(),
            with_archive: with_archive && !site.has_archive_failed,
            floor: self.floor.map(place_message),
        }
    }

    /// Encodes the position for use in a pagination marker.
    pub fn to_text(&self) -> String {
        let mut parts = vec![self.until_ms.to_string()];
        parts.extend(
            self.floor
                .map(|Place { ms, node, sequence }| format!("<{ms}.{node}.{sequence}")),
        );
        for (name, site) in &self.sites {
            parts.extend((name != OWN_SITE).then(|| format!("@{name}")));
            parts.extend(site.cursors.iter().map(|(node, line)| format!("{node}:{line}")));
            parts.extend(site.unreachable.iter().map(|node| format!("{node}!")));
            parts.extend(site.is_down.then(|| "down".to_owned()));
            parts.extend(site.has_archive_failed.then(|| "unarchived".to_owned()));
        }
        parts.join(" ")
    }

    /// Parses the output of [`Position::to_text`].
    pub fn from_text(text: &str) -> Option<Self> {
        let mut parts = text.split(' ').peekable();
        let mut position = Self {
            until_ms: parts.next()?.parse().ok()?,
            ..Self::default()
        };
        if let Some(floor) = parts.next_if(|part| part.starts_with('<')) {
            let mut numbers = floor
                .trim_start_matches('<')
                .split('.')
                .map(|number| number.parse().ok());
            position.floor = Some(Place {
                ms: numbers.next()??,
                node: numbers.next()??,
                sequence: numbers.next()??,
            });
        }

        let mut name = OWN_SITE;
        for part in parts {
            if let Some(next) = part.strip_prefix('@') {
                name = next;
                continue;
            }
            let site = position.sites.entry(name.to_owned()).or_default();
            match (part, part.strip_suffix('!')) {
                ("down", _) => site.is_down = true,
                ("unarchived", _) => site.has_archive_failed = true,
                (_, Some(node)) => drop(site.unreachable.insert(node.parse().ok()?)),
                (_, None) => {
                    let (node, line) = part.split_once(':')?;
                    site.cursors.insert(node.parse().ok()?, line.parse().ok()?);
                }
            }
        }
        Some(position)
    }
}

pub(super) const fn place_message(Place { ms, node, sequence }: Place) -> LinePlace {
    LinePlace { ms, node, sequence }
}

pub(super) const fn place_of(LinePlace { ms, node, sequence }: LinePlace) -> Place {
    Place { ms, node, sequence }
}

#[cfg(test)]
mod tests {
    use super::Position;

    #[test]
    fn position_round_trips_and_rejects_malformed_text() {
        for text in [
            "1766000000000 1:70 3:9 2!",
            "1766000000000 <5.1.7 1:70 unarchived @eu-west-1 1:4 2! @us-west-2 down",
        ] {
            assert_eq!(Position::from_text(text).unwrap().to_text(), text);
        }
        for hostile in ["", "x", "1 2", "1 2:", "1 :3", "1 !", "1 2:3:4", "1 <2.3", "1 <"] {
            assert_eq!(Position::from_text(hostile), None, "{hostile}");
        }
    }
}
