//! The steps that create the first account, its access key and the AWS profiles.
//!
//! A node returns an access key's secret only once, so a crash can leave an unusable key. To recover
//! from that, the key belongs to a user that only this command uses, and a marker file exists from before the
//! key is requested until its secret is on disk. A run that finds the marker deletes that user's other keys.

use std::time::Duration;

use kms_proto::admin::v1::{
    Account, CreateAccessKeyRequest, DeleteAccessKeyRequest, DescribeReplicationRequest,
};
use zeroize::Zeroizing;

use super::aws_files::{AwsFiles, Credentials};
use super::installation::{Installation, ready_if};
use super::report::{Report, Step};
use super::survey::Region;
use crate::actions::access_keys::list_all;
use crate::actions::accounts::{create_account, find_account};
use crate::comparison::{Call, Difference};
use crate::connection::{Connection, Repeat};
use crate::exit_code::ExitCode;
use crate::failure::Failure;

/// The user of the first access key. Like every user that an operator creates, it administers its account.
const USER: &str = "setup-admin";

/// How long to wait for the home region's outbox to empty. In a busy installation it may never be empty.
const OUTBOX_WAIT: Duration = Duration::from_secs(5);

/// Creates whatever is missing of the account, its first access key and the profiles.
pub(super) async fn create(
    installation: &Installation,
    regions: &[Region],
    report: &mut Report,
) -> Result<(), Failure> {
    let account = ensure_account(installation, regions, report).await?;
    let id = &account.account_id;
    let home = if account.status == "Active" {
        regions.iter().find(|region| region.name == account.home_region)
    } else {
        None
    };
    let Some(home) = home else {
        let status = &account.status;
        let home = &account.home_region;
        report.warn(format!(
            "account {id} ({status}, home region {home}) is not active in a region of the topology, so its access \
             key was not checked."
        ));
        return Ok(());
    };

    let admin = &home.live()?.admin;
    let files = AwsFiles::new(installation);
    let Some(credentials) = ensure_access_key(installation, admin, &files, id, report).await? else {
        return Ok(());
    };

    let has_new_profiles = files.add_profiles(&credentials)?;
    if files.pending.exists() {
        // A request from an interrupted run may have been applied only after this run's first cleanup.
        delete_unsaved_keys(installation, admin, Some(&credentials.id)).await?;
        let removed = std::fs::remove_file(&files.pending);
        removed.map_err(Failure::local(format!(
            "cannot remove {}",
            files.pending.display()
        )))?;
    }

    let paths = format!("{} and {}", files.config.display(), files.credentials.display());
    if has_new_profiles {
        report.done(Step::Profiles, &format!("wrote the AWS profiles to {paths}"))?;
    } else {
        report.skipped(
            Step::Profiles,
            &format!("the AWS profiles are already in {paths}"),
        )?;
    }
    wait_for_replication(installation, admin, &credentials.id, report).await
}

/// Compares the first account with the topology.
pub(super) async fn compare(
    installation: &Installation,
    regions: &[Region],
) -> Result<Option<Difference>, Failure> {
    let topology = &installation.topology;
    let id = &topology.account;
    let attempt = async || newest_copy(regions, id).await;
    let Some(account) = installation
        .retry("the regions to list their accounts", attempt)
        .await?
    else {
        return Ok(Some(Difference::call(
            Call::CreateAccount,
            format!("account {id} does not exist."),
        )));
    };

    let home = &account.home_region;

    // After a failover the topology is still right, because the failback returns the account.
    let mut homes = account.former_home_regions.iter().chain([home]);
    if !topology.declares_home_region() || homes.any(|home| home == topology.home_region()) {
        return Ok(None);
    }
    Ok(Some(Difference::manual(format!(
        "account {id} has its home in {home}, and apply does not move it. Set home_region = \"{home}\"."
    ))))
}

/// Searches all regions for an account, because it may not have replicated yet.
async fn newest_copy(regions: &[Region], id: &str) -> Result<Option<Account>, Failure> {
    let mut copies = Vec::new();
    for live in regions.iter().filter_map(|region| region.live.as_ref()) {
        copies.extend(find_account(&live.admin, id).await?);
    }
    Ok(copies.into_iter().max_by_key(|account| account.revision))
}

/// Finds the account or creates it.
async fn ensure_account(
    installation: &Installation,
    regions: &[Region],
    report: &mut Report,
) -> Result<Account, Failure> {
    let topology = &installation.topology;
    let id = &topology.account;
    if let Some(account) = newest_copy(regions, id).await? {
        let message = format!(
            "account {id} already exists, with home region {}",
            account.home_region
        );
        report.skipped(Step::Account, &message)?;
        return Ok(account);
    }

    let home = regions
        .iter()
        .find(|region| region.name == topology.home_region());
    let admin = &home.ok_or(Failure::Incomplete("HomeRegion"))?.live()?.admin;
    let attempt = async || match find_account(admin, id).await? {
        Some(account) => Ok(account),
        None => create_account(admin, id, &topology.cluster).await,
    };
    let account = installation
        .retry(&format!("account {id} to be created"), attempt)
        .await?;
    report.done(
        Step::Account,
        &format!("created account {id} in {}", account.home_region),
    )?;
    Ok(account)
}

/// Returns the saved access key of account `id`, or creates its first one. Returns `None` if the account
/// already had an access key that is not saved here.
async fn ensure_access_key(
    installation: &Installation,
    admin: &Connection,
    files: &AwsFiles<'_>,
    id: &str,
    report: &mut Report,
) -> Result<Option<Credentials>, Failure> {
    let keys = list_all(admin, Some(id)).await?;
    match files.read_credentials()? {
        Some(saved) => {
            report.skipped(
                Step::AccessKey,
                &format!("access key {} is already saved", saved.id),
            )?;
            Ok(Some(saved))
        }
        None if keys.is_empty() || files.pending.exists() => {
            let created = create_access_key(installation, admin, files).await?;
            let message = format!(
                "created access key {} for {}",
                created.id,
                principal(installation)
            );
            report.done(Step::AccessKey, &message)?;
            Ok(Some(created))
        }
        None => {
            let message = format!(
                "account {id} already had its first access key; `kmsctl access-keys create` creates another"
            );
            report.skipped(Step::AccessKey, &message)?;
            Ok(None)
        }
    }
}

async fn create_access_key(
    installation: &Installation,
    admin: &Connection,
    files: &AwsFiles<'_>,
) -> Result<Credentials, Failure> {
    files.mark_pending()?;
    let request = CreateAccessKeyRequest {
        principal: principal(installation),
        ..Default::default()
    };
    let attempt = async || {
        delete_unsaved_keys(installation, admin, None).await?;
        // `Unsafe`, because a repeated request would not return the secret.
        admin.call_with(Repeat::Unsafe, request.clone()).await
    };
    let response = installation
        .retry("the access key to be created", attempt)
        .await?;
    Ok(Credentials {
        secret: Zeroizing::new(response.secret_access_key),
        id: response
            .access_key
            .ok_or(Failure::Incomplete("AccessKey"))?
            .access_key_id,
    })
}

/// Deletes the access keys of [`USER`], except for `saved`.
async fn delete_unsaved_keys(
    installation: &Installation,
    admin: &Connection,
    saved: Option<&str>,
) -> Result<(), Failure> {
    for key in list_all(admin, Some(&installation.topology.account)).await? {
        let is_unsaved =
            key.principal == principal(installation) && Some(key.access_key_id.as_str()) != saved;
        if is_unsaved && key.status != "Deleted" {
            let request = DeleteAccessKeyRequest {
                access_key_id: key.access_key_id,
            };
            admin.call(request).await?;
        }
    }
    Ok(())
}

/// Waits until the saved access key works in every region, and warns if it does not work at all.
async fn wait_for_replication(
    installation: &Installation,
    admin: &Connection,
    id: &str,
    report: &mut Report,
) -> Result<(), Failure> {
    let attempt = async || {
        let keys = list_all(admin, Some(&installation.topology.account)).await?;
        let Some(key) = keys
            .iter()
            .find(|key| key.access_key_id == id && key.status == "Active")
        else {
            return Ok(false);
        };
        for peer in &key.unacknowledged_by {
            ready_if(!installation.topology.regions.contains_key(&peer.region), || {
                format!(
                    "{}: {}",
                    peer.region,
                    peer.refusal.as_deref().unwrap_or("no acknowledgement yet")
                )
            })?;
        }
        Ok(true)
    };
    let is_active = installation
        .retry(&format!("access key {id} to reach every region"), attempt)
        .await?;
    if !is_active {
        report.warn(format!(
            "the saved access key {id} is not active in this installation. Create another with `kmsctl access-keys create`."
        ));
    }

    if !report.has_changes() {
        return Ok(());
    }

    // The key's user is replicated separately, and only the outbox shows its progress.
    let attempt = async || {
        let request = DescribeReplicationRequest {
            limit: Some(1),
            ..Default::default()
        };
        let peers = admin.call(request).await?.peers;
        ready_if(peers.iter().all(|peer| peer.outbox_depth == 0), String::new)
    };
    match tokio::time::timeout(OUTBOX_WAIT, installation.retry("replication", attempt)).await {
        Ok(Err(failure)) if failure.exit_code() != ExitCode::Unavailable => Err(failure),
        _ => Ok(()),
    }
}

fn principal(installation: &Installation) -> String {
    format!("arn:aws:iam::{}:user/{USER}", installation.topology.account)
}
