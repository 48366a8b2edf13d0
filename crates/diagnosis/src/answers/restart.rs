//! Whether a region's nodes would start again without an operator.

use kms_proto::admin::v1::SealStatus;

use super::{Outcome, Verdict, codes_where, unknown};
use crate::rules::unsealed;
use crate::topology::Region;
use crate::{Problem, ProblemKind, Severity};

/// The prerequisite for opening a seal, from the easiest to the hardest.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Need {
    File,
    Credential,
    Token,
    /// The KMS may be another region, which a restart of everything seals too.
    Kms,
    Operator,
}

impl Need {
    fn of(seal: &SealStatus) -> Self {
        match seal.provider.as_str() {
            _ if !seal.automatic || seal.problem.is_some() => Self::Operator,
            "file" if seal.systemd_credential() => Self::Credential,
            "file" => Self::File,
            "kms" => Self::Kms,
            _ => Self::Token,
        }
    }
}

pub(super) fn answer(region: &Region<'_>, problems: &[&Problem]) -> Verdict {
    let prevents_start = |problem: &Problem| match problem.code {
        ProblemKind::RestartWouldFail | ProblemKind::SnapshotDamaged => true,
        ProblemKind::SealFailing => problem.severity == Severity::Failing,
        _ => false,
    };
    if let Some(codes) = codes_where(problems, prevents_start) {
        return (Outcome::Unsafe, format!("a node would not start (see {codes})"));
    }

    // A node uses its easiest seal, and the node that needs the most decides.
    let is_sealed = problems
        .iter()
        .any(|problem| problem.code == ProblemKind::NodeSealed);
    let needs = unsealed(region)
        .into_iter()
        .filter_map(|(_, _, seals)| seals.into_iter().map(Need::of).min());
    let (outcome, text) = match needs.chain(is_sealed.then_some(Need::Operator)).max() {
        Some(Need::File) => (Outcome::Safe, "unattended; the root key is a plain file"),
        Some(Need::Credential) => (Outcome::Safe, "unattended; the root key is a systemd credential"),
        Some(Need::Token) => (Outcome::Safe, "unattended; an HSM or a TPM protects the root key"),
        Some(Need::Kms) => (Outcome::Partial, "unattended only while the KMS of its seal runs"),
        Some(Need::Operator) => (Outcome::Partial, "needs an operator to unseal"),
        None => return unknown("the nodes report no seals"),
    };
    (outcome, text.to_owned())
}
