//! Validates what the types cannot express: ranges, and consistency between settings.

use super::{Config, Mode};
use kms_domain::limits::ON_DEMAND_ROTATIONS_MAX;
use kms_domain::vocabulary::Principal;
use std::net::SocketAddr;
use std::ops::RangeInclusive;

/// The maximum length of the cluster name, which is a DNS label in node certificates.
const CLUSTER_BYTES_MAX: usize = 63;

/// The maximum number of replication endpoints in a region.
const REGION_ENDPOINTS_MAX: usize = 16;

/// The SigV4 service names that this server handles. A configured service cannot use them.
const OWN_SERVICES: [&str; 4] = ["cloudtrail", "iam", "kms", "sts"];

type Problem = (&'static str, String);

impl Config {
    /// Returns the first invalid setting and a description of the problem.
    pub(super) fn first_problem(&self) -> Option<Problem> {
        self.identity_problem()
            .or_else(|| self.address_problem())
            .or_else(|| self.xks.as_ref()?.problem())
            .or_else(|| self.console_problem())
            .or_else(|| self.stand_in_problem())
            .or_else(|| self.failover_problem())
            .or_else(|| self.consensus_problem())
            .or_else(|| self.limits_problem())
            .or_else(|| self.backup_problem())
            .or_else(|| self.audit_problem())
            .or_else(|| self.services_problem())
            .or_else(|| Some(("previous_kms", self.previous_kms_sections().err()?)))
            .or_else(|| super::xks_endpoints::first_problem(&self.xks_endpoints))
            .or_else(|| self.hsm_clusters_problem())
    }

    fn services_problem(&self) -> Option<Problem> {
        let is_name = |name: &str| {
            let allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
            (1..=32).contains(&name.len()) && name.bytes().all(allowed) && !OWN_SERVICES.contains(&name)
        };
        let is_arn = |arn: &str| arn.starts_with("arn:aws:iam::") && arn.parse::<Principal>().is_ok();
        let wrong = self
            .services
            .iter()
            .find(|(name, arn)| !is_name(name) || !is_arn(arn));
        wrong.map(|(name, arn)| {
            let text = format!(
                "{name:?} = {arn:?}: the name must have 1 to 32 characters (a-z, 0-9, hyphen) and must not \
                 be one of {}; the value must be the ARN of a user or role",
                OWN_SERVICES.join(", ")
            );
            ("services", text)
        })
    }

    fn audit_problem(&self) -> Option<Problem> {
        let audit = &self.audit;
        bounded("audit.keep_days", u64::from(audit.keep_days), 1..=36_500)
            .or_else(|| {
                bounded(
                    "audit.size_max_mib",
                    audit.size_max_mib.unwrap_or(64),
                    64..=1 << 30,
                )
            })
            .or_else(|| bounded("audit.reserve_mib", audit.reserve_mib, 1..=1 << 20))
            .or_else(|| {
                let every_s = audit.archive_every_s?;
                match audit.archive {
                    Some(_) => bounded("audit.archive_every_s", every_s, 1..=60),
                    None => Some((
                        "audit.archive_every_s",
                        "has no effect without audit.archive".to_owned(),
                    )),
                }
            })
    }

    fn identity_problem(&self) -> Option<Problem> {
        let dns_label = !self.cluster.is_empty()
            && self.cluster.len() <= CLUSTER_BYTES_MAX
            && self
                .cluster
                .bytes()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
        if !dns_label {
            return Some((
                "cluster",
                "must have 1 to 63 characters (a-z, 0-9, hyphen)".to_owned(),
            ));
        }
        if self.node_id == 0 {
            return Some(("node_id", "must be at least 1".to_owned()));
        }
        None
    }

    fn address_problem(&self) -> Option<Problem> {
        if !self.metrics.listen.ip().is_loopback() && !self.metrics.beyond_loopback {
            let text = "must be a loopback address unless metrics.beyond_loopback is true";
            return Some(("metrics.listen", text.to_owned()));
        }
        let http = self.http.as_ref().map(|http| ("http.listen", http.listen));
        let listens: Vec<(&'static str, SocketAddr)> = [
            ("client.listen", self.client.listen),
            ("admin.listen", self.admin.listen),
            ("raft.listen", self.raft.listen),
            ("replication.listen", self.replication.listen),
            ("metrics.listen", self.metrics.listen),
        ]
        .into_iter()
        .chain(http)
        .chain(
            self.probes
                .as_ref()
                .map(|probes| ("probes.listen", probes.listen)),
        )
        .chain(self.xks.as_ref().map(|xks| ("xks.listen", xks.listen)))
        .chain(self.kmip.as_ref().map(|kmip| ("kmip.listen", kmip.listen)))
        .collect();
        for (position, (setting, address)) in listens.iter().enumerate() {
            if self.mode == Mode::Development && !address.ip().is_loopback() {
                return Some((setting, "development mode listens on loopback only".to_owned()));
            }
            let taken = listens[..position].iter().find(|(_, other)| other == address);
            if let Some((other, _)) = taken
                && address.port() != 0
            {
                return Some((setting, format!("{address} is already used by {other}")));
            }
        }
        self.http_problem().or_else(|| self.advertised_problem())
    }

    /// Restricts plain HTTP to loopback by default. Signatures prevent tampering, but do not hide the
    /// plaintexts in requests and responses.
    fn http_problem(&self) -> Option<Problem> {
        let http = self.http.as_ref()?;
        match (&http.certificate, &http.key) {
            (Some(_), None) => Some(("http.key", "is required when http.certificate is set".to_owned())),
            (None, Some(_)) => Some(("http.certificate", "is required when http.key is set".to_owned())),
            (None, None) if !http.listen.ip().is_loopback() && !http.plain_beyond_loopback => {
                let text = "is required unless http.listen is a loopback address or \
                            http.plain_beyond_loopback is true";
                Some(("http.certificate", text.to_owned()))
            }
            _ => None,
        }
    }

    fn advertised_problem(&self) -> Option<Problem> {
        let endpoints = &self.replication.region_endpoints;
        if endpoints.len() > REGION_ENDPOINTS_MAX {
            let text = format!("must have at most {REGION_ENDPOINTS_MAX} entries");
            return Some(("replication.region_endpoints", text));
        }
        let of_region = endpoints.iter().map(|e| ("replication.region_endpoints", e));
        std::iter::once(("replication.advertise", &self.replication.advertise))
            .chain(of_region)
            .find(|(_, origin)| !is_https_origin(origin))
            .map(|(setting, origin)| {
                (
                    setting,
                    format!("{origin:?} is not of the form https://host:port"),
                )
            })
    }

    fn consensus_problem(&self) -> Option<Problem> {
        let consensus = &self.consensus;
        if consensus.heartbeat_ms == 0 || consensus.election_ms_min < 2 * consensus.heartbeat_ms {
            return Some((
                "consensus.election_ms_min",
                "must be at least twice consensus.heartbeat_ms, which must be at least 1".to_owned(),
            ));
        }
        if consensus.election_ms_max <= consensus.election_ms_min {
            return Some((
                "consensus.election_ms_max",
                "must be above consensus.election_ms_min".to_owned(),
            ));
        }
        bounded(
            "consensus.snapshot_every_entries",
            consensus.snapshot_every_entries,
            1..=10_000_000,
        )
        .or_else(|| bounded("consensus.keep_entries", consensus.keep_entries, 0..=10_000_000))
        .or_else(|| {
            bounded(
                "consensus.snapshot_timeout_s",
                consensus.snapshot_timeout_s,
                10..=86_400,
            )
        })
        .or_else(|| {
            bounded(
                "consensus.boot_count_interval_ms",
                consensus.boot_count_interval_ms,
                100..=600_000,
            )
        })
    }

    fn limits_problem(&self) -> Option<Problem> {
        let limits = &self.limits;
        let bounds: [(&'static str, u64, RangeInclusive<u64>); 14] = [
            (
                "limits.connections_max",
                limits.connections_max as u64,
                1..=1_000_000,
            ),
            ("limits.handshakes_max", limits.handshakes_max as u64, 1..=100_000),
            ("limits.handshake_ms_max", limits.handshake_ms_max, 100..=60_000),
            (
                "limits.streams_per_connection_max",
                u64::from(limits.streams_per_connection_max),
                1..=10_000,
            ),
            // Below 64 KiB a legal request (policy, tags, context) would not fit.
            (
                "limits.request_bytes_max",
                limits.request_bytes_max as u64,
                65_536..=4_194_304,
            ),
            (
                "limits.header_bytes_max",
                u64::from(limits.header_bytes_max),
                4_096..=1_048_576,
            ),
            (
                "limits.http_header_ms_max",
                limits.http_header_ms_max,
                100..=60_000,
            ),
            ("limits.http_body_ms_max", limits.http_body_ms_max, 100..=60_000),
            (
                "limits.http_idle_ms_max",
                limits.http_idle_ms_max,
                1_000..=3_600_000,
            ),
            ("limits.drain_ms_max", limits.drain_ms_max, 0..=60_000),
            (
                "limits.material_cache_entries_max",
                limits.material_cache_entries_max,
                1..=10_000_000,
            ),
            (
                "limits.material_cache_s_max",
                limits.material_cache_s_max,
                1..=300,
            ),
            (
                "limits.on_demand_rotations_max",
                u64::from(limits.on_demand_rotations_max),
                1..=u64::from(ON_DEMAND_ROTATIONS_MAX),
            ),
            (
                "limits.certificate_reload_s",
                limits.certificate_reload_s,
                1..=3_600,
            ),
        ];
        bounds
            .into_iter()
            .find_map(|(setting, value, range)| bounded(setting, value, range))
            .or_else(|| {
                bounded(
                    "limits.replication_in_flight_bytes_max",
                    limits.replication_in_flight_bytes_max as u64,
                    1_048_576..=8_388_608,
                )
            })
    }
}

fn bounded(setting: &'static str, value: u64, range: RangeInclusive<u64>) -> Option<Problem> {
    let low = range.start();
    let high = range.end();
    (!range.contains(&value)).then(|| {
        (
            setting,
            format!("must be between {low} and {high}, but is {value}"),
        )
    })
}

fn is_https_origin(text: &str) -> bool {
    let Some((host, port)) = text.strip_prefix("https://").and_then(|t| t.rsplit_once(':')) else {
        return false;
    };
    let port_fits = port.parse::<u16>().is_ok_and(|port| port > 0);
    port_fits && !host.is_empty() && !host.contains(['/', '?', '#', '@', ' '])
}
