//! Uploading to an archive in a folder, and reading it back.

use super::*;
use crate::Digest;
use crate::archive::{self, ArchiveReport, Catalog, Checks, Signer, Step, StoredArchive, Stream, Uploader};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use kms_object_store::{Location, Store};
use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::path::PathBuf;
use tempfile::TempDir;

const START_MS: u64 = 1_766_000_000_000;
const HOUR_MS: u64 = 3_600_000;

fn new_key() -> Arc<RegionSigningKey> {
    Arc::new(RegionSigningKey::generate(&mut UnwrapErr(SysRng)).unwrap())
}

/// The folders of a region's nodes and of its archive, with its key and its clock.
struct Region {
    folder: TempDir,
    key: Arc<RegionSigningKey>,
    now: Arc<AtomicU64>,
}

struct Node {
    trail: Arc<Trail>,
    uploader: Uploader,
    signer: Signer,
    now: Arc<AtomicU64>,
}

impl Region {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("archive")).unwrap();
        Self {
            folder,
            key: new_key(),
            now: Arc::new(AtomicU64::new(START_MS)),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn stored(&self) -> StoredArchive {
        let store = Store::open(&Location::Folder(self.path("archive")), None);
        StoredArchive::new(store.unwrap(), String::new())
    }

    fn start(&self, node: u64, change: impl FnOnce(&mut Options)) -> Node {
        let now = Arc::clone(&self.now);
        let mut options = Options {
            node,
            archive: Some("archive".to_owned()),
            clock: Arc::new(move || now.fetch_add(1, Ordering::Relaxed)),
            ..options(&self.path(&node.to_string()))
        };
        change(&mut options);
        let trail = Arc::new(Trail::open(options).unwrap());
        Node {
            uploader: Uploader::new(Arc::clone(&trail), self.stored()),
            trail,
            now: Arc::clone(&self.now),
            signer: Signer {
                cluster: "test".to_owned(),
                region: REGION.to_owned(),
                stream: Stream {
                    incarnation: "first".to_owned(),
                    node,
                },
                key: Arc::clone(&self.key),
            },
        }
    }

    /// Returns the files of node 1's stream, in order.
    fn objects(&self) -> Vec<PathBuf> {
        let entries = |folder: PathBuf| folder.read_dir().unwrap().map(|entry| entry.unwrap().path());
        let mut files: Vec<_> = entries(self.path("archive/first/node-1"))
            .flat_map(entries)
            .collect();
        files.sort();
        files
    }

    async fn catalog(&self) -> Catalog {
        let mut catalog = Catalog::load(&self.stored()).await.unwrap();
        catalog.trust(&Digest(*self.key.verifying_key().as_bytes()).to_string());
        catalog
    }

    async fn verify(&self, since_ms: u64) -> (ArchiveReport, Vec<Vec<u8>>) {
        let checks = Checks {
            since_ms,
            uploaded: BTreeMap::new(),
            skips: &|_| false,
        };
        let mut lines = Vec::new();
        let (stored, catalog) = (self.stored(), self.catalog().await);
        let report = archive::verify(&stored, &catalog, &checks, |_, line| lines.push(line.to_vec()));
        (report.await.unwrap(), lines)
    }

    /// Returns the findings and the losses, each as one text.
    async fn problems(&self) -> (String, String) {
        let (report, _) = self.verify(0).await;
        (report.findings.join("\n"), report.losses.join("\n"))
    }

    async fn search(&self, query: &Query<'_>) -> Vec<archive::Found> {
        let (stored, catalog, mut all) = (self.stored(), self.catalog().await, Vec::new());
        let keep = |found: Vec<archive::Found>| {
            all.extend(found);
            Ok(())
        };
        assert!(
            archive::search(&stored, &catalog, query, keep)
                .await
                .unwrap()
                .is_empty()
        );
        all
    }
}

impl Node {
    async fn upload(&mut self) {
        let now = || self.now.load(Ordering::Relaxed);
        while self.uploader.step(&self.signer, now()).await.unwrap() == Step::Behind {}
    }

    async fn sign(&self, seen: Vec<Head>) -> Head {
        let (sequence, digest) = self.trail.status().head.unwrap();
        let head = Head {
            region: REGION.into(),
            node: self.signer.stream.node,
            sequence,
            digest,
        };
        let checkpoint = Checkpoint {
            cluster: "test".into(),
            key: Hex(*self.signer.key.verifying_key().as_bytes()),
            signature: Hex(self.signer.key.sign(&signed_fields("test", &head)).unwrap().0),
            head: head.clone(),
            seen,
        };
        self.trail
            .note(&Note::Checkpoint(Box::new(checkpoint)))
            .await
            .unwrap();
        head
    }

    /// Writes, signs and uploads five calls.
    async fn work(&mut self) -> Head {
        write(&self.trail, 1, 5).await;
        let head = self.sign(Vec::new()).await;
        self.upload().await;
        head
    }
}

#[tokio::test]
async fn archive_has_each_line_once_despite_restarts_and_outages() {
    let region = Region::new();
    let (mut node, mut other) = (region.start(1, |_| ()), region.start(2, |_| ()));
    for _ in 0..3 {
        node.work().await;
        other.work().await;
        // An idle node uploads an empty object.
        node.upload().await;
        write(&node.trail, 1, 30).await;
        node.sign(Vec::new()).await;
        fs::rename(region.path("archive"), region.path("unmounted")).unwrap();
        assert!(node.uploader.step(&node.signer, START_MS).await.is_err());
        let backlog = node.trail.status().archive.unwrap().backlog;
        assert!(backlog > 30);
        drop(node);
        region.now.fetch_add(HOUR_MS, Ordering::Relaxed);
        node = region.start(1, |_| ());
        until("the start to be noted", || {
            node.trail.status().archive.unwrap().backlog > backlog
        })
        .await;
        assert!(node.trail.status().archive.unwrap().backlog <= backlog + 2);
        fs::rename(region.path("unmounted"), region.path("archive")).unwrap();
    }
    node.work().await;
    assert_eq!(node.trail.status().archive.unwrap().backlog, 0);
    assert_eq!(region.problems().await, Default::default());
    assert_eq!(
        region.verify(0).await.1,
        [lines(&node.trail), lines(&other.trail)].concat()
    );

    let whole = query(&[Term::UserName("user-1")]);
    let part = Query {
        from_ms: START_MS + HOUR_MS,
        to_ms: START_MS + 2 * HOUR_MS,
        limit: 13,
        ..whole.clone()
    };
    for wanted in [whole, part] {
        let mut expected = [&node, &other]
            .map(|node| node.trail.search(&wanted).unwrap())
            .concat();
        expected.sort_by_key(|line| std::cmp::Reverse(line.ms));
        let expected = expected.iter().take(wanted.limit).map(|line| &line.text);
        let found = region.search(&wanted).await;
        assert!(found.len() >= 13 && found.iter().map(|found| &found.text).eq(expected));
    }

    // Pages have the same lines, whether they end at their limit or for lack of time.
    let wanted = query(&[Term::UserName("user-1")]);
    let mut expected = region.search(&wanted).await;
    expected.retain(|found| found.node == 1);
    for (limit, is_late) in [(7, false), (1_000, true)] {
        assert_eq!(
            read_pages(
                &region,
                &Query {
                    limit,
                    ..wanted.clone()
                },
                is_late
            )
            .await,
            expected
        );
    }
}

/// Reads all pages of a search, as if node 2 still had its trail.
async fn read_pages(region: &Region, query: &Query<'_>, is_late: bool) -> Vec<archive::Found> {
    let (stored, catalog, mut all) = (region.stored(), region.catalog().await, Vec::new());
    let mut next = Some(archive::Place::TOP);
    while let Some(floor) = next {
        let wanted = archive::PageQuery {
            query: query.clone(),
            floor,
            is_held: &|stream, _, _| stream.node == 2,
            is_late: &|| is_late,
        };
        let mut page = archive::Page::default();
        archive::search_page(&stored, &catalog, &wanted, &mut page)
            .await
            .unwrap();
        assert!(page.found.len() <= query.limit && page.reached < Some(floor));
        all.extend(page.found);
        next = page.reached;
    }
    all
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test]
async fn every_change_to_the_archive_is_reported() {
    let region = Region::new();
    let mut node = region.start(1, |_| ());
    for _ in 0..4 {
        node.work().await;
    }
    let objects = region.objects();
    let stored: Vec<Vec<u8>> = objects.iter().map(|path| fs::read(path).unwrap()).collect();
    let mut text = String::new();
    GzDecoder::new(stored[1].as_slice())
        .read_to_string(&mut text)
        .unwrap();
    let edited = |from: &str, to: &str| Some(gzip(&text.replacen(from, to, 1)));
    let (hour, name) = (objects[1].parent().unwrap(), objects[1].file_name().unwrap());
    let name = archive::Name::parse(
        hour.file_name().unwrap().to_str().unwrap(),
        name.to_str().unwrap(),
    );
    let forger = Signer {
        key: new_key(),
        ..node.signer.clone()
    };
    let forged = archive::Object::encode(&forger, &name.unwrap(), 0, Digest::default(), b"{}\n");
    let changes = [
        (1, edited("user-1", "user-2"), "its records do not match"),
        (
            1,
            edited("\"afterMs\":1", "\"afterMs\":2"),
            "its signature does not match",
        ),
        (1, edited("{", "{\"eventName\":\"Decrypt\","), "no valid manifest"),
        (
            1,
            Some([stored[1].clone(), gzip("{}\n")].concat()),
            "its records do not match",
        ),
        (1, Some(stored[1][..100].to_vec()), "cannot be decompressed"),
        (1, Some(stored[2].clone()), "was moved or replaced"),
        (1, Some(forged.unwrap()), "which is not its incarnation's"),
        (3, Some(Vec::new()), "was altered"),
        (1, None, "object 2 is missing"),
        (0, None, "objects before number 2 are missing"),
    ];
    for (index, contents, finding) in changes {
        match contents {
            Some(contents) => fs::write(&objects[index], contents).unwrap(),
            None => fs::remove_file(&objects[index]).unwrap(),
        }
        let (findings, _) = region.problems().await;
        assert!(
            findings.contains(finding) && findings.lines().count() == 1,
            "{finding}: {findings}"
        );
        fs::write(&objects[index], &stored[index]).unwrap();
    }
    assert_eq!(region.problems().await, Default::default());

    // Objects may expire before the time range, but not within it.
    let since_ms = region.now.fetch_add(HOUR_MS, Ordering::Relaxed) + 1;
    node.work().await;
    node.work().await;
    objects.iter().for_each(|path| fs::remove_file(path).unwrap());
    assert_eq!(region.verify(since_ms).await.0.findings, Vec::<String>::new());
    fs::remove_file(&region.objects()[0]).unwrap();
    assert_eq!(region.verify(since_ms).await.0.findings.len(), 1);

    fs::write(hour.join("added.jsonl.gz"), gzip("{}\n")).unwrap();
    assert!(
        region
            .problems()
            .await
            .0
            .contains("no node wrote an object with this path")
    );
}

#[tokio::test]
async fn witnesses_reveal_an_end_that_is_missing_beyond_the_delay() {
    let region = Region::new();
    let (mut node, mut witness) = (region.start(1, |_| ()), region.start(2, |_| ()));
    node.work().await;
    witness.work().await;
    for (pause_ms, is_lost) in [(10_000, false), (200_000, true)] {
        region.now.fetch_add(pause_ms, Ordering::Relaxed);
        write(&node.trail, 1, 3).await;
        witness.sign(vec![node.sign(Vec::new()).await]).await;
        witness.upload().await;
        let (report, _) = region.verify(0).await;
        assert!(
            report.findings.is_empty() && report.streams[0].unarchived >= 3,
            "{report:?}"
        );
        assert_eq!(!report.losses.is_empty(), is_lost, "{report:?}");
    }
    node.upload().await;
    assert_eq!(region.problems().await, Default::default());
    fs::remove_dir_all(region.path("archive/first/node-1")).unwrap();
    assert!(region.problems().await.1.contains("no object of this node"));
}

#[tokio::test]
async fn rolled_back_trail_keeps_both_histories_and_is_reported() {
    let region = Region::new();
    let mut node = region.start(1, |_| ());
    node.work().await;
    let segment = crate::store::raw_path(&region.path("1"), 1);
    let snapshot = fs::read(&segment).unwrap();
    node.work().await;
    drop(node);
    fs::write(&segment, snapshot).unwrap();
    let mut node = region.start(1, |_| ());
    node.work().await;
    node.work().await;
    let (findings, _) = region.problems().await;
    assert!(
        findings.contains("was rolled back") && findings.lines().count() == 1,
        "{findings}"
    );
    assert_eq!(region.search(&query(&[Term::Name("Encrypt")])).await.len(), 20);
}

#[tokio::test]
async fn only_the_size_limit_deletes_unarchived_lines_and_it_says_so() {
    let region = Region::new();
    let mut node = region.start(1, |options| {
        options.bytes_max = 160_000;
        // Every line has expired.
        options.agreed_time = Arc::new(|| Some(u64::MAX));
    });
    node.work().await;
    // Maintenance runs whenever a segment is closed.
    write(&node.trail, 1, 150).await;
    let status = || node.trail.status().archive.unwrap();
    let first = || crate::link_of(&lines(&node.trail)[0]).unwrap().sequence;
    assert_eq!((first(), status().lost), (1, 0));
    let since = Instant::now();
    while status().lost == 0 {
        assert!(since.elapsed().as_secs() < 120, "nothing is evicted");
        write(&node.trail, 1, 50).await;
    }
    let removals = node.trail.search(&query(&[Term::Name("LinesRemoved")])).unwrap();
    assert!(removals.iter().all(|note| note.text.contains("\"unarchived\":")) && !removals.is_empty());

    node.sign(Vec::new()).await;
    // A segment may be deleted while it is read.
    while node.uploader.step(&node.signer, START_MS).await.ok() != Some(Step::CaughtUp) {}
    let (findings, losses) = region.problems().await;
    assert!(
        findings.is_empty() && losses.contains("before they could be archived"),
        "{findings} {losses}"
    );
    // Each deletion writes a note, which can close another segment that must be archived first.
    let since = Instant::now();
    while !node.trail.store().closed().is_empty() {
        assert!(since.elapsed().as_secs() < 120, "archived lines do not expire");
        drop(node.uploader.step(&node.signer, START_MS).await);
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn large_backlog_is_split_and_an_edit_before_its_upload_is_reported() {
    let region = Region::new();
    let large_segments = |options: &mut Options| options.segment_bytes = 32 << 20;
    let node = region.start(1, large_segments);
    let large = Event {
        user_agent: Some("x".repeat(100_000).into()),
        ..event("before", "key", 1)
    };
    for _ in 0..90 {
        node.trail.write(Entry::new(&large, Record::Plain)).await.unwrap();
    }
    drop(node);
    let segment = crate::store::raw_path(&region.path("1"), 1);
    let text = fs::read_to_string(&segment).unwrap();
    fs::write(&segment, text.replacen("before", "edited", 1)).unwrap();
    let mut node = region.start(1, large_segments);
    node.work().await;
    assert_eq!(region.objects().len(), 3);
    let (report, archived) = region.verify(0).await;
    assert!(archived == lines(&node.trail));
    assert_eq!(
        report.findings,
        ["first/node-1, line 4: the line before it was changed"]
    );
}
