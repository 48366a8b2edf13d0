//! With approvals, operators keep their keys in their own folders, and key commands use an access key.

use super::*;

const COMMANDS: &str = r#"
export KMSCTL_CONFIG=$PWD/bob/kmsctl.toml AWS_SHARED_CREDENTIALS_FILE=$PWD/prod/aws/credentials
export AWS_PROFILE=$(sed -n 's/^\[\(.*\)\]$/\1/p' prod/aws/credentials | head -1)
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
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
    site.scratch.passed();
    Ok(())
}
