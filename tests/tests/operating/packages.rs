//! Installs the output of `scripts/package` into empty root directories, and runs each.

mod first_day;
mod hosts;
mod image;
mod installed;
mod machine;
mod release;
mod signature;

use crate::operating::setup::first_region;
use anyhow::Context;
use kms_harness::cluster::Binaries;
use kms_harness::ports::PortBlock;
use kms_harness::scratch::Scratch;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::binaries;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = command
        .output()
        .with_context(|| format!("{command:?} does not start"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{command:?}: {text}{errors}");
    Ok(text)
}

/// Packages the binaries under test in `out`, and returns the files. Without a base, it makes no image.
fn make_packages(out: &Path, image_base: Option<&str>) -> anyhow::Result<Vec<PathBuf>> {
    let built = binaries()?.kmsd;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/package");
    let image_arguments = match image_base {
        Some(base) => vec!["--base", base],
        None => vec!["--no-image"],
    };
    let artifacts = run(Command::new(script)
        // Compressing unoptimized binaries with xz would take longer than the rest of the test.
        .env("DPKG_DEB_COMPRESSOR_TYPE", "none")
        .args(image_arguments)
        .arg("--programs")
        .arg(built.parent().context("a folder")?)
        .arg("--out")
        .arg(out))?;
    Ok(artifacts.lines().map(PathBuf::from).collect())
}

/// Sets up a region and its first key with the binaries in `bin`, using the commands that a user would type.
async fn set_up_region(kind: &str, bin: &Path, scratch: &Path) -> anyhow::Result<()> {
    let programs = Binaries {
        kmsd: bin.join("kmsd"),
        kmsctl: bin.join("kmsctl"),
    };
    // The printed commands are split at spaces.
    let folder = scratch.join(format!("region-{}", kind.replace(' ', "-")));
    let ports = PortBlock::take()?;
    std::fs::create_dir(&folder)?;
    let begun = Instant::now();
    first_region(&programs, &folder, ports.base()).await?;
    let seconds = begun.elapsed().as_secs_f64();
    figure(
        &format!("first key from the {kind}"),
        &format!("{seconds:.1} s after the installation"),
    );
    Ok(())
}

/// Creates a root folder in which dpkg can install, and returns it.
fn empty_debian_root(scratch: &Path) -> anyhow::Result<PathBuf> {
    let root = scratch.join("debian");
    for folder in ["etc", "var/lib/dpkg/info", "var/lib/dpkg/updates"] {
        std::fs::create_dir_all(root.join(folder))?;
    }
    for file in ["etc/passwd", "etc/group", "var/lib/dpkg/status"] {
        std::fs::write(root.join(file), "")?;
    }
    Ok(root)
}

fn dpkg(root: &Path, what: &[&str]) -> anyhow::Result<String> {
    let root = format!("--root={}", root.display());
    let mut command = Command::new("dpkg");
    run(command
        .args([&root, "--force-script-chrootless", "--force-depends"])
        .args(what))
}

fn mode(path: &Path) -> anyhow::Result<u32> {
    Ok(std::fs::metadata(path)?.permissions().mode() & 0o7777)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn archive_package_and_image_each_serve_a_region() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("packages")?;
    let image_base = std::env::var("CONCORD_IMAGE_BASE").ok();
    let artifacts = make_packages(&scratch.path().join("packages"), image_base.as_deref())?;

    let local = scratch.path().join("archive/usr/local");
    std::fs::create_dir_all(&local)?;
    run(Command::new("tar")
        .arg("-C")
        .arg(&local)
        .arg("-xf")
        .arg(&artifacts[0]))?;
    let unit = std::fs::read_to_string(local.join("lib/systemd/system/kmsd.service"))?;
    assert!(unit.contains("ExecStart=/usr/local/bin/kmsd run"), "{unit}");
    // Running the examples leaves keys in this folder, so it must not be packaged.
    assert!(
        !local
            .join("share/doc/concord-kms/cluster-configs/single-node/state")
            .exists()
    );
    set_up_region("archive", &local.join("bin"), scratch.path()).await?;

    let is_root = nix::unistd::Uid::effective().is_root();
    match artifacts.last().filter(|_| is_root && image_base.is_some()) {
        Some(archive) => image::check(archive, scratch.path()).await?,
        None => skipped(
            "the image",
            "it needs mmdebstrap, umoci and skopeo, and root to run it",
        ),
    }
    let Some(package) = artifacts.get(1).filter(|_| is_root) else {
        skipped("the Debian package", "it needs dpkg, and root to install it");
        scratch.passed();
        return Ok(());
    };
    let package = package.display().to_string();
    let root = empty_debian_root(scratch.path())?;
    dpkg(&root, &["--install", &package])?;
    let (configuration, data) = (root.join("etc/concord"), root.join("var/lib/concord"));
    assert_eq!((mode(&configuration)?, mode(&data)?), (0o750, 0o700));
    let user = std::fs::read_to_string(root.join("etc/passwd"))?;
    let owner = std::fs::metadata(&data)?.uid();
    assert!(
        user.starts_with("kmsd:") && user.contains(&format!(":{owner}:")) && owner != 0,
        "{user}"
    );
    for installed in [
        "usr/lib/systemd/system/kmsd.service",
        "usr/lib/systemd/system/concord-renew.service",
        "usr/lib/systemd/system/concord-renew.timer",
        "usr/share/man/man1/kmsctl-keys-create.1.gz",
        "usr/share/man/man1/kmsd.1.gz",
        "usr/share/bash-completion/completions/kmsctl",
        "usr/share/doc/concord-kms/cluster-configs/single-node/node-1.toml",
        "usr/share/doc/concord-kms/copyright",
        "usr/share/doc/concord-kms/examples/read_backup.py",
    ] {
        assert!(root.join(installed).is_file(), "{installed}");
    }
    set_up_region("Debian package", &root.join("usr/bin"), scratch.path()).await?;

    // Upgrading and purging the package preserve the operator's configuration and data.
    let mine = configuration.join("kmsd.toml");
    std::fs::write(&mine, "mine")?;
    std::fs::set_permissions(&data, PermissionsExt::from_mode(0o770))?;
    dpkg(&root, &["--install", &package])?;
    assert_eq!((std::fs::read(&mine)?, mode(&data)?), (b"mine".to_vec(), 0o770));
    assert_eq!(std::fs::read_to_string(root.join("etc/passwd"))?, user);
    let printed = dpkg(&root, &["--purge", "concord-kms"])?;
    assert!(printed.contains("may hold the only copy of keys"), "{printed}");
    assert!(mine.is_file() && data.is_dir() && !root.join("usr/bin/kmsd").exists());
    scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn image_from_the_dockerfile_serves_a_region() -> anyhow::Result<()> {
    let has_tools = std::env::var_os("CONCORD_IMAGE_BASE").is_some()
        && run(Command::new("buildah").arg("--version")).is_ok();
    if !has_tools || !nix::unistd::Uid::effective().is_root() {
        skipped(
            "the Dockerfile",
            "it needs root, buildah, mmdebstrap, umoci and skopeo",
        );
        return Ok(());
    }
    let mut scratch = Scratch::new("dockerfile")?;
    let archive = scratch.path().join("image.tar");
    run(Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/dockerfile/build")).arg(&archive))?;
    image::check(&archive, scratch.path()).await?;
    scratch.passed();
    Ok(())
}
