//! Notifications for systemd (`sd_notify(3)`). Without `NOTIFY_SOCKET` in the environment, nothing is sent.

use super::{Readiness, ReadinessStatus};
use sd_notify::NotifyState;

/// Reports that the node has started, and then every change of its readiness as the unit's status text.
///
/// The node counts as started once its listeners are open. It cannot wait until it serves: that needs a
/// quorum, and `systemctl start` would block on the first node of a region.
pub(super) async fn report_status(readiness: Readiness) {
    let mut statuses = readiness.watch();
    notify(NotifyState::Ready);
    loop {
        let text = match &*statuses.borrow_and_update() {
            ReadinessStatus::Serving => "serving".to_owned(),
            ReadinessStatus::NotServing(reason) => format!("not serving: {}", reason.replace('\n', " ")),
        };
        notify(NotifyState::Status(&text));
        if statuses.changed().await.is_err() {
            return;
        }
    }
}

/// Reports that the node has begun to shut down.
pub(super) fn report_stopping() {
    notify(NotifyState::Stopping);
}

fn notify(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot send a notification to systemd's NOTIFY_SOCKET");
    }
}
