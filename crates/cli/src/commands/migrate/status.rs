//! `kmsctl migrate status`.

use kms_proto::admin::v1::ListAdoptedKeysRequest;
use kms_text::count;
use serde_json::{Value, json};

use super::previous_services;
use crate::failure::Failure;
use crate::output::{self, Column};
use crate::pages::{self, Page};
use crate::session::{Session, TIMEOUT};

const COLUMNS: &[Column] = &[
    ("LAST READ", "/LastReadAt"),
    ("CALLER", "/Principal"),
    ("KEY", "/Arn"),
    ("ALIASES", "/Aliases"),
];

pub(super) async fn run(session: &Session) -> Result<(), Failure> {
    let admin = session.admin(TIMEOUT)?;
    let fetch = async |limit, marker| {
        let request = ListAdoptedKeysRequest { limit, marker };
        Ok(crate::json::of(&admin.call(request).await?))
    };
    let mut report = Page::ALL.fetch("Keys", fetch).await?;

    let configured = previous_services(&admin).await?;
    report["PreviousKms"] = json!(configured);
    output::print(session.format(), &report, || {
        describe(pages::rows(&report, "Keys"), &configured)
    })
}

/// Formats the adopted `keys`, with the latest reader first. The `configured` accounts read through.
fn describe(keys: &[Value], configured: &[String]) -> String {
    let read = keys.iter().filter(|key| !pages::rows(key, "Readers").is_empty());
    let mut rows = Vec::new();
    for key in read.clone() {
        for reader in pages::rows(key, "Readers") {
            let mut row = reader.clone();
            row["Arn"] = key["Arn"].clone();
            row["Aliases"] = key["Aliases"].clone();
            rows.push(row);
        }
    }
    rows.sort_by_cached_key(|row| std::cmp::Reverse(row["LastReadAt"].to_string()));

    let mut lines = vec![
        if configured.is_empty() {
            "Reading through is off.".to_owned()
        } else {
            format!("Reading through is on for account {}.", configured.join(", "))
        },
        format!(
            "Callers have needed the previous KMS for {} of {}. Data that nobody has read may need it too.",
            read.count(),
            count(keys.len(), "adopted key")
        ),
    ];
    let waiting = keys.iter().filter(|key| key["State"] == "AwaitingAdoption");
    lines.extend(
        waiting.filter_map(|key| Some(format!("{} awaits this region's plan.", key["Arn"].as_str()?))),
    );
    if !rows.is_empty() {
        lines.extend([String::new(), output::list(&rows, COLUMNS)]);
    }
    lines.join("\n")
}
