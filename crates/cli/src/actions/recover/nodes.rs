//! The steps that give a region its data and its members.

use std::time::Duration;

use kms_diagnosis::{Action, Step, has_no_data};
use kms_proto::admin::v1::{
    AddNodeRequest, BootstrapRequest, NodeAddress, RebuildNodeRequest, RebuildNodeResponse,
    RegionStatusResponse, RemoveNodeRequest, SetNodeAddressRequest, TestDecryptionRequest,
};
use tokio::time::{Instant, sleep};

use super::{Event, Operator, POLL_INTERVAL, Recovery, Source};
use crate::actions::{Notice, unseal};
use crate::connection::{Connection, Repeat, Rpc};
use crate::failure::Failure;
use crate::json as message;
use crate::session::TIMEOUT;
use crate::sites::nodes::query_node;
use crate::sites::survey::{Node, Site, Survey};

/// The time limit of a call that moves data. A node reports progress more often than this.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(125);

/// How long a rebuilt node may take to respond again. It loads the whole state first.
const RESTART_MAX: Duration = Duration::from_secs(600);

/// How long a restore waits for a silent node, which an interrupted run may have just restored.
const SILENT_NODE_WAIT: Duration = Duration::from_secs(10);

/// A working region writes to its backup store at least every five minutes.
const STORE_GAP_S_MAX: i64 = 360;

impl<O: Operator> Recovery<'_, O> {
    pub(super) async fn unseal(&mut self, site: &Site) -> Result<(), Failure> {
        let notify = &mut self.operator.notifier();
        let read_secret = |provider: &str| self.secret(&site.name, provider);
        let (outcomes, _) = Box::pin(unseal::unseal_all(&site.session, false, read_secret, notify)).await?;
        outcomes
            .into_iter()
            .try_for_each(|(_, outcome)| outcome.map(drop))
    }

    /// Has the node read the region's best source, and reports what it found. Returns the request that
    /// restores it.
    pub(super) async fn inspect_source(
        &mut self,
        survey: &Survey,
        step: &Step,
        node_id: u64,
    ) -> Result<(RebuildNodeRequest, Option<String>), Failure> {
        let site = survey.site(step, &step.region)?;
        let node = site.node(node_id)?;
        let generations = site.nodes.iter().map(|node| node.status.generation);
        let mut request = RebuildNodeRequest {
            restores: true,
            generation: generations.max().unwrap_or(0) + 1,
            raft_address: node.likely_address.clone(),
            secret: self.secrets.get(&site.name).cloned(),
            dry_run: true,
            ..rebuild_request(node)
        };

        let mut found = self.send(node, request.clone()).await?;
        if let Some(reason) = &found.sealed_reason {
            let provider = if found.needs_passphrase {
                "passphrase"
            } else {
                "shamir"
            };
            request.secret = Some(
                self.secret(&site.name, provider)
                    .map_err(|failure| Failure::Undecided(format!("{reason}\n{failure}")))?,
            );
            found = self.send(node, request.clone()).await?;
        }

        let ends_at_s = found.ends_at.map_or(0, |time| time.seconds);
        let losses = found
            .losses
            .clone()
            .or_else(|| gap_before_outage(survey, step, ends_at_s));
        if !self.sources.iter().any(|source| source.region == site.name) {
            let source = Source {
                region: site.name.clone(),
                description: found.source,
                keys: found.keys,
                ends_at: message::time(ends_at_s, 0),
                losses: losses.clone(),
            };
            self.operator.report(Event::Source(&source))?;
            self.sources.push(source);
        }

        request.dry_run = false;
        request.accept_loss = found.losses.is_some();
        Ok((request, losses))
    }

    pub(super) async fn restore(
        &mut self,
        survey: &Survey,
        step: &Step,
        node_id: u64,
    ) -> Result<(), Failure> {
        let site = survey.site(step, &step.region)?;
        if site.has_silent_node {
            sleep(SILENT_NODE_WAIT).await;
            if !Survey::take(self.session).await?.plan.contains(step) {
                return Err(Failure::NotYet("another node has started".to_owned()));
            }
        }

        let (request, losses) = self.inspect_source(survey, step, node_id).await?;
        if let Some(losses) = losses {
            self.operator.accept_losses(&site.name, &losses)?;
        }
        let node = site.node(node_id)?;
        self.require_approvals(survey, step, Some((node, &request)))
            .await?;
        self.rebuild(node, request).await.map(drop)
    }

    /// Gives a node new data, and returns its status once it has restarted.
    async fn rebuild(
        &mut self,
        node: &Node,
        request: RebuildNodeRequest,
    ) -> Result<RegionStatusResponse, Failure> {
        for note in self.send(node, request).await?.notes {
            self.note(note)?;
        }

        let connection = node.session.admin(TIMEOUT)?;
        let deadline = Instant::now() + RESTART_MAX;
        while Instant::now() < deadline {
            match query_node(&connection).await {
                Ok(status) if status.generation > node.status.generation => return Ok(status),
                _ => sleep(POLL_INTERVAL / 2).await,
            }
        }
        Err(Failure::PartlyDone(format!(
            "node {} of {} has its new data, but has not restarted: read its log, and start it",
            node.status.node_id, node.status.region
        )))
    }

    async fn send(&self, node: &Node, request: RebuildNodeRequest) -> Result<RebuildNodeResponse, Failure> {
        self.transfer(&node.session.admin(TRANSFER_TIMEOUT)?, request)
            .await
    }

    /// Makes a call that moves data, and passes on the node's reports of its progress.
    async fn transfer<Q: Rpc>(&self, connection: &Connection, request: Q) -> Result<Q::Response, Failure> {
        let mut notify = self.operator.notifier();
        let on_progress = |report: &str| {
            notify(Notice::Transferring {
                report: report.to_owned(),
            })
        };
        connection.call_with_progress(request, on_progress).await
    }

    /// Forms a new witness from all its nodes that respond.
    pub(super) async fn create_witness(&mut self, survey: &Survey, step: &Step) -> Result<(), Failure> {
        let site = survey.site(step, &step.region)?;
        let addresses = site.nodes.iter().map(|node| NodeAddress {
            node_id: node.status.node_id,
            raft_address: addresses_of(site, node).swap_remove(0),
            store_id: None,
        });
        let request = BootstrapRequest {
            region: site.name.clone(),
            members: addresses.collect(),
        };

        // An empty node may have refused the old members, and then refuses to form a group for a while.
        let has_old_node = site.nodes.iter().any(|node| !has_no_data(&node.status));
        for node in site.nodes.iter().filter(|_| has_old_node) {
            self.require_approvals(survey, step, None).await?;
            self.rebuild(node, rebuild_request(node)).await?;
        }

        self.unseal(site).await?;
        let connection = site.session.admin_here(TRANSFER_TIMEOUT)?;
        connection.call_with(Repeat::Unsafe, request).await.map(drop)
    }

    /// Removes any other disk of the node's id, gives the node a later generation, and adds it.
    pub(super) async fn add_node(
        &mut self,
        survey: &Survey,
        step: &Step,
        node_id: u64,
    ) -> Result<(), Failure> {
        let site = survey.site(step, &step.region)?;
        let node = site.node(node_id)?;
        let best = site.best.as_ref().ok_or(Failure::Incomplete("Members"))?;
        let connection = site.session.admin_here(TRANSFER_TIMEOUT)?;

        let member = best.members.iter().find(|member| member.node_id == node_id);
        if member.is_none_or(|member| member.store_id != node.status.store_id) {
            let disks = best.members.iter().chain(&best.former_members);
            let earlier = disks.filter(|disk| disk.node_id == node_id);
            let generation = earlier.map(|disk| disk.generation + 1).max().unwrap_or(0);

            self.require_approvals(survey, step, None).await?;
            if !has_no_data(&node.status) || node.status.generation < generation {
                let request = RebuildNodeRequest {
                    generation,
                    ..rebuild_request(node)
                };
                self.rebuild(node, request).await?;
            }
            self.unseal(site).await?;
            if let Some(member) = member {
                let store_id = Some(member.store_id.clone());
                connection
                    .call_with(Repeat::Unsafe, RemoveNodeRequest { node_id, store_id })
                    .await?;
            }
        }

        // A restored node has the address from the backup, although its machine may have changed.
        if best.members.len() == 1 {
            let first = site.node(best.node_id)?;
            at_first_working_address(site, first, async |node| {
                connection
                    .call(SetNodeAddressRequest { node: Some(node) })
                    .await
                    .map(drop)
            })
            .await?;
        }
        at_first_working_address(site, node, async |node| {
            self.transfer(&connection, AddNodeRequest { node: Some(node) })
                .await
                .map(drop)
        })
        .await
    }

    /// Has every member that responds decrypt all its secrets.
    pub(super) async fn test_all_nodes(&mut self) -> Result<(), Failure> {
        let survey = Survey::take(self.session).await?;
        let is_tested = |site: &&Site| {
            let mut finished = self
                .done
                .iter()
                .filter(|step| matches!(step.action, Action::Finish { .. }));
            finished.any(|step| (&step.cluster, &step.region) == (&site.cluster, &site.name))
        };
        for site in survey
            .sites
            .iter()
            .filter(|site| site.has_quorum() && !is_tested(site))
        {
            self.test_nodes(site, false).await?;
        }
        Ok(())
    }

    pub(super) async fn test_nodes(&self, site: &Site, ends_recovery: bool) -> Result<(), Failure> {
        let members = site.best.iter().flat_map(|best| &best.members);
        let mut nodes: Vec<&Node> = site.nodes.iter().collect();
        nodes.retain(|node| {
            members
                .clone()
                .any(|member| member.store_id == node.status.store_id)
        });

        // The restored node comes last, because its test records that nothing is left to do.
        nodes.sort_by_key(|node| node.status.is_restored);
        let mut keys = 0;
        for node in &nodes {
            let connection = node.session.admin(TRANSFER_TIMEOUT)?;
            keys = connection
                .call(TestDecryptionRequest { ends_recovery })
                .await?
                .keys;
        }

        if site.is_witness || keys == 0 {
            return Ok(());
        }
        self.operator.report(Event::Tested {
            region: &site.name,
            keys,
            nodes: nodes.len(),
        })
    }
}

fn rebuild_request(node: &Node) -> RebuildNodeRequest {
    RebuildNodeRequest {
        region: node.status.region.clone(),
        store_id: node.status.store_id.clone(),
        ..Default::default()
    }
}

/// The addresses at which a node's Raft listener may be: the one that the region has recorded for its id, and the likely one.
fn addresses_of(site: &Site, node: &Node) -> Vec<String> {
    let disks = site
        .best
        .iter()
        .flat_map(|best| best.members.iter().chain(&best.former_members));
    let mut recorded =
        disks.filter(|disk| disk.node_id == node.status.node_id && !disk.raft_address.is_empty());

    let mut addresses = Vec::from_iter(recorded.next().map(|disk| disk.raft_address.clone()));
    addresses.push(node.likely_address.clone());
    addresses.dedup();
    addresses
}

/// Makes a call that verifies an address, with each of the node's addresses until one is accepted.
async fn at_first_working_address(
    site: &Site,
    node: &Node,
    call: impl AsyncFn(NodeAddress) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut first_failure = None;
    for raft_address in addresses_of(site, node) {
        let address = NodeAddress {
            node_id: node.status.node_id,
            raft_address,
            store_id: None,
        };
        match call(address).await {
            Ok(()) => return Ok(()),
            Err(failure) => first_failure = first_failure.or(Some(failure)),
        }
    }
    first_failure.map_or(Ok(()), Err)
}

/// Describes the gap if a source ends long before another region last reached the site. The store's newest files may
/// be missing then, which nothing else shows without an audit archive.
fn gap_before_outage(survey: &Survey, step: &Step, ends_at_s: i64) -> Option<String> {
    let now_s = jiff::Timestamp::now().as_second();
    let site = survey.site(step, &step.region).ok()?;
    if site.best.is_some() {
        return None;
    }

    let observers = survey.cluster_of(step).filter_map(|site| site.best.as_ref());
    let heard_at_s = observers.filter_map(|observer| {
        let mut peers = observer.health.as_ref()?.peers.iter();
        let silent_s = peers.find(|peer| peer.region == step.region)?.last_heard_ms? / 1_000;

        // A node that has started since counts the silence from its start.
        (silent_s + 10 < observer.uptime_s).then(|| now_s.saturating_sub_unsigned(silent_s))
    });
    let heard_at_s = heard_at_s
        .max()
        .filter(|heard| heard - ends_at_s > STORE_GAP_S_MAX)?;
    Some(format!(
        "The backup store ends at {}, but {} was running until {}. Its newest files may be missing.",
        message::time(ends_at_s, 0),
        step.region,
        message::time(heard_at_s, 0)
    ))
}
