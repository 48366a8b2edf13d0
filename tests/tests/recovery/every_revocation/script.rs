//! Reads the files in `tests/revocations`.

use super::cases::Case;
use anyhow::{Context, bail};
use kms_harness::continuous_backup::stored_files;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

pub(super) fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("revocations")
}

/// Splits a text into its first word and the rest.
pub(super) fn first_word(text: &str) -> (&str, &str) {
    let text = text.trim();
    let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
    (word, rest.trim_start())
}

#[derive(Clone)]
pub(super) struct Line {
    place: String,
    pub(super) keyword: String,
    pub(super) text: String,
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} {}", self.place, self.keyword, self.text)
    }
}

/// A line, and the indented lines below it.
struct Block {
    head: Line,
    body: Vec<Line>,
}

fn read_blocks(path: &Path) -> anyhow::Result<Vec<Block>> {
    let file = path.strip_prefix(folder())?.display();
    let mut blocks: Vec<Block> = Vec::new();

    for (number, raw) in (1..).zip(std::fs::read_to_string(path)?.lines()) {
        let (keyword, text) = first_word(raw);
        if keyword.is_empty() || keyword.starts_with('#') {
            continue;
        }

        let line = Line {
            place: format!("{file}:{number}"),
            keyword: keyword.to_owned(),
            text: text.to_owned(),
        };
        match blocks.last_mut() {
            Some(block) if raw.starts_with(' ') => block.body.push(line),
            _ => blocks.push(Block {
                head: line,
                body: Vec::new(),
            }),
        }
    }
    Ok(blocks)
}

/// Replaces each `use` line with the lines of that definition.
fn resolve(lines: &[Line], blocks: &[Block]) -> anyhow::Result<Vec<Line>> {
    let mut resolved = Vec::new();
    for line in lines {
        if line.keyword != "use" {
            resolved.push(line.clone());
            continue;
        }

        let definition = blocks
            .iter()
            .find(|block| block.head.keyword == "define" && block.head.text == line.text)
            .with_context(|| format!("{line}: there is no such definition"))?;
        resolved.extend(resolve(&definition.body, blocks)?);
    }
    Ok(resolved)
}

#[derive(Clone, Default)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(super) fn set(&mut self, name: &str, value: impl ToString) {
        self.0.insert(name.to_owned(), value.to_string());
    }

    /// Replaces each `$name` with its value, which may contain further variables.
    pub(super) fn expand(&self, text: &str) -> anyhow::Result<String> {
        let Some((before, after)) = text.split_once('$') else {
            return Ok(text.to_owned());
        };

        let end = after.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let (name, rest) = after.split_at(end.unwrap_or(after.len()));
        let value = self.0.get(name).with_context(|| format!("${name} is not set"))?;
        Ok(format!("{before}{}{}", self.expand(value)?, self.expand(rest)?))
    }
}

/// The contents of all files.
#[derive(Default)]
pub(super) struct Library {
    pub(super) variables: Variables,
    pub(super) cases: Vec<Case>,
    pub(super) scenarios: BTreeMap<String, Vec<Line>>,
    /// The operations that can have no case, each with the file and name of the test that covers it.
    pub(super) exemptions: Vec<(String, String)>,
}

impl Library {
    pub(super) fn read() -> anyhow::Result<Self> {
        let mut blocks = Vec::new();
        for path in stored_files(&folder(), "txt")? {
            blocks.extend(read_blocks(&path)?);
        }

        let mut library = Self::default();
        for Block { head, body } in &blocks {
            let (name, rest) = first_word(&head.text);
            let lines = resolve(body, &blocks)?;

            match (head.keyword.as_str(), lines.as_slice()) {
                ("define", _) => {}
                ("let", []) => library.variables.set(name, rest),
                ("case", _) => library.cases.push(Case::new(head, lines)?),
                ("scenario", _) => {
                    library.scenarios.insert(name.to_owned(), lines);
                }
                ("exempt", [reason, test]) if reason.keyword == "because" && test.keyword == "see" => {
                    library.exemptions.push((name.to_owned(), test.text.clone()));
                }
                _ => bail!("{head}: this block is malformed"),
            }
        }
        Ok(library)
    }
}
