//! Where objects are kept, and which names they may have.

use crate::{Error, Result};
use serde::{Deserialize, Deserializer};
use std::fmt::{self, Display};
use std::path::PathBuf;
use std::str::FromStr;

/// The longest segment of a name, which must also be a valid file name.
const SEGMENT_BYTES_MAX: usize = 255;

/// A place in a bucket or in the file system. It is written as `s3://BUCKET[/PREFIX]` or as a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// A path, usually on a network mount.
    Folder(PathBuf),
    /// A bucket, or a part of one.
    Bucket {
        /// The bucket's name.
        bucket: String,
        /// The start of the objects' keys, without a slash at either end. It may be empty.
        prefix: String,
    },
}

impl Location {
    /// Whether the location is in a bucket, and so needs [`crate::Settings`].
    pub const fn is_bucket(&self) -> bool {
        matches!(self, Self::Bucket { .. })
    }

    /// Returns the path of a folder, so that a relative one can be resolved.
    pub const fn folder_mut(&mut self) -> Option<&mut PathBuf> {
        match self {
            Self::Folder(path) => Some(path),
            Self::Bucket { .. } => None,
        }
    }

    /// Returns the location of the subfolder or object `name`.
    #[must_use]
    pub fn join(&self, name: &str) -> Self {
        match self {
            _ if name.is_empty() => self.clone(),
            Self::Folder(path) => Self::Folder(path.join(name)),
            Self::Bucket { bucket, prefix } => Self::Bucket {
                bucket: bucket.clone(),
                prefix: join_key(prefix, name),
            },
        }
    }

    /// Splits the location of an object into that of its folder and its name.
    pub fn split_name(&self) -> Option<(Self, String)> {
        match self {
            Self::Folder(path) => {
                let name = path.file_name()?.to_str()?.to_owned();
                Some((Self::Folder(path.with_file_name(".")), name))
            }
            Self::Bucket { bucket, prefix } => {
                let (prefix, name) = prefix.rsplit_once('/').unwrap_or(("", prefix));
                let bucket = bucket.clone();
                let prefix = prefix.to_owned();
                (!name.is_empty()).then(|| (Self::Bucket { bucket, prefix }, name.to_owned()))
            }
        }
    }
}

impl FromStr for Location {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let Some(rest) = text.strip_prefix("s3://") else {
            if text.is_empty() || text.contains("://") || text.starts_with("s3:") {
                return Err(Error::invalid("expected s3://BUCKET/PREFIX or a path"));
            }
            return Ok(Self::Folder(text.into()));
        };

        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_allowed =
            |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b".-".contains(&byte);
        if !(3..=63).contains(&bucket.len()) || !bucket.bytes().all(is_allowed) || bucket.starts_with('.') {
            return Err(Error::invalid(
                "a bucket's name must have 3 to 63 characters (a-z, 0-9, dot, hyphen)",
            ));
        }

        let prefix = prefix.strip_suffix('/').unwrap_or(prefix);
        check_folder(prefix)?;
        Ok(Self::Bucket {
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
        })
    }
}

impl Display for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(path) => write!(formatter, "{}", path.display()),
            Self::Bucket { bucket, prefix } => write!(formatter, "s3://{}", join_key(bucket, prefix)),
        }
    }
}

impl<'de> Deserialize<'de> for Location {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

/// Joins two parts of a key, either of which may be empty.
pub(crate) fn join_key(first: &str, second: &str) -> String {
    if first.is_empty() || second.is_empty() {
        format!("{first}{second}")
    } else {
        format!("{first}/{second}")
    }
}

/// Whether `segment` can be one part of a name. Names that start with a dot are kept for unfinished files.
pub(crate) fn is_segment(segment: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._=+-".contains(&byte);
    (1..=SEGMENT_BYTES_MAX).contains(&segment.len())
        && !segment.starts_with('.')
        && segment.bytes().all(is_allowed)
}

/// Checks the name of an object. A valid name cannot leave its location.
pub(crate) fn check_name(name: &str) -> Result<()> {
    if name.split('/').all(is_segment) {
        Ok(())
    } else {
        Err(Error::invalid(
            "each part of a name must consist of letters, digits and . _ = + -, and must not start with a dot",
        ))
    }
}

/// Checks the name of a subfolder, which is empty for the location itself.
pub(crate) fn check_folder(folder: &str) -> Result<()> {
    if folder.is_empty() {
        Ok(())
    } else {
        check_name(folder)
    }
}
