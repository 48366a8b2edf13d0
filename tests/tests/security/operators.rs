//! The roles of the admin API, and two-person approval.

mod approvals;
mod calls;
mod secrets;

use kms_harness::calls::SETTLED;
use kms_harness::cluster::Cluster;
use kms_harness::names::NodeName;
use kms_harness::wait::until;
use kms_proto::admin::v1::{AuditFilter, SearchAuditTrailRequest};
use serde_json::Value;

const US: &str = "us-east-1";

/// Waits for an audit record of `event` in [`US`] that has each of the `values` at its JSON pointer.
async fn find_record(cluster: &Cluster, event: &str, values: &[(&str, &str)]) -> anyhow::Result<Value> {
    let what = format!("a record of {event} with {values:?}");
    Box::pin(until(&what, SETTLED, || async {
        let request = SearchAuditTrailRequest {
            filter: Some(AuditFilter {
                event_name: Some(event.to_owned()),
                ..Default::default()
            }),
            ..Default::default()
        };
        let mut admin = cluster.admin(&NodeName::new(US, 1))?;
        let events = admin.search_audit_trail(request).await?.into_inner().events;
        for found in &events {
            let record: Value = serde_json::from_str(&found.record)?;
            if values
                .iter()
                .all(|(pointer, value)| record.pointer(pointer).and_then(Value::as_str) == Some(*value))
            {
                return Ok(record);
            }
        }
        anyhow::bail!("found only {events:?}")
    }))
    .await
}
