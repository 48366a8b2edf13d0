//! `kmsctl disaster drill`: declares a healthy region lost by a real council vote, fails its keys over, and
//! fails them back. Test keys (probes) measure the duration and verify that no change is lost.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kms_proto::admin::v1::{ListAccountsRequest, PromoteAfterLossRequest};
use kms_proto::kms::v1::{
    CreateKeyRequest, DecryptRequest, EnableKeyRotationRequest, EncryptRequest, GetKeyRotationStatusRequest,
    ReplicateKeyRequest, ScheduleKeyDeletionRequest,
};
use kms_text::count;
use serde_json::{Value, json};

use crate::actions::failback::{check_accounts_arrived, give_back};
use crate::actions::failover::{PROMOTION_TIMEOUT, fail_over};
use crate::actions::keys::describe;
use crate::actions::wait::until;
use crate::confirm::confirm;
use crate::connection::{Connection, Repeat};
use crate::failure::Failure;
use crate::output::keys::with_refusals;
use crate::output::{self, Column, notices};
use crate::session::Session;

/// The number of test keys.
const PROBES: usize = 20;

/// The reason stored in the resolution.
const DRILL: &str = "disaster drill";

/// The rotation period set on each test key just before the failover, to check that the change survives.
const PERIOD_DAYS: i32 = 123;

/// The waiting period for deleting the test keys, which is the shortest that the API allows.
const DELETED_AFTER_DAYS: i32 = 7;

/// The time limit for each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

const REPORT: &[Column] = &[
    ("resolution", "/Resolution"),
    ("keys failed over", "/Keys"),
    ("failover time (ms)", "/PrimaryAfterMs"),
    ("changes lost", "/ChangesLost"),
    ("time to rejoin (ms)", "/ReturnedAfterMs"),
    ("keys failed back", "/GivenBack"),
];

/// Arguments of `kmsctl disaster drill`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
The drill moves all primary keys of the --lost region, not only the 20 test keys that it creates and
schedules for deletion afterwards. It needs contexts named after that region and after each region that
takes over keys. Exits with status 8 if an acknowledged change was lost.

Example:
  kmsctl disaster drill --lost ap-southeast-1 --to eu-west-1")]
pub(crate) struct Drill {
    /// Region to treat as lost
    #[arg(long, value_name = "REGION")]
    lost: String,
    /// Preferred successor region for the keys; it also takes over the lost region's accounts
    #[arg(long, value_name = "REGION")]
    to: String,
    /// Proceed even if the --lost region is the home of accounts; --to manages them during the drill
    #[arg(long)]
    move_accounts: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// The state of a running drill.
struct DrillRun<'a> {
    drill: &'a Drill,
    session: &'a Session,
    /// Client connections to the lost and the successor region, and an admin connection to the successor.
    lost: Connection,
    successor: Connection,
    admin: Connection,
    /// The test keys by ID, each with a ciphertext of that ID.
    probes: BTreeMap<String, Vec<u8>>,
}

impl Drill {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let mut drill_run = DrillRun {
            drill: self,
            session,
            lost: session.kms_of(&self.lost)?,
            successor: session.kms_of(&self.to)?,
            admin: session.admin_of(&self.to, PROMOTION_TIMEOUT)?,
            probes: BTreeMap::new(),
        };

        drill_run.check_accounts().await?;
        let (_, planned) = drill_run.promote(true).await?;
        for region in planned.keys() {
            session.admin_of(region, PROMOTION_TIMEOUT)?;
        }

        let question = format!(
            "This is a real failover and failback of {} in {}. Encrypt and Decrypt keep working, but \
             rotations and primary moves of the affected keys are rejected during the drill.",
            count(planned.values().sum::<u64>(), "primary key"),
            self.lost
        );
        confirm(&question, self.yes)?;

        let report = drill_run.execute().await;
        drill_run.clean_up().await;
        let report = report?;

        output::print(session.format(), &report, || {
            with_refusals(output::record(&report, REPORT), &report)
        })?;
        if report["ChangesLost"] == 0 {
            Ok(())
        } else {
            Err(Failure::Damaged("the drill lost acknowledged changes".to_owned()))
        }
    }
}

impl DrillRun<'_> {
    async fn check_accounts(&self) -> Result<(), Failure> {
        let Drill { lost, to, .. } = self.drill;
        if self.drill.move_accounts {
            return Ok(());
        }

        let mut request = Some(ListAccountsRequest::default());
        while let Some(page_request) = request {
            let page = self.admin.call(page_request).await?;
            if let Some(account) = page.accounts.iter().find(|account| account.home_region == *lost) {
                return Err(Failure::Usage(format!(
                    "the drill would move the home of account {} from {lost} to {to} and back: add \
                     --move-accounts, or choose another region",
                    account.account_id
                )));
            }
            request = page.next_marker.map(|marker| ListAccountsRequest {
                marker: Some(marker),
                limit: None,
            });
        }
        Ok(())
    }

    /// Fails over, or simulates it. Returns the resolution number and the number of keys for each successor
    /// region.
    async fn promote(&self, dry_run: bool) -> Result<(u64, BTreeMap<String, u64>), Failure> {
        let request = PromoteAfterLossRequest {
            lost: vec![self.drill.lost.clone()],
            successor: Some(self.drill.to.clone()),
            reason: DRILL.to_owned(),
            although_it_answers: true,
            dry_run,
            ..Default::default()
        };
        let response = fail_over(&self.admin, request, &mut notices::printer()).await?;
        let successors = response
            .successors
            .into_iter()
            .filter(|successor| successor.keys > 0);
        Ok((
            response.resolution,
            successors
                .map(|successor| (successor.region, successor.keys))
                .collect(),
        ))
    }

    async fn execute(&mut self) -> Result<Value, Failure> {
        let Drill { lost, to, .. } = self.drill;
        self.prepare_probes().await?;

        let started = Instant::now();
        let (resolution, successors) = self.promote(false).await?;
        self.wait_for_primaries(&self.successor, to).await?;
        let primary_after = started.elapsed();
        self.wait_for_primaries(&self.lost, to).await?;
        let returned_after = started.elapsed();
        let changes_lost = self.changes_lost().await?;

        let (given_back, refused) = self.fail_back(successors.keys()).await?;
        self.wait_for_primaries(&self.lost, lost).await?;
        self.wait_for_primaries(&self.successor, lost).await?;

        Ok(json!({
            "Resolution": resolution,
            "Keys": successors.values().sum::<u64>(),
            "PrimaryAfterMs": primary_after.as_millis(),
            "ChangesLost": changes_lost,
            "ReturnedAfterMs": returned_after.as_millis(),
            "GivenBack": given_back,
            "Refused": refused,
        }))
    }

    /// Creates the test keys, and then makes the change to each that must survive the failover.
    async fn prepare_probes(&mut self) -> Result<(), Failure> {
        for _ in 0..PROBES {
            self.create_probe().await?;
        }
        self.wait_for_primaries(&self.successor, &self.drill.lost).await?;

        for key_id in self.probes.keys().cloned() {
            let rotation_period_in_days = Some(PERIOD_DAYS);
            let request = EnableKeyRotationRequest {
                key_id,
                rotation_period_in_days,
            };
            self.lost.call(request).await?;
        }
        Ok(())
    }

    /// Has each successor give its keys back. Returns the number of keys that move, and the refusals.
    async fn fail_back(
        &self,
        successors: impl Iterator<Item = &String>,
    ) -> Result<(u64, Vec<Value>), Failure> {
        let lost = &self.drill.lost;
        let mut given_back = 0;
        let mut refused = Vec::new();
        for region in successors {
            let admin = self.session.admin_of(region, PROMOTION_TIMEOUT)?;

            // Retry, because a key can move only after the region has acknowledged all of its state. A
            // disabled key never moves.
            let mut left = None;
            let give_back_all = async || {
                let outcome = give_back(&admin, lost, &mut notices::printer()).await?;
                given_back += outcome.moving;
                left = None;
                check_accounts_arrived(&outcome, lost)?;
                if outcome.unfinished > 0 {
                    return Err(Failure::NotYet(format!(
                        "{lost} has neither accepted nor declined {}",
                        count(outcome.unfinished, "key")
                    )));
                }

                left = Some(outcome.refused.iter().map(crate::json::of).collect::<Vec<_>>());
                // Retrying a key that the region declined would give the same result.
                if outcome.refused.len() as u64 == outcome.declined {
                    Ok(())
                } else {
                    Err(Failure::NotYet(String::new()))
                }
            };
            let result = until(
                &format!("`disaster give-back {lost}` in {region}"),
                STEP_TIMEOUT,
                give_back_all,
            )
            .await;

            match left {
                Some(left) => refused.extend(left),
                None => result?,
            }
        }
        Ok((given_back, refused))
    }

    async fn create_probe(&mut self) -> Result<(), Failure> {
        let request = CreateKeyRequest {
            multi_region: Some(true),
            description: Some(kms_proto::DRILL_KEY_DESCRIPTION.to_owned()),
            ..Default::default()
        };
        let created = self.lost.call(request).await?.key_metadata;
        let key_id = created.ok_or(Failure::Incomplete("KeyMetadata"))?.key_id;
        let ciphertext = self.probes.entry(key_id.clone()).or_default();
        let request = EncryptRequest {
            key_id: key_id.clone(),
            plaintext: key_id.clone().into_bytes(),
            ..Default::default()
        };
        *ciphertext = self.lost.call_with(Repeat::Safe, request).await?.ciphertext_blob;
        let request = ReplicateKeyRequest {
            key_id,
            replica_region: self.drill.to.clone(),
            description: Some(kms_proto::DRILL_KEY_DESCRIPTION.to_owned()),
            ..Default::default()
        };
        self.lost.call(request).await.map(drop)
    }

    /// Waits until `region` shows every test key as enabled, with its primary in `primary`.
    async fn wait_for_primaries(&self, region: &Connection, primary: &str) -> Result<(), Failure> {
        for key_id in self.probes.keys() {
            let is_there = async || {
                let key = describe(region, key_id).await?;
                let shown = key.multi_region_configuration.and_then(|set| set.primary_key);
                match (shown.unwrap_or_default().region, key.key_state) {
                    (shown, state) if shown == primary && state == "Enabled" => Ok(()),
                    (shown, state) => Err(Failure::NotYet(format!(
                        "it is {state}, with its primary in {shown}"
                    ))),
                }
            };
            until(
                &format!("the primary of {key_id} to be in {primary}"),
                STEP_TIMEOUT,
                is_there,
            )
            .await?;
        }
        Ok(())
    }

    /// Counts the test keys for which the successor lacks the last change or returns the wrong plaintext.
    async fn changes_lost(&self) -> Result<usize, Failure> {
        let mut lost = 0;
        for (key_id, ciphertext) in &self.probes {
            let request = GetKeyRotationStatusRequest {
                key_id: key_id.clone(),
            };
            let rotation = self.successor.call_with(Repeat::Safe, request).await?;
            let request = DecryptRequest {
                ciphertext_blob: Some(ciphertext.clone()),
                ..Default::default()
            };
            let decrypts =
                self.successor.call_with(Repeat::Safe, request).await?.plaintext == key_id.as_bytes();
            lost += usize::from(!decrypts || rotation.rotation_period_in_days != Some(PERIOD_DAYS));
        }
        Ok(lost)
    }

    /// Schedules the deletion of the test keys, whether or not the drill succeeded. Prints a note for each
    /// failure.
    async fn clean_up(&self) {
        for (name, region) in [(&self.drill.to, &self.successor), (&self.drill.lost, &self.lost)] {
            for key_id in self.probes.keys() {
                let request = ScheduleKeyDeletionRequest {
                    key_id: key_id.clone(),
                    pending_window_in_days: Some(DELETED_AFTER_DAYS),
                };
                if let Err(failure) = region.call(request).await {
                    output::print_stderr(&format!(
                        "note: cannot schedule the deletion of test key {key_id} in {name}: {failure}"
                    ));
                }
            }
        }
    }
}
