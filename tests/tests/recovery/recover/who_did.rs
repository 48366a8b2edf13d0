//! Searches and the report on a leak stay complete while a site is down, after a failback and after a restore.

use super::scene::{AP, EU, Scene, US};
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, Credentials};
use kms_harness::calls::SETTLED;
use kms_harness::cluster::ACCOUNT;
use kms_harness::leaks::{assume_role, create_access_key, create_role, create_user, row_of};
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::fs;

const SETTINGS: &str = "stand_in.regions = ['us-east-1', 'eu-west-1']
    regions.ap-southeast-1.witness = true
    auditors = ['audrey']
    settings.audit.archive_every_s = 1";

/// The encryptions under `alias/app` by the owner's site, and those by the stand-in.
const AT_HOME: usize = 5;
const AT_STAND_IN: usize = 3;

/// Returns a client of the first node of `site`, which signs for us-east-1.
fn client(scene: &Scene, site: &str) -> anyhow::Result<AwsClient> {
    let config = fs::read_to_string(scene.node(site, 1).config())?;
    let listen = config
        .split_once("[http]")
        .and_then(|(_, rest)| rest.split_once("listen = \"127.0.0.1:"));
    let port = listen
        .and_then(|(_, rest)| rest.split('"').next())
        .context("no HTTP listener")?;
    AwsClient::at_port(port.parse()?, US).with_tls_for(
        "127.0.0.1",
        &scene.folder().join("prod/operators/alice/client-ca.pem"),
    )
}

/// Runs `kmsctl` as the auditor.
async fn audit(scene: &Scene, line: &str) -> anyhow::Result<Value> {
    let line = format!("kmsctl --config prod/auditors/audrey/kmsctl.toml -o json {line} 2> notes");
    Ok(serde_json::from_str(&scene.run(&line).await?)?)
}

/// Calls KMS until the response has `member`, and returns that.
async fn call(
    client: &AwsClient,
    caller: &Credentials,
    operation: &str,
    body: Value,
    member: &str,
) -> anyhow::Result<Value> {
    until(operation, SETTLED, || async {
        let response = client.kms(caller, operation, &body).await?;
        response
            .get(member)
            .cloned()
            .with_context(|| response.to_string())
    })
    .await
}

/// Checks the number of encryptions that a search finds at each site. Returns its gaps.
async fn check_search(scene: &Scene, options: &str, expected: [usize; 2]) -> anyhow::Result<Value> {
    until(options, SETTLED, || async {
        let found = audit(
            scene,
            &format!("audit search --event Encrypt --user deploy {options}"),
        )
        .await?;
        let events = found["Events"].as_array().context("no events")?;
        let succeeded = |site| {
            events
                .iter()
                .filter(|event| event["Site"] == site && event["Outcome"] == "ok")
                .count()
        };
        ensure!([US, EU].map(succeeded) == expected, "{found}");
        Ok(found["Gaps"].clone())
    })
    .await
}

/// Pages through the encryptions under a key. Checks their sites, newest first, and returns the placeholders.
async fn check_lookup(scene: &Scene, caller: &Credentials, key: &str) -> anyhow::Result<Vec<String>> {
    let client = client(scene, US)?;
    until("LookupEvents to have every call once", SETTLED, || async {
        let attribute = json!({"AttributeKey": "ResourceName", "AttributeValue": key});
        let mut lookup = json!({"LookupAttributes": [attribute], "MaxResults": 2});
        let (mut sites, mut gaps) = (Vec::new(), Vec::new());
        loop {
            let page = client.lookup_events(caller, &lookup).await?;
            for event in page["Events"].as_array().with_context(|| page.to_string())? {
                let record: Value =
                    serde_json::from_str(event["CloudTrailEvent"].as_str().context("no record")?)?;
                if record["eventName"] == "NodeNotSearched" {
                    gaps.push(record["errorMessage"].to_string());
                } else if record["eventName"] == "Encrypt" && record["errorCode"].is_null() {
                    sites.push(record["awsRegion"].clone());
                }
            }
            let Some(token) = page.get("NextToken") else { break };
            lookup["NextToken"] = token.clone();
        }
        ensure!(
            sites == [[EU; AT_STAND_IN].as_slice(), &[US; AT_HOME]].concat(),
            "{sites:?} {gaps:?}"
        );
        Ok(gaps)
    })
    .await
}

/// Checks the status of each descendant in the auditor's report. Returns its gaps.
async fn check_leak(scene: &Scene, leaked: &str, statuses: &[(&str, &str)]) -> anyhow::Result<Value> {
    until("the report on the leak", SETTLED, || async {
        let report = audit(scene, &format!("access-keys revoke {leaked} --dry-run")).await?;
        for (id, status) in statuses {
            ensure!(
                row_of(&report, id)?["Status"] == *status,
                "{id} is not {status}: {report}"
            );
        }
        Ok(report["Gaps"].clone())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn searches_and_leaks_cover_a_stand_in_and_a_lost_site() -> anyhow::Result<()> {
    let scene = Scene::start(&[(US, 2), (EU, 1), (AP, 1)], SETTINGS).await?;
    let (home, stand_in) = (client(&scene, US)?, client(&scene, EU)?);
    let created = scene
        .run(&format!(
            "kmsctl -o json access-keys create {ACCOUNT} owner --new-administrator --secret-out -"
        ))
        .await?;
    let created: Value = serde_json::from_str(&created)?;
    let text = |value: &Value| value.as_str().map(str::to_owned).context("no text");
    let owner = Credentials::from_keys(
        text(&created["AccessKey"]["AccessKeyId"])?,
        text(&created["SecretAccessKey"])?,
        None,
    );

    let key = text(&call(&home, &owner, "CreateKey", json!({}), "KeyMetadata").await?["Arn"])?;
    scene
        .run(&format!("kmsctl aliases create alias/app {key}"))
        .await?;
    create_role(&home, &owner).await?;
    let leaked = create_user(&home, &owner, "app", "sts:AssumeRole").await?;
    let session = assume_role(&home, &leaked, ACCOUNT).await?;
    let second = create_access_key(&home, &session, "app").await?;
    let grant = json!({"KeyId": key, "GranteePrincipal": format!("arn:aws:iam::{ACCOUNT}:user/app"), "Operations": ["Decrypt"]});
    let grant = text(&call(&home, &session, "CreateGrant", grant, "GrantId").await?)?;
    let (leaked, second) = (leaked.access_key_id(), second.access_key_id());

    let encrypt = async |client: &AwsClient, times: usize| {
        for _ in 0..times {
            let request = json!({"KeyId": "alias/app", "Plaintext": "eA=="});
            call(client, &session, "Encrypt", request, "CiphertextBlob").await?;
        }
        anyhow::Ok(())
    };
    encrypt(&home, AT_HOME).await?;
    check_search(&scene, "--archive", [AT_HOME, 0]).await?;
    scene
        .retry(r#"kmsctl -o json keys describe alias/app | grep '"protected"'"#)
        .await?;

    // Both trails record a call that the partner forwards, but a search shows it once.
    let described = stand_in
        .kms(&owner, "GetKeyRotationStatus", &json!({"KeyId": key}))
        .await?;
    let found = audit(&scene, "audit search --all-regions --event GetKeyRotationStatus").await?;
    assert_eq!(
        found["Events"].as_array().map(Vec::len),
        Some(1),
        "{described} {found}"
    );

    // The site is down. Its records come from its archive.
    scene.kill(US, &[1, 2])?;
    encrypt(&stand_in, AT_STAND_IN).await?;
    let everything = [AT_HOME, AT_STAND_IN];
    for options in [
        "",
        "--on alias/app",
        "-c eu-west-1 --on alias/app",
        "-c eu-west-1 --for-region us-east-1",
    ] {
        let gaps = check_search(&scene, options, everything).await?;
        assert_eq!(
            gaps,
            json!(["the nodes of us-east-1 were not searched: no node responds"]),
            "{options}"
        );
    }
    check_leak(&scene, leaked, &[(second, "Active"), (&grant, "Active")]).await?;
    let revoke = format!("access-keys revoke {leaked} --reason INC-1 --yes");
    scene.expect(&revoke, 5, "the result is incomplete").await?;
    let refused = stand_in
        .kms(&session, "Encrypt", &json!({"KeyId": key, "Plaintext": "eA=="}))
        .await?;
    assert!(refused["CiphertextBlob"].is_null(), "{refused}");

    let revoked = [
        (second, "Blocked"),
        (grant.as_str(), "Ended"),
        (session.access_key_id(), "Blocked"),
    ];
    let check_all = async || {
        for options in [
            format!("--on {key}"),
            "-c eu-west-1 --on alias/app".to_owned(),
            format!("--access-key {leaked}"),
        ] {
            assert_eq!(
                check_search(&scene, &options, everything).await?,
                json!([]),
                "{options}"
            );
        }
        assert_eq!(check_lookup(&scene, &owner, &key).await?, [""; 0]);
        assert_eq!(check_leak(&scene, leaked, &revoked).await?, json!([]));
        anyhow::Ok(())
    };

    scene.plans("fail_over").await?;
    scene.expect("recover --yes", 0, "done     Fail over").await?;
    scene.start_nodes()?;
    scene.plans("fail_back").await?;
    scene.recover("").await?;
    Box::pin(check_all()).await?;
    scene.expect(&revoke, 0, "Blocked").await?;

    // After a restore, only the archive has the site's own records.
    scene.backups_catch_up().await?;
    scene.lose_disks(US, &[1, 2]).await?;
    scene.plans("restore").await?;
    scene.recover(super::GONE).await?;
    Box::pin(check_all()).await?;
    check_search(&scene, "--local", [0, 0]).await?;

    scene.kill(EU, &[1])?;
    let gaps = check_lookup(&scene, &owner, &key).await?;
    assert!(
        gaps.len() == 1 && gaps[0].contains("the nodes of eu-west-1"),
        "{gaps:?}"
    );
    scene.passed();
    Ok(())
}
