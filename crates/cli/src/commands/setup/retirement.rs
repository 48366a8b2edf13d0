//! The step that retires the sites which have left the topology, and which the operator has named.
//!
//! It keeps no record of its own. The council's resolutions and the pairings show how far an earlier run came.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use kms_proto::admin::v1::{
    CheckApprovalRequest, DescribeRetirementRequest, DescribeRetirementResponse, DismissFromCouncilRequest,
    PromoteAfterLossRequest, UnpairRegionRequest,
};
use kms_setup::topology::Topology;
use kms_text::count;

use super::guards::refuse;
use super::installation::{Installation, ready_if};
use super::report::{Report, Step};
use super::survey::Region;
use crate::actions::approvals;
use crate::actions::failover::{PROMOTION_TIMEOUT, fail_over};
use crate::confirm::confirm;
use crate::connection::Connection;
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::output::notices;

/// The reason that is stored in the resolutions.
const REASON: &str = "kmsctl setup apply --retire";

/// The time for load balancers to move the callers, before the dismissal fences their site. The generated
/// configuration needs four checks, half a second apart.
const BALANCER_DELAY: Duration = Duration::from_secs(5);

/// The arguments of `kmsctl setup apply` that retire sites.
#[derive(Args, Debug)]
pub(super) struct Retirement {
    /// Fail over from this site, which has left TOPOLOGY, and remove it permanently; repeat it for witnesses
    #[arg(long, value_name = "REGION", conflicts_with = "dry_run")]
    retire: Vec<String>,
    /// Retire the sites although keys exist only there, or although they cannot list their keys
    #[arg(long, requires = "retire")]
    accept_loss: bool,
}

impl Retirement {
    /// Fails if a site to retire is still in the topology.
    pub(super) fn check_names(&self, topology: &Topology) -> Result<(), Failure> {
        match self
            .retire
            .iter()
            .find(|name| topology.regions.contains_key(*name))
        {
            Some(name) => Err(Failure::Usage(format!(
                "cannot retire {name}, because the topology has [regions.{name}]. Remove that section first"
            ))),
            None => Ok(()),
        }
    }

    /// Retires the named sites, and returns whether there was any left to retire.
    pub(super) async fn run(
        &self,
        installation: &Installation,
        regions: &[Region],
        yes: bool,
        report: &mut Report,
    ) -> Result<bool, Failure> {
        let unlisted = unlisted_peers(installation, regions);
        let mut sites = Vec::new();
        for name in BTreeSet::from_iter(&self.retire) {
            if unlisted.contains(name.as_str()) {
                sites.push(Site::find(installation, regions, name, self.accept_loss).await?);
            } else if installation.out.join(name).is_dir() {
                report.skipped(Step::Retirement, &format!("{name} is already retired"))?;
            } else {
                return Err(Failure::Usage(format!(
                    "cannot retire {name}: no region of the topology is paired with it"
                )));
            }
        }

        // Each site would count on the other's copies.
        if sites.iter().filter(|site| !site.is_witness()).count() > 1 {
            return Err(Failure::Usage(
                "retire one site in each run, apart from witnesses".to_owned(),
            ));
        }

        // Nothing changes until every site can be retired.
        let mut calls = Vec::new();
        for site in &sites {
            site.check_nothing_is_lost()?;
            calls.extend(site.calls_to_approve());
        }
        confirm(
            &format!(
                "This fails over from {}, and removes it permanently.",
                self.retire.join(" and ")
            ),
            yes || sites.is_empty(),
        )?;
        let attempt = async || approvals::check_all(calls.clone()).await;
        installation
            .retry("the regions to check for approvals", attempt)
            .await?;

        // A witness leaves last, because the others may need its vote.
        sites.sort_by_key(Site::is_witness);
        for site in &sites {
            Box::pin(site.fail_over(report)).await?;
            Box::pin(site.dismiss(report)).await?;
            Box::pin(site.unpair(report)).await?;
        }
        Ok(!sites.is_empty())
    }
}

/// Warns of what exists only in the paired sites that have left the topology.
pub(super) async fn list_unlisted(installation: &Installation, regions: &[Region], report: &mut Report) {
    for name in unlisted_peers(installation, regions) {
        match Site::find(installation, regions, name, false).await {
            Ok(site) => site
                .losses()
                .into_iter()
                .chain(site.shared_keys())
                .for_each(|text| report.warn(text)),
            Err(failure) => report.warn(format!("cannot list what exists only in {name}: {failure}")),
        }
    }
}

fn unlisted_peers<'a>(installation: &Installation, regions: &'a [Region]) -> BTreeSet<&'a str> {
    let live = regions.iter().filter_map(|region| region.live.as_ref());
    live.flat_map(|live| live.pins())
        .map(|(identity, _)| identity.name.as_str())
        .filter(|name| !installation.topology.regions.contains_key(*name))
        .collect()
}

/// A paired site that has left the topology.
struct Site<'a> {
    installation: &'a Installation,
    regions: &'a [Region],
    name: &'a str,
    accepts_loss: bool,
    /// The region that takes over what the site manages.
    successor: &'a str,
    /// Connects to the successor, with the time limit of a failover.
    admin: Connection,
    /// The site's state at the start of this run.
    found: DescribeRetirementResponse,
}

impl<'a> Site<'a> {
    async fn find(
        installation: &'a Installation,
        regions: &'a [Region],
        name: &'a str,
        accepts_loss: bool,
    ) -> Result<Self, Failure> {
        let successor = installation.topology.successor_of(name);
        let nodes = regions
            .iter()
            .filter(|region| region.name == successor)
            .flat_map(super::regions::listed_members);
        let admin = installation.connect(successor, &Vec::from_iter(nodes), PROMOTION_TIMEOUT)?;

        let attempt = async || describe(&admin, name).await;
        let found = installation
            .retry(&format!("{successor} to describe {name}"), attempt)
            .await?;
        Ok(Self {
            installation,
            regions,
            name,
            accepts_loss,
            successor,
            admin,
            found,
        })
    }

    /// The remaining regions that are still paired with the site, each with its connection.
    fn peers(&self) -> Vec<(&'a str, &'a Connection)> {
        let mut peers = Vec::new();
        for region in self.regions {
            if let Some(live) = &region.live
                && live.pin_of(self.name).is_some()
            {
                peers.push((region.name.as_str(), &live.admin));
            }
        }
        peers
    }

    fn is_witness(&self) -> bool {
        let live = self.regions.iter().filter_map(|region| region.live.as_ref());
        live.filter_map(|live| live.pin_of(self.name))
            .any(|(identity, _)| identity.witness())
    }

    const fn responds(&self) -> bool {
        self.found.problem.is_none()
    }

    /// Whether only the pairings remain.
    const fn has_left_council(&self) -> bool {
        !self.found.member && (self.found.lost || !self.found.former_member)
    }

    /// Describes each kind of loss that the operator would have to accept.
    fn losses(&self) -> Vec<String> {
        let Self { name, found, .. } = self;
        if found.former_member && found.lost {
            return Vec::new();
        }

        let mut losses = Vec::new();
        if let Some(problem) = &found.problem {
            losses.push(format!(
                "{name} cannot list the keys that exist only there: {problem}"
            ));
        }
        if found.protected_keys > 0
            && !self
                .installation
                .topology
                .retired()
                .iter()
                .any(|kept| kept == name)
        {
            losses.push(format!(
                "nobody could use {} of {name}, because stand_in.regions and stand_in.retired do not list it",
                count(found.protected_keys, "protected key")
            ));
        }
        if found.stranded_key_count > 0 {
            let mut text = format!(
                "{} would be lost with {name}:",
                count(found.stranded_key_count, "key")
            );
            for key in &found.stranded_keys {
                text += &format!("\n  {} ({})", key.key_arn, key.reason);
            }

            let unlisted = found
                .stranded_key_count
                .saturating_sub(found.stranded_keys.len() as u64);
            if unlisted > 0 {
                text += &format!("\n  and {unlisted} more");
            }
            losses.push(text);
        }
        losses
    }

    fn shared_keys(&self) -> Option<String> {
        let name = self.name;
        let keys = self.found.shared_keys;
        (keys > 0).then(|| {
            format!(
                "callers must use another region for the multi-Region keys and KMIP objects of {name} ({keys}). \
                 Their aliases and policies in {name} remain only if the copies are linked."
            )
        })
    }

    fn check_nothing_is_lost(&self) -> Result<(), Failure> {
        let losses = self.losses();
        if losses.is_empty() || self.accepts_loss {
            return Ok(());
        }
        refuse(
            &format!("cannot retire {}: {}", self.name, losses.join("\n")),
            "Follow docs/operations/retire-site.md, or add --accept-loss to give these keys up.",
        )
    }

    fn dismissal(&self) -> DismissFromCouncilRequest {
        DismissFromCouncilRequest {
            region: self.name.to_owned(),
            reason: REASON.to_owned(),
            break_glass: None,
            accept_loss: self.accepts_loss,
        }
    }

    fn unpairing(&self) -> UnpairRegionRequest {
        UnpairRegionRequest {
            region: self.name.to_owned(),
        }
    }

    fn calls_to_approve(&self) -> Vec<(&Connection, CheckApprovalRequest)> {
        let mut calls = Vec::new();
        if self.found.member {
            let request = CheckApprovalRequest {
                dismiss_from_council: Some(self.dismissal()),
                ..Default::default()
            };
            calls.push((&self.admin, request));
        }
        for (_, admin) in self.peers() {
            let request = CheckApprovalRequest {
                unpair_region: Some(self.unpairing()),
                ..Default::default()
            };
            calls.push((admin, request));
        }
        calls
    }

    /// Drains the site's outbox, and has the council declare it lost permanently. Its callers then move.
    async fn fail_over(&self, report: &mut Report) -> Result<(), Failure> {
        let Self { name, successor, .. } = *self;
        let is_down_and_lost = self.found.lost && !self.responds();
        if self.has_left_council() || self.found.retiring || is_down_and_lost {
            return report.skipped(Step::Retirement, &format!("{name} needs no failover"));
        }

        if self.responds() {
            let attempt = async || {
                let pending = describe(&self.admin, name).await?.pending_changes;
                ready_if(pending == 0, || format!("pending: {}", count(pending, "change")))
            };
            let goal = format!("{name} to deliver its changes");
            self.installation.retry(&goal, attempt).await?;
        }

        let request = PromoteAfterLossRequest {
            lost: vec![name.to_owned()],
            reason: REASON.to_owned(),
            although_it_answers: true,
            successor: Some(successor.to_owned()),
            retires: true,
            ..Default::default()
        };
        fail_over(&self.admin, request, &mut notices::printer()).await?;

        self.losses()
            .into_iter()
            .chain(self.shared_keys())
            .for_each(|text| report.warn(text));
        report.done(
            Step::Retirement,
            &format!("failed over from {name} to {successor}"),
        )
    }

    /// Dismisses the site. The successor refuses until the site has handed everything over.
    async fn dismiss(&self, report: &mut Report) -> Result<(), Failure> {
        let name = self.name;
        if !self.found.member {
            return Ok(());
        }
        if self.responds()
            && self
                .installation
                .topology
                .retired()
                .iter()
                .any(|kept| kept == name)
        {
            tokio::time::sleep(BALANCER_DELAY).await;
        }

        let attempt = async || self.admin.call(self.dismissal()).await;
        let goal = format!("the council to dismiss {name}");
        self.installation.retry(&goal, attempt).await?;
        report.done(Step::Retirement, &format!("dismissed {name} from the council"))
    }

    async fn unpair(&self, report: &mut Report) -> Result<(), Failure> {
        let name = self.name;
        for (peer, admin) in self.peers() {
            // A region refuses until the primaries have removed the site's replicas.
            let attempt = async || match admin.call(self.unpairing()).await {
                Err(failure) if failure.exit_code() == ExitCode::Refused => {
                    Err(Failure::NotYet(failure.to_string()))
                }
                result => result,
            };
            let goal = format!("{peer} to unpair {name}");
            self.installation.retry(&goal, attempt).await?;
        }
        report.done(
            Step::Retirement,
            &format!("unpaired {name}, whose nodes you can now stop"),
        )
    }
}

async fn describe(admin: &Connection, name: &str) -> Result<DescribeRetirementResponse, Failure> {
    let request = DescribeRetirementRequest {
        region: name.to_owned(),
    };
    admin.call(request).await
}
