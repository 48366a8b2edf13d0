//! `kmsctl region rotate-wrapping-key`, `end-sessions`, `destroy-deleted-keys` and `key-hierarchy`.

use clap::Args;
use kms_proto::admin::v1::{
    EndSessionsRequest, KeyHierarchy, RotateWrappingKeyRequest, ScheduleWrappingKeyRotationRequest,
};

use crate::actions::key_hierarchy::{CALL_TIMEOUT, fetch};
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::output::print_stderr;
use crate::rotation::RootKeyOptions;
use crate::rotation::progress::{Patience, print, time};
use crate::session::Session;

const END_SESSIONS: &str = "Every session that this region issued before the rotation stops working here, and its \
                            holder must assume the role again. Access keys are not affected.";

/// The arguments of `kmsctl region rotate-wrapping-key`.
#[derive(Args, Debug)]
#[command(after_help = "\
The region keeps serving. It re-wraps about 400 secrets per second, and continues if you interrupt this command.
The old key retires after 36 hours, when every session that needs it has expired.

Examples:
  kmsctl region rotate-wrapping-key
  kmsctl region rotate-wrapping-key --every-days 90")]
pub(crate) struct RotateWrappingKey {
    /// Also end the sessions that need the old key, so that it retires without waiting for them
    #[arg(long)]
    end_sessions: bool,
    /// Do not rotate now, but automatically every DAYS days
    #[arg(long, value_name = "DAYS", conflicts_with = "end_sessions",
        value_parser = clap::value_parser!(u32).range(1..=3_650))]
    every_days: Option<u32>,
    /// Do not rotate now, and remove the schedule
    #[arg(long, conflicts_with_all = ["end_sessions", "every_days"])]
    no_schedule: bool,
    #[command(flatten)]
    patience: Patience,
    /// Do not ask for confirmation before ending sessions
    #[arg(long, short)]
    yes: bool,
}

impl RotateWrappingKey {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        if self.every_days.is_some() || self.no_schedule {
            let request = ScheduleWrappingKeyRotationRequest {
                period_days: self.every_days.unwrap_or(0),
            };
            return print(session, &session.admin(CALL_TIMEOUT)?.call(request).await?);
        }
        if self.end_sessions {
            confirm(END_SESSIONS, self.yes)?;
        }
        let rotated = rotate(session, false).await?;
        if self.end_sessions {
            request_end_of_sessions(session).await?;
        }
        print(
            session,
            &self
                .patience
                .wait_for_wrapping_key(session, rotated.wrapping_key_id)
                .await?,
        )
    }
}

/// The arguments of `kmsctl region destroy-deleted-keys`.
#[derive(Args, Debug)]
#[command(after_help = "\
Makes the material of keys that have been deleted so far unrecoverable from the nodes' disks. It rotates the wrapping
key, waits until the old one has retired, rotates the root key, and has every node rewrite its files. Where it needs
you or must wait, it exits with status 5 and says what to do. Status 0 means that the destruction is complete.

Backups and other regions are not covered. See docs/operations/rotation.md.

Example:
  kmsctl region destroy-deleted-keys --end-sessions --shares-out new-shares
  kmsctl region destroy-deleted-keys --resume")]
pub(crate) struct DestroyDeletedKeys {
    /// Continue the destruction in progress, and never start another
    #[arg(long)]
    resume: bool,
    /// End the sessions that need the old wrapping key, instead of waiting up to 36 hours for them
    #[arg(long)]
    end_sessions: bool,
    #[command(flatten)]
    root_key: RootKeyOptions,
}

impl DestroyDeletedKeys {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let mut keys = fetch(session).await?;
        let options = &self.root_key;
        match (keys.destruction_started_at, self.resume) {
            (None, true) if keys.destroyed_before.is_some() => return print(session, &keys),
            (None, true) => {
                return Err(Failure::Usage(
                    "no destruction has been started: omit --resume".to_owned(),
                ));
            }
            (Some(started), false) => print_stderr(&format!(
                "Continuing the destruction that started at {}. It does not cover keys that were deleted later.",
                time(Some(started))
            )),
            (Some(_), true) => {}
            (None, false) => {
                confirm(
                    "This rotates the wrapping key and then the root key of the region.",
                    options.yes,
                )?;
                keys = rotate(session, true).await?;
            }
        }

        let has_sessions = keys
            .retiring_wrapping_keys
            .iter()
            .any(|key| key.sessions_until.is_some());
        if self.end_sessions && has_sessions {
            confirm(END_SESSIONS, options.yes)?;
            keys = request_end_of_sessions(session).await?;
        }

        // A root key rotation that began too early must end first, and is followed by another.
        while keys.destruction_started_at.is_some() {
            keys = if keys.root_key_rotation.is_some() {
                options.resume(session, keys).await?
            } else if keys.destruction_needs_root_key_rotation {
                options.begin(session, &keys).await?
            } else {
                options
                    .patience
                    .wait_for_wrapping_key(session, keys.wrapping_key_id)
                    .await?
            };
            if let Some(reason) = reason_to_pause(&keys) {
                print(session, &keys)?;
                return Err(Failure::PartlyDone(format!(
                    "the destruction is not complete: {reason}"
                )));
            }
        }
        print(session, &keys)
    }
}

/// Returns what a destruction needs from the operator, or from time, before it can continue.
fn reason_to_pause(keys: &KeyHierarchy) -> Option<String> {
    const RESUME: &str = "kmsctl region destroy-deleted-keys --resume";
    keys.destruction_started_at?;
    if let Some(rotation) = &keys.root_key_rotation {
        let next = format!("store the new secrets safely, and then present them with `{RESUME}`");
        return (!rotation.unconfirmed_seals.is_empty()).then_some(next);
    }
    let until = keys
        .retiring_wrapping_keys
        .iter()
        .find_map(|key| key.sessions_until)?;
    if keys.destruction_needs_root_key_rotation {
        return None;
    }
    Some(format!(
        "sessions can need the old wrapping key until {}. Run `{RESUME}` then, or now with --end-sessions",
        time(Some(until))
    ))
}

pub(super) async fn end_sessions(session: &Session, yes: bool, patience: &Patience) -> Result<(), Failure> {
    confirm(END_SESSIONS, yes)?;
    let keys = request_end_of_sessions(session).await?;
    print(
        session,
        &patience
            .wait_for_wrapping_key(session, keys.wrapping_key_id)
            .await?,
    )
}

pub(super) async fn show(session: &Session) -> Result<(), Failure> {
    print(session, &fetch(session).await?)
}

async fn rotate(session: &Session, destroy: bool) -> Result<KeyHierarchy, Failure> {
    let connection = session.admin(CALL_TIMEOUT)?.step("rotate");
    let keys = connection.call(RotateWrappingKeyRequest { destroy }).await?;
    print_stderr(&format!("Wrapping key {} is now current.", keys.wrapping_key_id));
    Ok(keys)
}

async fn request_end_of_sessions(session: &Session) -> Result<KeyHierarchy, Failure> {
    let connection = session.admin(CALL_TIMEOUT)?.step("end-sessions");
    connection.call(EndSessionsRequest {}).await
}
