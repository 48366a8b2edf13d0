//! Objects that keep the identifiers which another server gave them.

use super::absence::{SECOND, User};
use super::clients::{KMIP_PYTHON, Scripts, has_tools};
use super::*;
use kms_harness::kmip::port;
use kms_harness::restore::{plan_first, restore_on};
use kms_harness::test_cluster::rounds;
use kms_kmip::requests::import;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn imported_identifier_is_unique_in_its_scope_and_never_overwritten() -> anyhow::Result<()> {
    let cluster = start("kmip-identifiers", &[REGION, SECOND], 1).await?;
    let (user, neighbour) = (User::add(&cluster, "orders")?, User::add(&cluster, "stock")?);
    wait_for_coverage(&cluster).await?;
    let (client, remote) = (&mut user.connect(REGION).await?, &mut user.connect(SECOND).await?);
    let history = [
        ("State", Value::Enumeration(4)),
        ("Initial Date", Value::DateTime(5)),
        ("Compromise Occurrence Date", Value::DateTime(7)),
    ];
    let mut attributes = history
        .clone()
        .map(|(name, value)| attribute(name, value))
        .to_vec();
    attributes.push(name("master"));
    let request = |id: &str, byte| import(id, &register_key(&[byte; 32], &attributes));
    for client in [&mut *client, &mut *remote] {
        assert_eq!(client.add(request("150", 1)).await?, "150");
        refused(
            client,
            request("150", 2),
            Reason::ObjectAlreadyExists,
            "identifier",
        )
        .await?;
        assert_eq!(client.locate(&[]).await?, ["150"]);
        assert_eq!(client.get("150").await?, [1; 32]);
        for (name, value) in history.clone() {
            assert_eq!(values(client, "150", &[name]).await?, [value]);
        }
    }

    // The previous server may have allowed duplicate names, but a local key keeps its name and its id.
    remote.add(request("151", 3)).await?;
    let local = client.add(create(256, &[name("local")])).await?;
    refused(client, request(&local, 4), Reason::ObjectAlreadyExists, &local).await?;
    refused(
        client,
        import("152", &register_key(&[4; 32], &[name("local")])),
        Reason::ObjectAlreadyExists,
        &local,
    )
    .await?;
    for id in ["", "a\nb", &"9".repeat(257)] {
        refused(client, request(id, 5), Reason::InvalidField, "dentifier").await?;
    }

    remote.call(on("150", Destroy, [])).await?;
    refused(
        client,
        request("150", 1),
        Reason::ObjectAlreadyExists,
        "identifier",
    )
    .await?;
    cluster.kmsctl(&["--context", REGION, "kmip", "recover", "150"])?;
    let other = &mut neighbour.connect(REGION).await?;
    refused(other, on("150", Get, []), Reason::ItemNotFound, "").await?;
    other.add(request("150", 6)).await?;
    assert_eq!(
        [client.get("150").await?, other.get("150").await?],
        [[1; 32], [6; 32]]
    );
    let error = cluster.kmsctl(&["kmip", "show", "150"]).unwrap_err().to_string();
    assert!(error.contains("several objects"), "{error}");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn mongodb_decrypts_after_an_import_from_pykmip_and_a_restore() -> anyhow::Result<()> {
    if !has_tools("import", &[KMIP_PYTHON, "CONCORD_MONGODB"]) {
        return Ok(());
    }
    let mut cluster = start("kmip-migration", &[REGION], 1).await?;
    let (scripts, node) = (Scripts::new(&cluster, KMIP_PYTHON)?, &cluster.nodes()[0]);
    let (listener, caller) = (cluster.listener_files(node, "client"), cluster.caller_files());
    let arguments = [
        "move".into(),
        cluster.binaries().kmsctl.clone(),
        listener.certificate,
        listener.key,
        caller.certificate,
        caller.key,
    ];
    scripts
        .run("migration.py", &arguments.map(|path| path.display().to_string()))
        .await?;

    let backup = cluster.folder().join("kmip.backup").display().to_string();
    cluster.kmsctl(&["backup", "create", "--out", &backup])?;
    cluster.kill(node)?;
    let restored = plan_first(&mut cluster, REGION)?;
    enable(&cluster, &restored)?;
    restore_on(&cluster, REGION, &restored, ["--from", &backup]).await?;
    cluster.kmsctl(&["--context", REGION, "region", "unfence", "--yes"])?;
    scripts
        .run(
            "migration.py",
            &["decrypt".to_owned(), port(&cluster, &restored).to_string()],
        )
        .await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn pykmip_with_an_rsa_certificate_is_imported_as_the_error_says() -> anyhow::Result<()> {
    if !has_tools("import with an RSA certificate", &[KMIP_PYTHON]) {
        return Ok(());
    }
    let cluster = start("kmip-rsa-source", &[REGION], 1).await?;
    let kmsctl = cluster.binaries().kmsctl.display().to_string();
    Scripts::new(&cluster, KMIP_PYTHON)?
        .run("rsa_source.py", &[kmsctl])
        .await?;
    cluster.passed();
    Ok(())
}

/// The source is another scope. In the long tier, it has more objects than one Locate returns.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn killed_import_is_repeated_and_reports_a_taken_identifier() -> anyhow::Result<()> {
    let cluster = start("kmip-repetition", &[REGION], 1).await?;
    let (node, folder) = (&cluster.nodes()[0], cluster.folder());
    let (old, new) = (
        add_client(&cluster, "old", "old")?,
        add_client(&cluster, "new", "new")?,
    );
    let (source, target) = (
        &mut Client::connect(&cluster, node, &old).await?,
        &mut Client::connect(&cluster, node, &new).await?,
    );
    source.add(import("150", &register_key(&[1; 32], &[]))).await?;
    target.add(import("150", &register_key(&[2; 32], &[]))).await?;
    let mut ids = vec![source.add(create(256, &[name("master")])).await?];
    for _ in 0..rounds(30, 1_100) {
        ids.push(source.add(create(256, &[])).await?);
    }
    for (from, to) in [
        (cluster.client_ca(), "kmip-ca"),
        (new.certificate, "kmip"),
        (new.key, "kmip-key"),
        (old.certificate, "old"),
        (old.key, "old-key"),
    ] {
        std::fs::copy(from, folder.join(format!("{to}.pem")))?;
    }
    let line = format!(
        "kmip import --from localhost:{0} --from-ca kmip-ca.pem --from-certificate old.pem --from-key old-key.pem \
         --to localhost:{0} --client .",
        port(&cluster, node)
    );
    let mut command = kms_harness::programs::command(&cluster.binaries().kmsctl);
    let mut first = command
        .args(line.split(' '))
        .current_dir(folder)
        .stdout(std::process::Stdio::piped())
        .spawn()?;
    tokio::io::AsyncReadExt::read_exact(first.stdout.as_mut().unwrap(), &mut [0; 300]).await?;
    first.kill().await?;

    let output = command.output().await?;
    let printed = String::from_utf8(output.stdout)?;
    assert!(
        !output.status.success()
            && printed.contains("150  the scope has another value")
            && printed.contains("Unchanged"),
        "{printed}"
    );
    assert!(
        printed.contains(&format!("{} of {} objects", ids.len(), ids.len() + 1))
            && !printed.contains("differs"),
        "{printed}"
    );
    assert_eq!(target.get("150").await?, [2; 32]);
    for id in &ids {
        assert_eq!(target.get(id).await?, source.get(id).await?);
    }

    // The source moves a name, adds another, and revokes a new key.
    let replacement = source.add(on(&ids[0], ReKey, [])).await?;
    source
        .call(on(&replacement, Revoke, [revocation_reason(5)]))
        .await?;
    source.call(on(&ids[1], AddAttribute, [name("late")])).await?;
    let printed = String::from_utf8(command.args([&replacement, &ids[1]]).output().await?.stdout)?;
    assert!(
        printed.contains("1 of 2 objects") && printed.contains(r#""Name" differs"#),
        "{printed}"
    );
    assert_eq!(target.locate(&[name("master")]).await?, [replacement.as_str()]);
    assert_eq!(
        values(target, &replacement, &["Revocation Reason"]).await?,
        [revocation_reason(5).value]
    );

    // An unrelated key keeps its name, and a later revocation keeps its reason.
    target.call(on("150", AddAttribute, [name("own")])).await?;
    let rival = source.add(create(256, &[name("own")])).await?;
    source.call(on(&ids[2], Revoke, [revocation_reason(6)])).await?;
    let printed = String::from_utf8(command.args([&rival, &ids[2]]).output().await?.stdout)?;
    assert!(printed.contains("unrelated object"), "{printed}");
    assert_eq!(target.locate(&[name("own")]).await?, ["150"]);
    assert_eq!(
        values(target, &ids[2], &["Revocation Reason"]).await?,
        [revocation_reason(6).value]
    );
    cluster.passed();
    Ok(())
}
