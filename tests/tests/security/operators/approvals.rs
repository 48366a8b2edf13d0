//! Two operators enable approvals and work with them through `kmsctl`.

use super::{US, find_record};
use anyhow::Context;
use kms_harness::calls::{SETTLED, any_kms, create_key, kmsctl_json};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::faults::move_clock;
use kms_harness::names::NodeName;
use kms_harness::operators::{Person, require_approvals};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use serde_json::Value;

const EU: &str = "eu-west-1";

/// Runs a command that needs approval, and returns the request codes that it prints.
fn request(requester: &Person<'_>, line: &str) -> anyhow::Result<String> {
    let error = requester.fail(line, 4, "needs the approval of a second operator")?;
    let codes = error
        .lines()
        .find_map(|line| line.strip_prefix("  kmsctl approve "));
    Ok(codes
        .with_context(|| format!("no request code in {error}"))?
        .replace('\'', ""))
}

/// Returns the options that `kmsctl approve` prints.
fn approve(approver: &Person<'_>, codes: &str) -> anyhow::Result<String> {
    let output = approver.run(&format!("approve --yes {codes}"))?;
    Ok(output.lines().last().context("no output")?.trim().to_owned())
}

async fn opt_in(cluster: &Cluster, region: &str) -> anyhow::Result<()> {
    let node = NodeName::new(region, 1);
    require_approvals(cluster, &node)?;
    cluster.kill(&node)?;
    cluster.start(&node)?;
    cluster.region_ready(region).await?;
    Ok(())
}

/// Returns the regions for which `kmsctl status` reports nodes without approvals.
fn exempt_regions(person: &Person<'_>) -> anyhow::Result<Vec<Value>> {
    let report: Value = serde_json::from_slice(&person.kmsctl("status --output json")?.stdout)?;
    let problems = report["Problems"].as_array().context("no list of problems")?;
    Ok(problems
        .iter()
        .filter(|problem| problem["Code"] == "approvals_differ")
        .map(|problem| problem["Region"].clone())
        .collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_to_an_identity_reaches_its_home_with_one_approval() -> anyhow::Result<()> {
    let cluster = TestCluster::start("home-region", &[US, EU], 1).await?;
    let alice = Person::new(&cluster, "operator", "alice")?;
    let bob = Person::new(&cluster, "operator", "bob")?;
    let id = cluster.create_administrator(ACCOUNT).await?.access_key_id;
    let status_at_home = || -> anyhow::Result<Value> {
        let mut listed = kmsctl_json(&cluster, US, &["access-keys", "list"])?;
        Ok(listed["AccessKeys"][0]["Status"].take())
    };

    let disable = format!("-c {EU} access-keys disable {id}");
    alice.run(&disable)?;
    assert_eq!(status_at_home()?, "Inactive");

    // The home does not know which keys the account has in the selected region, so that region checks first.
    create_key(&mut any_kms(&cluster, EU)?, false).await?;
    let deletion = alice.kmsctl(&format!("-c {EU} accounts delete {ACCOUNT} --yes"))?;
    let refusal = String::from_utf8(deletion.stderr)?;
    assert!(
        !deletion.status.success() && refusal.contains("keys: 1"),
        "{refusal}"
    );

    // Only the home asks for an approval, because another region's would be worthless there.
    opt_in(&cluster, US).await?;
    opt_in(&cluster, EU).await?;
    let enable = format!("-c {EU} access-keys enable {id}");
    let code = request(&alice, &enable)?;
    assert!(code.starts_with(US), "{code}");
    alice.run(&format!("{enable} {}", approve(&bob, &code)?))?;
    assert_eq!(status_at_home()?, "Active");

    cluster.kill(&NodeName::new(US, 1))?;
    let refusal = String::from_utf8(alice.kmsctl(&format!("{disable} --timeout 2s"))?.stderr)?;
    assert!(refusal.contains("kmsctl blocks add"), "{refusal}");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approval_binds_two_people_subject_region_and_time() -> anyhow::Result<()> {
    let cluster = TestCluster::start("approvals", &[US, EU], 1).await?;
    let alice = Person::new(&cluster, "operator", "alice")?;
    let bob = Person::new(&cluster, "operator", "bob")?;
    let auditor = Person::new(&cluster, "auditor", "audrey")?;
    let create = |region: &str, user: &str, options: &str| {
        format!(
            "-c {region} access-keys create {ACCOUNT} {user} --new-administrator --secret-out - {options}"
        )
    };

    // Until the installation opts in, one operator is enough.
    alice.run(&format!("-c {US} accounts create {ACCOUNT} --name Payroll"))?;
    alice.run(&create(US, "early", ""))?;
    assert!(exempt_regions(&auditor)?.is_empty());
    opt_in(&cluster, US).await?;
    assert_eq!(exempt_regions(&auditor)?, [EU]);
    opt_in(&cluster, EU).await?;
    assert!(exempt_regions(&auditor)?.is_empty());

    let code = request(&alice, &create(US, "app", ""))?;
    let line = format!("approve --yes {code}");
    alice.fail(&line, 4, "another operator must approve")?;
    Person::new(&cluster, "operator", "ALICE")?.fail(&line, 4, "another operator must approve")?;
    auditor.fail(&line, 4, "needs the role operator")?;
    bob.fail(&format!("-c {EU} {line}"), 7, "is for region us-east-1")?;
    bob.fail(&format!("{line}AAAA"), 7, "incomplete or altered")?;
    bob.fail(&format!("approve {code}"), 2, &format!("{ACCOUNT}:user/app"))?;
    let request_token = code.split('.').nth(1).context("no token in the request code")?;
    alice.fail(
        &create(US, "app", &format!("--approval {request_token}")),
        4,
        "another request",
    )?;

    let approval = approve(&bob, &code)?;
    alice.fail(&create(US, "other", &approval), 4, "another request or region")?;
    bob.fail(&create(US, "app", &approval), 4, "issued to another operator")?;
    assert!(!alice.run(&create(US, "app", &approval))?.trim().is_empty());
    let listed = kmsctl_json(&cluster, US, &["access-keys", "list"])?;
    assert_eq!(listed["AccessKeys"].as_array().map(Vec::len), Some(2), "{listed}");

    let names = [
        ("/userIdentity/userName", "alice"),
        ("/requestParameters/approvedBy", "bob"),
    ];
    find_record(&cluster, "CreateAccessKey", &names).await?;
    let names = [
        ("/userIdentity/userName", "bob"),
        ("/responseElements/requester", "alice"),
    ];
    let record = find_record(&cluster, "Approve", &names).await?.to_string();
    assert!(
        !record.contains(approval.trim_start_matches("--approval ")),
        "{record}"
    );

    // Any region could make this change, but the approval is valid in only one.
    let unpair = |region: &str| format!("-c {region} region unpair ap-south-1 --yes");
    let in_us = approve(&bob, &request(&alice, &unpair(US))?)?;
    alice.fail(&format!("{} {in_us}", unpair(EU)), 4, "another request or region")?;

    mutual_pairing_waits_for_both_approvals(&cluster, &alice, &bob)?;

    // A block needs no approval, but its removal needs one in every region.
    alice.run(&format!(
        "-c {US} blocks add {ACCOUNT} --all-regions --reason test"
    ))?;
    let is_blocked = |region| {
        anyhow::Ok(
            auditor
                .run(&format!("-c {region} blocks list"))?
                .contains(ACCOUNT),
        )
    };
    let unblock = format!("-c {US} blocks remove {ACCOUNT} --all-regions");
    let codes = request(&alice, &unblock)?;
    assert!(is_blocked(US)? && is_blocked(EU)?);
    alice.run(&format!("{unblock} {}", approve(&bob, &codes)?))?;
    assert!(!is_blocked(US)? && !is_blocked(EU)?);

    move_clock(&cluster, &NodeName::new(US, 1), 16 * 60_000)?;
    until("the approval to expire", SETTLED, || async {
        alice.fail(&create(US, "app", &approval), 4, "has expired")
    })
    .await?;
    cluster.passed();
    Ok(())
}

fn mutual_pairing_waits_for_both_approvals(
    cluster: &Cluster,
    alice: &Person<'_>,
    bob: &Person<'_>,
) -> anyhow::Result<()> {
    let is_changed = |region: &str| -> anyhow::Result<bool> {
        Ok(kmsctl_json(cluster, region, &["region", "peers"])?["Pairs"][0]["PinnedOnly"] == true)
    };
    let pair = format!("-c {US} region pair --with {EU} --mutual --pinned-only --yes");
    let codes = request(alice, &pair)?;
    let (first, second) = codes.split_once(' ').context("only one request code")?;
    assert_eq!(
        request(alice, &format!("{pair} {}", approve(bob, first)?))?,
        second
    );
    assert!(!is_changed(US)?);
    alice.run(&format!("{pair} {}", approve(bob, &codes)?))?;
    assert!(is_changed(US)? && is_changed(EU)?);
    Ok(())
}
