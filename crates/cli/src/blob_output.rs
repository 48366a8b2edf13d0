//! Prints responses that contain binary values. Each value is written to the destination that the user chose,
//! and the rest of the response is printed.

use std::path::Path;

use prost::{Message, Name};
use serde_json::Value;
use zeroize::Zeroizing;

use crate::failure::Failure;
use crate::output::{Column, Format};
use crate::output_file::{STDOUT, is_same_file, is_stream};
use crate::payload::{self, Encoding};
use crate::{json, output};

/// Prints a response whose main content is one non-secret blob, the JSON member `member`.
///
/// In table format, `write` sends only the blob to the file `out` or to standard output. In JSON format, the
/// whole response is printed, without the blob if it was written to a file.
pub(crate) fn show_blob<M: Message + Name>(
    format: Format,
    response: &M,
    member: &str,
    out: Option<&Path>,
    write: impl FnOnce(Option<&Path>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let file = out.filter(|path| !payload::is_standard(path));
    if file.is_some() || format == Format::Table {
        write(file)?;
    }
    if format == Format::Table {
        return Ok(());
    }
    let mut value = json::of(response);
    if file.is_some() {
        remove(&mut value, member);
    }
    output::print_text(&output::json_text(&value))
}

/// Prints a response whose main content is one secret, the JSON member `member`, which `secret` locates.
///
/// The secret is written only to `out`, and is discarded if `out` is `None`. The JSON output includes it only
/// if `out` is `-`.
pub(crate) fn show_secret<M: Message + Name>(
    format: Format,
    mut response: M,
    member: &str,
    secret: impl FnOnce(&mut M) -> &mut Vec<u8>,
    out: Option<&Path>,
    encoding: Encoding,
) -> Result<(), Failure> {
    if format == Format::Json && out.is_some_and(payload::is_standard) {
        return output::print_text(&output::json_text(&json::of(&response)));
    }
    let secret = Zeroizing::new(std::mem::take(secret(&mut response)));
    if let Some(out) = out {
        payload::place_secret(out, &secret, encoding)?;
    }
    if format == Format::Table {
        return Ok(());
    }
    let mut value = json::of(&response);
    remove(&mut value, member);
    output::print_text(&output::json_text(&value))
}

/// One blob of a response that has several.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Part<'a> {
    /// The blob's JSON member name.
    pub(crate) member: &'static str,
    /// The command-line option that sets the destination.
    pub(crate) option: &'static str,
    /// A file, or `-` for standard output. With `None`, the blob is printed as part of the response.
    pub(crate) destination: Option<&'a Path>,
}

impl Part<'_> {
    fn path(&self) -> &Path {
        self.destination
            .filter(|path| !payload::is_standard(path))
            .unwrap_or(Path::new(STDOUT))
    }
}

/// All blobs of a response, with destinations that do not conflict.
#[derive(Clone, Debug)]
pub(crate) struct Parts<'a> {
    parts: Vec<Part<'a>>,
    /// Whether one blob is written to standard output, in which case nothing else is printed.
    uses_stdout: bool,
}

impl<'a> Parts<'a> {
    /// Fails if one blob is sent to standard output while another has no file, or if a file is unwritable or
    /// would replace another blob. Call this before sending the request, so that no generated secret is lost.
    pub(crate) fn new(parts: Vec<Part<'a>>) -> Result<Self, Failure> {
        check_files(&parts)?;
        let standard = |part: &&Part<'_>| part.destination.is_some_and(payload::is_standard);
        let Some(alone) = parts.iter().find(standard).map(|part| part.option) else {
            return Ok(Self {
                parts,
                uses_stdout: false,
            });
        };
        let others: Vec<&str> = parts
            .iter()
            .filter(|part| part.option != alone && part.destination.is_none_or(payload::is_standard))
            .map(|part| part.option)
            .collect();
        if others.is_empty() {
            return Ok(Self {
                parts,
                uses_stdout: true,
            });
        }
        Err(Failure::Usage(format!(
            "`{alone} -` needs standard output to itself: give a file for {}",
            others.join(" and ")
        )))
    }

    /// Prints the response without the blobs that have their own destination. Prints nothing if a blob was
    /// written to standard output.
    pub(crate) fn show_rest(
        &self,
        format: Format,
        mut response: Value,
        lines: &[Column],
    ) -> Result<(), Failure> {
        if self.uses_stdout {
            return Ok(());
        }
        for part in self.parts.iter().filter(|part| part.destination.is_some()) {
            remove(&mut response, part.member);
        }
        output::print(format, &response, || output::record(&response, lines))
    }
}

fn check_files(parts: &[Part<'_>]) -> Result<(), Failure> {
    for part in parts.iter().filter(|part| part.path() != STDOUT) {
        let path = part.path();
        payload::check_place(path)?;
        let shares_file = |other: &&Part<'_>| other.option != part.option && is_same_file(path, other.path());
        if !is_stream(path)
            && let Some(other) = parts.iter().find(shares_file)
        {
            return Err(Failure::Usage(format!(
                "{} and {} would both write {}: give each its own file",
                part.option,
                other.option,
                path.display()
            )));
        }
    }
    Ok(())
}

fn remove(response: &mut Value, member: &str) {
    response.as_object_mut().map(|members| members.remove(member));
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Part, Parts};
    use crate::exit_code::ExitCode;

    fn parts<'a>(places: [Option<&'a str>; 3]) -> Vec<Part<'a>> {
        let options = ["--first-out", "--second-out", "--third-out"];
        let part = |(option, destination): (_, Option<&'a str>)| Part {
            member: "Member",
            option,
            destination: destination.map(Path::new),
        };
        options.into_iter().zip(places).map(part).collect()
    }

    #[test]
    fn only_one_part_may_use_standard_output() {
        for (places, expected) in [
            ([None, None, None], Some(false)),
            ([Some("a"), None, Some("c")], Some(false)),
            ([Some("a"), Some("-"), Some("c")], Some(true)),
            ([Some("a"), Some("-"), None], None),
            ([Some("-"), Some("-"), Some("c")], None),
        ] {
            let parts = Parts::new(parts(places));
            assert_eq!(parts.ok().map(|parts| parts.uses_stdout), expected, "{places:?}");
        }
        let failure = Parts::new(parts([None, Some("-"), None])).unwrap_err();
        assert_eq!(failure.exit_code(), ExitCode::Usage);
        assert!(
            failure.to_string().contains("--first-out and --third-out"),
            "{failure}"
        );
    }
}
