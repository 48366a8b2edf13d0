//! Reads and verifies the complete trails of a region's nodes, and records the loss of those that are gone.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kms_proto::admin::v1::{
    AcknowledgeAuditTrailLossRequest, GetRegionIdentityRequest, ReadAuditTrailRequest,
    ReadAuditTrailResponse, RegionStatusRequest, RegionStatusResponse,
};
use kms_trail::{Finding, Report, Verifier, link_of, node_id_of, node_of, writer_id};

use super::ANSWER_BYTES_MAX;
use crate::actions::approvals::call_all;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::Session;
use crate::sites::peers::CALL_TIMEOUT;

/// The nodes to read, and the witness region to compare with.
#[derive(Debug)]
pub(crate) struct Sources {
    /// The region and the id of each node to skip.
    pub(crate) without: Vec<(String, u64)>,
    /// The context of a peer region that has recorded the positions of the trails.
    pub(crate) witness: Option<String>,
}

impl Sources {
    pub(crate) fn includes(&self, region: &str, trail: u64) -> bool {
        !self.without.contains(&(region.to_owned(), node_id_of(trail)))
    }

    /// Removes the findings about the nodes to skip.
    pub(crate) fn filter(&self, mut report: Report) -> Report {
        for findings in [
            &mut report.findings,
            &mut report.losses,
            &mut report.acknowledged_losses,
        ] {
            findings.retain(|finding| self.includes(&finding.trail.0, finding.trail.1));
        }
        report
    }
}

/// The range of a trail's lines that remains to be read, and the node that stores them.
struct Unread {
    holder: u64,
    from: u64,
    last: u64,
}

/// Records the loss of every trail that `verify` reports as lost, and returns their number. Nodes that do not respond are
/// left out.
pub(crate) async fn acknowledge_all_losses(
    session: &Session,
    silent: Vec<(String, u64)>,
    reason: &str,
) -> Result<usize, Failure> {
    let sources = Sources {
        without: silent,
        witness: None,
    };
    let report = check_trails(session, &sources, &mut |_| Ok(())).await?;
    let lost = writers_of(&report, report.losses.iter());
    let count = lost.len();
    acknowledge(session, lost, reason).await.map(|()| count)
}

/// Returns the writers of those lost trails that belong to the verified region.
pub(crate) fn writers_of<'a>(report: &Report, losses: impl Iterator<Item = &'a Finding>) -> BTreeSet<u64> {
    losses
        .filter(|loss| report.trails.keys().any(|(own, _)| *own == loss.trail.0))
        .map(|loss| node_of(loss.trail.1))
        .collect()
}

/// Records that the trails of these writers are lost.
pub(crate) async fn acknowledge(
    session: &Session,
    writers: BTreeSet<u64>,
    reason: &str,
) -> Result<(), Failure> {
    let connection = session.admin(CALL_TIMEOUT)?;
    let request = |node_id| AcknowledgeAuditTrailLossRequest {
        node_id,
        reason: reason.to_owned(),
    };
    call_all(
        writers
            .into_iter()
            .map(|writer| (&connection, request(writer)))
            .collect(),
    )
    .await
}

/// Verifies the trails of the region and of its witness. Passes each of the region's lines to `on_line`.
pub(crate) async fn check_trails(
    session: &Session,
    sources: &Sources,
    on_line: &mut dyn FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<Report, Failure> {
    // Read the witness first. Otherwise it could refer to lines that were written after the region's trails
    // were read.
    let witness = match &sources.witness {
        Some(context) => {
            let connection = session.admin_of(context, CALL_TIMEOUT)?;
            Some(read_all(&connection, sources, None, &mut |_| Ok(())).await?)
        }
        None => None,
    };
    let mut report = read_all(&session.admin(CALL_TIMEOUT)?, sources, witness.as_ref(), on_line)
        .await?
        .finish();
    if let Some(witness) = witness.map(Verifier::finish) {
        report.findings.extend(witness.findings);
        report.losses.extend(witness.losses);
    }
    Ok(sources.filter(report))
}

/// Feeds the trails of a region's nodes to a verifier, up to the lengths they had when reading started.
async fn read_all(
    connection: &Connection,
    sources: &Sources,
    witness: Option<&Verifier>,
    on_line: &mut dyn FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<Verifier, Failure> {
    let status = connection.call(RegionStatusRequest {}).await?;
    let mut verifier = region_verifier(connection, &status, witness).await?;
    let mut left = find_trails(connection, &status, sources).await?;

    while let Some((place, Unread { holder, from, last })) =
        left.iter_mut().find(|(_, unread)| unread.from <= unread.last)
    {
        let response = read(connection, *holder, place.1, *from).await?;
        for line in response.lines.split(|byte| *byte == b'\n') {
            // Ignore lines written since reading started, including this command's own audit records.
            if !line.is_empty() && link_of(line).is_none_or(|link| link.sequence <= *last) {
                verifier.line(line);
                on_line(line)?;
            }
        }

        *from = response.next.min(last.saturating_add(1));
        if response.lines.is_empty() {
            let ended = *place;
            left.remove(&ended);
        }

        // One node's trail may refer to lines that another node wrote later. Read those too, or the other
        // trail would appear truncated.
        for ((_, trail), unread) in &mut left {
            unread.last = verifier.seen_up_to(&status.region, *trail).max(unread.last);
        }
    }
    Ok(verifier)
}

/// Creates a verifier that knows the region's signing key, its members, and what `witness` has recorded.
async fn region_verifier(
    connection: &Connection,
    status: &RegionStatusResponse,
    witness: Option<&Verifier>,
) -> Result<Verifier, Failure> {
    let identity = connection.call(GetRegionIdentityRequest {}).await?;
    let key = identity.identity.unwrap_or_default().signing_public_key;
    let key = base16ct::lower::encode_string(&key);

    let mut verifier = Verifier::trusting(&key);
    let region = &status.region;
    if let Some(witness) = witness {
        let knows_region = verifier.add_witness(witness, region);
        if !knows_region {
            return Err(Failure::Usage(format!(
                "the witness has no record of the audit trails of {region}: choose another region that is \
                 paired with it"
            )));
        }
    }
    verifier.set_members(region, writers(status).collect());
    Ok(verifier)
}

/// Returns the ids under which the members write their trails.
pub(crate) fn writers(status: &RegionStatusResponse) -> impl Iterator<Item = u64> {
    let members = status.members.iter();
    members.map(|member| writer_id(member.node_id, member.generation))
}

/// A trail's place in the order of reading: its node if that is a former member, and the trail's id.
type Place = (Option<Reverse<u64>>, u64);

/// Finds the longest copy of each trail that `sources` selects.
async fn find_trails(
    connection: &Connection,
    status: &RegionStatusResponse,
    sources: &Sources,
) -> Result<BTreeMap<Place, Unread>, Failure> {
    let region = &status.region;
    let members = writers(status);
    // Read current members first, then former nodes from newest to oldest: a trail may name the key that
    // signed older ones.
    let order = |trail: u64, holder: u64| {
        let former = (node_of(trail) != holder).then_some(Reverse(node_of(trail)));
        (former, trail)
    };

    let mut left: BTreeMap<_, Unread> = BTreeMap::new();
    for holder in members.filter(|node| sources.includes(region, *node)) {
        let own = read(connection, holder, holder, u64::MAX).await?;
        let mut trails = vec![(holder, own.last)];
        for trail in own
            .other_trails
            .into_iter()
            .filter(|trail| sources.includes(region, *trail))
        {
            trails.push((trail, read(connection, holder, trail, u64::MAX).await?.last));
        }

        for (trail, last) in trails {
            // An interrupted removal may have left a shorter copy on another member.
            if left
                .get(&order(trail, holder))
                .is_none_or(|other| other.last < last)
            {
                left.insert(
                    order(trail, holder),
                    Unread {
                        holder,
                        from: 1,
                        last,
                    },
                );
            }
        }
    }
    Ok(left)
}

pub(crate) async fn read(
    connection: &Connection,
    node_id: u64,
    trail: u64,
    from: u64,
) -> Result<ReadAuditTrailResponse, Failure> {
    let trail = (trail != node_id).then_some(trail);
    connection
        .call_large(ReadAuditTrailRequest { node_id, from, trail }, ANSWER_BYTES_MAX)
        .await
}
