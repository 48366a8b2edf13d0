//! A revocation holds wherever the balancer sends the callers.

use super::caller::{ADMIN, Caller, RETRYABLE, encrypt, on_key};
use super::isolated_with_tools;
use super::site::{Layout, Site};
use anyhow::{Context, ensure};
use kms_harness::test_cluster::rounds;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

const STAND_IN: &str = "prod-eu-west-1";
const DENIED: &str = "AccessDeniedException";
const DISABLED: &str = "DisabledException";
const UNKNOWN: &str = "UnrecognizedClientException";
const FAIL_OVER: &str =
    "kmsctl -c eu-west-1 disaster promote --lost us-east-1 --to eu-west-1 --reason test --yes";

fn delete(access_key: &Value) -> Value {
    json!([ADMIN, "iam.delete_access_key", {"UserName": access_key["UserName"], "AccessKeyId": access_key["AccessKeyId"]}])
}

/// The call that replaces a key's policy with one that denies a user.
fn deny(user: &str, key: &str) -> Value {
    let user = format!("arn:aws:iam::111122223333:user/{user}");
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": {"AWS": "111122223333"}, "Action": "kms:*", "Resource": "*"},
        {"Effect": "Deny", "Principal": {"AWS": user}, "Action": "kms:*", "Resource": key},
    ]});
    json!([ADMIN, "kms.put_key_policy", {"KeyId": key, "Policy": policy.to_string()}])
}

fn id_of(arn: &str) -> &str {
    arn.rsplit('/').next().unwrap_or(arn)
}

/// Blocks an access key in all regions while us-east-1, the default context, is down.
async fn block_in_outage(site: &Site, access_key: &Value) -> anyhow::Result<()> {
    let command = format!(
        "kmsctl blocks add {} --reason test 2>&1",
        access_key["AccessKeyId"]
    );
    let printed = site.run(&command).await?;
    ensure!(
        printed.contains("is blocked in") && printed.contains("us-east-1 has not confirmed"),
        "{printed}"
    );
    Ok(())
}

async fn break_glass(site: &Site, region: &str, lost: &str) -> anyhow::Result<()> {
    let command =
        format!("kmsctl -c {region} disaster promote --lost {lost} --reason test --yes --break-glass");
    let printed = site.retry(&command).await?;
    let code = printed
        .rsplit("--break-glass ")
        .next()
        .and_then(|rest| rest.split_whitespace().next());
    let code = code.with_context(|| printed.clone())?;
    site.run(&format!(
        "KMSCTL_CONFIG=prod/operators/bob/kmsctl.toml {command} {code}"
    ))
    .await
    .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn blocks_and_disables_hold_in_an_outage_and_after_it() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::TWO_SITES).await?;
        let mut caller = Caller::start(&site)?;
        let (key, single) = (site.key_arn().to_owned(), site.create_key("").await?);
        let (shared, direct) = (site.create_linked_key().await?, site.create_linked_key().await?);
        let unlinked = site.create_key("--replica eu-west-1").await?;
        let (early, late) = (
            caller.create_user("early").await?,
            caller.create_user("late").await?,
        );
        let (early_id, late_id) = (&early["AccessKeyId"], &late["AccessKeyId"]);
        let (as_early, as_late) = (encrypt(early.clone(), &key), encrypt(late.clone(), &key));
        let (with_shared, with_direct) = (encrypt(ADMIN, &shared), encrypt(ADMIN, &direct));
        site.run(&format!(
            "kmsctl blocks add {early_id} --this-region --reason test"
        ))
        .await?;

        site.signal(&[1], Signal::SIGKILL)?;
        caller.succeeds(&as_late).await?;
        caller
            .fails(&[
                (&as_early, RETRYABLE),
                (&json!([early, "iam.list_users", {}]), "InvalidClientTokenId"),
                (&delete(&late), "kmsctl blocks add"),
                (&on_key("disable_key", &unlinked), "kmsctl blocks add"),
                (&on_key("schedule_key_deletion", &key), "call DisableKey"),
                (&on_key("enable_key", &key), RETRYABLE),
            ])
            .await?;
        // The block does not apply to the stand-in's own callers.
        let mut own_caller = early.clone();
        own_caller["Profile"] = STAND_IN.into();
        caller.succeeds(&encrypt(own_caller, id_of(&key))).await?;
        site.run(&format!(
            "kmsctl -c eu-west-1 blocks list | grep us-east-1.*{early_id}"
        ))
        .await?;
        site.run(&format!(
            "kmsctl -c eu-west-1 blocks remove {early_id} --lift-partners"
        ))
        .await?;
        caller.succeeds(&as_early).await?;

        caller.succeeds(&on_key("disable_key", &shared)).await?;
        site.run(&format!("kmsctl -c eu-west-1 keys disable {}", id_of(&direct)))
            .await?;
        block_in_outage(&site, &late).await?;
        caller
            .run("probe", &[&as_late, &with_shared, &with_direct])
            .await?;
        site.heal().await?;
        caller.succeeds(&encrypt(ADMIN, &single)).await?;
        caller.never_succeeded().await?;
        caller
            .fails(&[
                (&as_early, UNKNOWN),
                (&as_late, UNKNOWN),
                (&with_shared, DISABLED),
                (&with_direct, DISABLED),
            ])
            .await?;

        // The region's own operators and callers can undo both, and EnableKey reaches the stand-in's copy.
        site.run(&format!("kmsctl blocks remove {late_id}")).await?;
        caller.succeeds(&on_key("enable_key", &shared)).await?;
        caller
            .succeeds(&json!([STAND_IN, "kms.enable_key", {"KeyId": id_of(&direct)}]))
            .await?;
        caller.succeeds_soon(&encrypt(STAND_IN, id_of(&shared))).await?;

        // The region also starts while its partner is down.
        site.node("eu-west-1", 1).signal(Signal::SIGKILL)?;
        site.restart(1).await?;
        for call in [&as_late, &with_shared, &with_direct] {
            caller.succeeds(call).await?;
        }
        site.reports("revocations_unchecked").await?;
        site.heal().await?;
        site.retry("kmsctl status > status && ! grep revocations_unchecked status")
            .await?;
        site.passed();
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn outdated_site_gets_no_callers_after_break_glass() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::TWO_SITES).await?;
        let mut caller = Caller::start(&site)?;
        let (key, single) = (site.key_arn().to_owned(), site.create_key("").await?);
        let leaver = caller.create_user("leaver").await?;
        let as_leaver = encrypt(leaver.clone(), &key);
        site.signal(&[1], Signal::SIGKILL)?;
        break_glass(&site, "eu-west-1", "us-east-1").await?;
        caller.succeeds_soon(&delete(&leaver)).await?;
        let as_newcomer = encrypt(caller.create_user("newcomer").await?, &key);

        caller.run("probe", &[&as_leaver]).await?;
        site.restart(1).await?;
        site.reports("split_brain").await?;
        ensure!(!site.serves_keys(1).await, "the outdated site is ready");
        caller.succeeds(&as_newcomer).await?;
        caller.fails(&[(&as_leaver, UNKNOWN)]).await?;

        // The site remembers the resolution when its partner is gone.
        site.node("eu-west-1", 1).signal(Signal::SIGKILL)?;
        site.restart(1).await?;
        site.reports("disaster promote --lost eu-west-1 --break-glass")
            .await?;
        ensure!(
            !site.serves_keys(1).await,
            "a restart made the outdated site ready"
        );

        site.start_nodes()?;
        site.retry("kmsctl disaster settle --keep eu-west-1 --yes")
            .await?;
        site.heal().await?;
        caller.succeeds(&encrypt(ADMIN, &single)).await?;
        caller.succeeds(&as_newcomer).await?;
        caller.never_succeeded().await?;
        site.passed();
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn site_is_ready_again_after_breaking_the_glass_too() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::TWO_SITES).await?;
        let mut caller = Caller::start(&site)?;
        let single = encrypt(ADMIN, &site.create_key("").await?);
        site.signal(&[1], Signal::SIGKILL)?;
        break_glass(&site, "eu-west-1", "us-east-1").await?;
        site.restart(1).await?;
        ensure!(!site.serves_keys(1).await, "the outdated site is ready");
        site.node("eu-west-1", 1).signal(Signal::SIGKILL)?;
        break_glass(&site, "us-east-1", "eu-west-1").await?;
        caller.succeeds_soon(&single).await?;

        // Both sides stay ready.
        site.heal().await?;
        site.reports("Both sides have failed over").await?;
        caller.succeeds(&single).await?;
        site.passed();
        Ok(())
    })
    .await
}

/// The balancer reaches us-east-1 all the time, but its peers do not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_moves_callers_and_the_management_of_linked_keys() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::THREE_SITES).await?;
        let mut caller = Caller::start(&site)?;
        let (key, single) = (site.key_arn().to_owned(), site.create_key("").await?);
        let (before, after) = (site.create_linked_key().await?, site.create_linked_key().await?);
        let (leaver, denied) = (
            caller.create_user("leaver").await?,
            caller.create_user("denied").await?,
        );
        site.cut_links().await?;
        site.run(&format!("kmsctl -c eu-west-1 keys disable {}", id_of(&before)))
            .await?;
        caller.succeeds(&encrypt(ADMIN, &single)).await?;
        site.retry(FAIL_OVER).await?;
        site.await_balancer("nodes-of-us-east-1/", "DOWN").await?;
        ensure!(site.serves_keys(1).await, "the region has learned of its loss");

        caller.succeeds_soon(&delete(&leaver)).await?;
        caller.succeeds(&on_key("disable_key", &after)).await?;
        caller.succeeds(&deny("denied", &key)).await?;
        ensure!(
            caller
                .succeeds(&on_key("get_key_policy", &key))
                .await?
                .to_string()
                .contains(&key)
        );
        let aliases = caller.succeeds(&on_key("list_aliases", &key)).await?;
        ensure!(
            aliases["Aliases"][0]["AliasArn"] == "arn:aws:kms:us-east-1:111122223333:alias/orders",
            "{aliases}"
        );

        let revoked = [
            encrypt(leaver, &key),
            encrypt(denied, &key),
            encrypt(ADMIN, &before),
            encrypt(ADMIN, &after),
        ];
        caller.run("probe", &revoked.each_ref()).await?;
        // A new HAProxy process assumes at first that every node is ready. A reload would leave the probes' connections
        // with the old process during that time.
        site.haproxy.kill().await?;
        site.start_haproxy("prod")?;
        site.await_balancer("nodes-of-us-east-1/", "DOWN").await?;
        caller
            .fails(&[
                (&json!([ADMIN, "kms.list_aliases", {}]), RETRYABLE),
                (&json!([ADMIN, "kms.list_keys", {}]), RETRYABLE),
                (&on_key("list_aliases", &single), RETRYABLE),
                (
                    &json!([ADMIN, "kms.delete_alias", {"AliasName": "alias/absent"}]),
                    RETRYABLE,
                ),
            ])
            .await?;
        site.heal().await?;
        caller.succeeds(&encrypt(ADMIN, &single)).await?;
        caller.never_succeeded().await?;
        let expected: Vec<_> = revoked
            .iter()
            .zip([UNKNOWN, DENIED, DISABLED, DISABLED])
            .collect();
        caller.fails(&expected).await?;

        // The returned region has only replicas, and passes changes on to their primary.
        let alias = json!({"AliasName": "alias/new", "TargetKeyId": after});
        caller
            .succeeds(&json!([ADMIN, "kms.create_alias", alias]))
            .await?;
        caller.succeeds(&on_key("enable_key", &after)).await?;
        caller.succeeds_soon(&encrypt(ADMIN, "alias/new")).await?;
        site.passed();
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn revocations_hold_after_a_partition_a_freeze_and_a_restore() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::THREE_NODES).await?;
        let mut caller = Caller::start(&site)?;
        let key = site.key_arn().to_owned();
        for fault in ["partition", "freeze", "restore"].into_iter().skip(rounds(2, 0)) {
            let (user, disabled) = (caller.create_user(fault).await?, site.create_linked_key().await?);
            let revoked = [encrypt(user.clone(), &key), encrypt(ADMIN, &disabled)];
            site.run(&format!("kmsctl backup create --out {fault}.backup"))
                .await?;
            match fault {
                "partition" => site.cut_off().await?,
                "freeze" => site.signal(&[1, 2, 3], Signal::SIGSTOP)?,
                _ => site.signal(&[1, 2, 3], Signal::SIGKILL)?,
            }
            caller.succeeds(&on_key("disable_key", &disabled)).await?;
            block_in_outage(&site, &user).await?;
            caller.run("probe", &revoked.each_ref()).await?;
            if fault == "restore" {
                site.restore("restore.backup").await?;
                site.readmit().await?;
            }
            site.heal().await?;
            caller
                .fails(&[(&revoked[0], UNKNOWN), (&revoked[1], DISABLED)])
                .await
                .context(fault)?;
            caller.never_succeeded().await.context(fault)?;
        }
        site.passed();
        Ok(())
    })
    .await
}
