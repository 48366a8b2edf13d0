//! Installs the Debian package, the RPM and the wheel as their users do, and runs `kmsd dev` from each.

use super::{dpkg, empty_debian_root, make_packages, mode, run};
use anyhow::Context;
use aws_sdk_kms::primitives::Blob;
use kms_harness::dev_server::Dev;
use kms_harness::ports::PortBlock;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::binaries;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Fills the folder `$0` with the programs that the RPM's scripts run, because rpm runs them inside it.
const MAKE_RPM_ROOT: &str = r#"
    mkdir -p "$0"/{dev,etc} && touch "$0"/etc/{passwd,group}
    programs="/bin/sh $(PATH=$PATH:/usr/sbin type -P useradd getent grep cut mkdir chown chmod)"
    cp --parents --dereference $programs $(ldd $programs | grep -o '/[^ ]*\.so[^ ]*' | sort -u) "$0"
"#;

/// Runs a program with the glibc of the sysroot `$0`, and the libgcc_s in the folder `$1`. It replaces the system's loader
/// in a private mount namespace, because `kmsd dev` starts its nodes by running its own file again.
const WITH_SYSROOT: &str = r#"
    loader=$(ldd "$2" | grep -o '/[^ ]*/ld-linux[^ ]*')
    mount --bind "$0/lib64/${loader##*/}" "$loader"
    export LD_LIBRARY_PATH=$0/lib64:$1
    exec "${@:2}"
"#;

/// Starts `kmsd dev`, and checks that it encrypts and decrypts.
async fn start_and_encrypt(kmsd: &mut Command, ports: &PortBlock, arguments: &[&str]) -> anyhow::Result<Dev> {
    let dev = Dev::start_by(kmsd.current_dir("/"), ports, arguments)?;
    let kms = dev.client()?;
    let created = kms.create_key().send().await?;
    let key = created.key_metadata().context("no metadata")?.key_id();

    let encrypt = kms.encrypt().key_id(key).plaintext(Blob::new("a secret"));
    let ciphertext = encrypt.send().await?.ciphertext_blob.context("no ciphertext")?;
    let decrypted = kms.decrypt().ciphertext_blob(ciphertext).send().await?;

    assert_eq!(decrypted.plaintext, Some(Blob::new("a secret")));
    Ok(dev)
}

async fn check_dev_server(kmsd: &Path) -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let dev = Box::pin(start_and_encrypt(&mut Command::new(kmsd), &ports, &[])).await?;
    dev.stop().await
}

async fn check_debian_package(package: &Path, glibc: &str, scratch: &Path) -> anyhow::Result<()> {
    let depends = run(Command::new("dpkg-deb")
        .arg("--field")
        .arg(package)
        .arg("Depends"))?;
    assert!(depends.contains(&format!("libc6 (>= {glibc})")), "{depends}");

    let root = empty_debian_root(scratch)?;
    dpkg(&root, &["--install", &package.display().to_string()])?;
    check_needrestart(&root)?;
    check_dev_server(&root.join("usr/bin/kmsd")).await
}

/// needrestart evaluates the file as Perl, and looks up each unit in the patterns that it adds.
fn check_needrestart(root: &Path) -> anyhow::Result<()> {
    const LOOK_UP: &str = r#"
        our %nrconf = (override_rc => { qr(^dbus) => 0 });
        defined(do shift) or die $@ || $!;
        for my $unit (@ARGV) {
            print "$unit=$nrconf{override_rc}{$_} " for grep { $unit =~ /$_/ } keys %{$nrconf{override_rc}};
        }"#;

    let overrides = run(Command::new("perl")
        .args(["-e", LOOK_UP])
        .arg(root.join("etc/needrestart/conf.d/concord-kms.conf"))
        .args(["kmsd.service", "dbus.service", "haproxy.service"]))?;
    assert_eq!(overrides, "kmsd.service=0 dbus.service=0 ");
    Ok(())
}

async fn check_rpm(package: &Path, glibc: &str, scratch: &Path) -> anyhow::Result<()> {
    let root = scratch.join("rpm");
    run(Command::new("bash").args(["-ec", MAKE_RPM_ROOT]).arg(&root))?;
    let rpm = |arguments: &[&str]| run(Command::new("rpm").arg("--root").arg(&root).args(arguments));
    let package = package.display().to_string();
    let install = ["--upgrade", "--force", "--nodeps", package.as_str()];

    rpm(&install)?;
    let requires = rpm(&["--query", "--requires", "concord-kms"])?;
    assert!(requires.contains(&format!("glibc >= {glibc}\n")), "{requires}");
    assert!(root.join("usr/lib/systemd/system/kmsd.service").is_file());

    let configuration = root.join("etc/concord");
    let data = root.join("var/lib/concord");
    let user = fs::read_to_string(root.join("etc/passwd"))?;
    let owner = fs::metadata(&data)?.uid();
    assert_eq!((mode(&configuration)?, mode(&data)?), (0o750, 0o700));
    assert!(
        user.starts_with("kmsd:") && user.contains(&format!(":{owner}:")) && owner != 0,
        "{user}"
    );
    check_dev_server(&root.join("usr/bin/kmsd")).await?;

    // Installing the package again and erasing it both keep the keys.
    let key_files = [configuration.join("root.key"), data.join("log")];
    for file in &key_files {
        fs::write(file, "mine")?;
    }
    rpm(&install)?;
    let printed = rpm(&["--erase", "concord-kms"])?;

    assert!(printed.contains("may hold the only copy of keys"), "{printed}");
    assert!(!root.join("usr/bin/kmsd").exists());
    assert_eq!(fs::read_to_string(root.join("etc/passwd"))?, user);
    for file in &key_files {
        assert_eq!(fs::read_to_string(file)?, "mine");
    }
    Ok(())
}

/// Installs the wheel into a new environment, and runs the example's tests, which encrypt and decrypt.
fn check_wheel(wheel: &Path, glibc: &str, python: &str, scratch: &Path) -> anyhow::Result<()> {
    let tag = format!("-manylinux_{}_", glibc.replace('.', "_"));
    assert!(wheel.to_string_lossy().contains(&tag), "{}", wheel.display());

    let environment = scratch.join("python");
    let bin = environment.join("bin");
    run(Command::new(python).args(["-m", "venv"]).arg(&environment))?;
    run(Command::new(bin.join("pip"))
        .args(["install", "--no-index", "--disable-pip-version-check"])
        .arg(wheel))?;
    run(Command::new(bin.join("kmsctl")).arg("--version"))?;

    let find_packages = "import sysconfig; print(sysconfig.get_path('platlib'))";
    let packages = run(Command::new(bin.join("python")).args(["-c", find_packages]))?;

    // The plugin must hide this profile, which does not exist.
    let printed = run(Command::new(python)
        .args(["-B", "-m", "pytest", "-p", "no:cacheprovider"])
        .arg(format!("{REPOSITORY}/examples/pytest"))
        .current_dir(scratch)
        .env("PYTHONPATH", packages.trim())
        .env("AWS_PROFILE", "production")
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("PATH", &bin))?;
    assert!(printed.contains("2 passed"), "{printed}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn debian_package_rpm_and_wheel_each_run_a_dev_server() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("installed")?;
    let files = make_packages(&scratch.path().join("packages"), None)?;
    let find = |extension: &str| {
        let mut files = files.iter();
        files.find(|file| file.extension().is_some_and(|own| own == extension))
    };
    let programs = binaries()?;
    let glibc =
        run(Command::new(format!("{REPOSITORY}/packaging/needed-glibc"))
            .args([&programs.kmsd, &programs.kmsctl]))?;
    let glibc = glibc.trim();
    let is_root = nix::unistd::Uid::effective().is_root();

    match find("deb") {
        Some(package) if is_root => check_debian_package(package, glibc, scratch.path()).await?,
        _ => skipped("the Debian package", "it needs dpkg, and root to install it"),
    }
    match find("rpm") {
        Some(package) if is_root => check_rpm(package, glibc, scratch.path()).await?,
        _ => skipped("the RPM", "it needs rpm, and root to install it"),
    }
    match (find("whl"), std::env::var("CONCORD_PYTHON")) {
        (Some(wheel), Ok(python)) => check_wheel(wheel, glibc, &python, scratch.path())?,
        _ => skipped("the wheel", "it needs Python 3.11"),
    }
    scratch.passed();
    Ok(())
}

/// This machine's kernel still runs the programs, so the test says nothing about an older one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs of packaging/build; scripts/test --long builds them and runs this test"]
async fn shipped_programs_run_with_the_oldest_glibc() -> anyhow::Result<()> {
    let programs = binaries()?;
    let script = |name: &str| Command::new(format!("{REPOSITORY}/packaging/{name}"));
    run(script("check-glibc").args([&programs.kmsd, &programs.kmsctl]))?;
    if !kms_harness::namespace::available() {
        skipped("the oldest glibc", "it needs root, to mount its loader");
        return Ok(());
    }

    // This machine's libgcc_s needs a newer glibc.
    let sysroot = run(&mut script("sysroot"))?;
    let libgcc = run(script("conda-program").args(["./lib", "libgcc-ng=9.5.0"]))?;
    let with_old_glibc = |program: &Path| {
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "--propagation", "private", "bash", "-ec", WITH_SYSROOT])
            .args([sysroot.trim(), libgcc.trim()])
            .arg(program);
        command
    };

    let mut scratch = Scratch::new("old-glibc")?;
    let folder = scratch.path().join("keys").display().to_string();
    let ports = PortBlock::take()?;
    let mut kmsd = with_old_glibc(&programs.kmsd);
    let dev = Box::pin(start_and_encrypt(&mut kmsd, &ports, &["--folder", &folder])).await?;
    let mapped = fs::read_to_string(format!("/proc/{}/maps", dev.child.id()))?;
    let oldest = include_str!("../../../../packaging/glibc-version").trim();
    assert!(mapped.contains(&format!("/libc-{oldest}.so")), "{mapped}");

    let config = format!("{folder}/kmsctl.toml");
    run(with_old_glibc(&programs.kmsctl).args(["--config", &config, "keys", "create"]))?;
    dev.stop().await?;
    scratch.passed();
    Ok(())
}
