//! Checks how a build finds its commit, and which version its packages get.

use super::files;
use kms_harness::scratch::Scratch;
use std::fs;
use std::path::Path;
use std::process::Command;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Runs a command in `folder`, and returns its output or its error message.
fn run(folder: &Path, command: &mut Command) -> anyhow::Result<String> {
    let output = command
        .current_dir(folder)
        .env("GIT_CONFIG_GLOBAL", "/dev/null")
        // The scratch folder may itself be inside a checkout.
        .env("GIT_CEILING_DIRECTORIES", folder.join(".."))
        .output()?;
    anyhow::ensure!(output.status.success(), String::from_utf8(output.stderr)?);
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

fn git(folder: &Path, arguments: &str) -> anyhow::Result<String> {
    let author = ["-c", "user.name=test", "-c", "user.email=test@example.invalid"];
    run(
        folder,
        Command::new("git").args(author).args(arguments.split(' ')),
    )
}

#[test]
fn build_takes_its_commit_from_the_variable_or_its_own_checkout() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("commit")?;
    let folder = scratch.path();
    fs::copy(
        files::absolute("crates/version/build.rs"),
        folder.join("build.rs"),
    )?;
    let compile = [
        "--edition=2024",
        "--out-dir",
        folder.to_str().unwrap(),
        "build.rs",
    ];
    run(
        &files::absolute("crates/version"),
        Command::new("rustc").args(compile),
    )?;
    let build = |variable: &str| {
        run(
            folder,
            Command::new(folder.join("build")).env("CONCORD_COMMIT", variable),
        )
    };
    let commit = |variable: &str| anyhow::Ok(build(variable)?.rsplit('=').next().unwrap().to_owned());

    assert_eq!(commit("")?, "unknown", "outside Git");
    git(folder, "init --initial-branch=main")?;
    git(folder, "commit --allow-empty --message=unrelated")?;
    assert_eq!(commit("")?, "unknown", "in a repository that lacks the sources");

    git(folder, "add build.rs")?;
    git(folder, "commit --message=sources")?;
    assert_eq!(commit("")?, git(folder, "rev-parse HEAD")?[..12]);
    assert!(build("")?.contains("rerun-if-changed=.git/refs/heads/main\n"));
    git(folder, "pack-refs --all")?;
    assert!(build("")?.contains("rerun-if-changed=.git/refs/heads\n"));

    assert_eq!(commit("0123456789ABCDEF")?, "0123456789ab");
    assert!(build("main")?.contains("cargo::error=CONCORD_COMMIT is \"main\""));
    scratch.passed();
    Ok(())
}

#[test]
fn only_an_unchanged_checkout_of_the_tag_gets_the_plain_version() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("package-version")?;
    let folder = scratch.path();
    fs::create_dir(folder.join("packaging"))?;
    for path in ["Cargo.toml", "packaging/version"] {
        fs::copy(files::absolute(path), folder.join(path))?;
    }
    let version = || run(folder, Command::new("bash").arg("packaging/version"));
    git(folder, "init")?;
    git(folder, "add .")?;
    git(folder, "commit --message=sources")?;
    let development = version()?;
    assert!(development.starts_with(&format!("{VERSION}~")), "{development}");

    git(folder, &format!("tag v{VERSION}"))?;
    assert_eq!(version()?, VERSION);
    fs::write(folder.join("Cargo.toml"), files::read("Cargo.toml")? + "\n")?;
    assert_eq!(version()?, development);

    git(folder, "tag v0.0.1")?;
    let error = version().unwrap_err().to_string();
    assert!(error.contains("this commit has the tag v0.0.1"), "{error}");
    scratch.passed();
    Ok(())
}

#[test]
fn examples_and_the_changelog_name_the_current_version() -> anyhow::Result<()> {
    for (path, before) in [
        ("CHANGELOG.md", "\n## "),
        ("compose.yaml", "image: concord-kms:"),
        ("docs/getting-started.md", "image: concord-kms:"),
        ("docs/operations/containers.md", "--tag concord-kms:"),
        ("docs/operations/kubernetes.md", "tag: "),
        ("packaging/helm/concord-kms/Chart.yaml", "\nversion: "),
    ] {
        let expected = format!("{before}{VERSION}");
        assert!(
            files::read(path)?.contains(&expected),
            "{path} lacks {expected:?}"
        );
    }
    Ok(())
}
