//! `kmsd hsm prepare`.

use super::{round_trip, start, wait_for};
use kms_harness::cluster::ACCOUNT;
use kms_harness::softhsm::{Fault, HsmPair, OFFICER_PIN, PIN, SoftHsm};
use kms_harness::test_cluster::TestCluster;
use std::fs;
use std::process::{Command, Stdio};

#[tokio::test(flavor = "multi_thread")]
async fn transfer_key_is_generated_once_and_then_copied() -> anyhow::Result<()> {
    let Some(pair) = HsmPair::unprepared() else {
        return Ok(());
    };
    let node = TestCluster::make("hsm-prepare", &["us-east-1"], 1, |_| ()).await?;
    let config = node.node(&node.nodes()[0]).config();
    fs::write(
        &config,
        fs::read_to_string(&config)? + &pair.config_toml(&[ACCOUNT]),
    )?;
    for (name, text) in [
        ("pin", PIN),
        ("officer", OFFICER_PIN),
        ("wrong", "wrong-pin"),
        ("empty", ""),
    ] {
        fs::write(node.folder().join(name), format!("{text}\r\n"))?;
    }
    let run = |arguments: &str, succeeds: bool, expected: &[&str]| {
        let mut command = Command::new(&node.binaries().kmsd);
        command
            .args(["hsm", "prepare", "--config"])
            .arg(&config)
            .args(arguments.split_whitespace());
        let output = command
            .current_dir(node.folder())
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.success(), succeeds, "{arguments}: {text}");
        assert!(
            expected.iter().all(|part| text.contains(part)),
            "{arguments}: {text}"
        );
        assert!(
            ![PIN, OFFICER_PIN, "wrong-pin"]
                .iter()
                .any(|pin| text.contains(pin)),
            "{text}"
        );
    };
    run("", false, &["not a terminal"]);
    run("--password-file empty", false, &["must hold one line"]);
    run(
        "--password-file pin --cluster other",
        false,
        &["no HSM cluster other"],
    );
    run(
        "--password-file wrong --new",
        false,
        &["HSM hsm-a: the PIN was rejected"],
    );
    assert_eq!((pair.a.login_attempts(), pair.b.login_attempts()), (1, 0));
    run("--password-file pin", false, &["pass --new"]);
    pair.b.inject(Fault::LostToken);
    run("--password-file pin --new", false, &["may have it", "HSM hsm-b"]);
    pair.b.heal();
    run(
        "--password-file pin --new --officer-pin-file wrong",
        false,
        &["officer's PIN was rejected"],
    );
    let generated = [
        "hsm-a: generated",
        "hsm-b: received the transfer key from hsm-a",
        "is trusted",
    ];
    run(
        "--password-file pin --new --officer-pin-file officer",
        true,
        &generated,
    );
    run(
        "--password-file pin --new",
        true,
        &["hsm-a: already has", "hsm-b: already has", "is trusted"],
    );

    let cluster = start(&pair.config(&[]), &[]);
    wait_for(&cluster, &[None, None]).await?;
    let key = cluster.create_key("key").await?;
    pair.a.wipe();
    run("--password-file pin", false, &["officer's PIN of hsm-a"]);
    let each = "--password-file pin --officer-pin-file hsm-a=officer --officer-pin-file hsm-b=officer";
    run(
        each,
        true,
        &["hsm-a: received the transfer key from hsm-b", "is trusted"],
    );
    pair.b.inject(Fault::LostToken);
    let cluster = start(&pair.config(&[]), std::slice::from_ref(&key));
    wait_for(&cluster, &[None]).await?;
    round_trip(&cluster, &key).await?;

    // Two tokens that were prepared apart have different transfer keys.
    let Some(other) = HsmPair::new() else {
        return Ok(());
    };
    let replace = |old: &SoftHsm, new: &SoftHsm| {
        let [old, new] = [old, new].map(|token| token.folder().display().to_string());
        fs::write(&config, fs::read_to_string(&config)?.replace(&old, &new))
    };
    replace(&pair.b, &other.b)?;
    run(
        "--password-file pin",
        false,
        &["HSM hsm-b: its transfer key differs from that of hsm-a"],
    );
    replace(&pair.a, &other.a)?;
    run("--password-file pin", true, &["is not trusted"]);
    run(
        "--password-file pin --officer-pin-file officer",
        false,
        &["cannot become trusted"],
    );
    node.passed();
    Ok(())
}
