//! ListAdoptedKeys and PauseReadingThrough.

use super::invalid;
use crate::call::AdminCall;
use crate::convert::time;
use crate::identities::{Page, parse_field};
use kms_domain::model::adoption::{Adoption, PauseReadingThrough, ReadThrough, Reader};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{KeyArn, KeySpec};
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;

impl AdminCall {
    pub(crate) async fn list_adopted_keys(
        &self,
        request: v1::ListAdoptedKeysRequest,
    ) -> Result<v1::ListAdoptedKeysResponse, OperationError> {
        let list = |state: &State| {
            let page = Page::of(
                |after| state.adoptions(after),
                |row| row.key,
                |row| self.adopted_key(state, row),
                request.limit,
                request.marker.as_deref(),
            )?;
            Ok(v1::ListAdoptedKeysResponse {
                keys: page.entries,
                truncated: page.next_marker.is_some(),
                next_marker: page.next_marker,
                accounts: state.read_throughs().map(describe_account).collect(),
                records_failed_attempts: true,
            })
        };
        self.scan(list).await
    }

    fn adopted_key(&self, state: &State, row: &Adoption) -> v1::AdoptedKey {
        let key = state.key(&row.key);
        let KeyName { account, key_id } = row.key;
        let region = key
            .and_then(|key| key.owner())
            .unwrap_or(&self.config.region)
            .clone();
        let readers = row.readers.iter().map(|reader| v1::PreviousKmsReader {
            principal: reader.principal.to_string(),
            last_read_at: Some(time(reader.at)),
        });

        let can_read_through = key.is_some_and(|key| key.spec == KeySpec::SymmetricDefault && key.enabled)
            && state.key_paused_at(&region, &row.key).is_none();
        let previous_kms_access = match self.key_stores.previous.client(&region, account) {
            Some(client) if can_read_through => Some(client.key_access(key_id).as_str().to_owned()),
            _ => None,
        };

        v1::AdoptedKey {
            arn: KeyArn {
                region,
                account,
                key_id,
            }
            .to_text(),
            state: match key {
                None => "Deleted",
                Some(_) if state.awaits_adoption(&row.key) => "AwaitingAdoption",
                Some(key) => key.state().as_str(),
            }
            .to_owned(),
            aliases: key
                .into_iter()
                .flat_map(|key| state.visible_aliases(key))
                .map(ToString::to_string)
                .collect(),
            readers: readers.collect(),
            failed_attempts: row.failures.iter().map(describe_failure).collect(),
            paused_at: row.paused_at.map(time),
            previous_kms_access,
        }
    }

    pub(crate) async fn pause_reading_through(
        &self,
        request: v1::PauseReadingThroughRequest,
    ) -> Result<v1::PauseReadingThroughResponse, OperationError> {
        let key_id = request.key_id.as_deref().map(|text| parse_field("key_id", text));
        let region = request.region.as_deref().unwrap_or(self.config.region.as_str());
        let command = PauseReadingThrough {
            region: parse_field("region", region)?,
            account: parse_field("account_id", &request.account_id)?,
            key_id: key_id.transpose()?,
            paused: !request.resume,
        };

        let view = self.view().await?;
        self.check_pause_target(&view.state, &command)?;

        self.command(&request, Command::PauseReadingThrough(command))
            .await?;
        Ok(v1::PauseReadingThroughResponse {})
    }

    /// A stand-in accepts any account and key of its partner, because their copies may arrive later, or never.
    fn check_pause_target(&self, state: &State, command: &PauseReadingThrough) -> Result<(), OperationError> {
        let PauseReadingThrough { region, account, .. } = command;
        if *region != self.config.region {
            if self.replication.is_partner(region) || state.is_retired(region) {
                return Ok(());
            }
            return Err(invalid(format!(
                "{region} is not a stand-in partner of {}",
                self.config.region
            )));
        }

        let mut keys = state.keys_reading_through(region, *account);
        let missing = match command.key_id {
            None if state.has_adoptions(*account) => return Ok(()),
            None => "adopted key".to_owned(),
            Some(key_id) if keys.any(|(row, _)| row.key.key_id == key_id) => return Ok(()),
            Some(key_id) => format!("adopted symmetric key {key_id}"),
        };
        Err(KmsError::NotFound(format!("account {account} has no {missing} in {region}")).into())
    }
}

fn describe_account(row: &ReadThrough) -> v1::ReadThroughAccount {
    v1::ReadThroughAccount {
        account_id: row.account.to_string(),
        region: row.region.to_string(),
        paused_at: row.paused_at.map(time),
        failed_attempts: row.failures.iter().map(describe_failure).collect(),
    }
}

fn describe_failure(failure: &Reader) -> v1::FailedAttempt {
    v1::FailedAttempt {
        principal: failure.principal.to_string(),
        last_failed_at: Some(time(failure.at)),
    }
}
