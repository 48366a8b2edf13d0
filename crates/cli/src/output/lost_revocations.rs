//! Shows the revocations that a restore has undone.

use kms_proto::admin::v1::LostRevocation;
use serde_json::Value;

use crate::failure::Failure;
use crate::json as message;
use crate::output::{self, Column};

pub(crate) const COLUMNS: &[Column] = &[
    ("ID", "/Id"),
    ("CAN GRANT", "/CanGrant"),
    ("ACCEPTED", "/Accepted"),
    ("ACTION", "/Action"),
    ("NOTE", "/Obstacle"),
];

/// Describes lost revocations, and how to settle them. Returns `None` if there are none.
pub(crate) fn report(rows: &[Value]) -> Option<String> {
    (!rows.is_empty()).then(|| {
        format!(
            "The restore has undone these revocations. Settle them with `kmsctl disaster revocations apply` or \
             `discard` in the restored region.\n\n{}",
            output::list(rows, COLUMNS)
        )
    })
}

/// Shows a restored region's lost revocations on standard error, so that they appear even with `--yes` or
/// JSON output. A failure to list them is only a warning, because the region's fence waits for them anyway.
pub(crate) fn show(listed: &Result<Vec<LostRevocation>, Failure>) {
    match listed {
        Ok(revocations) => {
            if let Some(report) = report(&Vec::from_iter(revocations.iter().map(message::of))) {
                output::print_stderr(&format!("{report}\n"));
            }
        }
        Err(failure) => output::print_stderr(&format!(
            "warning: cannot list the lost revocations, so run `kmsctl disaster revocations list` in the \
             restored region: {failure}"
        )),
    }
}
