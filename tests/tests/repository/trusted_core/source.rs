//! Splits Rust into tokens, and finds its functions and calls. It resolves no types.

use std::collections::HashSet;

/// The attributes of items that are not in the product, without their spaces.
const TEST_ATTRIBUTES: [&str; 3] = [
    "#[cfg(test)]",
    r#"#[cfg(feature="testing")]"#,
    r#"#[cfg(any(test,feature="testing"))]"#,
];

/// The tokens of one file, without comments and tests.
pub(super) struct Source {
    pub(super) tokens: Vec<String>,
    words: HashSet<String>,
    /// The modules for tests that have their own files.
    pub(super) test_modules: Vec<String>,
}

/// A function, or the declaration of one in a trait.
pub(super) struct Function<'a> {
    /// The type of the enclosing `impl` block, or the enclosing trait.
    pub(super) owner: Option<&'a str>,
    pub(super) name: &'a str,
    /// Whether other files can call it.
    pub(super) is_visible: bool,
    /// Whether other crates can call it, provided that its module is exported.
    pub(super) is_public: bool,
    pub(super) is_of_trait: bool,
    pub(super) parameters: &'a [String],
    /// The result's type, and the `where` clause.
    pub(super) result: &'a [String],
    pub(super) body: &'a [String],
}

impl Function<'_> {
    /// Returns `Owner::name`, or only the name of a free function.
    pub(super) fn path(&self) -> String {
        match self.owner {
            Some(owner) => format!("{owner}::{}", self.name),
            None => self.name.to_owned(),
        }
    }

    pub(super) fn is_method(&self) -> bool {
        has(self.parameters, "self")
    }

    /// Whether `code` may use this function. A method is recognized by its name and its number of arguments.
    /// `may_be_self` says whether `self` in that code can have the method's type.
    pub(super) fn is_used_in(&self, code: &[String], may_be_self: bool) -> bool {
        (0..code.len()).filter(|at| code[*at] == self.name).any(|at| {
            let before = &code[..at];
            let Some(owner) = self.owner else {
                return !ends_with(before, &["."]) && !ends_with(before, &["fn"]);
            };
            if ends_with(before, &[owner, "::"]) {
                return true;
            }

            let rest = &code[at + 1..];
            let has_same_count = || {
                let given = count_items(&rest[1..closing(rest, 0)], false);
                given + 1 == count_items(self.parameters, true)
            };
            self.is_method()
                && ends_with(before, &["."])
                && (may_be_self || !ends_with(before, &["self", "."]))
                && rest
                    .first()
                    .is_some_and(|next| next == "::" || (next == "(" && has_same_count()))
        })
    }
}

impl Source {
    pub(super) fn parse(text: &str) -> Self {
        let all = tokenize(text);
        let (mut tokens, mut test_modules) = (Vec::new(), Vec::new());
        let mut at = 0;
        while at < all.len() {
            if all[at] == "#" && TEST_ATTRIBUTES.contains(&all[at..=closing(&all, at + 1)].concat().as_str())
            {
                let end = end_of_item(&all, at);
                if all[end] == ";" && all[end - 2] == "mod" {
                    test_modules.push(all[end - 1].clone());
                }
                at = end;
            } else {
                tokens.push(all[at].clone());
            }
            at += 1;
        }
        Self {
            words: tokens.iter().cloned().collect(),
            tokens,
            test_modules,
        }
    }

    pub(super) fn mentions(&self, word: &str) -> bool {
        self.words.contains(word)
    }

    /// Whether the file names a type, and not only an enum's variant or a protobuf message of the same name.
    pub(super) fn names_type(&self, name: &str) -> bool {
        let is_namesake = |path: &str| path == "v1" || path.starts_with(char::is_uppercase);
        let is_type =
            |[path, colons, word]: &[String; 3]| word == name && !(colons == "::" && is_namesake(path));
        self.mentions(name) && self.tokens.array_windows().any(is_type)
    }

    /// Whether `name` is in a `use` declaration, follows a module's name, or may come from a glob import.
    pub(super) fn imports(&self, name: &str) -> bool {
        let tokens = &self.tokens[..];
        (0..tokens.len()).any(|at| match &tokens[at..] {
            [word, next, ..] if word == "use" && next != "<" => {
                let declaration = &tokens[at..find(tokens, at, &[";"])];
                has(declaration, name) || has(declaration, "*")
            }
            [module, colons, item, ..] => {
                item == name && colons == "::" && module.starts_with(char::is_lowercase)
            }
            _ => false,
        })
    }

    /// Lists the functions, except for those inside other functions.
    pub(super) fn functions(&self) -> Vec<Function<'_>> {
        let tokens = &self.tokens[..];
        let mut functions = Vec::new();
        // The last token of the current `impl` block or trait, its owner, and whether it belongs to a trait.
        let mut block: Option<(usize, &str, bool)> = None;
        let mut at = 0;
        while at < tokens.len() {
            block = block.filter(|(end, ..)| at < *end);
            let starts_item = at == 0 || ["}", ";", "]", "{"].contains(&tokens[at - 1].as_str());
            if tokens[at] == "trait" || (tokens[at] == "impl" && starts_item) {
                let open = find(tokens, at, &["{"]);
                let header = &tokens[at..open];
                let is_of_trait = tokens[at] == "trait" || has(header, "for");
                block = Some((closing(tokens, open), owner_of(header), is_of_trait));
                at = open;
            } else if tokens[at] == "fn" && tokens[at + 1] != "(" {
                let open = find(tokens, skip_generics(tokens, at + 2), &["("]);
                let close = closing(tokens, open);
                let start = find(tokens, close + 1, &["{", ";"]);
                let end = closing(tokens, start);

                let is_qualifier = |token: &&String| ["const", "async", "unsafe"].contains(&token.as_str());
                let before = tokens[..at].iter().rfind(|token| !is_qualifier(token));
                let is_of_trait = block.is_some_and(|(.., is_of_trait)| is_of_trait);
                let is_public = is_of_trait || before.is_some_and(|token| token == "pub");
                functions.push(Function {
                    owner: block.map(|(_, owner, _)| owner),
                    name: &tokens[at + 1],
                    is_visible: is_public || before.is_some_and(|token| token == ")"),
                    is_public,
                    is_of_trait,
                    parameters: &tokens[open + 1..close],
                    result: &tokens[close + 1..start],
                    body: &tokens[start..end],
                });
                at = end;
            }
            at += 1;
        }
        functions
    }

    /// Returns the attributes and the definition of a struct or enum.
    pub(super) fn definition(&self, name: &str) -> Option<(&[String], &[String])> {
        let tokens = &self.tokens[..];
        let is_definition =
            |pair: &[String]| ["struct", "enum"].contains(&pair[0].as_str()) && pair[1] == name;
        let at = tokens.windows(2).position(is_definition)?;
        let previous = tokens[..at]
            .iter()
            .rposition(|token| token == "}" || token == ";");
        let attributes = &tokens[previous.map_or(0, |end| end + 1)..at];
        Some((attributes, &tokens[at..=end_of_item(tokens, at)]))
    }
}

pub(super) fn has(tokens: &[String], wanted: &str) -> bool {
    tokens.iter().any(|token| token == wanted)
}

fn ends_with(tokens: &[String], end: &[&str]) -> bool {
    tokens.len() >= end.len() && tokens[tokens.len() - end.len()..] == *end
}

/// Returns the position of the bracket that closes the one at `open`, or `open` if that is no bracket.
fn closing(tokens: &[String], open: usize) -> usize {
    let mut depth = 0;
    let length = tokens[open..].iter().position(|token| {
        match token.as_str() {
            "(" | "[" | "{" => depth += 1,
            ")" | "]" | "}" => depth -= 1,
            _ => {}
        }
        depth <= 0
    });
    open + length.expect("the brackets match")
}

/// Returns the position of the next of `wanted` that is not inside brackets.
fn find(tokens: &[String], mut at: usize, wanted: &[&str]) -> usize {
    while !wanted.contains(&tokens[at].as_str()) {
        at = closing(tokens, at) + 1;
    }
    at
}

/// Returns the position of the last token of the item, field or statement that starts at `at`.
fn end_of_item(tokens: &[String], at: usize) -> usize {
    let end = find(tokens, at, &["{", ";", ",", "fn", "impl", "struct", "enum"]);
    match tokens[end].as_str() {
        "," => end,
        _ => closing(tokens, find(tokens, end, &["{", ";"])),
    }
}

/// Returns the position after the generic parameters at `at`, if there are any.
fn skip_generics(tokens: &[String], at: usize) -> usize {
    if tokens[at] != "<" {
        return at;
    }
    let mut depth = 0;
    let length = tokens[at..].iter().position(|token| {
        depth += i32::from(token == "<") - i32::from(token == ">");
        depth == 0
    });
    at + length.expect("the angle brackets match") + 1
}

/// Returns the type or trait that the header of an `impl` block or trait names, without its path.
fn owner_of(header: &[String]) -> &str {
    let after_trait = header.iter().position(|token| token == "for");
    let start = after_trait.map_or_else(|| skip_generics(header, 1), |at| at + 1);
    let ends_path = |token: &&String| ["<", ":", "where"].contains(&token.as_str());
    let path = header[start..].iter().take_while(|token| !ends_path(token));
    path.last().expect("the header names a type")
}

/// Counts the parameters or arguments in a list. Angle brackets nest only in types.
fn count_items(list: &[String], has_types: bool) -> usize {
    let (mut count, mut at) = (0, 0);
    while at < list.len() {
        count += 1;
        let start = at;
        while at < list.len() && list[at] != "," {
            let starts_closure = list[at] == "|" && (at == start || list[at - 1] == "move");
            at = if starts_closure {
                find(list, at + 1, &["|"]) + 1
            } else if list[at] == "<" && (has_types || ends_with(&list[..at], &["::"])) {
                skip_generics(list, at)
            } else {
                closing(list, at) + 1
            };
        }
        at += 1;
    }
    count
}

/// Splits `text` into words, literals, `::`, `->` and single characters. Omits comments.
fn tokenize(mut text: &str) -> Vec<String> {
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        let length = token_length(text, first);
        let (token, rest) = text.split_at(length);
        if !first.is_whitespace() && !token.starts_with("//") && !token.starts_with("/*") {
            tokens.push(token.to_owned());
        }
        text = rest;
    }
    tokens
}

fn token_length(text: &str, first: char) -> usize {
    let through = |from: usize, end: &str| {
        let found = text[from..].find(end);
        found.map_or(text.len(), |at| from + at + end.len())
    };
    let is_word = |character: char| character.is_alphanumeric() || character == '_';

    match first {
        '/' if text.starts_with("//") => through(2, "\n"),
        '/' if text.starts_with("/*") => through(2, "*/"),
        '"' => {
            let mut at = 1;
            while text.as_bytes()[at] != b'"' {
                at += if text.as_bytes()[at] == b'\\' { 2 } else { 1 };
            }
            at + 1
        }
        '\'' if text.starts_with("'\\") => through(3, "'"),
        // Without a closing quote, it starts a lifetime.
        '\'' if text.chars().nth(2) == Some('\'') => through(1, "'"),
        _ if text.starts_with("::") || text.starts_with("->") => 2,
        _ if is_word(first) => {
            let length = text.find(|next| !is_word(next)).unwrap_or(text.len());
            let rest = text[length..].trim_start_matches('#');
            if ["r", "br", "cr"].contains(&&text[..length]) && rest.starts_with('"') {
                let quote = text.len() - rest.len();
                return through(quote + 1, &format!("\"{}", &text[length..quote]));
            }
            length
        }
        _ => first.len_utf8(),
    }
}

#[test]
fn functions_and_calls_are_found_outside_comments_literals_and_tests() {
    let source = Source::parse(
        r##"
        #[cfg(test)]
        mod tests;
        impl<T: Into<u8>> keys::Ring<'_, T> {
            #[cfg(test)]
            pub fn for_tests<A, B>() -> Result<A, B> {}
            pub const fn open(&self, names: Map<u8, u8>, each: impl Fn(u8, u8) -> u8) -> [u8; 2] { '}' }
            pub(super) fn shared() { r#"}"fn a() {"# }
            fn private() {} // fn b() {}
        }
        impl Drop for Ring { fn drop(&mut self) {} }
        pub async fn free() -> impl Sized {}
        "##,
    );
    let functions = source.functions();
    let found = Vec::from_iter(functions.iter().map(|f| (f.path(), f.is_public, f.is_visible)));
    let expected = [
        ("Ring::open", true, true),
        ("Ring::shared", false, true),
        ("Ring::private", false, false),
        ("Ring::drop", true, true),
        ("free", true, true),
    ];
    assert_eq!(found, expected.map(|(path, a, b)| (path.to_owned(), a, b)));
    assert_eq!(source.test_modules, ["tests"]);

    for (code, is_use) in [
        ("ring.open(f(1, 2), |a, b| a | b,)", true),
        ("ring.open(Map::<u8, u8>::new(), add)", true),
        ("rings.map(Ring::open)", true),
        ("file.open(path)", false),
        ("self.open(a, b)", false),
        ("File::open(a, b)", false),
        ("\"ring.open(a, b)\" /* ring.open(a, b) */", false),
    ] {
        assert_eq!(functions[0].is_used_in(&tokenize(code), false), is_use, "{code}");
    }
}
