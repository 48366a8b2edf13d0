//! Groups the observations by region, and works out which regions reach each other.
//!
//! A configuration can have several contexts for one region, no context for a paired region, and contexts of
//! several clusters that use the same region names.

use kms_proto::admin::v1::{NodeHealth, PeerHealth, RegionStatusResponse};

use crate::standing::{LinkState, Standing};
use crate::{ContextObservation, NodeError, Observations, Reachability, RequiredUpgrade, is_too_old};

/// A leader sends a heartbeat every second, so a follower's is newer only if it leads by more than this.
const HEARTBEAT_JITTER_MS: u64 = 2_000;

/// All regions that a context or a peer names.
pub(crate) struct Topology<'a> {
    pub(crate) observations: &'a Observations,
    pub(crate) regions: Vec<Region<'a>>,
}

/// Everything that was observed about one region.
#[derive(Default)]
pub(crate) struct Region<'a> {
    /// `None` if the region is known only from a context in which no node responded.
    pub(crate) cluster: Option<String>,
    pub(crate) name: String,
    pub(crate) contexts: Vec<&'a ContextObservation>,
    /// The nodes that responded and on which the rules may rely, each once, ordered by id.
    pub(crate) nodes: Vec<&'a RegionStatusResponse>,
    /// The other nodes that responded: those that are too old, or all if the region is below the floor.
    pub(crate) unchecked_nodes: Vec<&'a RegionStatusResponse>,
    /// The upgrade that the region's own nodes show it to need.
    upgrade: Option<RequiredUpgrade>,
    /// The highest feature level that the region has reported to a peer.
    reported_level: Option<u32>,
    /// The endpoints that did not respond, each with the reason.
    pub(crate) failures: Vec<(&'a str, String)>,
    /// The report of the best-informed node, for the fields that describe the region as a whole.
    pub(crate) health: Option<NodeHealth>,
}

/// One region's view of another.
pub(crate) struct Link<'t, 'a> {
    pub(crate) from: &'t Region<'a>,
    pub(crate) peer: &'t PeerHealth,
    pub(crate) state: LinkState,
}

impl Link<'_, '_> {
    pub(crate) fn standing(&self) -> Standing {
        Standing::with_link(self.peer, self.state)
    }
}

impl<'a> Topology<'a> {
    pub(crate) fn new(observations: &'a Observations) -> Self {
        let mut topology = Self {
            observations,
            regions: Vec::new(),
        };

        let mut unidentified = Vec::new();
        for context in &observations.contexts {
            match context.responses().next() {
                Some(node) => topology
                    .entry(Some(&node.cluster), &node.region)
                    .contexts
                    .push(context),
                None => unidentified.push(context),
            }
        }
        for region in &mut topology.regions {
            region.merge_contexts();
        }

        for (cluster, name) in topology.peer_names() {
            topology.entry(cluster.as_deref(), &name);
        }

        // A context that is named after its region identifies it for the contexts that share its endpoints.
        unidentified.sort_by_key(|context| topology.find_by_name(context).is_none());
        for context in unidentified {
            let known = topology.find_by_endpoint(context);
            let region = match known.or_else(|| topology.find_by_name(context)) {
                Some(index) => &mut topology.regions[index],
                None => topology.entry(None, &context.name),
            };
            region.contexts.push(context);
            region.merge_contexts();
        }

        // A region keeps its row in the report when it goes down.
        topology.regions.sort_by_key(|region| {
            let is_own = |context: &ContextObservation| region.has_context(&context.name);
            observations
                .contexts
                .iter()
                .position(is_own)
                .unwrap_or(usize::MAX)
        });
        topology
    }

    fn entry(&mut self, cluster: Option<&str>, name: &str) -> &mut Region<'a> {
        let is_wanted = |region: &Region<'_>| region.cluster.as_deref() == cluster && region.name == name;
        let index = self.regions.iter().position(is_wanted).unwrap_or_else(|| {
            self.regions.push(Region {
                cluster: cluster.map(str::to_owned),
                name: name.to_owned(),
                reported_level: reported_level(self.observations, cluster, name),
                ..Region::default()
            });
            self.regions.len() - 1
        });
        &mut self.regions[index]
    }

    fn peer_names(&self) -> Vec<(Option<String>, String)> {
        let mut names = Vec::new();
        for region in &self.regions {
            names.extend(
                region
                    .peers()
                    .map(|peer| (region.cluster.clone(), peer.region.clone())),
            );
        }
        names
    }

    fn find_by_endpoint(&self, context: &ContextObservation) -> Option<usize> {
        self.regions.iter().position(|region| {
            let mut endpoints = region.contexts.iter().flat_map(|known| &known.endpoints);
            endpoints.any(|endpoint| context.endpoints.contains(endpoint))
        })
    }

    /// Finds the region that a context without responses is named after, such as `prod-us-east-1`.
    ///
    /// A context that was queried never matches a region that responded at other endpoints. It may belong to
    /// another cluster, whose outage must not be hidden. For the same reason, it matches a region that peers
    /// reach only if it has exactly the region's name, or also names the cluster.
    fn find_by_name(&self, context: &ContextObservation) -> Option<usize> {
        let names_cluster = |region: &Region<'_>| {
            region
                .cluster
                .iter()
                .any(|cluster| context.name.contains(cluster))
        };
        let regions = self.regions.iter().enumerate();
        let candidates = regions.filter(|(_, region)| {
            let hides_no_outage = context.name == region.name || names_cluster(region) || !self.is_up(region);
            let is_free =
                (region.contexts.is_empty() && hides_no_outage) || context.credentials_error.is_some();
            is_free && region.cluster.is_some() && context.name.contains(&region.name)
        });
        let best = candidates.max_by_key(|(_, region)| (region.name.len(), names_cluster(region)));
        best.map(|(index, _)| index)
    }

    /// The other regions in the cluster of `region`.
    pub(crate) fn others(&self, region: &Region<'_>) -> Vec<&Region<'a>> {
        let regions = self.regions.iter();
        regions
            .filter(|other| {
                other.cluster.is_some() && other.cluster == region.cluster && other.name != region.name
            })
            .collect()
    }

    /// The views that other regions have of `region`.
    pub(crate) fn links_to(&self, region: &Region<'_>) -> Vec<Link<'_, 'a>> {
        let others = self.others(region).into_iter();
        others.filter_map(|other| other.link_to(&region.name)).collect()
    }

    /// The other members of the council of `region`, each with that region's view of it.
    pub(crate) fn fellow_members<'t>(
        &'t self,
        region: &'t Region<'a>,
    ) -> Vec<(&'t Region<'a>, Link<'t, 'a>)> {
        let others = self.others(region).into_iter();
        let links = others.filter_map(|other| Some((other, region.link_to(&other.name)?)));
        links.filter(|(_, link)| link.peer.council_member).collect()
    }

    /// The views of `region` that count. A restored region's heartbeats fail until it is paired again.
    pub(crate) fn sound_links_to(&self, region: &Region<'_>) -> Vec<Link<'_, 'a>> {
        let mut links = self.links_to(region);
        links.retain(|link| link.from.has_quorum() && !link.from.is_fenced());
        links
    }

    /// Whether `region` is down for all its peers, and the observer has not found that the fault is in their network.
    pub(crate) fn is_down(&self, region: &Region<'_>) -> bool {
        let links = self.sound_links_to(region);

        // A region with a quorum that serves nobody may only be starting, unless it has told a peer of its outage.
        let may_work = region.is_serving() || links.iter().all(|link| link.peer.outage.is_none());
        let is_down = |link: &Link<'_, '_>| {
            let sees_member = region.has_quorum()
                && region.has_incarnation(&link.peer.incarnation)
                && !link.peer.awaits_readmission;
            link.standing().is_down && !(sees_member && !region.is_fenced() && may_work)
        };
        !links.is_empty() && links.iter().all(is_down) && !self.is_below_floor(region)
    }

    /// Why `region` commits no change, or only revocations, according to a peer that reaches it.
    pub(crate) fn write_problem(&self, region: &Region<'_>) -> Option<&str> {
        let mut reached = self
            .links_to(region)
            .into_iter()
            .filter(|link| link.state != LinkState::Silent);
        reached.find_map(|link| link.peer.write_problem.as_deref())
    }

    /// Whether `region` could commit a step of a recovery. Its own nodes may be the only ones that show full disks.
    pub(crate) fn can_write(&self, region: &Region<'_>) -> bool {
        let is_full =
            |node: &RegionStatusResponse| node.health.as_ref().is_some_and(|health| health.disk_full);
        region.has_quorum() && self.write_problem(region).is_none() && !region.every_majority_has(is_full)
    }

    /// The upgrade that `region` needs, according to its own nodes or, if they know no level, to its peers.
    pub(crate) fn required_upgrade(&self, region: &Region<'_>) -> Option<RequiredUpgrade> {
        if region.upgrade.is_some() || region.best_node().is_some() {
            return region.upgrade.clone();
        }

        // A peer that has stopped responding is down, whatever its last level was.
        let links = self.links_to(region);
        if links.iter().all(|link| link.state != LinkState::BelowFloor) {
            return None;
        }

        // A level only rises, so the highest report is the newest.
        let level = links.iter().filter_map(|link| link.peer.feature_level).max()?;
        RequiredUpgrade::of_peer(&region.name, level)
    }

    /// Whether `region` is running, but below the floor.
    pub(crate) fn is_below_floor(&self, region: &Region<'_>) -> bool {
        self.required_upgrade(region)
            .is_some_and(|upgrade| upgrade.is_region_below_floor)
    }

    /// Whether `region` has quorum, as seen by the observer or by any peer. A region below the floor counts as
    /// up, because it needs an upgrade and must never be declared lost instead.
    pub(crate) fn is_up(&self, region: &Region<'_>) -> bool {
        region.has_quorum() || self.is_below_floor(region) || self.is_reached_as_paired(region)
    }

    /// Whether a peer reaches the incarnation of `region` that it has pinned.
    pub(crate) fn is_reached_as_paired(&self, region: &Region<'_>) -> bool {
        self.links_to(region)
            .iter()
            .any(|link| link.state == LinkState::Up)
    }

    /// Whether a peer reaches another incarnation of `region` than the observer does.
    pub(crate) fn is_reached_as_another(&self, region: &Region<'_>) -> bool {
        let links = self.links_to(region);
        links
            .iter()
            .any(|link| link.state == LinkState::Up && !region.has_incarnation(&link.peer.incarnation))
    }

    /// Whether a region with quorum has declared `region` lost and has not seen it return.
    pub(crate) fn is_failed_over(&self, region: &Region<'_>) -> bool {
        let links = self.links_to(region);
        links.iter().any(|link| link.from.has_quorum() && link.peer.lost)
    }

    /// Whether `region` only votes, so that it accepts no recovery command.
    pub(crate) fn is_witness(&self, region: &Region<'_>) -> bool {
        region.node_health().any(|(_, health)| health.witness)
            || self.links_to(region).iter().any(|link| link.peer.witness)
    }

    pub(crate) fn is_preferred(&self, region: &Region<'_>) -> bool {
        let preferred = self.observations.preferred_context.as_deref();
        preferred.is_some_and(|name| region.has_context(name))
    }

    /// Builds the `kmsctl` command line that runs `arguments` in `region`, if a context leads there.
    pub(crate) fn command(&self, region: &Region<'_>, arguments: &[&str]) -> Option<String> {
        let mut words = vec!["kmsctl"];
        if let Some(path) = &self.observations.config_path {
            words.extend(["--config", path]);
        }
        words.extend(["-c", region.operator_context()?]);
        words.extend(arguments);
        Some(
            words
                .into_iter()
                .map(kms_text::shell_word)
                .collect::<Vec<_>>()
                .join(" "),
        )
    }
}

/// The highest feature level that a region has reported to any node of its peers.
fn reported_level(observations: &Observations, cluster: Option<&str>, name: &str) -> Option<u32> {
    let nodes = observations.contexts.iter().flat_map(|context| &context.nodes);
    nodes
        .flat_map(|node| &node.result)
        .filter(|status| Some(status.cluster.as_str()) == cluster)
        .flat_map(|status| &status.health)
        .flat_map(|health| &health.peers)
        .filter(|peer| peer.region == name)
        .filter_map(|peer| peer.feature_level)
        .max()
}

impl<'a> Region<'a> {
    /// Rebuilds what is known about the region's nodes from `contexts`.
    fn merge_contexts(&mut self) {
        let mut nodes = Vec::new();
        let mut failures = Vec::new();
        let mut responding = Vec::new();
        let accepted = self.contexts.iter().filter(|context| context.denial().is_none());
        for node in accepted.flat_map(|context| &context.nodes) {
            let endpoint = node.endpoint.as_str();
            match &node.result {
                Ok(status) if status.region == self.name => {
                    nodes.push(status);
                    responding.push(endpoint);
                }
                Ok(status) => failures.push((endpoint, format!("this node belongs to {}", status.region))),
                Err(NodeError::Unreachable(reason) | NodeError::Denied(reason)) => {
                    failures.push((endpoint, reason.clone()));
                }
            }
        }

        nodes.sort_by_key(|node| (node.node_id, &node.store_id));
        nodes.dedup_by(|a, b| a.node_id == b.node_id && a.store_id == b.store_id);
        failures.retain(|(endpoint, _)| !responding.contains(endpoint));
        failures.sort();
        failures.dedup_by_key(|(endpoint, _)| *endpoint);

        self.upgrade = RequiredUpgrade::of_reported_region(&nodes, self.reported_level);
        let is_region_below_floor = self
            .upgrade
            .as_ref()
            .is_some_and(|upgrade| upgrade.is_region_below_floor);
        (self.unchecked_nodes, self.nodes) = nodes
            .into_iter()
            .partition(|node| is_region_below_floor || is_too_old(node));

        self.health = self.best_node().and_then(|node| node.health.clone());
        self.failures = failures;

        // If every member has responded, an unreachable endpoint is that of a removed or a spare node.
        let members = self.best_node().map_or(&[][..], |node| &node.members);
        let have_all_responded = members.iter().all(|member| self.has_responded(member.node_id));
        if self.has_quorum() && !members.is_empty() && have_all_responded {
            let observed = self.contexts.iter().flat_map(|context| &context.nodes);
            let absent: Vec<&str> = observed
                .filter(|node| matches!(node.result, Err(NodeError::Unreachable(_))))
                .map(|node| node.endpoint.as_str())
                .collect();
            self.failures.retain(|(endpoint, _)| !absent.contains(endpoint));
        }
    }

    /// All nodes that responded, including those that are not checked.
    pub(crate) fn responses(&self) -> impl Iterator<Item = &'a RegionStatusResponse> {
        self.nodes.iter().chain(&self.unchecked_nodes).copied()
    }

    pub(crate) fn has_responded(&self, node_id: u64) -> bool {
        self.responses().any(|node| node.node_id == node_id)
    }

    /// Returns a region below the floor with the nodes that are not too old, for the rules about a node's own
    /// machine. It has no view of its peers.
    pub(crate) fn with_supported_nodes(&self) -> Self {
        Self {
            cluster: self.cluster.clone(),
            name: self.name.clone(),
            contexts: self.contexts.clone(),
            nodes: self.responses().filter(|node| !is_too_old(node)).collect(),
            upgrade: self.upgrade.clone(),
            ..Self::default()
        }
    }

    /// Whether the node at a failed endpoint is running, but one side rejected the other's certificate.
    pub(crate) fn is_denied(&self, endpoint: &str) -> bool {
        self.contexts
            .iter()
            .flat_map(|context| &context.nodes)
            .any(|node| node.endpoint == endpoint && matches!(node.result, Err(NodeError::Denied(_))))
    }

    pub(crate) fn has_context(&self, name: &str) -> bool {
        self.contexts.iter().any(|context| context.name == name)
    }

    /// The context for commands in this region. It prefers one that worked, then one with the region's name.
    pub(crate) fn operator_context(&self) -> Option<&'a str> {
        let contexts = self.contexts.iter().copied();
        let usable = contexts.filter(|context| context.credentials_error.is_none());
        let best =
            usable.min_by_key(|context| (context.responses().next().is_none(), context.name != self.name));
        best.map(|context| context.name.as_str())
    }

    pub(crate) fn reachability(&self) -> Reachability {
        if self.responses().next().is_some() {
            Reachability::Reachable
        } else if self.contexts.iter().any(|context| context.denial().is_some()) {
            Reachability::Denied
        } else if !self.failures.is_empty() {
            Reachability::Unreachable
        } else if self.contexts.is_empty() {
            Reachability::NoContext
        } else {
            Reachability::NoCredentials
        }
    }

    /// The leader, or else the bootstrapped node with the newest state.
    pub(crate) fn best_node(&self) -> Option<&'a RegionStatusResponse> {
        let nodes = self.nodes.iter().copied();
        nodes
            .filter(|node| is_bootstrapped(node) && !self.is_replaced(node))
            .max_by_key(|node| rank(node))
    }

    /// Whether a node has an incarnation that a restore on the region's other nodes has superseded.
    pub(crate) fn is_replaced(&self, node: &RegionStatusResponse) -> bool {
        let standing = |incarnation: &str| {
            let nodes = self.nodes.iter().filter(|node| node.incarnation == incarnation);
            nodes.map(|node| claim(node)).max()
        };
        let mut others = self.nodes.iter().filter(|other| is_bootstrapped(other));
        is_bootstrapped(node)
            && others.any(|other| {
                let is_rebuilt = other.generation > 0 || node.generation > 0;
                is_rebuilt
                    && (standing(&other.incarnation), &other.incarnation)
                        > (standing(&node.incarnation), &node.incarnation)
            })
    }

    pub(crate) fn has_incarnation(&self, incarnation: &str) -> bool {
        self.best_node()
            .is_some_and(|node| node.incarnation == incarnation)
    }

    pub(crate) fn fence_cause(&self) -> Option<&str> {
        self.health.as_ref()?.fence_cause.as_deref()
    }

    /// Whether a node that responded is in contact with a majority.
    pub(crate) fn has_quorum(&self) -> bool {
        self.best_node().is_some_and(has_quorum)
    }

    pub(crate) fn is_fenced(&self) -> bool {
        self.best_node().is_some_and(|node| node.fenced_reason.is_some())
    }

    /// Whether the region is known to perform cryptographic operations.
    pub(crate) fn is_serving(&self) -> bool {
        let serves = self.nodes.iter().any(|node| node.not_serving_reason.is_none());
        serves && self.has_quorum() && !self.is_fenced()
    }

    /// Says how to apply a setting, given as its name in the topology and in `kmsd.toml`.
    pub(crate) fn how_to_set(&self, in_topology: &str, in_config: &str) -> String {
        if self.nodes.iter().any(|node| node.is_from_setup) {
            format!(
                "{in_topology} in the topology, run `kmsctl setup`, install its files, and restart the nodes one at a time."
            )
        } else {
            format!("{in_config} in every kmsd.toml, and restart the nodes one at a time.")
        }
    }

    pub(crate) fn voter_count(&self) -> usize {
        let members = self.best_node().into_iter().flat_map(|node| &node.members);
        members.filter(|member| member.voter).count()
    }

    /// Whether every majority of the voters includes a node that responded and satisfies `test`.
    pub(crate) fn every_majority_has(&self, test: impl Fn(&RegionStatusResponse) -> bool) -> bool {
        let members = self.best_node().into_iter().flat_map(|node| &node.members);
        let matches = |id: u64| self.nodes.iter().any(|node| node.node_id == id && test(node));
        let matching = members
            .filter(|member| member.voter && matches(member.node_id))
            .count();
        matching > 0 && matching * 2 >= self.voter_count()
    }

    /// The id and health report of each node that sent one.
    pub(crate) fn node_health(&self) -> impl Iterator<Item = (u64, &'a NodeHealth)> {
        let nodes = self.nodes.iter().copied();
        nodes.filter_map(|node| Some((node.node_id, node.health.as_ref()?)))
    }

    pub(crate) fn stands_in_for(&self, region: &Region<'_>) -> bool {
        self.node_health()
            .any(|(_, health)| health.stand_in_partners.contains_key(&region.name))
    }

    pub(crate) fn peers(&self) -> impl Iterator<Item = &PeerHealth> {
        self.health.iter().flat_map(|health| &health.peers)
    }

    pub(crate) fn peer(&self, name: &str) -> Option<&PeerHealth> {
        self.peers().find(|peer| peer.region == name)
    }

    /// This region's view of the region called `name`; `None` if they are not paired or the view is unknown.
    pub(crate) fn link_to(&self, name: &str) -> Option<Link<'_, 'a>> {
        let peer = self.peer(name)?;
        let silent_ms = peer.last_heard_ms.unwrap_or(0);
        // A follower that has reached the peer since the leader lost contact proves that the peer is up.
        let mut views = self.node_health().flat_map(|(_, health)| &health.peers);
        let reached_later = views.any(|view| {
            let is_newer = |ms: u64| ms.saturating_add(HEARTBEAT_JITTER_MS) < silent_ms;
            view.region == name
                && LinkState::of(view) == LinkState::Up
                && view.last_heard_ms.is_some_and(is_newer)
        });
        Some(Link {
            from: self,
            peer,
            state: if reached_later {
                LinkState::Up
            } else {
                LinkState::of(peer)
            },
        })
    }
}

fn is_bootstrapped(node: &RegionStatusResponse) -> bool {
    !node.incarnation.is_empty()
}

fn has_quorum(node: &RegionStatusResponse) -> bool {
    node.leader_id.is_some() && node.health.as_ref().is_some_and(|health| health.has_quorum)
}

/// Why the node cannot write its audit trail.
pub(crate) fn audit_problem(node: &RegionStatusResponse) -> Option<&str> {
    node.audit_trail.as_ref()?.problem.as_deref()
}

/// Orders incarnations by their claim to be the region: one that serves, else the latest restore, else the larger one.
fn claim(node: &RegionStatusResponse) -> (bool, u32, usize) {
    let serves = has_quorum(node) && node.fenced_reason.is_none();
    let generations = node.members.iter().map(|member| member.generation);
    (serves, generations.max().unwrap_or(0), node.members.len())
}

/// Orders nodes by how current their view of the region is.
fn rank(node: &RegionStatusResponse) -> (bool, u64, bool, u64) {
    let is_leader = node.leader_id == Some(node.node_id);
    (has_quorum(node), node.term, is_leader, node.applied_index)
}
