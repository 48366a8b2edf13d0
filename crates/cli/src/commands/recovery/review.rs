//! `kmsctl disaster review`: everything that a failover or restore has left to decide, and what the return of a site
//! has applied without a decision.

use std::time::Duration;

use futures_util::future::join_all;
use kms_diagnosis::short_duration;
use kms_proto::admin::v1::RegionStatusRequest;
use kms_text::count;
use serde_json::{Value, json};

use super::{disputes, failback, lost_revocations};
use crate::failure::Failure;
use crate::output::{self, Column, restored_access};
use crate::pages::{self, Page};
use crate::session::{Session, TIMEOUT};
use crate::{actions, json as message};

/// The time limit for asking another site. The review must stay usable while one is down.
const OTHER_SITE_TIMEOUT: Duration = Duration::from_secs(3);

const MERGED: &[Column] = &[
    ("RESOURCE", "/Arn"),
    ("CHANGE", "/Change"),
    ("MADE IN", "/ReturningRegion"),
    ("MISSING SINCE", "/Since"),
    ("FOR", "/MissingFor"),
];

/// Prints the review. Only the rolled-back changes continue on further pages.
pub(crate) async fn run(session: &Session, page: &Page) -> Result<(), Failure> {
    let mut review = failback::fetch(session, page).await?;
    let (mut disputed, mut lost) = (Vec::new(), Value::Null);
    if page.is_first() {
        disputed = actions::disputes::fetch(session).await?.disputes;
        lost = Box::pin(fetch_lost_revocations(session)).await?;
        Box::pin(add_other_sites(session, &mut review)).await;
    }
    review["Disputes"] = disputes::to_json(&disputed);
    review["LostRevocations"] = json!(pages::rows(&lost, "Revocations"));
    review["UnlistedLostRevocations"] = json!(lost["Unlisted"].as_u64().unwrap_or(0));

    output::print(session.format(), &review, || {
        let sections = [
            failback::report(&review),
            restored_access::report(&review),
            (!disputed.is_empty()).then(|| disputes::report(&disputed)),
            output::lost_revocations::report(pages::rows(&review, "LostRevocations")),
            report_unlisted(&review),
            report_merged(&review),
            report_unasked(&review),
        ];
        let sections: Vec<String> = sections.into_iter().flatten().collect();
        if sections.is_empty() {
            "no rolled-back changes to review".to_owned()
        } else {
            sections.join("\n\n")
        }
    })
}

/// Returns the lost revocations. They can contain policies, so a viewer gets only their number, as `Unlisted`.
async fn fetch_lost_revocations(session: &Session) -> Result<Value, Failure> {
    let connection = session.admin(TIMEOUT)?;
    match lost_revocations::fetch(&connection, &Page::ALL).await {
        Err(Failure::Service { .. }) => {
            let health = connection.call(RegionStatusRequest {}).await?.health;
            Ok(json!({ "Unlisted": health.ok_or(Failure::Incomplete("Health"))?.lost_revocations }))
        }
        listed => listed,
    }
}

fn report_unlisted(review: &Value) -> Option<String> {
    let unlisted = review["UnlistedLostRevocations"]
        .as_u64()
        .filter(|unlisted| *unlisted > 0)?;
    Some(format!(
        "The restore has undone {}. An auditor or an operator can run `kmsctl disaster revocations list`.",
        count(unlisted, "revocation")
    ))
}

/// Adds the merged changes of the other sites, because only the site that has merged a change knows of it. Afterwards,
/// `UnaskedSites` lists those that did not respond.
async fn add_other_sites(session: &Session, review: &mut Value) {
    let sites = pages::rows(review, "UnaskedSites").to_vec();
    let ask = async |site: &Value| {
        let connection = session.admin_beside(site.as_str()?, OTHER_SITE_TIMEOUT)?;
        actions::rolled_back::fetch_merged(&connection).await.ok()
    };
    let responses = join_all(sites.iter().map(ask)).await;

    let mut merged = pages::rows(review, "MergedChanges").to_vec();
    let mut total = review["MergedChangeCount"].as_u64().unwrap_or(0);
    let mut unasked = Vec::new();
    for (site, response) in sites.iter().zip(responses) {
        match response {
            Some(response) => {
                merged.extend(response.merged_changes.iter().map(message::of));
                total += response.merged_change_count;
            }
            None => unasked.push(site),
        }
    }

    review["MergedChanges"] = json!(merged);
    review["MergedChangeCount"] = json!(total);
    review["UnaskedSites"] = json!(unasked);
}

fn report_merged(review: &Value) -> Option<String> {
    let mut rows = pages::rows(review, "MergedChanges").to_vec();
    if rows.is_empty() {
        return None;
    }
    for row in &mut rows {
        row["MissingFor"] = json!(short_duration(row["MissingSeconds"].as_u64().unwrap_or(0)));
    }

    let total = review["MergedChangeCount"].as_u64().unwrap_or(0);
    let mut text = format!(
        "Applied automatically when a site returned: {}. The other sites had lacked them, so a revoked caller \
         worked there in the meantime; `kmsctl audit search` shows what it did.\n\n{}",
        count(total, "change"),
        output::list(&rows, MERGED)
    );
    if total > rows.len() as u64 {
        text = format!("{text}\n\nOnly the first {} are recorded.", rows.len());
    }
    if rows.iter().any(|row| row["InactiveAccessKeyId"].is_string()) {
        text.push_str("\n\nActivate each new access key that you trust with `kmsctl access-keys enable ID`.");
    }
    Some(text)
}

fn report_unasked(review: &Value) -> Option<String> {
    let sites: Vec<&str> = pages::rows(review, "UnaskedSites")
        .iter()
        .filter_map(Value::as_str)
        .collect();
    (!sites.is_empty()).then(|| {
        format!(
            "What was applied automatically in {} is unknown here. Run this command there too.",
            sites.join(" and ")
        )
    })
}
