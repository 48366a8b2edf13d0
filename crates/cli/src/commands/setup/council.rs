//! The step that forms the council, or admits the regions that were added to the topology.

use kms_proto::admin::v1::{
    AdmitToCouncilRequest, Council, FormCouncilRequest, ListRegionPairsRequest, RegionStatusRequest,
};

use super::installation::{Installation, ready_if};
use super::report::{Report, Step};
use super::survey::{Region, read_council};
use crate::failure::Failure;

/// The reason that is stored in the resolutions.
const REASON: &str = "kmsctl setup apply";

/// Makes every region a council member, except those that an operator has dismissed.
pub(super) async fn complete(
    installation: &Installation,
    regions: &mut [Region],
    report: &mut Report,
) -> Result<(), Failure> {
    if regions.len() == 1 {
        return report.skipped(Step::Council, "a single region holds no votes on failovers");
    }

    let known = regions
        .iter()
        .filter_map(|region| region.live.as_ref())
        .map(|live| &live.council);
    let mut council = known
        .max_by_key(|council| council.resolution)
        .cloned()
        .unwrap_or_default();

    let initial_resolution = council.resolution;
    if initial_resolution == 0 {
        council = form(installation, regions).await?;
        report.done(
            Step::Council,
            &format!("gave a vote on failovers to {}", member_names(&council)),
        )?;
    }

    for region in regions.iter() {
        let name = &region.name;
        if is_member(&council, region) || region.record.joined_council {
            continue;
        }

        council = admit(installation, regions, &council, name).await?;
        report.done(Step::Council, &format!("gave a vote on failovers to {name}"))?;
    }

    if council.resolution == initial_resolution {
        report.skipped(
            Step::Council,
            &format!("{} already vote on failovers", member_names(&council)),
        )?;
    }

    for region in regions.iter_mut().filter(|region| is_member(&council, region)) {
        wait_for_resolution(installation, region, council.resolution).await?;
        region.update_record(installation, |record| record.joined_council = true)?;
        wait_for_keys(installation, region).await?;
    }
    Ok(())
}

/// The regions that can propose a resolution. A witness proposes nothing.
fn sites<'a>(installation: &Installation, regions: &'a [Region]) -> impl Iterator<Item = &'a Region> {
    regions
        .iter()
        .filter(|region| !installation.topology.is_witness(&region.name))
}

/// Has the first site form the council.
async fn form(installation: &Installation, regions: &[Region]) -> Result<Council, Failure> {
    wait_for_heartbeats(installation, regions).await?;

    let site = sites(installation, regions).next();
    let admin = &site.ok_or(Failure::Incomplete("Members"))?.live()?.admin;
    let request = FormCouncilRequest {
        reason: REASON.to_owned(),
    };
    let attempt = async || admin.call(request.clone()).await;
    let formed = installation.retry("the council to form", attempt).await?;
    Ok(formed.council.unwrap_or_default())
}

/// Has a site in `council` admit the region `name`. Returns the new council.
async fn admit(
    installation: &Installation,
    regions: &[Region],
    council: &Council,
    name: &str,
) -> Result<Council, Failure> {
    wait_for_heartbeats(installation, regions).await?;

    let member = sites(installation, regions).find(|region| is_member(council, region));
    let admin = &member.ok_or(Failure::Incomplete("Members"))?.live()?.admin;
    let request = AdmitToCouncilRequest {
        region: name.to_owned(),
        reason: REASON.to_owned(),
    };
    let attempt = async || admin.call(request.clone()).await;
    let admitted = installation
        .retry(&format!("the council to admit {name}"), attempt)
        .await?;
    Ok(admitted.council.unwrap_or_default())
}

async fn wait_for_resolution(
    installation: &Installation,
    region: &Region,
    resolution: u64,
) -> Result<(), Failure> {
    let admin = &region.live()?.admin;
    let attempt = async || {
        let known = read_council(admin).await?.resolution;
        ready_if(known >= resolution, || {
            format!("its newest resolution is {known}")
        })
    };
    let goal = format!("{} to receive resolution {resolution}", region.name);
    installation.retry(&goal, attempt).await
}

/// Waits until the region is not fenced. A re-created one is, from its pairing until it has its keys.
async fn wait_for_keys(installation: &Installation, region: &Region) -> Result<(), Failure> {
    let admin = &region.live()?.admin;
    let attempt = async || {
        let reason = admin.call(RegionStatusRequest {}).await?.fenced_reason;
        ready_if(reason.is_none(), || reason.clone().unwrap_or_default())
    };
    let goal = format!("{} to receive its keys", region.name);
    installation.retry(&goal, attempt).await
}

/// Waits until every region reaches each of its peers. A vote would otherwise fail without showing which
/// link is blocked.
async fn wait_for_heartbeats(installation: &Installation, regions: &[Region]) -> Result<(), Failure> {
    for region in regions {
        let admin = &region.live()?.admin;
        let attempt = async || {
            for pair in admin.call(ListRegionPairsRequest {}).await?.pairs {
                let heartbeat = pair.greeting.unwrap_or_default();
                ready_if(
                    heartbeat.last_heard_at.is_some() && heartbeat.problem.is_none(),
                    || {
                        format!(
                            "{} at {}: {}",
                            pair.identity.unwrap_or_default().name,
                            pair.endpoints.join(", "),
                            heartbeat.problem.as_deref().unwrap_or("no response yet")
                        )
                    },
                )?;
            }
            Ok(())
        };
        let goal = format!(
            "{} to reach its peers. Check the firewall, and that every node has the current tls/replication-ca.pem",
            region.name
        );
        installation.retry(&goal, attempt).await?;
    }
    Ok(())
}

fn is_member(council: &Council, region: &Region) -> bool {
    council.members.iter().any(|member| member.region == region.name)
}

fn member_names(council: &Council) -> String {
    let names: Vec<&str> = council
        .members
        .iter()
        .map(|member| member.region.as_str())
        .collect();
    names.join(", ")
}
