//! Describes the revocations that the audit archive has and a restored region lacks.

use std::fmt;

use kms_text::count;
use serde_json::Value;

use crate::output::{self, Column};
use crate::pages;

const REVOCATIONS: &[Column] = &[
    ("TIME", "/Time"),
    ("CALLER", "/Who"),
    ("OPERATION", "/EventName"),
    ("OUTCOME", "/Outcome"),
    ("REVERSED BY", "/ReversedBy"),
    ("TARGET", "/Target"),
];

const NODES: &[Column] = &[
    ("INCARNATION", "/Incarnation"),
    ("NODE", "/NodeId"),
    ("COMPLETE UNTIL", "/Until"),
    ("LATER LINES", "/LaterLines"),
];

/// Formats the JSON of the archive's revocations.
pub(super) struct Description<'a>(pub(super) &'a Value);

impl fmt::Display for Description<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(json) = self;
        let rows = pages::rows(json, "Revocations");
        let problems = pages::rows(json, "Problems");
        let unlisted = json["UnlistedRevocations"].as_u64().unwrap_or(0);

        write!(
            f,
            "The audit archive has {} and {} that the backup lacks.",
            count(rows.len() as u64 + unlisted, "revocation"),
            count(&json["OtherChanges"], "other change")
        )?;
        if !rows.is_empty() {
            write!(f, "\n\n{}", output::list(rows, REVOCATIONS))?;
        }
        if unlisted > 0 {
            write!(f, "\n\n{unlisted} of them are not listed.")?;
        }

        f.write_str("\n\n`kmsctl audit search --archive --changes` shows every change. ")?;
        match json["CompleteUntil"].as_str() {
            Some(until) if problems.is_empty() => write!(
                f,
                "The archive is complete until {until}: later revocations may be missing."
            )?,
            Some(until) => write!(f, "The archive reaches until {until}, with the problems below.")?,
            None => f.write_str("The archive lacks some nodes entirely, so revocations may be missing.")?,
        }

        write!(f, "\n\n{}", output::list(pages::rows(json, "Nodes"), NODES))?;
        for problem in problems.iter().filter_map(Value::as_str) {
            write!(f, "\nwarning: {problem}")?;
        }
        Ok(())
    }
}
