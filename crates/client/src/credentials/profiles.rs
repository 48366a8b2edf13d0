//! Parses `~/.aws/config` and `~/.aws/credentials` as the AWS CLI does, which uses Python's `configparser`.
//!
//! The parser of the AWS SDK for Rust has other rules for comments, quotes and repeated sections, and so would find
//! other identities. Errors name a line, but never quote it.

use zeroize::Zeroizing;

/// The section whose settings every other section inherits.
const INHERITED: &str = "DEFAULT";

/// The sections of one file, in its order.
#[derive(Default)]
pub struct ProfilesFile(Vec<Section>);

struct Section {
    heading: String,
    /// The names are in lower case. The lines of a continued value are joined by line feeds.
    settings: Vec<(String, Zeroizing<String>)>,
}

impl Section {
    fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.settings.iter().find(|(own, _)| own == name)?;
        Some(value.as_str())
    }

    /// Adds the setting in `line`, or says what is wrong with that line.
    fn add(&mut self, line: &str) -> Result<(), &'static str> {
        let (name, value) = line
            .split_once(['=', ':'])
            .filter(|(name, _)| !name.is_empty())
            .ok_or("is neither a heading nor NAME = VALUE")?;
        let name = name.trim().to_lowercase();
        if self.get(&name).is_some() {
            return Err("repeats a setting");
        }
        self.settings.push((name, value.trim().to_owned().into()));
        Ok(())
    }

    /// Appends `line` to the last value. After an empty first line, the others are nested settings.
    fn continue_value(&mut self, line: &str) -> Result<(), &'static str> {
        let Some((_, value)) = self.settings.last_mut() else {
            return Ok(());
        };
        let is_nested = value.is_empty() || value.starts_with('\n');
        if is_nested && !line.contains('=') {
            return Err("must be NAME = VALUE, because it is indented below an empty setting");
        }
        *value = [value.as_str(), line].join("\n").into();
        Ok(())
    }
}

/// The settings that one file has for one profile.
#[derive(Clone, Copy)]
pub(super) struct Profile<'a> {
    own: Option<&'a Section>,
    inherited: Option<&'a Section>,
}

impl<'a> Profile<'a> {
    /// Returns a setting, even if it is empty.
    pub(super) fn get(self, name: &str) -> Option<&'a str> {
        self.own?.get(name).or_else(|| self.inherited?.get(name))
    }
}

impl ProfilesFile {
    /// Parses the text of either file.
    ///
    /// # Errors
    /// If the AWS CLI rejects the file. The error is a phrase that names the line.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut file = Self::default();
        // The indentation of the last setting. A line that is indented further continues its value.
        let mut setting_indent = None;

        let lines = text.lines().flat_map(|line| line.split('\r'));
        for (index, line) in lines.enumerate() {
            file.add_line(line, &mut setting_indent)
                .map_err(|problem| format!("line {} {problem}", index + 1))?;
        }
        Ok(file)
    }

    fn add_line(&mut self, line: &str, setting_indent: &mut Option<usize>) -> Result<(), &'static str> {
        let content = line.trim();
        if content.is_empty() || content.starts_with(['#', ';']) {
            return Ok(());
        }

        let indent = line
            .chars()
            .take_while(|character| character.is_whitespace())
            .count();
        let is_continued = setting_indent.is_some_and(|setting| indent > setting);
        if !is_continued && let Some(heading) = heading_in(content) {
            *setting_indent = None;
            return self.open_section(heading);
        }

        let section = self.0.last_mut().ok_or("precedes the first [heading]")?;
        if is_continued {
            return section.continue_value(content);
        }
        *setting_indent = Some(indent);
        section.add(content)
    }

    /// Makes the section with this heading the last one, which receives the following settings.
    fn open_section(&mut self, heading: &str) -> Result<(), &'static str> {
        let section = match self.0.iter().position(|section| section.heading == heading) {
            Some(position) if heading == INHERITED => self.0.remove(position),
            Some(_) => return Err("repeats a heading"),
            None => Section {
                heading: heading.to_owned(),
                settings: Vec::new(),
            },
        };
        self.0.push(section);
        Ok(())
    }

    /// Whether a credentials file has a section for the profile.
    pub fn has_credentials_of(&self, profile: &str) -> bool {
        self.0.iter().any(|section| section.heading == profile)
    }

    /// Whether a configuration file has a section for the profile, in any spelling.
    pub fn has_configuration_of(&self, profile: &str) -> bool {
        self.in_configuration(profile).own.is_some()
    }

    /// Returns a profile of a credentials file, whose headings are the bare names.
    pub(super) fn in_credentials(&self, profile: &str) -> Profile<'_> {
        self.last_section(|heading| heading == profile && heading != INHERITED)
    }

    /// Returns a profile of a configuration file. Of several headings that name it, the last hides the others.
    pub(super) fn in_configuration(&self, profile: &str) -> Profile<'_> {
        self.last_section(|heading| aws_profile_in_heading(heading).as_deref() == Some(profile))
    }

    fn last_section(&self, has_heading: impl Fn(&str) -> bool) -> Profile<'_> {
        Profile {
            own: self.0.iter().rfind(|section| has_heading(&section.heading)),
            inherited: self.0.iter().find(|section| section.heading == INHERITED),
        }
    }
}

/// Returns the text between a line's first and last bracket.
fn heading_in(line: &str) -> Option<&str> {
    let (heading, _) = line.strip_prefix('[')?.rsplit_once(']')?;
    (!heading.is_empty()).then_some(heading)
}

/// Returns the profile that a heading of `~/.aws/config` names, such as `profile "my team"` or `default`.
fn aws_profile_in_heading(heading: &str) -> Option<String> {
    if heading == "default" {
        return Some(heading.to_owned());
    }
    let [_, name] = <[String; 2]>::try_from(shell_words(heading)?).ok()?;
    heading.starts_with("profile").then_some(name)
}

/// Splits text at white space outside quotes, as Python's `shlex` does. Returns `None` if a quote stays open.
fn shell_words(text: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;

    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        if quote.is_none() && character.is_ascii_whitespace() {
            words.extend(word.take());
            continue;
        }

        let word = word.get_or_insert_default();
        match (quote, character) {
            (None, '"' | '\'') => quote = Some(character),
            (Some(open), _) if open == character => quote = None,
            (None, '\\') => word.push(characters.next()?),
            (Some('"'), '\\') => match characters.next()? {
                escaped @ ('"' | '\\') => word.push(escaped),
                other => word.extend(['\\', other]),
            },
            _ => word.push(character),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_heading_names_the_profile_and_a_bare_one_does_not() {
        for (heading, expected) in [
            ("default", Some("default")),
            ("profile  \"my team\" ", Some("my team")),
            (r"profile my\ team", Some("my team")),
            ("profile my team", None),
            ("profile 'open", None),
            ("team", None),
            ("sso-session team", None),
        ] {
            assert_eq!(aws_profile_in_heading(heading).as_deref(), expected, "{heading}");
        }
    }

    #[test]
    fn indented_lines_belong_to_the_setting_above() {
        let text = "[p]\ns3 =\n  role_arn = nested\nCredential_Process: run\n  # comment\n  --fast\n";
        let file = ProfilesFile::parse(text).unwrap();

        let profile = file.in_credentials("p");
        assert_eq!(profile.get("role_arn"), None);
        assert_eq!(profile.get("credential_process"), Some("run\n--fast"));
    }

    #[test]
    fn error_names_the_line_without_quoting_it() {
        for (text, expected) in [
            ("secret = 1", "line 1 precedes the first [heading]"),
            ("[p]\r\nsecret", "line 2 is neither a heading nor NAME = VALUE"),
            ("[p]\nsecret = 1\nSECRET = 2", "line 3 repeats a setting"),
            ("[p]\n\n[p]", "line 3 repeats a heading"),
        ] {
            assert_eq!(ProfilesFile::parse(text).err().as_deref(), Some(expected));
        }
    }
}
