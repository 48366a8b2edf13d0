//! Guarantee: the audit trail of the node that responded to a batch counts exactly the items that succeeded,
//! under the name of the single operation and with their encryption contexts.

use crate::chaos::history::{Batch, Finding, ItemCounts, Name};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::SystemTime;

const GUARANTEE: &str = "the audit trail counts every acknowledged item";

/// One node's audit trail.
#[derive(Debug, Default)]
pub struct Trail {
    /// When the trail began again, if the node has lost its disk.
    pub began: Option<SystemTime>,
    /// The successful items, by request id.
    requests: BTreeMap<String, ItemCounts>,
}

impl Trail {
    /// Counts the items of an audit record, unless they failed.
    pub fn add(&mut self, record: &Value) {
        if record.get("errorCode").is_some() {
            return;
        }
        let text = |member: &str| record[member].as_str().unwrap_or_default().to_owned();
        let parameters = &record["requestParameters"];
        let context = parameters.get("destinationEncryptionContext");
        let context = context.unwrap_or(&parameters["encryptionContext"]).clone();
        let group = (
            text("eventName"),
            serde_json::from_value(context).unwrap_or_default(),
        );
        let items = record["additionalEventData"]["itemCount"].as_u64().unwrap_or(1);
        *self
            .requests
            .entry(text("requestID"))
            .or_default()
            .entry(group)
            .or_default() += items;
    }
}

/// Finds batches that their node's trail counts wrongly. Also returns the number of acknowledged items that
/// were checked. `trails` is indexed by region and node id, and lacks the nodes that were replaced.
pub fn miscounted(batches: &[Batch], trails: &BTreeMap<(Name, u64), Trail>) -> (Vec<Finding>, u64) {
    let (mut findings, mut checked) = (Vec::new(), 0);
    for batch in batches {
        let trail = trails.get(&(batch.region.clone(), batch.node));
        let Some(trail) = trail.filter(|trail| trail.began.is_none_or(|began| began < batch.ended)) else {
            continue;
        };
        let recorded = trail.requests.get(&batch.request_id).cloned().unwrap_or_default();
        if recorded != batch.acknowledged {
            let what = format!(
                "{} on node {} of {}: acknowledged {:?}, but recorded {recorded:?}",
                batch.request_id, batch.node, batch.region, batch.acknowledged
            );
            findings.push(Finding::new(GUARANTEE, what));
        }
        checked += batch.acknowledged.values().sum::<u64>();
    }
    (findings, checked)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn record(name: &str, part: &str, items: u64) -> Value {
        json!({
            "eventName": name,
            "requestID": "r",
            "requestParameters": { "encryptionContext": { "part": part } },
            "additionalEventData": { "itemCount": items },
        })
    }

    /// Checks a batch of three encrypted items on node 1 against the records of `node`.
    fn check(node: u64, records: &[Value]) -> (usize, u64) {
        let context = [("part".to_owned(), "0".to_owned())].into();
        let batch = Batch {
            region: "us-east-1".into(),
            node: 1,
            ended: SystemTime::now(),
            request_id: "r".to_owned(),
            acknowledged: [(("Encrypt".to_owned(), context), 3)].into(),
        };
        let mut trail = Trail::default();
        records.iter().for_each(|record| trail.add(record));
        let (findings, checked) = miscounted(&[batch], &[(("us-east-1".into(), node), trail)].into());
        (findings.len(), checked)
    }

    #[test]
    fn split_records_and_failed_items_are_accepted() {
        let mut failed = record("Encrypt", "0", 5);
        failed["errorCode"] = json!("DisabledException");
        let records = [record("Encrypt", "0", 2), record("Encrypt", "0", 1), failed];
        assert_eq!(check(1, &records), (0, 3));
        assert_eq!(check(2, &[]), (0, 0), "a replaced node has no trail");
    }

    #[test]
    fn missing_extra_and_mislabelled_items_are_found() {
        assert_eq!(check(1, &[]).0, 1);
        for wrong in [
            record("Encrypt", "0", 2),
            record("Encrypt", "0", 4),
            record("Encrypt", "1", 3),
            record("BatchEncrypt", "0", 3),
        ] {
            assert_eq!(check(1, std::slice::from_ref(&wrong)).0, 1, "{wrong}");
        }
    }
}
