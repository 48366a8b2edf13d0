//! Reads shares, passphrases and PINs from files or the terminal, and writes shares to files. The path `-` is
//! standard input. All functions block.

use crate::share::complete_set;
use crate::{Passphrase, Result, SealError, Share, ShareError, files};
use kms_text::secret_file;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The most lines that one share may be typed on.
const LINES_MAX: usize = 128;

/// Whether an operator can answer a prompt.
pub fn has_terminal() -> bool {
    io::stdin().is_terminal()
}

/// Reads the shares in `paths`, each of which may hold several. Without paths, it prompts until it has
/// enough.
///
/// # Errors
/// If a file cannot be read or has a damaged share, or there is no terminal to prompt at.
pub fn read_shares(paths: &[PathBuf]) -> Result<Vec<Share>> {
    if paths.is_empty() {
        return prompt_for_shares(|text| prompt("shares", text));
    }
    let mut shares = Vec::new();
    for path in paths {
        let found = Share::parse_all(&read_file("share file", path)?);
        shares.extend(found.map_err(|error| SealError::Invalid(format!("{}: {error}", path.display())))?);
    }
    Ok(shares)
}

/// Collects shares until they reach their threshold. A faulty share is reported and requested again.
fn prompt_for_shares(mut prompt: impl FnMut(&str) -> Result<Zeroizing<String>>) -> Result<Vec<Share>> {
    let mut shares = Vec::<Share>::new();
    let mut notice = String::new();
    loop {
        let progress = match shares.first() {
            Some(first) => format!("{} of {} entered; ", shares.len(), first.threshold()),
            None => String::new(),
        };
        let mut lines = vec![prompt(&format!(
            "{notice}Share ({progress}not shown; an empty line gives up): "
        ))?];
        if lines.iter().all(|line| line.trim().is_empty()) {
            return Ok(complete_set(&shares).map(|_| shares)?);
        }
        let entered = prompt_for_rest(&mut lines, &mut prompt)?;

        let accepted = shares.len();
        let checked = match entered {
            Ok(entered) => {
                shares.extend(entered);
                complete_set(&shares).map_err(SealError::from)
            }
            Err(error) => Err(error),
        };
        notice = match checked {
            Ok(_) => return Ok(shares),
            Err(SealError::Share(ShareError::TooFew { .. })) => String::new(),
            Err(error) => {
                shares.truncate(accepted);
                format!("Not accepted: {error}.\n")
            }
        };
    }
}

/// Adds to `lines` while they hold only the start of a share. The outer error is a failure of the prompt, and
/// the inner one a fault in what was entered.
fn prompt_for_rest(
    lines: &mut Vec<Zeroizing<String>>,
    prompt: &mut impl FnMut(&str) -> Result<Zeroizing<String>>,
) -> Result<Result<Vec<Share>>> {
    loop {
        let parts: Vec<&str> = lines.iter().map(|line| line.as_str()).collect();
        let parsed = Share::parse_all(&Zeroizing::new(parts.concat()));
        let question = match &parsed {
            Err(SealError::Share(ShareError::Incomplete { missing, .. })) => {
                format!(
                    "  {} more (an empty line starts again): ",
                    kms_text::count(missing, "character")
                )
            }
            // The notes of a pasted share file precede the share.
            Err(SealError::Share(ShareError::NotAShare))
                if parts.iter().all(|line| line.starts_with('#')) =>
            {
                String::new()
            }
            _ => return Ok(parsed),
        };

        let line = prompt(&question)?;
        if line.trim().is_empty() || lines.len() == LINES_MAX {
            return Ok(parsed);
        }
        lines.push(line);
    }
}

/// Reads a passphrase from a file, or else prompts for it.
///
/// # Errors
/// If the file cannot be read, there is no terminal to prompt at, or the passphrase is malformed.
pub fn read_passphrase(path: Option<&Path>) -> Result<Passphrase> {
    Passphrase::new(&match path {
        Some(path) => read_file("passphrase file", path)?,
        None => prompt("the passphrase", "Passphrase (not shown): ")?,
    })
}

/// Reads the passphrase of a new seal from a file, or else prompts for it twice.
///
/// # Errors
/// As [`read_passphrase`], or if the passphrase is too short or the two entries differ.
pub fn read_new_passphrase(path: Option<&Path>) -> Result<Passphrase> {
    let passphrase = match path {
        Some(_) => read_passphrase(path)?,
        None => Passphrase::new(&prompt("the passphrase", "New passphrase (not shown): ")?)?,
    };
    passphrase.check_length()?;
    if path.is_none() && prompt("the passphrase", "Repeat it: ")?.trim() != passphrase.expose() {
        return Err(SealError::Invalid("the two passphrases differ".to_owned()));
    }
    Ok(passphrase)
}

/// Reads a PIN from a file, or else prompts for it with `question`. Only final line breaks are removed.
///
/// # Errors
/// If the file cannot be read, or there is no terminal to prompt at.
pub fn read_pin(question: &str, path: Option<&Path>) -> Result<Zeroizing<String>> {
    let text = match path {
        Some(path) => read_file("PIN file", path)?,
        None => prompt("the PIN", &format!("{question} (not shown): "))?,
    };
    Ok(Zeroizing::new(text.trim_end_matches(['\r', '\n']).to_owned()))
}

/// Writes each share durably to a new file with mode 0600 in `folder`, which is created if it is missing.
///
/// # Errors
/// If a file exists or cannot be written. The files written until then are deleted.
pub fn write_shares(shares: &[Share], folder: &Path, cluster: &str, region: &str) -> Result<Vec<PathBuf>> {
    files::create_folder(folder).map_err(SealError::io("folder", folder))?;
    let mut written: Vec<PathBuf> = Vec::new();
    for share in shares {
        let set = base16ct::lower::encode_string(&share.set().id);
        let path = folder.join(format!("{region}-share-{set}-{}.txt", share.number()));
        if let Err(error) = files::create(&path, share.to_document(cluster, region).as_bytes()) {
            written.iter().for_each(|path| drop(files::erase(path)));
            return Err(SealError::io("share file", &path)(error));
        }
        written.push(path);
    }
    Ok(written)
}

fn read_file(what: &'static str, path: &Path) -> Result<Zeroizing<String>> {
    let bytes = if path == Path::new("-") {
        secret_file::read_secret(io::stdin().lock())
    } else {
        File::open(path).and_then(secret_file::read_secret)
    };
    // A secret that was passed in place of its file must not be printed.
    let is_secret = Share::parse_all(&path.to_string_lossy()).is_ok();
    let shown = if is_secret {
        Path::new("(a share, not a path)")
    } else {
        path
    };
    bytes
        .and_then(|bytes| Ok(Zeroizing::new(kms_text::decode(&bytes)?)))
        .map_err(SealError::io(what, shown))
}

fn prompt(what: &str, text: &str) -> Result<Zeroizing<String>> {
    if !has_terminal() {
        return Err(SealError::Invalid(format!(
            "cannot prompt for {what}, because standard input is not a terminal: name a file, or - for standard input"
        )));
    }
    let line = rpassword::prompt_password(text).map(Zeroizing::new);
    line.map_err(|error| SealError::Invalid(format!("cannot read {what} from the terminal: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Quorum, RootKey, combine, share, system_rng};

    fn split() -> (RootKey, Vec<Share>) {
        let root = RootKey::generate(&mut system_rng());
        let (_, shares) = share::split(&root, Quorum::default()).unwrap();
        (root, shares)
    }

    #[test]
    fn prompt_reports_faults_and_joins_lines() {
        let (root, shares) = split();
        let text = |index: usize| shares[index].to_text().to_string();
        let typed = [
            text(0),
            text(0),
            text(1).replace("-02-", "-03-"),
            split().1[3].to_text().to_string(),
            text(1).replace('-', "\n").replacen('\n', " ", 2),
            shares[4].to_document("prod", "us-east-1").to_string(),
        ];
        let (typed, mut shown) = (typed.join("\n"), String::new());
        let mut lines = typed.lines();
        let entered = prompt_for_shares(|question| {
            shown += question;
            Ok(Zeroizing::new(lines.next().unwrap().to_owned()))
        });
        assert_eq!(combine(&entered.unwrap()).unwrap().id(), root.id());
        for notice in [
            "share 1 was given more than once",
            "share 3 has an invalid",
            "share 4 belongs",
            "2 of 3",
        ] {
            assert!(shown.contains(notice), "{shown}");
        }
    }

    #[test]
    fn share_files_are_read_as_windows_saves_them() {
        let (root, shares) = split();
        let folder = tempfile::tempdir().unwrap();
        let paths = write_shares(&shares, &folder.path().join("new"), "prod", "us-east-1").unwrap();
        let text = |index: usize| format!("\u{feff}{}", std::fs::read_to_string(&paths[index]).unwrap());
        let wide: Vec<u8> = text(0).encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(&paths[0], wide).unwrap();
        std::fs::write(&paths[1], (text(1) + &text(2)).replace('\n', "\r\n")).unwrap();
        assert_eq!(
            combine(&read_shares(&paths[..2]).unwrap()).unwrap().id(),
            root.id()
        );

        let error = read_shares(&[shares[0].to_text().as_str().into()]).err().unwrap();
        assert!(!error.to_string().contains("CKMS"), "{error}");
    }
}
