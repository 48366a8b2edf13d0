//! RequireBackup: sets whether new key material waits for the backup store.

use crate::call::AdminCall;
use kms_domain::model::command::RequireBackup;
use kms_domain::{Command, KmsError};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_raft::View;
use kms_service::change::AuthorizedChange;
use kms_tasks::backup::BackupStore;
use std::time::Duration;

/// How long the backup store has to show that it works.
const COVERAGE_TIMEOUT: Duration = Duration::from_secs(15);

impl AdminCall {
    /// Changes the setting. Backups become required only if the store has just accepted every earlier change,
    /// so that a broken store does not block new keys from the start.
    pub(crate) async fn require_backup(
        &self,
        request: v1::RequireBackupRequest,
    ) -> Result<v1::ContinuousBackup, OperationError> {
        let view = self.view().await?;
        if request.required && !view.state.is_backup_required() {
            view.state.check_fence()?;
            self.check_store_is_suitable()?;
            // This changes nothing, but makes the leader upload its log.
            self.set_required(false).await?;
            self.await_coverage("backups are still not required").await?;
        }
        self.set_required(request.required).await?;

        // Until the next inspection, status would say that no key can be lost. That inspection also reports any error.
        if let Some(backups) = &self.backups {
            drop(backups.check_data_disk().await);
        }

        if request.required {
            // Material from just before the change does not wait, so the guarantee begins once it is covered.
            self.await_coverage("new keys now wait for it").await?;
        }
        Ok(self.continuous_backup(&*self.view().await?))
    }

    /// Reports on the archived log.
    pub(crate) fn continuous_backup(&self, view: &View) -> v1::ContinuousBackup {
        let lag = match &self.backups {
            Some(backups) if self.raft.is_leader() => backups.lag(view, self.clock.now().0),
            _ => None,
        };
        v1::ContinuousBackup {
            required: view.state.is_backup_required(),
            covered_index: view.state.covered_index(),
            lag_ms: lag.and_then(|lag| lag.as_millis().try_into().ok()),
            waiting_materials: view.state.waiting_material_count() as u64,
        }
    }

    async fn set_required(&self, required: bool) -> Result<(), OperationError> {
        let command = Command::RequireBackup(RequireBackup { required });
        self.step(|allowed| Ok(AuthorizedChange::new(allowed, command.clone())))
            .await
            .map(drop)
    }

    fn check_store_is_suitable(&self) -> Result<(), KmsError> {
        let checked = BackupStore::open(&self.config).and_then(|store| store.check_outlives_node());
        checked.map_err(|error| {
            KmsError::UnsupportedOperation(format!(
                "node {} has no suitable backup store: {error}",
                self.config.node_id
            ))
        })
    }

    pub(crate) async fn await_coverage(&self, consequence: &str) -> Result<(), OperationError> {
        let index = self.view().await?.last_change_index;
        let mut views = self.raft.watch_views();
        let covered = views.wait_for(|view| view.state.covered_index() >= index);
        if matches!(tokio::time::timeout(COVERAGE_TIMEOUT, covered).await, Ok(Ok(_))) {
            return Ok(());
        }
        self.report_backup_progress()?;

        let findings = self.backups.as_ref().map(|backups| backups.checks().findings);
        let reason = findings.and_then(|findings| {
            findings
                .into_values()
                .reduce(|all, next| format!("{all}; {next}"))
        });
        let reason = reason.as_deref().unwrap_or("`kmsctl status` gives the reason");
        let text = format!("the backup store lacks the newest changes, and {consequence}; {reason}");
        Err(KmsError::DependencyTimeout(text).into())
    }
}
