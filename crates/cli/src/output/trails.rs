//! The result of verifying audit trails, as `kmsctl audit verify` and the console show it.

use kms_trail::{Finding, Report, trail_name};
use serde_json::{Value, json};

use crate::actions::audit::time;

pub(crate) fn texts(findings: &[Finding]) -> Vec<String> {
    findings.iter().map(ToString::to_string).collect()
}

pub(crate) fn report_json(report: &Report) -> Value {
    let trails = report.trails.iter().map(|(place, trail)| {
        json!({
            "Trail": trail_name(place),
            "Lines": format!("{} to {}", trail.first, trail.last),
            "From": time(trail.first_ms),
            "To": time(trail.last_ms),
            "SignedUpTo": trail.signed,
            "UnsignedCalls": trail.unsigned,
            "SignedBy": trail.keys,
        })
    });
    json!({
        "Trails": trails.collect::<Vec<_>>(),
        "Findings": texts(&report.findings),
        "Losses": texts(&report.losses),
        "AcknowledgedLosses": texts(&report.acknowledged_losses),
    })
}
