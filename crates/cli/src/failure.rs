//! The errors of kmsctl, with their messages, exit codes and advice. No variant holds plaintext: messages
//! come from the service, the configuration or the operating system.

use std::io;

use kms_proto::admin_access::{CAUSE_ADMIN_ACCESS, HOME_REGION_KEY, REQUEST_CODE_KEY};
use kms_proto::protocol_text::{CAUSE_KEY, CAUSE_UNCONFIRMED_CHANGE};
use serde_json::{Value, json};
use thiserror::Error;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use crate::approval::{self, ApprovalRequest};
use crate::connection::Repeat;
use crate::exit_code::ExitCode;

/// The metadata of a service's error.
#[derive(Debug, Default)]
pub(crate) struct Details {
    /// The typed cause, if the service sent one.
    pub(crate) cause: Option<String>,
    /// The region that must make the change instead, if the service named one.
    pub(crate) home_region: Option<String>,
}

impl Details {
    /// Whether the typed cause is `cause`.
    pub(crate) fn has_cause(&self, cause: &str) -> bool {
        self.cause.as_deref() == Some(cause)
    }
}

/// The reason why a command failed.
#[derive(Debug, Error)]
pub(crate) enum Failure {
    /// The arguments or the configuration are invalid. Nothing was sent.
    #[error("{0}")]
    Usage(String),
    /// The operator declined the confirmation prompt. Nothing was sent.
    #[error("cancelled at the prompt; nothing was changed")]
    NotConfirmed,
    /// The service returned an error.
    #[error("{}", exception_text(exception, message))]
    Service {
        /// The AWS exception name, or the name of the gRPC code if the service sent none.
        exception: String,
        /// The service's message.
        message: String,
        /// The error's metadata.
        details: Box<Details>,
        /// The gRPC code.
        code: Code,
        /// The node that returned the error.
        endpoint: String,
        /// The call's request id.
        invocation_id: String,
        /// Whether the call could change something.
        repeat: Repeat,
    },
    /// These calls need the approval of a second operator.
    #[error("{}", approval::describe(.0))]
    ApprovalRequired(Vec<ApprovalRequest>),
    /// No node could be reached.
    #[error("cannot reach any node of context {context}\n{}", attempts.join("\n"))]
    Unreachable {
        /// The context whose nodes were tried.
        context: String,
        /// One line for each node, with its endpoint and the reason.
        attempts: Vec<String>,
        /// Whether a TLS handshake failed because either side rejected the other's certificate.
        certificate_refused: bool,
    },
    /// The deadline passed or the connection broke before a response arrived.
    #[error("no response within the time limit of {timeout_ms} ms")]
    NoResponse {
        /// The time limit of the call, in milliseconds.
        timeout_ms: u128,
        /// The call's request id.
        invocation_id: String,
        /// Whether the call could change something.
        repeat: Repeat,
    },
    /// The context is unavailable, and none of its stand-ins has served the call.
    #[error("{cause}")]
    Unserved {
        /// The failure of the region that may have run the call, or else that of the context.
        cause: Box<Failure>,
        /// One line for each stand-in, with the reason.
        stand_ins: Vec<String>,
    },
    /// The condition that `--wait` waited for was not met in time.
    #[error("{0}")]
    NotYet(String),
    /// Some regions have not confirmed a change. The message includes what to do next.
    #[error("{0}")]
    Unconfirmed(String),
    /// No site that responds knows what a report is about. There is a line for each of the others.
    #[error("no site that responds can answer this\n{}", .0.join("\n"))]
    Unanswered(Vec<String>),
    /// A report was printed as CSV, but has gaps.
    #[error("the export is incomplete, and its last rows say what is missing")]
    ExportIncomplete,
    /// A rotation has not ended in time, or no node serves.
    #[error("{0}")]
    RotationWaiting(String),
    /// A node on which a restart depends is not ready.
    #[error("{0}")]
    NodeNotReady(String),
    /// A node's restart is not safe. The message includes what to do next.
    #[error("{0}")]
    RestartRefused(String),
    /// A step of `kmsctl setup apply` timed out. The message includes what to do next.
    #[error("{0}")]
    SetupTimedOut(String),
    /// A node and `kmsctl setup apply` do not trust each other. The message includes what to do next.
    #[error("{0}")]
    SetupUntrusted(String),
    /// The command ran, but could not process some keys because of their state.
    #[error("{0}")]
    PartlyDone(String),
    /// A restored region has lost revocations that an operator must decide first. Nothing was sent.
    #[error("{0}")]
    Undecided(String),
    /// The attempt to connect a custom key store failed.
    #[error("{0}")]
    KeyStoreNotConnected(String),
    /// A local file, or standard input or output, could not be used.
    #[error("{doing}: {source}")]
    Local {
        /// The operation that failed.
        doing: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// A node did not confirm that it has stored a backup.
    #[error("{0}")]
    BackupNotStored(String),
    /// A file failed its integrity check.
    #[error("{0}")]
    Damaged(String),
    /// `policy check` found this many problems, and has printed them.
    #[error("problems found in policies: {0}")]
    PolicyProblems(usize),
    /// Audit trails were lost with the disks of former nodes.
    #[error("{0}")]
    TrailLost(String),
    /// The audit archive lacks records, which may never have reached it.
    #[error("{0}")]
    ArchiveIncomplete(String),
    /// The service's response lacks the named required member.
    #[error("the server's response has no {0}; check that kmsctl and kmsd have compatible versions")]
    Incomplete(&'static str),
    /// `kmsctl status` or `kmsctl disaster readiness` found something failing, and has printed it.
    #[error("something is failing")]
    Unhealthy,
    /// `kmsctl batch` has written a result for every line, and some are errors. It holds the summary.
    #[error("{0}")]
    LinesFailed(String),
    /// `kmsctl batch` stopped after it had written some results.
    #[error("{cause}")]
    BatchStopped {
        /// The reason why it stopped.
        cause: Box<Failure>,
        /// Where the results are, and their summary.
        written: String,
        /// The first input line without a result.
        next_line: u64,
    },
    /// A node or a region is too old for this release. The message includes what to do next.
    #[error("{0}")]
    UpgradeRequired(String),
    /// The process received SIGINT or SIGTERM.
    #[error("interrupted")]
    Interrupted,
}

impl Failure {
    /// Converts the error status that the node at `endpoint` returned.
    pub(crate) fn from_status(status: &Status, endpoint: &str, invocation_id: &str, repeat: Repeat) -> Self {
        let info = status.get_details_error_info();
        if let Some(code) = info.as_ref().and_then(|info| info.metadata.get(REQUEST_CODE_KEY)) {
            return Self::ApprovalRequired(vec![ApprovalRequest {
                message: status.message().to_owned(),
                code: code.clone(),
            }]);
        }
        let metadata = |key| info.as_ref().and_then(|info| info.metadata.get(key).cloned());
        let details = Box::new(Details {
            cause: metadata(CAUSE_KEY),
            home_region: metadata(HOME_REGION_KEY),
        });
        let named = info.map(|info| info.reason).filter(|name| !name.is_empty());
        Self::Service {
            exception: named.unwrap_or_else(|| format!("{:?}", status.code())),
            message: status.message().to_owned(),
            details,
            code: status.code(),
            endpoint: endpoint.to_owned(),
            invocation_id: invocation_id.to_owned(),
            repeat,
        }
    }

    /// Returns a closure for `map_err` that wraps an I/O error with the description `doing`.
    pub(crate) fn local(doing: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Local {
            doing: doing.into(),
            source,
        }
    }

    /// The process's exit code for this failure.
    pub(crate) fn exit_code(&self) -> ExitCode {
        match self {
            Self::Usage(_) | Self::NotConfirmed => ExitCode::Usage,
            Self::Service { exception, code, .. } => {
                ExitCode::from_exception(exception).unwrap_or_else(|| ExitCode::from_grpc_code(*code))
            }
            Self::Unreachable {
                certificate_refused: true,
                ..
            }
            | Self::ApprovalRequired(_)
            | Self::SetupUntrusted(_) => ExitCode::Denied,
            Self::Unreachable { .. }
            | Self::NoResponse { .. }
            | Self::NotYet(_)
            | Self::Unconfirmed(_)
            | Self::Unanswered(_)
            | Self::ExportIncomplete
            | Self::RotationWaiting(_)
            | Self::NodeNotReady(_)
            | Self::BackupNotStored(_)
            | Self::SetupTimedOut(_) => ExitCode::Unavailable,
            Self::PartlyDone(_)
            | Self::Undecided(_)
            | Self::RestartRefused(_)
            | Self::KeyStoreNotConnected(_) => ExitCode::Conflict,
            Self::Damaged(_) => ExitCode::BadCiphertext,
            Self::PolicyProblems(_) | Self::UpgradeRequired(_) => ExitCode::Refused,
            Self::LinesFailed(_) => ExitCode::LinesFailed,
            Self::BatchStopped { cause, .. } | Self::Unserved { cause, .. } => cause.exit_code(),
            Self::Interrupted => ExitCode::Interrupted,
            Self::TrailLost(_) | Self::ArchiveIncomplete(_) => ExitCode::NotFound,
            Self::Unhealthy => ExitCode::Unhealthy,
            Self::Local { .. } | Self::Incomplete(_) => ExitCode::Unexpected,
        }
    }

    /// Whether the service reported that a dry run would have succeeded.
    pub(crate) fn is_dry_run_success(&self) -> bool {
        matches!(self, Self::Service { exception, .. } if exception == "DryRunOperationException")
    }

    /// Whether the change is committed in the region, but not yet acknowledged by enough other regions.
    pub(crate) fn is_unconfirmed_change(&self) -> bool {
        matches!(self, Self::Service { exception, details, .. }
            if exception == "DependencyTimeoutException" && details.has_cause(CAUSE_UNCONFIRMED_CHANGE))
    }

    /// Whether the node has no such method. An operation that exists names an exception when it fails.
    pub(crate) fn is_unimplemented(&self) -> bool {
        matches!(self, Self::Service { code: Code::Unimplemented, exception, .. } if exception == "Unimplemented")
    }

    /// Whether a stand-in has refused the call without changing anything.
    pub(crate) fn is_not_served(&self) -> bool {
        matches!(self, Self::Service { details, .. } if details.has_cause("NOT_SERVED"))
    }

    /// Returns advice for the user, if there is any for this failure.
    fn next_step(&self) -> Option<String> {
        match self {
            Self::ApprovalRequired(_) => Some("repeat the command with the `--approval` options that the second operator receives".to_owned()),
            Self::Service { details, .. } if details.has_cause(CAUSE_ADMIN_ACCESS) => {
                Some("docs/operations/operators.md describes roles and approvals".to_owned())
            }
            Self::Service { message, .. } if message.contains("see `kmsctl ") => None,
            Self::Service { .. } if self.is_not_served() => {
                Some("nothing was changed; run `kmsctl status` to see how to bring back the region".to_owned())
            }
Self::Service {
                exception,
                invocation_id,
                repeat,
                ..
            } => {
                match exception.as_str() {
                    "KeyUnavailableException" => None,
                    exception => advice_for_exception(exception).map(str::to_owned).or_else(|| {
                        match self.exit_code() {
                            ExitCode::Unavailable => Some(advice_for_unknown_outcome(*repeat, invocation_id)),
                            ExitCode::Denied => Some(CHECK_CERTIFICATE.to_owned()),
                            _ => None,
                        }
                    }),
                }
            }
            Self::Unreachable {
                certificate_refused: true,
                ..
            } => Some(
                "check certificate, key and server_ca of this context in kmsctl.toml (admin_* for operator \
                 commands); each listener has its own CA"
                    .to_owned(),
            ),
            Self::Unreachable { .. } => {
                Some("run `kmsctl status`, and check the endpoints of this context in kmsctl.toml".to_owned())
            }
            Self::NoResponse {
                invocation_id,
                repeat,
                ..
            } => Some(advice_for_unknown_outcome(*repeat, invocation_id)),
            Self::SetupTimedOut(_) | Self::SetupUntrusted(_) | Self::Unconfirmed(_) => None,
            Self::NotYet(_) => Some("run `kmsctl replication status` to see what is pending".to_owned()),
            Self::Unanswered(_) | Self::ExportIncomplete | Self::RotationWaiting(_) | Self::NodeNotReady(_) => {
                Some("run `kmsctl status` to see what to do".to_owned())
            }
            Self::KeyStoreNotConnected(_) => Some(
                "run `kmsctl key-stores status` as an operator to see the cause; then disconnect the key store, \
                 fix the cause and connect again"
                    .to_owned(),
            ),
            Self::BackupNotStored(_) => {
                Some("run `kmsctl status`, or save a backup on this machine with --out FILE".to_owned())
            }
            Self::TrailLost(_) => {
                Some("record the loss with `kmsctl audit acknowledge-loss NODE --reason TEXT`".to_owned())
            }
            Self::Usage(_) => Some("see `kmsctl --help` or `kmsctl COMMAND --help`".to_owned()),
            Self::PolicyProblems(_) => {
                Some("docs/reference/policies.md explains each kind of problem".to_owned())
            }
            Self::LinesFailed(_) => Some("the result of each failed line has its ErrorCode".to_owned()),
            Self::BatchStopped { next_line, .. } => Some(format!(
                "to process the remaining lines, repeat the command with `--from-line {next_line}` and another \
                 output file"
            )),
            Self::NotConfirmed
            | Self::Interrupted
            | Self::PartlyDone(_)
            | Self::Undecided(_)
            | Self::RestartRefused(_)
            | Self::UpgradeRequired(_)
            | Self::Local { .. }
            | Self::Damaged(_)
            | Self::ArchiveIncomplete(_)
            | Self::Incomplete(_)
            | Self::Unserved { .. }
            | Self::Unhealthy => None,
        }
    }

    /// Formats the error, the node that returned it, and the advice.
    pub(crate) fn to_text(&self) -> String {
        let mut text = match self {
            Self::BatchStopped { cause, written, .. } => format!("{}\nstopped: {written}", cause.to_text()),
            Self::Unserved { cause, stand_ins } => {
                let lines: Vec<String> = stand_ins
                    .iter()
                    .map(|line| format!("\nstand-in {line}"))
                    .collect();
                cause.to_text() + &lines.concat()
            }
            _ => format!("error: {self}"),
        };
        if let Self::Service {
            endpoint,
            invocation_id,
            ..
        } = self
        {
            text.push_str(&format!("\n  from: {endpoint} (request {invocation_id})"));
        }
        if let Some(next) = self.next_step() {
            text.push_str(&format!("\n  next: {next}"));
        }
        text
    }

    /// Formats the same information as `to_text` for `--output json`.
    pub(crate) fn to_json(&self) -> Value {
        let mut error = json!({ "ExitCode": self.exit_code() as u8, "Message": self.to_string() });
        if let Self::BatchStopped { cause, next_line, .. } = self {
            error = cause.to_json()["Error"].take();
            error["NextLine"] = json!(next_line);
        }
        if let Self::Unserved { cause, stand_ins } = self {
            error = cause.to_json()["Error"].take();
            error["StandIns"] = json!(stand_ins);
        }

        if let Self::Service {
            exception,
            message,
            endpoint,
            invocation_id,
            ..
        } = self
        {
            error["Code"] = json!(exception);
            error["Message"] = json!(message);
            error["Endpoint"] = json!(endpoint);
            error["RequestId"] = json!(invocation_id);
        }
        if let Self::ApprovalRequired(requests) = self {
            let messages: Vec<&str> = requests.iter().map(|request| request.message.as_str()).collect();
            error["Code"] = json!("AccessDeniedException");
            error["Message"] = json!(messages.join("; "));
            error["RequestCodes"] = requests.iter().map(|request| json!(request.code)).collect();
        }
        if let Self::NoResponse { invocation_id, .. } = self {
            error["RequestId"] = json!(invocation_id);
        }

        if let Some(next) = self.next_step() {
            error["Next"] = json!(next);
        }
        json!({ "Error": error })
    }
}

const CHECK_CERTIFICATE: &str =
    "check that your certificate is for this installation and listener, and is not revoked or expired";

/// `Decrypt` also reports a key that does not exist in the region as AccessDeniedException.
const CHECK_ACCESS: &str = "check that the key or a replica of it exists in this region (`--context` selects \
     another), that a policy or grant allows the call, and that your certificate names the right caller";

fn advice_for_exception(exception: &str) -> Option<&'static str> {
    Some(match exception {
        "NotFoundException" => {
            "run `kmsctl keys list` or `kmsctl aliases list`, or select another region with `--context`; \
             at a stand-in, name the key's region with `--for-region`"
        }
        "CustomKeyStoreNotFoundException" | "CustomKeyStoreInvalidStateException" => {
            "run `kmsctl key-stores list` to see the account's key stores and their states"
        }
        "DisabledException" => "run `kmsctl keys enable KEY` to enable the key",
        "KMSInvalidStateException" => "run `kmsctl keys describe KEY` to see the key's state",
        "InvalidKeyUsageException" => "run `kmsctl keys describe KEY` to see the key's usage and algorithms",
        "InvalidCiphertextException" => {
            "check that the input is complete (use `--raw` if it is not base64), and was encrypted under \
             this key with the same algorithm and --encryption-context pairs"
        }
        "IncorrectKeyException" => "omit the key: a symmetric ciphertext identifies its own key",
        "KMSInvalidSignatureException" => {
            "the signature is not valid: check that it is complete (use `--raw` if it is not base64), and \
             was created with the same key, message, --message-type and --algorithm"
        }
        "KMSInvalidMacException" => {
            "the MAC is not valid: check that it is complete (use `--raw` if it is not base64), and was \
             generated with the same key, message and --algorithm"
        }
        "IncorrectKeyMaterialException" => {
            "run `kmsctl rotation list KEY --all-materials` to see the key's material; use --type EXISTING \
             to reimport the same bytes, or --type NEW to add different bytes"
        }
        "InvalidImportTokenException" | "ExpiredImportTokenException" => {
            "run `kmsctl import parameters KEY` to get a new token and public key, and wrap the key material \
             again with that key"
        }
        "AccessDeniedException" => CHECK_ACCESS,
        "UnrecognizedClientException" => CHECK_CERTIFICATE,
        _ => return None,
    })
}

/// Joins an exception name and its message, which is empty for some exceptions.
fn exception_text(exception: &str, message: &str) -> String {
    if message.is_empty() {
        exception.to_owned()
    } else {
        format!("{exception}: {message}")
    }
}

/// Returns the advice for a call that may or may not have been applied.
fn advice_for_unknown_outcome(repeat: Repeat, invocation_id: &str) -> String {
    if repeat == Repeat::Reads {
        return "try again: nothing was changed".to_owned();
    }
    format!(
        "a change may already have happened; to apply it at most once, repeat the command with \
         `--invocation-id {invocation_id}` within 10 minutes"
    )
}

/// Reports an error of `kms_setup`, with its causes, as a usage error.
pub(crate) fn usage(error: impl std::fmt::Display) -> Failure {
    Failure::Usage(format!("{error:#}"))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic::{Code, Status};
    use tonic_types::{ErrorDetails, StatusExt};

    use super::Failure;
    use crate::connection::Repeat;
    use crate::exit_code::ExitCode;

    fn status(code: Code, reason: &str, message: &str) -> Status {
        let details =
            ErrorDetails::with_error_info(reason, "kms.concord", [("ignored".to_owned(), "x".to_owned())]);
        Status::with_error_details(code, message, details)
    }

    #[test]
    fn service_error_shows_exception_message_and_advice() {
        let response = status(Code::NotFound, "NotFoundException", "Key 'k' does not exist");
        let failure = Failure::from_status(&response, "https://localhost:7101", "id-1", Repeat::Safe);
        assert_eq!(failure.exit_code(), ExitCode::NotFound);
        let text = failure.to_text();
        assert!(
            text.starts_with("error: NotFoundException: Key 'k' does not exist\n"),
            "{text}"
        );
        assert!(
            text.contains("https://localhost:7101") && text.contains("next: "),
            "{text}"
        );
        let json = failure.to_json();
        assert_eq!(json["Error"]["Code"], "NotFoundException");
        assert_eq!(json["Error"]["ExitCode"], 3);
    }

    #[test]
    fn access_denied_advice_names_replica_policy_and_certificate() {
        let response = status(Code::PermissionDenied, "AccessDeniedException", "");
        let text = Failure::from_status(&response, "e", "i", Repeat::Reads).to_text();
        for cause in ["replica", "policy", "certificate"] {
            assert!(text.contains(cause), "{text}");
        }
    }

    #[test]
    fn exception_without_message_shows_name_and_meaning() {
        for (exception, meaning) in [
            ("KMSInvalidSignatureException", "the signature is not valid"),
            ("KMSInvalidMacException", "the MAC is not valid"),
        ] {
            let failure = Failure::from_status(
                &status(Code::InvalidArgument, exception, ""),
                "e",
                "i",
                Repeat::Reads,
            );
            assert_eq!(failure.exit_code(), ExitCode::BadCiphertext);
            let text = failure.to_text();
            assert!(text.starts_with(&format!("error: {exception}\n")), "{text}");
            assert!(text.contains(meaning), "{text}");
        }
    }

    #[test]
    fn unconfirmed_change_is_detected_by_cause_and_not_by_text() {
        const TIMEOUT: &str = "DependencyTimeoutException";
        const WORDING: &str =
            "made in us-east-1, not confirmed by eu-west-1: it may be undone if us-east-1 is lost";
        for (exception, cause, message, expected) in [
            (TIMEOUT, Some("UNCONFIRMED_CHANGE"), "any wording", true),
            (TIMEOUT, Some("ANOTHER_CAUSE"), WORDING, false),
            (TIMEOUT, None, WORDING, false),
            (TIMEOUT, None, "eu-west-1 cannot be reached", false),
            (
                "NotFoundException",
                None,
                "Invalid keyId 'not confirmed by'",
                false,
            ),
        ] {
            let metadata = HashMap::from_iter(cause.map(|cause| ("cause".to_owned(), cause.to_owned())));
            let details = ErrorDetails::with_error_info(exception, "kms.concord", metadata);
            let status = Status::with_error_details(Code::DeadlineExceeded, message, details);
            let failure = Failure::from_status(&status, "e", "i", Repeat::Safe);
            assert_eq!(failure.is_unconfirmed_change(), expected, "{cause:?} {message}");
        }
    }

    #[test]
    fn a_status_without_details_is_named_by_its_grpc_code() {
        let unavailable = Status::unavailable("no leader");
        let failure = Failure::from_status(&unavailable, "e", "id-2", Repeat::Safe);
        assert_eq!(failure.to_string(), "Unavailable: no leader");
        assert_eq!(failure.exit_code(), ExitCode::Unavailable);
        assert!(failure.to_text().contains("--invocation-id id-2"));
        let read = Failure::from_status(&unavailable, "e", "id-2", Repeat::Reads);
        assert!(read.to_text().contains("nothing was changed"), "{read}");
    }

    #[test]
    fn a_dry_run_that_would_succeed_is_a_success() {
        let response = status(Code::FailedPrecondition, "DryRunOperationException", "");
        let failure = Failure::from_status(&response, "e", "i", Repeat::Safe);
        assert!(failure.is_dry_run_success());
        assert_eq!(failure.exit_code(), ExitCode::Ok);
    }

    #[test]
    fn rejected_certificate_exits_as_denied_not_unavailable() {
        let unreachable = |certificate_refused| Failure::Unreachable {
            context: "c".to_owned(),
            attempts: vec!["  e: because".to_owned()],
            certificate_refused,
        };
        assert_eq!(unreachable(true).exit_code(), ExitCode::Denied);
        assert_eq!(unreachable(false).exit_code(), ExitCode::Unavailable);
    }
}
