//! Callers connect at once through HAProxy. None is reset below a node's limit, and beyond it the node stays in use.

use super::site::{ENDPOINT_PORT, Layout, Site};
use super::{GUARANTEE, WITHIN, isolated_with_tools};
use anyhow::{Context, ensure};
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::connection_storm::Storm;
use kms_harness::http_callers::{Call, Target};
use kms_harness::summary::figure;
use std::fs;
use std::time::Duration;

const LIMIT: usize = 500;

/// The pause between a caller's calls. Its connection stays open, as in an SDK's pool.
const PAUSE: Duration = Duration::from_secs(2);

/// Returns a setting of the administrator's profile in a file that `kmsctl setup apply` has written.
fn setting(site: &Site, file: &str, name: &str) -> anyhow::Result<String> {
    let text = fs::read_to_string(site.folder().join("prod/aws").join(file))?;
    let (_, profile) = text
        .split_once("prod-us-east-1]")
        .context("the profile is missing")?;
    let prefix = format!("{name} = ");
    let value = profile.lines().find_map(|line| line.strip_prefix(&prefix));
    Ok(value
        .with_context(|| format!("the profile has no {name}"))?
        .to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn storm_resets_no_caller_and_fails_no_health_check() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::TWO_SITES).await?;
        let config = site.node("us-east-1", 1).config();
        let limits = format!("\n[limits]\nconnections_max = {LIMIT}\n");
        fs::write(&config, fs::read_to_string(&config)? + limits.as_str())?;
        site.restart(1).await?;
        site.heal().await?;

        // A new process has an empty log, and knows of no recent failure.
        site.start_haproxy("prod")?;
        site.await_reload().await?;

        let ca = site.folder().join(setting(&site, "config", "ca_bundle")?);
        let target = Target::new(ENDPOINT_PORT, &ca, b"http/1.1")?;
        let credentials = AwsCredentials {
            access_key_id: setting(&site, "credentials", "aws_access_key_id")?,
            secret_access_key: setting(&site, "credentials", "aws_secret_access_key")?,
        };
        let body = format!(r#"{{"KeyId":"{}","NumberOfBytes":32}}"#, site.key_arn());
        let call = Call::new(&target, "us-east-1", &credentials, "GenerateDataKey", body);
        let stand_in_requests = site.stand_in_requests().await?;

        let first = Storm::start(&target, &call, LIMIT * 9 / 10, PAUSE)?;
        let counts = first.all_answered().await?;
        ensure!(counts.resets == 0, "below the limit: {counts:?}");

        // These callers take turns in the remaining slots, with one call each.
        let further = Storm::start(&target, &call, LIMIT * 11 / 10, WITHIN)?;
        let beyond = further.all_answered().await?;
        let counts = first.counts();
        ensure!(counts.resets == 0, "the established callers: {counts:?}");

        let log = fs::read_to_string(site.haproxy_log())?;
        let is_failure = |line: &&str| line.contains("nodes-of-us-east-1/") && line.contains(" is DOWN");
        let failures: Vec<&str> = log.lines().filter(is_failure).collect();
        ensure!(failures.is_empty(), "health checks failed: {failures:#?}");
        ensure!(
            site.stand_in_requests().await? == stand_in_requests,
            "callers went to the stand-in"
        );

        let outcome = format!(
            "twice a node's limit of callers were answered, after {} resets",
            beyond.resets
        );
        figure(GUARANTEE, &outcome);
        site.passed();
        Ok(())
    })
    .await
}
