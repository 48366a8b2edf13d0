//! `kmsctl migrate status`.

use std::collections::BTreeSet;

use kms_proto::admin::v1::ListAdoptedKeysRequest;
use kms_text::count;
use serde_json::{Value, json};

use super::{connect_to_stand_in, region_status, stand_ins};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{self, Column};
use crate::pages::{Page, rows};
use crate::session::{Session, TIMEOUT};

const COLUMNS: &[Column] = &[
    ("LAST ATTEMPT", "/Time"),
    ("RESULT", "/Result"),
    ("CALLER", "/Principal"),
    ("KEY", "/Arn"),
    ("ALIASES", "/Aliases"),
    ("SERVED BY", "/Region"),
];

pub(super) async fn run(session: &Session) -> Result<(), Failure> {
    let admin = session.admin(TIMEOUT)?;
    let node = region_status(&admin).await?;
    let mut report = adopted_keys(&admin).await?;

    let mut at_stand_ins = Vec::new();
    for name in stand_ins(&node) {
        let query = async { adopted_keys(&connect_to_stand_in(session, &node, name).await?).await };
        let mut listing = match Box::pin(query).await {
            Ok(listing) => served_by(name, &report, &listing),
            Err(failure) => json!({ "Error": failure.to_string() }),
        };
        listing["Region"] = json!(name);
        at_stand_ins.push(listing);
    }

    report["Region"] = json!(node.region);
    report["StandIns"] = at_stand_ins.into();
    report["PreviousKms"] = json!(node.health.unwrap_or_default().previous_kms);
    output::print(session.format(), &report, || describe(&report))
}

pub(super) async fn adopted_keys(admin: &Connection) -> Result<Value, Failure> {
    let fetch = async |limit, marker| {
        let request = ListAdoptedKeysRequest { limit, marker };
        Ok(crate::json::of(&admin.call(request).await?))
    };
    Page::ALL.fetch("Keys", fetch).await
}

/// Returns the part of a stand-in's `listing` that may concern the region whose listing is `own`, or a retired one.
fn served_by(stand_in: &str, own: &Value, listing: &Value) -> Value {
    let own_ids = BTreeSet::from_iter(rows(own, "Keys").iter().map(key_id));
    let keys = rows(listing, "Keys")
        .iter()
        .filter(|key| own_ids.contains(key_id(key)));
    let accounts = rows(listing, "Accounts")
        .iter()
        .filter(|account| account["Region"] != stand_in);
    json!({
        "Keys": Vec::from_iter(keys),
        "Accounts": Vec::from_iter(accounts),
        "RecordsFailedAttempts": listing["RecordsFailedAttempts"],
    })
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The replicas of a multi-Region key share this part of their ARNs.
fn key_id(key: &Value) -> &str {
    text(&key["Arn"]).rsplit('/').next().unwrap_or_default()
}

fn describe(report: &Value) -> String {
    let listings = Vec::from_iter([report].into_iter().chain(rows(report, "StandIns")));
    let mut attempts = Vec::from_iter(listings.iter().copied().flat_map(attempts_in));
    attempts.sort_by_cached_key(|row| std::cmp::Reverse(row["Time"].to_string()));

    let configured = Vec::from_iter(rows(report, "PreviousKms").iter().map(text));
    let mut lines = vec![if configured.is_empty() {
        "Reading through is off.".to_owned()
    } else {
        format!(
            "Reading through is configured for account {}.",
            configured.join(", ")
        )
    }];
    lines.extend(listings.iter().copied().flat_map(pauses_in));

    let (identified, unidentified): (Vec<_>, Vec<_>) =
        attempts.iter().partition(|row| row["Arn"].is_string());
    let needed = BTreeSet::from_iter(identified.into_iter().map(key_id));
    lines.push(format!(
        "Callers have needed the previous KMS for {} of {}. Data that nobody has read may need it too.",
        needed.len(),
        count(rows(report, "Keys").len(), "adopted key")
    ));
    if !unidentified.is_empty() {
        lines.push(
            "Attempts that named no key have failed, so their callers may need any of the keys.".to_owned(),
        );
    }

    lines.extend(listings.iter().copied().filter_map(gap_in));
    lines.extend(key_remarks(rows(report, "Keys")));
    if !attempts.is_empty() {
        lines.extend([String::new(), output::list(&attempts, COLUMNS)]);
    }
    lines.join("\n")
}

/// Returns a row of the table for each read and each failed attempt that one region has recorded.
fn attempts_in(listing: &Value) -> Vec<Value> {
    let mut attempts = Vec::new();
    for key_or_account in rows(listing, "Keys").iter().chain(rows(listing, "Accounts")) {
        for (member, time, result) in [
            ("Readers", "LastReadAt", "read"),
            ("FailedAttempts", "LastFailedAt", "failed"),
        ] {
            attempts.extend(rows(key_or_account, member).iter().map(|caller| {
                json!({
                    "Time": caller[time],
                    "Result": result,
                    "Principal": caller["Principal"],
                    "Arn": key_or_account["Arn"],
                    "Aliases": key_or_account["Aliases"],
                    "Region": listing["Region"],
                })
            }));
        }
    }
    attempts
}

fn pauses_in(listing: &Value) -> Vec<String> {
    let pause = |row: &Value| {
        let since = row["PausedAt"].as_str()?;
        let target = match row["Arn"].as_str() {
            Some(arn) => arn.to_owned(),
            None => format!("account {} of {}", text(&row["AccountId"]), text(&row["Region"])),
        };
        Some(format!(
            "It has been paused in {} since {since} for {target}.",
            text(&listing["Region"])
        ))
    };
    let accounts = rows(listing, "Accounts").iter();
    accounts.chain(rows(listing, "Keys")).filter_map(pause).collect()
}

/// Says why the table may lack callers of a region.
fn gap_in(listing: &Value) -> Option<String> {
    let region = text(&listing["Region"]);
    if let Some(error) = listing["Error"].as_str() {
        return Some(format!(
            "Warning: the callers that the stand-in {region} has served are missing: {error}"
        ));
    }
    (listing["RecordsFailedAttempts"] != true)
        .then(|| format!("Warning: {region} records no failed attempts until it has feature level 14."))
}

fn key_remarks(keys: &[Value]) -> Vec<String> {
    let mut remarks = Vec::new();
    for key in keys {
        let arn = text(&key["Arn"]);
        if key["State"] == "AwaitingAdoption" {
            remarks.push(format!("{arn} awaits this region's plan."));
        } else if key["PreviousKmsAccess"] == "Refused" {
            remarks.push(format!("The previous KMS refuses {arn}."));
        }
    }

    let unchecked = keys
        .iter()
        .filter(|key| key["PreviousKmsAccess"] == "Unchecked")
        .count();
    if unchecked > 0 {
        remarks.push(format!(
            "This node has not been able to check {} at the previous KMS yet.",
            count(unchecked, "key")
        ));
    }
    remarks
}
