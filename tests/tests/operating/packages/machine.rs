//! Runs the image under Docker and the Debian package under systemd, in a virtual machine, with the manual's
//! commands.

use super::make_packages;
use anyhow::Context;
use kms_harness::documented_commands::fenced_blocks;
use kms_harness::guest::{FILES, Guest, Hardware, Tools};
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::tpm::Tpm;
use kms_local_cluster::dev::{EXAMPLE_ACCESS_KEY_ID, EXAMPLE_SECRET_ACCESS_KEY};
use serde_json::{Value, json};

const TEST: &str = "Docker and systemd";
const SETUP: &str = include_str!("../../../../docs/operations/setup.md");
const CERTIFICATES: &str = include_str!("../../../../docs/operations/certificates.md");
const SEALS: &str = include_str!("../../../../docs/operations/seals.md");
const COMPOSE: &str = include_str!("../../../../compose.yaml");

const HARDWARE: Hardware = Hardware {
    qemu: "-smp 1 -m 2048 -nic none",
    kernel: "",
};

const HARDWARE_WITH_TPM: Hardware = Hardware {
    qemu: "-smp 1 -m 2048 -nic none -chardev socket,id=tpm,path=tpm.ctrl -tpmdev emulator,id=tpm,chardev=tpm \
           -device tpm-tis,tpmdev=tpm",
    kernel: "systemd.mask=docker.service systemd.mask=docker.socket systemd.mask=containerd.service",
};

/// A production region of one node, which therefore has to lock its memory.
const TOPOLOGY: &str = "cluster = 'prod'\naccount = '111122223333'\noperators = ['alice']\n\
                        seal.provider = 'file'\nbackup = false\naudit.archive = false\n\
                        [regions.us-east-1]\n1 = 'localhost'\n";
const KMSCTL: &str = "kmsctl --config prod/operators/alice/kmsctl.toml --timeout 60s";

/// "a secret" in Base64.
const PLAINTEXT: &str = "YSBzZWNyZXQ=";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn keys_outlive_restarts_under_docker_and_systemd() -> anyhow::Result<()> {
    let Some(tools) = Tools::find(TEST) else {
        return Ok(());
    };
    let Ok(image_base) = std::env::var("CONCORD_IMAGE_BASE") else {
        skipped(TEST, "the image needs mmdebstrap, umoci and skopeo");
        return Ok(());
    };
    let mut scratch = Scratch::new("machine")?;
    let files = scratch.path().join("files");
    make_packages(&files, Some(&image_base))?;
    std::fs::write(files.join("compose.yaml"), COMPOSE)?;
    std::fs::write(
        files.join("seed.toml"),
        include_str!("../../../../examples/seed.toml"),
    )?;
    std::fs::write(files.join("topology.toml"), TOPOLOGY)?;
    let mut guest = Guest::boot(&tools, &HARDWARE, &files, scratch.path()).await?;
    guest
        .run(&format!(
            "cp {FILES}/{{compose.yaml,topology.toml}} . && install -D {FILES}/seed.toml examples/seed.toml"
        ))
        .await?;

    check_compose(&mut guest).await?;
    check_package(&mut guest).await?;
    check_production_container(&mut guest).await?;
    check_renewal_timer(&mut guest).await?;
    scratch.passed();
    Ok(())
}

/// At each reboot, the seal of one recipe is the only one that can open by itself.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn credential_and_tpm_each_open_a_node_after_a_reboot() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("machine-tpm")?;
    let Some((tools, mut tpm)) = Tools::find(TEST).zip(Tpm::new(TEST, scratch.path())) else {
        scratch.passed();
        return Ok(());
    };
    let files = scratch.path().join("files");
    make_packages(&files, None)?;
    std::fs::write(files.join("topology.toml"), TOPOLOGY)?;

    tpm.start_for_guest().await?;
    let mut guest = Guest::boot(&tools, &HARDWARE_WITH_TPM, &files, scratch.path()).await?;
    guest.run(&format!("cp {FILES}/topology.toml .")).await?;
    set_up_region(&mut guest).await?;

    add_seal(&mut guest, "### A systemd credential").await?;
    guest
        .run(&format!(
            "{KMSCTL} seal remove file --yes\ntest ! -e /etc/concord/root.key"
        ))
        .await?;
    guest.reboot().await?;
    assert_decrypts(&mut guest).await?;

    add_seal(&mut guest, "### A TPM").await?;
    guest
        .run("rm /etc/systemd/system/kmsd.service.d/credential.conf")
        .await?;
    guest.reboot().await?;
    assert_decrypts(&mut guest).await?;
    scratch.passed();
    Ok(())
}

/// Runs the commands below a heading of the page on seals, and applies the section that follows them.
async fn add_seal(guest: &mut Guest, heading: &str) -> anyhow::Result<()> {
    guest.run(&commands(SEALS, heading)?).await?;

    let section = fenced_blocks(SEALS, heading)?.remove(1).1;
    let install = format!(
        "sed -i /^seal.provider/d topology.toml
        echo '{section}' >> topology.toml
        kmsctl setup topology.toml --out prod
        cp prod/us-east-1/node-1/*.toml /etc/concord"
    );
    guest.run(&install).await?;
    guest
        .retry("kmsctl setup apply topology.toml --out prod")
        .await
        .map(drop)
}

/// One region encrypts. The other decrypts after a restart of the container, and again in a new container.
async fn check_compose(guest: &mut Guest) -> anyhow::Result<()> {
    const UP: &str = "docker compose up --wait || { docker compose logs; false; }";
    install(guest, "Image").await?;
    guest.run(UP).await?;
    let log = guest.run("docker compose logs").await?;
    assert!(log.contains(EXAMPLE_ACCESS_KEY_ID), "{log}");

    let east = |operation, request| curl("us-east-1", 4599, operation, &request);
    let created = guest
        .run(&east("CreateKey", json!({ "MultiRegion": true })))
        .await?;
    let key = member(&created, "/KeyMetadata/KeyId")?;
    let replicate = json!({ "KeyId": key, "ReplicaRegion": "eu-west-1" });
    guest.run(&east("ReplicateKey", replicate)).await?;
    let encrypt = json!({ "KeyId": key, "Plaintext": PLAINTEXT });
    let encrypted = guest.run(&east("Encrypt", encrypt)).await?;
    let decrypt = json!({ "CiphertextBlob": member(&encrypted, "/CiphertextBlob")? });

    for stop in ["docker compose restart", "docker compose down"] {
        guest.run(&format!("{stop}\n{UP}")).await?;
        let decrypted = guest.retry(&curl("eu-west-1", 4600, "Decrypt", &decrypt)).await?;
        assert_eq!(member(&decrypted, "/Plaintext")?, PLAINTEXT);
    }
    // Docker kills a process that ignores SIGTERM, which gives the status 137.
    let stop = "docker compose stop\ndocker compose ps --all --format '{{.ExitCode}}'";
    assert_eq!(guest.run(stop).await?, "0\n");
    Ok(())
}

/// Sets up a region as the manual does, and encrypts a secret.
async fn set_up_region(guest: &mut Guest) -> anyhow::Result<()> {
    install(guest, "Debian package").await?;
    guest.run(&commands(SETUP, "### 2. Generate the files")?).await?;
    let start = commands(SETUP, "### 3. Copy the files and start the nodes")?;
    guest.run(&format!("cd prod/us-east-1\n{start}")).await?;
    guest
        .retry(&commands(SETUP, "### 4. Apply the topology")?)
        .await?;
    let created = guest.run(&format!("{KMSCTL} --output json keys create")).await?;
    let key = member(&created, "/KeyMetadata/KeyId")?;
    guest
        .run(&format!(
            "printf 'a secret' | {KMSCTL} encrypt {key} --out secret.enc"
        ))
        .await
        .map(drop)
}

/// After a reboot, the node decrypts without any help.
async fn check_package(guest: &mut Guest) -> anyhow::Result<()> {
    set_up_region(guest).await?;

    guest.reboot().await?;
    assert_decrypts(guest).await?;
    guest.run("systemctl reload kmsd").await?;
    assert_decrypts(guest).await?;
    let state = "systemctl show kmsd --property NRestarts --value";
    assert_eq!(guest.run(state).await?, "0\n");
    assert_memory_is_locked(guest, "systemctl show kmsd --property MainPID --value").await
}

/// Moves the node into a container with the options of docs/operations/containers.md, and back.
async fn check_production_container(guest: &mut Guest) -> anyhow::Result<()> {
    const START: &str = concat!(
        "systemctl stop kmsd
        chown -R 65532:65532 /etc/concord /var/lib/concord
        docker run --detach --name node --read-only --cap-add IPC_LOCK --publish 7101-7106:7101-7106 \
            --volume /etc/concord:/etc/concord:ro --volume /var/lib/concord:/var/lib/concord concord-kms:",
        env!("CARGO_PKG_VERSION")
    );
    guest.run(START).await?;
    assert_decrypts(guest).await?;
    assert_memory_is_locked(guest, "docker inspect --format '{{.State.Pid}}' node").await?;
    let stop = "docker stop --time 30 node > /dev/null\ndocker wait node";
    assert_eq!(guest.run(stop).await?, "0\n");
    guest
        .run("chown -R kmsd: /etc/concord /var/lib/concord\nsystemctl start kmsd")
        .await?;
    assert_decrypts(guest).await
}

/// Ten months after setup, the timer starts the sandboxed renewal, and the node stores new certificates.
async fn check_renewal_timer(guest: &mut Guest) -> anyhow::Result<()> {
    const RENEWED: &str = "compgen -G '/var/lib/concord/certificates/*'";
    // The timer would otherwise wait for up to an hour.
    const NO_DELAY: &str = "mkdir /etc/systemd/system/concord-renew.timer.d && cd $_
        printf '[Timer]\\nRandomizedDelaySec=0\\n' > test.conf";
    guest.run(NO_DELAY).await?;
    guest
        .run(&commands(CERTIFICATES, "### Scheduling the renewal")?)
        .await?;
    guest.run(&format!("! {RENEWED}")).await?;
    guest.run("date --set '300 days'").await?;
    guest
        .retry("journalctl --unit concord-renew | grep -E 'Finished|Failed'")
        .await?;
    let result = "systemctl show concord-renew --property Result --value";
    assert_eq!(guest.run(result).await?, "success\n");
    guest.run(RENEWED).await.map(drop)
}

/// Runs the command that the manual's table has for a method of installation.
async fn install(guest: &mut Guest, method: &str) -> anyhow::Result<()> {
    let row = format!("| {method} | `");
    let command = SETUP
        .lines()
        .find_map(|line| line.strip_prefix(&row)?.split('`').next());
    let script = format!("cd {FILES}\n{}", command.context(row)?);
    guest.run(&script).await.map(drop)
}

/// Returns the first block below a heading, without its prompts.
fn commands(page: &str, heading: &str) -> anyhow::Result<String> {
    Ok(fenced_blocks(page, heading)?.remove(0).1.replace("# ", ""))
}

async fn assert_decrypts(guest: &mut Guest) -> anyhow::Result<()> {
    let decrypted = guest.retry(&format!("{KMSCTL} decrypt --in secret.enc")).await?;
    assert_eq!(decrypted, "a secret");
    Ok(())
}

/// `find_process` is a command that prints the node's process id.
async fn assert_memory_is_locked(guest: &mut Guest, find_process: &str) -> anyhow::Result<()> {
    let script = format!("grep -E '^VmLck:\\s+[1-9]' /proc/$({find_process})/status");
    guest.run(&script).await.map(drop)
}

/// Builds a signed call to a published port. Under emulation, the AWS CLI would take too long to start.
fn curl(region: &str, port: u16, operation: &str, request: &Value) -> String {
    format!(
        "curl --silent --show-error --fail-with-body --aws-sigv4 aws:amz:{region}:kms \
         --user {EXAMPLE_ACCESS_KEY_ID}:{EXAMPLE_SECRET_ACCESS_KEY} \
         --header 'Content-Type: application/x-amz-json-1.1' --header 'X-Amz-Target: TrentService.{operation}' \
         --data '{request}' http://127.0.0.1:{port}/"
    )
}

fn member(response: &str, pointer: &str) -> anyhow::Result<String> {
    let value: Value = serde_json::from_str(response)?;
    let text = value.pointer(pointer).and_then(Value::as_str);
    Ok(text
        .with_context(|| format!("no {pointer} in {response}"))?
        .to_owned())
}
