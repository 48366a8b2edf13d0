//! Finds the paths and the names that a Rust file uses, in its code and its tests.

use std::collections::BTreeSet;

/// One file of the crate.
pub(crate) struct Source {
    /// The path below `src`, without the extension.
    pub(crate) file: String,
    /// The paths into this crate, from its root and without `crate::`.
    pub(crate) own_paths: BTreeSet<String>,
    /// The other paths, as they are written.
    pub(crate) foreign_paths: BTreeSet<String>,
    /// Every identifier outside comments and literals.
    pub(crate) names: BTreeSet<String>,
}

impl Source {
    pub(crate) fn parse(file: &str, text: &str) -> Self {
        let tokens = tokens(text);
        let mut source = Self {
            file: file.to_owned(),
            own_paths: BTreeSet::new(),
            foreign_paths: BTreeSet::new(),
            names: tokens
                .iter()
                .filter(|token| is_name(token))
                .map(|name| (*name).to_owned())
                .collect(),
        };

        // Each open brace has the name of the inline module that it starts, if any.
        let mut braces: Vec<Option<&str>> = Vec::new();
        let mut rest = tokens.as_slice();
        loop {
            rest = match rest {
                [] => return source,
                // A visibility uses nothing.
                ["pub", "(", "crate" | "super" | "in", after @ ..] => {
                    &after[after.iter().position(|token| *token == ")").unwrap()..]
                }
                ["mod", name, "{", after @ ..] => {
                    braces.push(Some(name));
                    after
                }
                ["{", after @ ..] => {
                    braces.push(None);
                    after
                }
                ["}", after @ ..] => {
                    braces.pop();
                    after
                }
                ["crate" | "super", ..] | [_, "::", ..] if is_name(rest[0]) => {
                    let module = Vec::from_iter(file.split('/').chain(braces.iter().flatten().copied()));
                    let mut paths = Vec::new();
                    let after = read_tree(rest, Vec::new(), &mut paths);
                    paths.iter().for_each(|path| source.add(&module, path));
                    after
                }
                [_, after @ ..] => after,
            };
        }
    }

    fn add(&mut self, module: &[&str], path: &[&str]) {
        if !matches!(path, ["crate" | "super" | "self", ..]) {
            self.foreign_paths.insert(path.join("::"));
            return;
        }

        let mut resolved = module.to_vec();
        for segment in path {
            match *segment {
                "crate" => resolved.clear(),
                "super" => drop(resolved.pop()),
                "self" => {}
                name => resolved.push(name),
            }
        }
        self.own_paths.insert(resolved.join("::"));
    }
}

/// Reads a path, which may end in a group of further ones. Returns the tokens after it.
fn read_tree<'t, 's>(
    tokens: &'t [&'s str],
    mut prefix: Vec<&'s str>,
    paths: &mut Vec<Vec<&'s str>>,
) -> &'t [&'s str] {
    match tokens {
        ["{", members @ ..] => {
            let mut rest = members;
            loop {
                rest = match rest {
                    ["}", after @ ..] => return after,
                    [",", after @ ..] | ["as", _, after @ ..] => after,
                    _ => read_tree(rest, prefix.clone(), paths),
                };
            }
        }
        [name, "::", after @ ..] => {
            prefix.push(name);
            read_tree(after, prefix, paths)
        }
        [last, after @ ..] => {
            // Type arguments are no part of the path.
            prefix.extend(Some(last).filter(|last| **last != "<"));
            paths.push(prefix);
            after
        }
        [] => panic!("the file ends within a path"),
    }
}

fn is_name_character(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn is_name(token: &str) -> bool {
    token.starts_with(is_name_character)
}

/// Splits code into names, `::` and single characters. It omits comments, strings and character literals.
fn tokens(mut text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        if let Some(length) = ignored_length(text) {
            text = &text[length..];
            continue;
        }
        let length = match first {
            ':' if text.starts_with("::") => 2,
            _ if is_name_character(first) => text.find(|next| !is_name_character(next)).unwrap_or(text.len()),
            _ => first.len_utf8(),
        };
        let (token, rest) = text.split_at(length);
        tokens.extend((!first.is_whitespace()).then_some(token));
        text = rest;
    }
    tokens
}

/// Returns the length of the comment or literal with which `text` starts, if there is one.
fn ignored_length(text: &str) -> Option<usize> {
    match text.as_bytes() {
        [b'/', b'/', ..] => Some(text.find('\n').unwrap_or(text.len())),
        [b'/', b'*', ..] => Some(block_comment_length(text.as_bytes())),
        [b'"', ..] | [b'\'', b'\\', ..] => Some(quoted_length(text.as_bytes())),
        // A lifetime has no second quote.
        [b'\'', ..] => (text.chars().nth(2) == Some('\'')).then(|| quoted_length(text.as_bytes())),
        _ => raw_string_length(text),
    }
}

fn block_comment_length(bytes: &[u8]) -> usize {
    let (mut length, mut depth) = (2, 1);
    while depth > 0 {
        (length, depth) = match &bytes[length..length + 2] {
            b"/*" => (length + 2, depth + 1),
            b"*/" => (length + 2, depth - 1),
            _ => (length + 1, depth),
        };
    }
    length
}

fn quoted_length(bytes: &[u8]) -> usize {
    let mut end = 1;
    while bytes[end] != bytes[0] {
        end += if bytes[end] == b'\\' { 2 } else { 1 };
    }
    end + 1
}

fn raw_string_length(text: &str) -> Option<usize> {
    let after_prefix = ["r", "br", "cr"]
        .iter()
        .find_map(|prefix| text.strip_prefix(prefix))?;
    let quoted = after_prefix.trim_start_matches('#');
    let end = format!("\"{}", "#".repeat(after_prefix.len() - quoted.len()));
    let (_, rest) = quoted.strip_prefix('"')?.split_once(&end)?;
    Some(text.len() - rest.len())
}
