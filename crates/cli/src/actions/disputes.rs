//! Lists and settles disputed settings.

use kms_proto::admin::v1::{Dispute, ListDisputesRequest, ListDisputesResponse, SettleDisputesRequest};

use super::{Notice, Notify};
use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};

/// Returns all open disputes of the region.
pub(crate) async fn fetch(session: &Session) -> Result<ListDisputesResponse, Failure> {
    let mut all = fetch_page(session, None, None).await?;
    while let Some(marker) = all.next_marker.take() {
        let page = fetch_page(session, None, Some(marker)).await?;
        all.disputes.extend(page.disputes);
        all.next_marker = page.next_marker;
    }
    Ok(all)
}

pub(crate) async fn fetch_page(
    session: &Session,
    limit: Option<i32>,
    marker: Option<String>,
) -> Result<ListDisputesResponse, Failure> {
    session
        .admin(TIMEOUT)?
        .call(ListDisputesRequest { limit, marker })
        .await
}

/// Settles each resource in the region that manages it. Continues with the other resources when the service rejects one,
/// and asks for all approvals together.
pub(crate) async fn settle_each(
    session: &Session,
    arns: &[String],
    setting: Option<&str>,
    adopt: bool,
    notify: Notify<'_>,
) -> Result<(), Failure> {
    let connection = session.admin(TIMEOUT)?;
    let open = fetch(session).await?;
    let mut unapproved = Vec::new();
    let mut failures = Vec::new();
    for arn in arns {
        let request = SettleDisputesRequest {
            arn: arn.clone(),
            setting: setting.map(str::to_owned),
            adopt,
        };
        let elsewhere = managing_region(&open, arn).filter(|region| *region != open.region);
        let manager = elsewhere.and_then(|region| session.admin_in(region, TIMEOUT));

        match manager.as_ref().unwrap_or(&connection).call(request).await {
            Ok(_) => {}
            Err(Failure::ApprovalRequired(requests)) => unapproved.extend(requests),
            Err(failure @ Failure::Service { .. }) => {
                if arns.len() > 1 {
                    notify(Notice::DisputeNotSettled {
                        arn: arn.clone(),
                        problem: failure.to_string(),
                    });
                }
                failures.push(failure);
            }
            Err(failure) => return Err(failure),
        }
    }

    if !unapproved.is_empty() {
        return Err(Failure::ApprovalRequired(unapproved));
    }
    failures.pop().map_or(Ok(()), Err)
}

/// The region that can settle the disputes of `arn`. Those of an unlinked key exist only in the region of its ARN.
fn managing_region<'a>(open: &'a ListDisputesResponse, arn: &'a str) -> Option<&'a str> {
    match open.disputes.iter().find(|dispute| concerns(dispute, arn)) {
        Some(dispute) => Some(&dispute.managing_region),
        None => arn.split(':').nth(3),
    }
}

/// Whether a dispute concerns the resource of `arn`, or another region's copy of it.
pub(crate) fn concerns(dispute: &Dispute, arn: &str) -> bool {
    dispute.arn.split(':').skip(4).eq(arn.split(':').skip(4))
}
