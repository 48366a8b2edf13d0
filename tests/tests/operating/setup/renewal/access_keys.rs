//! With approvals, operators keep their keys in their own folders, and key commands use an access key.

use super::*;

const COMMANDS: &str = r#"
export KMSCTL_CONFIG=$PWD/bob/kmsctl.toml AWS_SHARED_CREDENTIALS_FILE=$PWD/prod/aws/credentials
export AWS_PROFILE=$(sed -n 's/^\[\(.*\)\]$/\1/p' prod/aws/credentials | head -1)
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn operator_without_a_caller_certificate_applies_drills_and_uses_keys() -> anyhow::Result<()> {
    let mut site = Site::generate(&[1, 1, 1]).await?;
    site.start_nodes()?;
    site.run(APPLY).await?;
    let key = site.replicate_key().await?;
    // A certificate takes precedence over the variables.
    let describe = format!("kmsctl keys describe {key} -o json | grep -v Protected | tr -d ,");
    let described = site
        .run(&format!("AWS_ACCESS_KEY_ID=x AWS_SECRET_ACCESS_KEY=y {describe}"))
        .await?;
    site.run(BOB_CREATES_A_KEY).await?;
    site.write_topology(YEAR_S, "approvals = true")?;
    site.run(&format!(
        "{SETUP}\n{INSTALL}\ncp -Rp prod/operators/bob .\nrm prod/operators/*/*-key.pem"
    ))
    .await?;
    for region in REGIONS {
        site.restart(&format!("{region}/node-1")).await?;
    }
    let run = async |script: &str| site.run(&format!("{COMMANDS}{script}")).await;
    run(APPLY).await?;
    assert_eq!(run(&describe).await?, described);
    let identities = run("kmsctl whoami").await?;
    assert!(
        identities.contains("operator/bob") && identities.contains("arn:aws:iam::111122223333:user/"),
        "{identities}"
    );
    site.retry(&format!(
        "{COMMANDS}kmsctl status > report; grep 'approvals: on' report && ! grep peer_link_down report"
    ))
    .await?;
    run(&format!(
        r#"kmsctl policy check
        echo '{{"Plaintext": "aGk=", "EncryptionContext": {{"a": "b"}}}}' | kmsctl batch encrypt {key} | kmsctl -c eu-west-1 batch decrypt | grep aGk=
        kmsctl -c eu-west-1 iam CreateUser UserName=app | grep user/app
        kmsctl keys create --tag empty=
        kmsctl promote {key} eu-west-1 --wait=60s
        kmsctl -c us-east-1 disaster drill --lost eu-west-1 --to us-east-1 -y"#
    ))
    .await?;
    for (command, status) in [
        ("kmsctl keys describe alias/none", 3),
        ("kmsctl iam GetUser UserName=none", 3),
        (
            "AWS_ACCESS_KEY_ID=AKIAIOSFODNN7EXAMPLE AWS_SECRET_ACCESS_KEY=y kmsctl keys list",
            4,
        ),
        ("AWS_ACCESS_KEY_ID=AKIAIOSFODNN7EXAMPLE kmsctl keys list", 2),
        (
            &format!(
                "kmsctl --endpoint https://localhost:{} keys list",
                site.port_base(0, 2)
            ),
            6,
        ),
        ("AWS_PROFILE=none kmsctl keys list", 2),
    ] {
        run(&format!("if {command}; then false; else test $? = {status}; fi")).await?;
    }

    Box::pin(remove_alice_around_a_failover(&site)).await?;
    site.scratch.passed();
    Ok(())
}

/// Alice ran `setup apply`, so she created the first access key. Bob revokes her while approvals are on.
async fn remove_alice_around_a_failover(site: &Site) -> anyhow::Result<()> {
    let retry = async |script: &str| site.retry(&format!("{COMMANDS}{script}")).await;
    let list_keys = "kmsctl -c eu-west-1 keys list";
    site.run(&format!("{COMMANDS}kmsctl iam CreateAccessKey UserName=app"))
        .await?;
    retry("kmsctl -c eu-west-1 access-keys list | grep user/app").await?;

    // She approves one of Bob's requests just before.
    let create = "kmsctl access-keys create 111122223333 app --secret-out -";
    site.run(&format!(
        "{COMMANDS}{create} 2> refusal || true
        code=$(sed -n 's/^  kmsctl approve //p' refusal | tr -d \\')
        kmsctl --config machines/operators/alice/kmsctl.toml approve --yes $code | tail -1 > approval
        grep -e --approval approval"
    ))
    .await?;

    // The command lists her key and the one that was created with it.
    let revoke = "kmsctl certificates revoke topology.toml --out prod alice --yes";
    let report: Value = serde_json::from_str(&retry(&format!("{revoke} --keep-access-keys -o json")).await?)?;
    let keys = report["AccessKeys"].as_array().context("no access keys")?;
    assert_eq!(keys.len(), 2, "{report}");
    assert_eq!(keys[0]["CreatedBy"], "arn:aws:iam::000000000000:operator/alice");
    assert_eq!(keys[1]["CreatedWith"], keys[0]["AccessKeyId"]);
    retry(list_keys).await?;
    site.fails(
        &format!("{COMMANDS}{create} $(cat approval)"),
        &["revocation of any certificate"],
    )
    .await?;

    site.stop(FIRST_NODE).await?;
    let deactivate = format!("{revoke} --deactivate-access-keys --timeout 2s");
    site.fails(
        &deactivate,
        &["may be incomplete", "its home region ap-south-1 is unavailable"],
    )
    .await?;

    // The successor knows the creators. The command still fails, because the lost region may have more keys.
    retry("kmsctl -c eu-west-1 disaster promote --lost ap-south-1 --to eu-west-1 --yes").await?;
    retry(&format!(
        "if {deactivate}; then false; fi
        test $(kmsctl -c eu-west-1 access-keys list | grep -c Inactive) = 2"
    ))
    .await?;
    retry(&format!("if {list_keys}; then false; else test $? = 4; fi")).await?;
    retry(&format!(
        "AWS_SHARED_CREDENTIALS_FILE=personal AWS_PROFILE=default {list_keys}"
    ))
    .await?;
    Ok(())
}
