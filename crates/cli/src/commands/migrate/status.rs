//! `kmsctl migrate status`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kms_proto::admin::v1::{AdoptedKey, FailedAttempt, ListAdoptedKeysRequest, ListAdoptedKeysResponse};
use kms_text::count;
use prost_types::Timestamp;
use serde_json::{Value, json};

use super::{connect_to_stand_in, stand_ins};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::floor::require_floor;
use crate::json as message;
use crate::output::{self, Column};
use crate::pages::Page;
use crate::session::{Session, TIMEOUT};
use crate::sites::nodes::query_node;

const COLUMNS: &[Column] = &[
    ("LAST ATTEMPT", "/Time"),
    ("RESULT", "/Result"),
    ("CALLER", "/Principal"),
    ("KEY", "/Arn"),
    ("ALIASES", "/Aliases"),
    ("SERVED BY", "/Region"),
];

/// What a region and its stand-ins have recorded about the previous KMS.
struct Report {
    region: String,
    /// The accounts for which the responding node reads through.
    previous_kms: Vec<String>,
    own: ListAdoptedKeysResponse,
    stand_ins: Vec<(String, Result<ListAdoptedKeysResponse, Failure>)>,
}

/// A caller's last read, or its last failed attempt, in one region.
struct Attempt<'a> {
    time: Option<Timestamp>,
    has_failed: bool,
    principal: &'a str,
    /// `None` if the caller named no key.
    key: Option<&'a AdoptedKey>,
    region: &'a str,
}

pub(super) async fn run(session: &Session) -> Result<(), Failure> {
    let admin = session.admin(TIMEOUT)?;
    let node = query_node(&admin).await?;
    let own = adopted_keys(&admin).await?;

    let mut at_stand_ins = Vec::new();
    for name in stand_ins(&node) {
        let query = async { adopted_keys(&connect_to_stand_in(session, &node, name).await?).await };
        let listing = Box::pin(query)
            .await
            .map(|listing| served_by(name, &own, listing));
        at_stand_ins.push((name.clone(), listing));
    }

    let report = Report {
        region: node.region,
        previous_kms: node.health.unwrap_or_default().previous_kms,
        own,
        stand_ins: at_stand_ins,
    };
    output::print(session.format(), &report.to_json(), || report.to_text())
}

pub(super) async fn adopted_keys(admin: &Connection) -> Result<ListAdoptedKeysResponse, Failure> {
    require_floor(admin).await?;

    Page::ALL
        .fetch_listing(async |limit, marker| admin.call(ListAdoptedKeysRequest { limit, marker }).await)
        .await
}

/// Returns the part of a stand-in's `listing` that may concern the region whose listing is `own`, or a retired one.
fn served_by(
    stand_in: &str,
    own: &ListAdoptedKeysResponse,
    mut listing: ListAdoptedKeysResponse,
) -> ListAdoptedKeysResponse {
    let own_ids = BTreeSet::from_iter(own.keys.iter().map(key_id));
    listing.keys.retain(|key| own_ids.contains(key_id(key)));
    listing.accounts.retain(|account| account.region != stand_in);
    listing
}

/// The replicas of a multi-Region key share this part of their ARNs.
fn key_id(key: &AdoptedKey) -> &str {
    key.arn.rsplit('/').next().unwrap_or_default()
}

fn time_text(time: Timestamp) -> String {
    message::time(time.seconds, time.nanos)
}

impl Report {
    fn to_json(&self) -> Value {
        let stand_ins = self.stand_ins.iter().map(|(region, listing)| match listing {
            Ok(listing) => json!({
                "Region": region,
                "Keys": Vec::from_iter(listing.keys.iter().map(message::of)),
                "Accounts": Vec::from_iter(listing.accounts.iter().map(message::of)),
                "RecordsFailedAttempts": listing.records_failed_attempts,
            }),
            Err(failure) => json!({ "Region": region, "Error": failure.to_string() }),
        });

        let mut value = message::of(&self.own);
        value["Region"] = json!(self.region);
        value["StandIns"] = stand_ins.collect();
        value["PreviousKms"] = json!(self.previous_kms);
        value
    }

    /// The name and response of the region itself, and then those of its stand-ins.
    fn listings(&self) -> impl Iterator<Item = (&str, Result<&ListAdoptedKeysResponse, &Failure>)> {
        let stand_ins = self
            .stand_ins
            .iter()
            .map(|(region, listing)| (region.as_str(), listing.as_ref()));
        [(self.region.as_str(), Ok(&self.own))]
            .into_iter()
            .chain(stand_ins)
    }

    fn to_text(&self) -> String {
        let mut lines = vec![if self.previous_kms.is_empty() {
            "Reading through is off.".to_owned()
        } else {
            format!(
                "Reading through is configured for account {}.",
                self.previous_kms.join(", ")
            )
        }];

        let mut attempts = Vec::new();
        for (region, listing) in self.listings() {
            if let Ok(listing) = listing {
                lines.extend(pauses_in(region, listing));
                attempts.extend(attempts_in(region, listing));
            }
        }
        attempts.sort_by_key(|attempt| Reverse(attempt.time.map(|time| (time.seconds, time.nanos))));

        let needed = BTreeSet::from_iter(attempts.iter().filter_map(|attempt| attempt.key).map(key_id));
        lines.push(format!(
            "Callers have needed the previous KMS for {} of {}. Data that nobody has read may need it too.",
            needed.len(),
            count(self.own.keys.len(), "adopted key")
        ));
        if attempts.iter().any(|attempt| attempt.key.is_none()) {
            lines.push(
                "Attempts that named no key have failed, so their callers may need any of the keys."
                    .to_owned(),
            );
        }

        lines.extend(
            self.listings()
                .filter_map(|(region, listing)| gap_in(region, listing)),
        );
        lines.extend(key_remarks(&self.own.keys));
        if !attempts.is_empty() {
            let rows = Vec::from_iter(attempts.iter().map(Attempt::to_row));
            lines.extend([String::new(), output::list(&rows, COLUMNS)]);
        }
        lines.join("\n")
    }
}

impl<'a> Attempt<'a> {
    fn failed(caller: &'a FailedAttempt, key: Option<&'a AdoptedKey>, region: &'a str) -> Self {
        Self {
            time: caller.last_failed_at,
            has_failed: true,
            principal: &caller.principal,
            key,
            region,
        }
    }

    fn to_row(&self) -> Value {
        json!({
            "Time": self.time.map(time_text),
            "Result": if self.has_failed { "failed" } else { "read" },
            "Principal": self.principal,
            "Arn": self.key.map(|key| &key.arn),
            "Aliases": self.key.map(|key| &key.aliases),
            "Region": self.region,
        })
    }
}

/// Returns each read and each failed attempt that one region has recorded.
fn attempts_in<'a>(region: &'a str, listing: &'a ListAdoptedKeysResponse) -> Vec<Attempt<'a>> {
    let mut attempts = Vec::new();
    for key in &listing.keys {
        attempts.extend(key.readers.iter().map(|caller| Attempt {
            time: caller.last_read_at,
            has_failed: false,
            principal: &caller.principal,
            key: Some(key),
            region,
        }));
        for caller in &key.failed_attempts {
            attempts.push(Attempt::failed(caller, Some(key), region));
        }
    }

    for caller in listing
        .accounts
        .iter()
        .flat_map(|account| &account.failed_attempts)
    {
        attempts.push(Attempt::failed(caller, None, region));
    }
    attempts
}

fn pauses_in(region: &str, listing: &ListAdoptedKeysResponse) -> Vec<String> {
    let accounts = listing.accounts.iter().filter_map(|account| {
        Some((
            account.paused_at?,
            format!("account {} of {}", account.account_id, account.region),
        ))
    });
    let keys = listing
        .keys
        .iter()
        .filter_map(|key| Some((key.paused_at?, key.arn.clone())));

    accounts
        .chain(keys)
        .map(|(since, target)| {
            format!(
                "It has been paused in {region} since {} for {target}.",
                time_text(since)
            )
        })
        .collect()
}

/// Says why the table may lack callers of a region.
fn gap_in(region: &str, listing: Result<&ListAdoptedKeysResponse, &Failure>) -> Option<String> {
    let failure = listing.err()?;
    Some(format!(
        "Warning: the callers that the stand-in {region} has served are missing: {failure}"
    ))
}

fn key_remarks(keys: &[AdoptedKey]) -> Vec<String> {
    let mut remarks = Vec::new();
    for key in keys {
        if key.state == "AwaitingAdoption" {
            remarks.push(format!("{} awaits this region's plan.", key.arn));
        } else if key.previous_kms_access() == "Refused" {
            remarks.push(format!("The previous KMS refuses {}.", key.arn));
        }
    }

    let unchecked = keys
        .iter()
        .filter(|key| key.previous_kms_access() == "Unchecked")
        .count();
    if unchecked > 0 {
        remarks.push(format!(
            "This node has not been able to check {} at the previous KMS yet.",
            count(unchecked, "key")
        ));
    }
    remarks
}

#[cfg(test)]
mod tests {
    use kms_proto::admin::v1::{PreviousKmsReader, ReadThroughAccount};

    use super::*;

    fn at(seconds: i64) -> Option<Timestamp> {
        Some(Timestamp { seconds, nanos: 0 })
    }

    /// A listing in which `app` has read each of the keys.
    fn listing(arns: &[&str], read_at_s: i64) -> ListAdoptedKeysResponse {
        let key = |arn: &&str| AdoptedKey {
            arn: (*arn).to_owned(),
            readers: vec![PreviousKmsReader {
                principal: "app".to_owned(),
                last_read_at: at(read_at_s),
            }],
            ..Default::default()
        };
        ListAdoptedKeysResponse {
            keys: arns.iter().map(key).collect(),
            records_failed_attempts: true,
            ..Default::default()
        }
    }

    #[test]
    fn report_merges_the_stand_ins_with_the_newest_attempt_first() {
        let mut own = listing(&["us/mrk-1"], 60);
        own.accounts.push(ReadThroughAccount {
            account_id: "1".to_owned(),
            region: "us".to_owned(),
            paused_at: at(0),
            failed_attempts: vec![FailedAttempt {
                principal: "job".to_owned(),
                last_failed_at: at(120),
            }],
        });
        let served = served_by("eu", &own, listing(&["eu/mrk-1", "eu/local"], 180));
        let report = Report {
            region: "us".to_owned(),
            previous_kms: vec!["1 in us".to_owned()],
            own,
            stand_ins: vec![
                ("eu".to_owned(), Ok(served)),
                ("ap".to_owned(), Err(Failure::Usage("no context".to_owned()))),
            ],
        };

        assert_eq!(
            report.to_text(),
            "\
Reading through is configured for account 1 in us.
It has been paused in us since 1970-01-01T00:00:00.000Z for account 1 of us.
Callers have needed the previous KMS for 1 of 1 adopted key. Data that nobody has read may need it too.
Attempts that named no key have failed, so their callers may need any of the keys.
Warning: the callers that the stand-in ap has served are missing: no context

LAST ATTEMPT              RESULT  CALLER  KEY       ALIASES  SERVED BY
1970-01-01T00:03:00.000Z  read    app     eu/mrk-1  -        eu
1970-01-01T00:02:00.000Z  failed  job     -         -        us
1970-01-01T00:01:00.000Z  read    app     us/mrk-1  -        us"
        );

        let stand_ins = &report.to_json()["StandIns"];
        assert_eq!(stand_ins[0]["Keys"][0]["Arn"], "eu/mrk-1");
        assert_eq!(stand_ins[1], json!({ "Region": "ap", "Error": "no context" }));
    }
}
