//! The streams of an archive, and the keys that may sign them.

use super::source::valid_names;
use super::{Name, Object, Source, Stream, Unread};
use crate::{Digest, Event, NOTE, Note, link_of};
use kms_object_store::ListingWait;
use std::collections::{BTreeMap, BTreeSet};

/// The restore with which an incarnation began, from its `RegionRestored` note.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restore {
    /// The time of the restore, in milliseconds since the Unix epoch.
    pub ms: u64,
    /// The region's members in the restored state.
    pub former_nodes: Vec<u64>,
    /// The key of the incarnation whose state was restored, as hexadecimal digits.
    pub former_key: String,
    /// The last log entry in the restored state. Earlier releases did not record it.
    pub log_index: Option<u64>,
}

impl Restore {
    /// Parses a line, if it is the note of a restore.
    pub fn of(line: &[u8]) -> Option<Self> {
        let event: Event<'_> = serde_json::from_slice(line).ok()?;
        if event.event_type != NOTE {
            return None;
        }

        let details = event.service_event_details?;
        match serde_json::from_str(details.get()).ok()? {
            Note::RegionRestored {
                former_nodes,
                former_key,
                log_index,
            } => Some(Self {
                ms: link_of(line)?.ms,
                former_nodes,
                former_key: Digest(former_key.0).to_string(),
                log_index,
            }),
            _ => None,
        }
    }
}

/// The origin of an incarnation, as recorded in its first intact object.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Origin {
    /// The region's name.
    pub region: String,
    /// The key that must have signed all its objects, as hexadecimal digits.
    pub key: String,
    /// The time of that object, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The restore with which it began, if any.
    pub restore: Option<Restore>,
}

/// The streams that an archive had when it was listed.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The sorted hour folders of each stream.
    pub(super) hours: BTreeMap<Stream, Vec<String>>,
    pub(super) origins: BTreeMap<String, Origin>,
    /// The keys that are known to be the region's. While there is none, every key is accepted.
    trusted: BTreeSet<String>,
}

impl Catalog {
    /// Lists an archive, and reads the first object of each incarnation.
    ///
    /// # Errors
    /// Fails if the archive cannot be reached.
    pub async fn load<S: Source>(source: &S) -> Result<Self, S::Error> {
        let mut catalog = Self::default();
        for incarnation in source.folders("").await? {
            for folder in source.folders(&incarnation).await? {
                if let Some(stream) = Stream::parse(&incarnation, &folder) {
                    let hours = source.folders(&stream.to_string()).await?;
                    catalog.hours.insert(stream, hours);
                }
            }
        }
        // The node with the lowest id comes first. In a restored region, it has the note of the restore.
        for (stream, hours) in &catalog.hours {
            if !catalog.origins.contains_key(&stream.incarnation)
                && let Some(origin) = origin_of(source, stream, hours).await?
            {
                catalog.origins.insert(stream.incarnation.clone(), origin);
            }
        }
        Ok(catalog)
    }

    /// Whether the archive has no stream.
    pub fn is_empty(&self) -> bool {
        self.hours.is_empty()
    }

    /// Returns the origin of each incarnation that has an intact object.
    pub const fn origins(&self) -> &BTreeMap<String, Origin> {
        &self.origins
    }

    /// Trusts a key, and those that the region had before it was restored. No other key is trusted then.
    pub fn trust(&mut self, key: &str) {
        let mut keys = vec![key.to_ascii_lowercase()];
        while let Some(key) = keys.pop() {
            let origins = self.origins.values().filter(|origin| origin.key == key);
            let former = origins.filter_map(|origin| Some(origin.restore.as_ref()?.former_key.clone()));
            keys.extend(former.filter(|former| *former != key && !self.trusted.contains(former)));
            self.trusted.insert(key);
        }
    }

    /// Trusts what a running region reports about its incarnation, whatever the archive says.
    pub fn trust_running(&mut self, incarnation: &str, mut origin: Origin) {
        let archived = self.origins.remove(incarnation);
        if let Some(archived) = archived.filter(|archived| archived.key == origin.key) {
            origin.since_ms = archived.since_ms;
            origin.restore = origin.restore.or(archived.restore);
        }
        let key = origin.key.clone();
        self.origins.insert(incarnation.to_owned(), origin);
        self.trust(&key);
    }

    /// Describes each incarnation whose key is not trusted.
    pub fn untrusted(&self) -> impl Iterator<Item = (&str, String)> {
        let origins = self.origins.iter();
        let untrusted =
            origins.filter(|(_, origin)| !self.trusted.is_empty() && !self.trusted.contains(&origin.key));
        untrusted.map(|(incarnation, Origin { key, .. })| {
            let text = format!(
                "{incarnation}: the key {key} signed this incarnation, and is not known to be the region's. \
                 If the region had it before it was created or restored again, add --signed-by with that key"
            );
            (incarnation.as_str(), text)
        })
    }

    /// Accepts an object only if its incarnation's key signed it.
    pub(super) fn accept(&self, stream: &Stream, object: Object) -> Result<Object, String> {
        let key = object.key();
        match self.origins.get(&stream.incarnation) {
            Some(origin) if origin.key == key => Ok(object),
            _ => Err(format!(
                "the object was replaced: the key {key} signed it, which is not its incarnation's"
            )),
        }
    }
}

/// Returns the valid names in one hour of a stream, in order.
pub(super) async fn names_in<S: Source>(
    source: &S,
    stream: &Stream,
    hour: &str,
) -> Result<Vec<Name>, S::Error> {
    let mut names = valid_names(hour, &source.objects(&format!("{stream}/{hour}")).await?);
    names.sort_unstable();
    Ok(names)
}

/// Gives a bucket time to list the object with which a stream has reached `line` and `until_ms`. The caller
/// finds out whether it is still missing.
///
/// # Errors
/// Fails if the archive cannot be reached.
pub async fn await_listed<S: Source>(
    source: &S,
    stream: &Stream,
    line: u64,
    until_ms: u64,
) -> Result<(), S::Error> {
    if line == 0 {
        return Ok(());
    }

    let wait = ListingWait::start();
    loop {
        let hours = source.folders(&stream.to_string()).await?;
        let last = last_name(source, stream, &hours).await?;
        let is_listed = last.is_some_and(|name| name.next() > line && name.until_ms >= until_ms);
        if is_listed || wait.is_over() {
            return Ok(());
        }
        wait.pause().await;
    }
}

/// Returns the last name in the last of a stream's `hours`.
pub(super) async fn last_name<S: Source>(
    source: &S,
    stream: &Stream,
    hours: &[String],
) -> Result<Option<Name>, S::Error> {
    match hours.last() {
        Some(hour) => Ok(names_in(source, stream, hour).await?.pop()),
        None => Ok(None),
    }
}

async fn origin_of<S: Source>(
    source: &S,
    stream: &Stream,
    hours: &[String],
) -> Result<Option<Origin>, S::Error> {
    for hour in hours {
        for name in names_in(source, stream, hour).await? {
            match origin_in(source, &stream.path(&name), name.earliest_ms).await? {
                Ok(origin) => return Ok(Some(origin)),
                Err(Unread::Damaged(_)) => {}
                Err(Unread::Cold) => {
                    // The newest object has the same key, although it lacks the note of a restore.
                    let newest = last_name(source, stream, hours).await?.unwrap_or(name);
                    let origin = origin_in(source, &stream.path(&newest), name.earliest_ms).await?;
                    return Ok(origin.ok());
                }
            }
        }
    }
    Ok(None)
}

async fn origin_in<S: Source>(
    source: &S,
    path: &str,
    since_ms: u64,
) -> Result<Result<Origin, Unread>, S::Error> {
    let fetched = source.fetch(&[path.to_owned()]).await?.pop();
    let fetched = fetched.unwrap_or_else(|| Err(Unread::Damaged("the object was not returned".to_owned())));
    let object = fetched.and_then(|stored| Object::decode(path, &stored).map_err(Unread::Damaged));

    Ok(object.map(|object| {
        let restore = object.lines().find_map(Restore::of);
        Origin {
            key: object.key(),
            since_ms,
            restore,
            region: object.manifest.region,
        }
    }))
}
