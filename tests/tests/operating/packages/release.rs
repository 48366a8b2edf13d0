//! Makes the files of a release with `scripts/release`, and publishes them to a local registry as the workflow does.

use super::run;
use anyhow::Context;
use kms_harness::certificates::{Authority, Subject, VALID_FOR};
use kms_harness::kubernetes::program_or_skip;
use kms_harness::ports::PortBlock;
use kms_harness::programs;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const TEST: &str = "publishing a release";
const VERSION: &str = env!("CARGO_PKG_VERSION");
const RELEASE: &str = include_str!("../../../../.github/workflows/release.yml");
const PUBLISH: &str = include_str!("../../../../.github/workflows/publish.yml");

/// Returns the script of a workflow's step.
fn step(workflow: &str, name: &str) -> anyhow::Result<String> {
    let (_, rest) = workflow
        .split_once(&format!("- name: {name}\n        run: |\n"))
        .context(name.to_owned())?;
    let lines = rest.lines().map_while(|line| line.strip_prefix("          "));
    Ok(lines.collect::<Vec<_>>().join("\n"))
}

/// Starts a registry with TLS. Its CA is `folder/trust.pem`.
async fn start_registry(program: &Path, folder: &Path, port: u16) -> anyhow::Result<tokio::process::Child> {
    let authority = Authority::open_or_create(folder, "registry", "Tests")?;
    let subject = Subject {
        dns: "localhost",
        uri: "spiffe://tests/registry".to_owned(),
        valid_for: VALID_FOR,
    };
    authority.issue(folder, "server", &subject)?;
    fs::copy(authority.certificate(), folder.join("trust.pem"))?;
    let settings = json!({
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": folder.join("registry")}},
        "http": {
            "addr": format!("127.0.0.1:{port}"),
            "tls": {"certificate": folder.join("server.pem"), "key": folder.join("server-key.pem")},
        },
    });
    fs::write(folder.join("registry.yml"), settings.to_string())?;
    let log = File::create(folder.join("registry.log"))?;
    let mut command = programs::command(program);
    let registry = command
        .arg("serve")
        .arg(folder.join("registry.yml"))
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()?;
    until("the registry to listen", Duration::from_secs(60), || async {
        Ok(std::net::TcpStream::connect(("127.0.0.1", port))?)
    })
    .await?;
    Ok(registry)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn published_chart_names_the_published_image() -> anyhow::Result<()> {
    let Some(helm) = program_or_skip(TEST, "helm") else {
        return Ok(());
    };
    let tools = std::env::var("CONCORD_REGISTRY")
        .ok()
        .zip(std::env::var("CONCORD_IMAGE_BASE").ok());
    let Some((registry_program, image_base)) = tools.filter(|_| nix::unistd::Uid::effective().is_root())
    else {
        skipped(TEST, "it needs root, a registry and the tools for the image");
        return Ok(());
    };
    let (mut scratch, ports) = (Scratch::new("release")?, PortBlock::take()?);
    let (folder, registry) = (scratch.path(), format!("localhost:{}/owner", ports.base()));
    let _registry = start_registry(Path::new(&registry_program), folder, ports.base()).await?;
    let storage = format!(
        "[storage]\ndriver = 'vfs'\ngraphroot = '{0}/storage'\nrunroot = '{0}/run'\n",
        folder.display()
    );
    fs::write(folder.join("storage.conf"), storage)?;
    let search_path = format!(
        "{}:{}",
        helm.parent().context("no folder")?.display(),
        std::env::var("PATH")?
    );
    let own = folder.join(format!("release-{}", std::env::consts::ARCH));
    run(
        Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/release"))
            .env("DPKG_DEB_COMPRESSOR_TYPE", "none")
            .env("XZ_OPT", "-0")
            .env("PATH", &search_path)
            .args(["--base", &image_base, "--registry", &registry, "--programs"])
            .arg(binaries()?.kmsd.parent().context("no folder")?)
            .arg("--out")
            .arg(&own),
    )?;
    let shell = |script: &str| {
        run(Command::new("bash")
            .args(["-ec", script])
            .current_dir(folder)
            .env("PATH", &search_path)
            .env("HOME", folder)
            .env("SSL_CERT_FILE", folder.join("trust.pem"))
            .env("CONTAINERS_STORAGE_CONF", folder.join("storage.conf"))
            .env("REGISTRY", &registry)
            .env("TAG", format!("v{VERSION}")))
    };
    // An empty image stands for the files of the other architecture.
    shell(
        "umoci init --layout other && umoci new --image other:image && umoci config --image other:image --architecture riscv64
        mkdir release-0 && cd release-0 && echo 'another chart' > concord-kms-${TAG#v}.tgz
        skopeo --insecure-policy copy oci:../other:image docker-archive:concord-kms-riscv64-image.tar
        sha256sum -- * > ../sums && mv ../sums SHA256SUMS",
    )?;
    shell(&step(RELEASE, "Combine the files of all architectures")?)?;
    shell(&format!(
        "cd files\nsha256sum --check SHA256SUMS\n{}",
        step(PUBLISH, "Push the images and the chart")?
    ))?;

    let checksums = fs::read_to_string(folder.join("files/SHA256SUMS"))?;
    for ending in [".tar.gz\n", ".deb\n", ".rpm\n", ".whl\n"] {
        assert!(checksums.contains(ending), "{checksums}");
    }

    let image = format!("{registry}/concord-kms:{VERSION}");
    let list: Value = serde_json::from_str(&shell(&format!("skopeo inspect --raw docker://{image}"))?)?;
    let platforms = list["manifests"].as_array().context("no manifests")?;
    assert!(
        platforms.len() == 2 && platforms[0]["platform"] != platforms[1]["platform"],
        "{list}"
    );
    let config: Value = serde_json::from_str(&shell(&format!("skopeo inspect --config docker://{image}"))?)?;
    assert_eq!(config["config"]["Entrypoint"], json!(["kmsd"]));
    let rendered = shell(
        "helm template kms oci://$REGISTRY/charts/concord-kms --version ${TAG#v} --set cluster=prod,region=us-east-1",
    )?;
    assert!(rendered.contains(&format!("image: \"{image}\"")), "{rendered}");
    scratch.passed();
    Ok(())
}
