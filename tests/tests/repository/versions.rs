//! Checks how a build finds its commit, which version its packages get, and which versions the manual names.

use super::{files, markdown};
use kms_harness::scratch::Scratch;
use std::fs;
use std::path::Path;
use std::process::Command;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The files and folders that make up the manual, including the comments of example configurations.
const MANUAL: [&str; 6] = [
    "README.md",
    "SECURITY.md",
    "cluster-configs",
    "docs",
    "examples",
    "packaging",
];
const MANUAL_EXTENSIONS: [&str; 4] = ["md", "toml", "yaml", "yml"];

/// The parts of the manual that may name feature levels and earlier releases.
const PAGES_WITH_HISTORY: [&str; 4] = [
    // The index lists the page of each release.
    "docs/README.md",
    "docs/internals",
    "docs/operations/upgrades.md",
    "docs/upgrades",
];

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

/// Returns the numbered feature levels in `text`, and the `releases` that it names.
fn levels_and_releases(text: &str, releases: &[&str]) -> Vec<String> {
    // A link's destination can stand between "level" and its number.
    let mut parts = text.split("](");
    let mut prose = parts.next().unwrap_or_default().to_lowercase();
    for part in parts {
        let rest = part.split_once(')').map_or(part, |(_, rest)| rest);
        prose.push_str(&rest.to_lowercase());
    }

    // Words keep their full stops, so that "level" at the end of a sentence has no number.
    let words: Vec<&str> = prose
        .split(|c: char| !c.is_ascii_alphanumeric() && !"._|".contains(c))
        .filter(|word| !word.is_empty())
        .collect();
    let levels = words
        .windows(2)
        .filter(|pair| matches!(pair[0], "level" | "levels"))
        .filter_map(|pair| pair[1].trim_end_matches('.').parse::<u32>().ok())
        .map(|level| format!("level {level}"));
    let named_releases = words
        .iter()
        .map(|word| word.trim_start_matches('v').trim_end_matches('.'))
        .filter(|word| releases.contains(word))
        .map(str::to_owned);
    levels.chain(named_releases).collect()
}

/// The manual describes today's product. What changed belongs in the changelog and the guide to upgrades.
#[test]
fn manual_names_no_feature_level_or_earlier_release() -> anyhow::Result<()> {
    let changelog = files::read("CHANGELOG.md")?;
    let earlier_releases: Vec<&str> = markdown::sections(&changelog)
        .iter()
        .filter_map(|section| section.heading.split_once(" ("))
        .map(|(release, _date)| release)
        .filter(|release| release.starts_with(|c: char| c.is_ascii_digit()) && *release != VERSION)
        .collect();
    assert!(earlier_releases.contains(&"0.1.0"), "{earlier_releases:?}");

    let (mut checked, mut found) = (0, Vec::new());
    for path in files::list("")? {
        let is_checked = MANUAL.iter().any(|part| path.starts_with(part))
            && !PAGES_WITH_HISTORY.iter().any(|part| path.starts_with(part))
            && MANUAL_EXTENSIONS
                .iter()
                .any(|extension| files::has_extension(&path, extension));
        if !is_checked {
            continue;
        }
        checked += 1;
        for mention in levels_and_releases(&files::read(&path)?, &earlier_releases) {
            found.push(format!("{}: {mention}", path.display()));
        }
    }
    assert!(checked > 50, "found only {checked} pages");
    assert!(
        found.is_empty(),
        "reword these, or move them to a page in docs/upgrades: {found:#?}"
    );
    Ok(())
}

#[test]
fn levels_and_releases_are_found_across_links_and_lines() {
    let releases = ["0.1.0", "0.5.0"];
    let history = "From [feature level](upgrades.md#versions) 14, or Level\n# 7. Not in v0.5.0 or 0.1.0.";
    assert_eq!(
        levels_and_releases(history, &releases),
        ["level 14", "level 7", "0.5.0", "0.1.0"]
    );

    let present = "Set the log level.\n2. Use 10.1.0.5 or 0.7.0. | Nesting level | 32 | feature_level 1";
    assert!(levels_and_releases(present, &releases).is_empty());
}
