//! Unmodified boto3, the AWS CLI and Terraform manage both kinds of key store.

use super::Scene;
use anyhow::ensure;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::ACCOUNT;
use kms_harness::interop::python;
use kms_harness::programs;
use kms_harness::summary::{figure, skipped};
use kms_harness::terraform::{Terraform, provider_mirror};
use kms_harness::wait::until;
use kms_harness::xks_proxy::Fault;
use std::fs;
use std::path::Path;
use std::time::Duration;

const PROGRAM_WITHIN: Duration = Duration::from_secs(300);

/// The AWS CLI comes first, because it deletes its key stores, and boto3 then needs the same HSM cluster.
const PROGRAMS: [(&str, &str); 2] = [
    ("key_store_cli_calls.py", "AWS CLI"),
    ("key_store_calls.py", "boto3"),
];

/// `key_store_calls.py` has the table of every operation in every connection state, and every refusal.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn aws_clients_manage_key_stores_in_every_state() -> anyhow::Result<()> {
    let Some(python) = python() else {
        skipped("key stores with AWS clients", "CONCORD_PYTHON names no Python");
        return Ok(());
    };
    let Some(scene) = Scene::start("key_store_clients").await? else {
        return Ok(());
    };
    scene.region.cluster.create_aws_profiles().await?;
    let settings = scene.settings_file()?;
    for (program, client) in PROGRAMS {
        let mut command = programs::command(&python);
        let script = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("interop")
            .join(program);
        command.arg("-B").arg(script).arg(&settings);
        programs::with_profiles(&mut command, &scene.region.cluster);
        let finished = tokio::select! {
            finished = programs::run(program, &mut command, PROGRAM_WITHIN) => finished?,
            error = apply_requested_faults(&scene) => return Err(error.into()),
        };
        let (checks, seconds) = (finished.output.lines().count(), finished.took.as_secs_f32());
        ensure!(checks > 0, "{program} ran no check");
        figure(
            &format!("key stores with {client}"),
            &format!("{checks} checks passed in {seconds:.1} s"),
        );
    }
    // Neither a refused CreateKey nor any other request has left an object behind.
    let stores = scene.kmsctl(&["key-stores", "list"])?;
    let mut stores = stores["CustomKeyStores"].as_array().unwrap().iter();
    let hsm = stores
        .find(|store| store["CustomKeyStoreType"] == "AWS_CLOUDHSM")
        .unwrap();
    let orphans = scene.kmsctl(&["key-stores", "orphans", hsm["CustomKeyStoreId"].as_str().unwrap()])?;
    assert_eq!(orphans["Objects"], serde_json::json!([]), "{orphans}");
    scene.region.passed();
    Ok(())
}

/// Gives the proxy each fault that a program names in a file, and then removes the file.
async fn apply_requested_faults(scene: &Scene) -> std::io::Error {
    let file = scene.region.cluster.folder().join("proxy-fault");
    let mut polls = tokio::time::interval(Duration::from_millis(20));
    loop {
        polls.tick().await;
        let Ok(name) = fs::read_to_string(&file) else {
            continue;
        };
        scene.proxy.set_fault(match name.as_str() {
            "AuthenticationFailedException" => Fault::Error("AuthenticationFailedException"),
            "UNAVAILABLE" => Fault::KeyManagers(&["UNAVAILABLE"]),
            "not JSON" => Fault::Respond(200, "not JSON"),
            _ => Fault::None,
        });
        if let Err(error) = fs::remove_file(&file) {
            return error;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn terraform_manages_key_stores_and_their_keys() -> anyhow::Result<()> {
    let Some(providers) = provider_mirror() else {
        return Ok(());
    };
    let Some(scene) = Scene::start("key_store_terraform").await? else {
        return Ok(());
    };
    let signer = scene.region.cluster.create_administrator(ACCOUNT).await?;
    let variables = vec![
        ("TF_VAR_settings", scene.settings_file()?),
        ("AWS_ACCESS_KEY_ID", signer.access_key_id.clone()),
        ("AWS_SECRET_ACCESS_KEY", signer.secret_access_key.clone()),
    ];
    let folder = scene.region.cluster.folder().join("terraform");
    let terraform = Terraform::init(&folder, &providers, &["key_stores/main.tf"], variables)?;
    // A busy machine can miss the proxy's 250 ms, and the next run then creates what is missing.
    let apply = async |variable: &str| {
        until("Terraform to apply", 2 * SETTLED, || async {
            terraform.succeed(&["apply", "-auto-approve", "-var", variable])
        })
        .await
    };
    let names = || -> anyhow::Result<Vec<String>> {
        let listed = scene.kmsctl(&["key-stores", "list"])?;
        let stores = listed["CustomKeyStores"].as_array().unwrap().iter();
        let mut names: Vec<_> = stores
            .map(|store| store["CustomKeyStoreName"].as_str().unwrap().to_owned())
            .collect();
        names.sort();
        Ok(names)
    };

    apply("suffix=draft").await?;
    assert_eq!(names()?, ["outer-draft", "vault-draft"]);
    terraform.succeed(&["destroy", "-auto-approve", "-var", "suffix=draft"])?;
    assert!(names()?.is_empty());

    apply("suffix=draft").await?;
    let changed = apply("suffix=first").await?;
    ensure!(
        changed.contains("0 added") && changed.contains("0 destroyed"),
        "{changed}"
    );
    assert_eq!(names()?, ["outer-first", "vault-first"]);
    terraform.assert_empty_plan()?;

    for store in names()? {
        scene.connect(&store).await?;
    }
    apply("keys=1").await?;
    terraform.succeed(&["plan", "-detailed-exitcode", "-var", "keys=1"])?;
    let keys = scene.kmsctl(&["keys", "list", "--details"])?;
    let mut origins: Vec<_> = keys["Keys"]
        .as_array()
        .unwrap()
        .iter()
        .map(|key| key["Origin"].as_str())
        .collect();
    origins.sort_unstable();
    assert_eq!(origins, [Some("AWS_CLOUDHSM"), Some("EXTERNAL_KEY_STORE")]);
    scene.region.passed();
    Ok(())
}
