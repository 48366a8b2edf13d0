//! Checks the links between Markdown pages, and the pages that the sources cite.

use super::{files, markdown};
use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

const INDEX: &str = "docs/README.md";

/// The file types that may cite a page. Scripts are recognized by their folder instead.
const SOURCE_EXTENSIONS: [&str; 7] = ["rs", "proto", "toml", "yml", "yaml", "py", "sh"];
const SCRIPT_FOLDERS: [&str; 3] = ["scripts", "packaging", ".ci"];

/// The destination of a link.
struct Target {
    /// The path from the repository's root.
    path: PathBuf,
    anchor: Option<String>,
}

impl Target {
    /// Resolves a relative `link` in the file `source`.
    fn resolve(source: &Path, link: &str) -> Self {
        let (relative, anchor) = match link.split_once('#') {
            Some((relative, anchor)) => (relative, Some(anchor.to_owned())),
            None => (link, None),
        };
        let mut path = source.to_owned();
        if !relative.is_empty() {
            path.pop();
        }
        for component in Path::new(relative).components() {
            match component {
                Component::CurDir => {}
                Component::ParentDir if path.file_name().is_some() => {
                    path.pop();
                }
                other => path.push(other),
            }
        }
        Self { path, anchor }
    }

    fn exists(&self) -> bool {
        match &self.anchor {
            Some(anchor) if files::has_extension(&self.path, "md") => {
                files::read(&self.path).is_ok_and(|page| anchors(&page).contains(anchor))
            }
            _ => files::absolute(&self.path).exists(),
        }
    }
}

/// Returns the anchors that GitHub generates for a page's headings. A repeated heading gets a number.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for section in markdown::sections(page).iter().skip(1) {
        let mut slug = section.heading.trim().to_lowercase().replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
        let (mut anchor, mut repeats) = (slug.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
    anchors
}

/// Returns the destinations of a page's inline links, except for URLs.
fn relative_links(page: &str) -> Vec<&str> {
    let lines = markdown::sections(page)
        .into_iter()
        .flat_map(|section| section.lines);
    lines
        .flat_map(|line| line.split("](").skip(1))
        .filter_map(|rest| rest.split([')', ' ']).next())
        .filter(|link| !link.contains(':'))
        .collect()
}

/// Returns the paths of manual pages in `text`, from the repository's root and with any anchor.
fn cited_pages(text: &str) -> Vec<&str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && !"/._-#".contains(c))
        // The rest of a URL, after its scheme.
        .filter(|word| !word.starts_with("//"))
        .filter_map(|word| Some(word[word.find("docs/")?..].trim_end_matches('.')))
        .filter(|path| path.ends_with(".md") || path.contains(".md#"))
        .collect()
}

fn pages_below(folder: &str) -> anyhow::Result<Vec<PathBuf>> {
    let mut paths = files::list(folder)?;
    paths.retain(|path| files::has_extension(path, "md"));
    Ok(paths)
}

#[test]
fn relative_links_and_anchors_resolve() -> anyhow::Result<()> {
    let (mut checked, mut broken) = (0, Vec::new());
    for path in pages_below("")? {
        for link in relative_links(&files::read(&path)?) {
            checked += 1;
            if !Target::resolve(&path, link).exists() {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(checked > 100, "found only {checked} links");
    assert!(broken.is_empty(), "broken links: {broken:#?}");
    Ok(())
}

#[test]
fn pages_cited_in_sources_exist() -> anyhow::Result<()> {
    let (mut checked, mut broken) = (0, Vec::new());
    for path in files::list("")? {
        let is_source = SOURCE_EXTENSIONS
            .iter()
            .any(|extension| files::has_extension(&path, extension));
        if !is_source && !SCRIPT_FOLDERS.iter().any(|folder| path.starts_with(folder)) {
            continue;
        }
        let bytes = std::fs::read(files::absolute(&path))?;
        for cited in cited_pages(&String::from_utf8_lossy(&bytes)) {
            checked += 1;
            if !Target::resolve(Path::new(""), cited).exists() {
                broken.push(format!("{}: {cited}", path.display()));
            }
        }
    }
    assert!(checked > 20, "found only {checked} citations");
    assert!(
        broken.is_empty(),
        "these pages or anchors do not exist: {broken:#?}"
    );
    Ok(())
}

/// Only links between pages of the manual count, so a detour through the root's README does not.
#[test]
fn every_page_is_reachable_from_the_index() -> anyhow::Result<()> {
    let mut unreached: BTreeSet<PathBuf> = pages_below("docs")?.into_iter().collect();
    let mut pending = vec![PathBuf::from(INDEX)];
    while let Some(path) = pending.pop() {
        if unreached.remove(&path) {
            let page = files::read(&path)?;
            let links = relative_links(&page);
            pending.extend(links.iter().map(|link| Target::resolve(&path, link).path));
        }
    }
    assert!(unreached.is_empty(), "add these pages to {INDEX}: {unreached:#?}");
    Ok(())
}

#[test]
fn missing_files_and_anchors_are_detected() {
    let page = "# Page\n[a](#reference) [b](#absent) [c](../README.md#license) [d](absent.md)\n\
                [e](https://example.com)\n```\n[f](code.md)\n```\n";
    let mut links = relative_links(page);
    links.retain(|link| !Target::resolve(Path::new(INDEX), link).exists());
    assert_eq!(links, ["#absent", "absent.md"]);
    let found = anchors("# 1. Run `kmsd`\n```\n# comment\n```\n## Undo\n## Undo\n");
    assert_eq!(Vec::from_iter(found), ["1-run-kmsd", "undo", "undo-1"]);
}
