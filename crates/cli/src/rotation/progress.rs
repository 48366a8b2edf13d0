//! Reads, describes and waits for the progress of wrapping key rotation, root key rotation and destruction.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use kms_proto::admin::v1::{KeyHierarchy, RegionStatusRequest, RootKeyRotation};
use kms_text::count;
use prost_types::Timestamp;
use tokio::time::{Instant, sleep};

use crate::actions::key_hierarchy::fetch;
use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};
use crate::{json, output, parse};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The least time between two lines of progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(3);

/// How long a command follows a rotation that makes no progress.
#[derive(Args, Debug)]
pub(crate) struct Patience {
    /// Stop waiting after this long without progress, and exit with status 6; the rotation continues
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse::duration)]
    wait: Duration,
}

impl Patience {
    /// Waits until no row needs a wrapping key older than `id`, and those that no session needs have retired.
    pub(crate) async fn wait_for_wrapping_key(
        &self,
        session: &Session,
        id: u64,
    ) -> Result<KeyHierarchy, Failure> {
        self.wait_for(session, |keys| {
            let older = || keys.retiring_wrapping_keys.iter().filter(|key| key.id < id);
            let secrets: u64 = older().map(|key| key.secret_count).sum();
            let is_busy = secrets > 0 || older().any(|key| key.sessions_until.is_none());
            is_busy.then(|| format!("{} left to re-wrap", count(secrets, "secret")))
        })
        .await
    }

    /// Waits until the rotation to this root key has ended.
    pub(crate) async fn wait_for_root_key(
        &self,
        session: &Session,
        id: &str,
    ) -> Result<KeyHierarchy, Failure> {
        let keys = self.wait_for(session, |keys| {
            let rotation = keys.root_key_rotation.as_ref();
            let rotation = rotation.filter(|rotation| rotation.new_root_key_id == id)?;
            Some(waits_for(rotation).join("; "))
        });
        let keys = keys.await?;
        if keys.root_key_id == id || keys.former_root_keys.iter().any(|key| key.id == id) {
            Ok(keys)
        } else {
            Err(Failure::PartlyDone(format!(
                "the rotation to root key {id} was cancelled"
            )))
        }
    }

    /// Polls until `remaining` returns nothing. It polls the nodes' status, which is not written to the audit
    /// trail, and confirms the end with a linearizable read.
    async fn wait_for(
        &self,
        session: &Session,
        remaining: impl Fn(&KeyHierarchy) -> Option<String>,
    ) -> Result<KeyHierarchy, Failure> {
        let nodes = session.admin(TIMEOUT)?;
        let mut last = String::new();
        let mut changed_at = Instant::now();
        let mut shown = String::new();
        let mut shown_at = Instant::now();

        loop {
            let status = nodes.call(RegionStatusRequest {}).await.ok();
            let status = status.filter(|status| status.not_serving_reason.is_none());
            let work = match status.and_then(|status| remaining(&status.key_hierarchy?)) {
                Some(work) => work,
                None => {
                    let keys = fetch(session).await?;
                    let Some(work) = remaining(&keys) else {
                        return Ok(keys);
                    };
                    work
                }
            };

            if work != last {
                last = work;
                changed_at = Instant::now();
            }
            if changed_at.elapsed() >= self.wait {
                return Err(Failure::RotationWaiting(format!(
                    "the rotation continues: {last}"
                )));
            }

            if last != shown && shown_at.elapsed() >= REPORT_INTERVAL {
                output::print_stderr(&format!("In progress: {last}"));
                shown = last.clone();
                shown_at = Instant::now();
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

pub(crate) fn print(session: &Session, keys: &KeyHierarchy) -> Result<(), Failure> {
    output::print(session.format(), &json::of(keys), || describe(keys).join("\n"))
}

pub(crate) fn time(at: Option<Timestamp>) -> String {
    let at = at.and_then(|at| jiff::Timestamp::from_second(at.seconds).ok());
    at.map_or_else(|| "an unknown time".to_owned(), |at| at.to_string())
}

/// Describes what a root key rotation is waiting for.
fn waits_for(rotation: &RootKeyRotation) -> Vec<String> {
    let task = if rotation.committed {
        "erase the old root key"
    } else {
        "seal the new root key"
    };
    let mut waits = Vec::new();
    if !rotation.unconfirmed_seals.is_empty() {
        let seals = rotation.unconfirmed_seals.join(", ");
        waits.push(format!(
            "waiting for an operator to present the new secrets of: {seals}"
        ));
    }

    let mut by_reason: BTreeMap<Option<&str>, Vec<String>> = BTreeMap::new();
    for node in &rotation.waiting_for {
        by_reason
            .entry(node.problem.as_deref())
            .or_default()
            .push(node.node_id.to_string());
    }
    waits.extend(by_reason.into_iter().map(|(reason, ids)| {
        let nodes = if ids.len() == 1 { "node" } else { "nodes" };
        let reason = reason.unwrap_or("no report yet; start, unseal or remove a node that is down");
        format!("waiting for {nodes} {} to {task} ({reason})", ids.join(", "))
    }));

    if waits.is_empty() {
        waits.push("waiting for the leader".to_owned());
    }
    waits
}

fn describe(keys: &KeyHierarchy) -> Vec<String> {
    let mut lines = describe_root_key(keys);
    lines.extend(describe_wrapping_key(keys));
    lines.extend(describe_destruction(keys));
    lines
}

fn describe_root_key(keys: &KeyHierarchy) -> Vec<String> {
    let mut lines = vec![format!("Root key      {}", keys.root_key_id)];
    if let Some(rotation) = &keys.root_key_rotation {
        let old = &rotation.old_root_key_id;
        let new = &rotation.new_root_key_id;
        lines.push(format!("  The rotation from {old} to {new} is:"));
        lines.extend(waits_for(rotation).iter().map(|wait| format!("  - {wait}")));
    }

    let mut since = String::new();
    for key in &keys.former_root_keys {
        let until = time(key.replaced_at);
        lines.push(format!(
            "  Backups made {since}before {until} need root key {}.",
            key.id
        ));
        since = format!("after {until} and ");
    }
    lines
}

fn describe_wrapping_key(keys: &KeyHierarchy) -> Vec<String> {
    let mut lines = vec![format!("Wrapping key  {}", keys.wrapping_key_id)];
    for key in &keys.retiring_wrapping_keys {
        let secrets =
            (key.secret_count > 0).then(|| format!("{} left to re-wrap", count(key.secret_count, "secret")));
        let sessions = key
            .sessions_until
            .map(|at| format!("sessions can need it until {}", time(Some(at))));
        let needs: Vec<String> = secrets.into_iter().chain(sessions).collect();
        let needs = if needs.is_empty() {
            "nothing needs it".to_owned()
        } else {
            needs.join("; ")
        };
        lines.push(format!("  Key {} is retiring: {needs}.", key.id));
    }

    if let Some(days) = keys.wrapping_key_period_days {
        let next = time(keys.next_wrapping_key_rotation);
        lines.push(format!(
            "  It is rotated every {}, next at {next}.",
            count(days, "day")
        ));
    }
    lines
}

fn describe_destruction(keys: &KeyHierarchy) -> Vec<String> {
    let started = keys.destruction_started_at;
    let state = match (started, keys.destroyed_before) {
        (Some(_), _) => format!(
            "Destruction   in progress for key material deleted before {}",
            time(started)
        ),
        (None, None) => "Destruction   never run".to_owned(),
        (None, before) => format!(
            "Destruction   complete on every node for key material deleted before {}",
            time(before)
        ),
    };

    let mut lines = vec![state];
    if keys.destruction_needs_root_key_rotation {
        lines.push("  It is waiting for you to run: kmsctl region destroy-deleted-keys --resume".to_owned());
    }
    lines
}
