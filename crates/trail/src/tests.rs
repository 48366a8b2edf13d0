mod archive;
mod auditing;
mod journal;
mod retention;

use crate::{
    Checkpoint, Digest, Disk, Entry, Event, Head, Hex, INTENT, Identity, Note, Options, PlainDisk, Query,
    Record, Report, Resource, Term, Trail, Verifier, WriteError, signed_fields,
};
use kms_crypto::region::RegionSigningKey;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

const REGION: &str = "us-east-1";
const DAY_MS: u64 = 86_400_000;

/// Returns a clock that advances by a millisecond at each reading, and a handle that moves it.
fn clock(from: u64) -> (Arc<AtomicU64>, Arc<dyn Fn() -> u64 + Send + Sync>) {
    let now = Arc::new(AtomicU64::new(from));
    let read = Arc::clone(&now);
    (now, Arc::new(move || read.fetch_add(1, Ordering::Relaxed)))
}

fn options(folder: &Path) -> Options {
    Options {
        folder: folder.to_owned(),
        region: REGION.to_owned(),
        node: 1,
        version: "0.1.0".to_owned(),
        segment_bytes: 20_000,
        keep_ms: 90 * DAY_MS,
        bytes_max: u64::MAX,
        archive: None,
        known: None,
        clock: clock(1_766_000_000_000).1,
        agreed_time: Arc::new(|| None),
        disk: Arc::new(PlainDisk),
        lower_priority: || (),
        runtime: tokio::runtime::Handle::current(),
    }
}

fn event(user: &str, key: &str, number: u64) -> Event<'static> {
    Event {
        user_identity: Some(Identity {
            kind: "IAMUser".into(),
            account_id: "111122223333".into(),
            user_name: Some(user.to_owned().into()),
            access_key_id: Some("AKIAEXAMPLE".into()),
            ..Identity::default()
        }),
        event_source: "kms.amazonaws.com".into(),
        event_name: "Encrypt".into(),
        aws_region: REGION.into(),
        event_id: format!("{:08x}-0000-7000-8000-000000000000", number).into(),
        read_only: true,
        resources: vec![Resource {
            account_id: "111122223333".into(),
            kind: "AWS::KMS::Key".into(),
            arn: format!("arn:aws:kms:us-east-1:111122223333:key/{key}").into(),
        }],
        recipient_account_id: "111122223333".into(),
        ..Event::new()
    }
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let since = Instant::now();
    while !holds() {
        assert!(since.elapsed().as_secs() < 60, "{what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn write(trail: &Trail, from: u64, through: u64) {
    for number in from..=through {
        let (user, key) = (format!("user-{}", number % 3), format!("key-{}", number % 10));
        let entry = Entry::new(&event(&user, &key, number), Record::Plain);
        trail.write(entry).await.unwrap();
    }
}

fn query<'a>(terms: &[Term<'a>]) -> Query<'a> {
    Query {
        terms: terms.to_vec(),
        from_ms: 0,
        to_ms: u64::MAX,
        before: u64::MAX,
        limit: 1_000,
    }
}

fn lines(trail: &Trail) -> Vec<Vec<u8>> {
    let (mut all, mut from) = (Vec::new(), 0);
    while let Some((lines, next)) = trail.read(from).unwrap() {
        let lines = lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        all.extend(lines.map(<[u8]>::to_vec));
        from = next;
    }
    all
}

fn verified(lines: &[Vec<u8>]) -> Report {
    let mut verifier = Verifier::new();
    lines.iter().for_each(|line| verifier.line(line));
    verifier.finish()
}

fn problems(report: &Report) -> Vec<String> {
    report.findings.iter().map(ToString::to_string).collect()
}

async fn sign(trail: &Trail, node: u64, seen: Vec<Head>) -> Head {
    let (sequence, digest) = trail.status().head.unwrap();
    let head = Head {
        region: REGION.into(),
        node,
        sequence,
        digest,
    };
    let key = RegionSigningKey::generate(&mut UnwrapErr(SysRng)).unwrap();
    let checkpoint = Checkpoint {
        cluster: "test".into(),
        key: Hex(*key.verifying_key().as_bytes()),
        signature: Hex(key.sign(&signed_fields("test", &head)).unwrap().0),
        head: head.clone(),
        seen,
    };
    trail.note(&Note::Checkpoint(Box::new(checkpoint))).await.unwrap();
    head
}

#[tokio::test]
async fn each_call_is_found_once_by_every_term_across_restarts() {
    let folder = tempfile::tempdir().unwrap();
    for start in 0..4 {
        let trail = Trail::open(options(folder.path())).unwrap();
        write(&trail, start * 100 + 1, start * 100 + 100).await;
        let all = trail.search(&query(&[Term::Account("111122223333")])).unwrap();
        assert_eq!(all.len() as u64, start * 100 + 100);
        assert!(all.is_sorted_by(|newer, older| newer.sequence > older.sequence));
        let key = "arn:aws:kms:us-east-1:111122223333:key/key-7";
        for terms in [
            vec![Term::Resource("key-7")],
            vec![Term::Resource(key), Term::ReadOnly(true), Term::Name("Encrypt")],
        ] {
            assert_eq!(
                trail.search(&query(&terms)).unwrap().len() as u64,
                start * 10 + 10
            );
        }
        assert!(
            trail
                .search(&query(&[Term::Account("444455556666")]))
                .unwrap()
                .is_empty()
        );
        // Paging returns the same lines.
        let (mut before, mut pages) = (u64::MAX, Vec::new());
        loop {
            let page = Query {
                before,
                limit: 7,
                ..query(&[Term::UserName("user-1")])
            };
            let page = trail.search(&page).unwrap();
            let Some(last) = page.last() else { break };
            before = last.sequence;
            pages.extend(page);
        }
        assert_eq!(pages, trail.search(&query(&[Term::UserName("user-1")])).unwrap());
        assert_eq!(problems(&verified(&lines(&trail))), Vec::<String>::new());
    }
}

/// Checks the exact text that an auditor sees for each kind of tampering.
#[tokio::test]
async fn every_kind_of_tampering_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::open(options(folder.path())).unwrap();
    write(&trail, 1, 50).await;
    sign(&trail, 1, Vec::new()).await;
    let whole = lines(&trail);
    let report = verified(&whole);
    assert_eq!(problems(&report), Vec::<String>::new());
    let first_call = whole
        .iter()
        .position(|line| line.windows(7).any(|at| at == b"Encrypt"));
    let at = first_call.unwrap() + 10;
    let number = at as u64 + 1;
    let found = |change: &dyn Fn(&mut Vec<Vec<u8>>)| {
        let mut lines = whole.clone();
        change(&mut lines);
        problems(&verified(&lines)).join("\n")
    };
    let edited = found(&|lines| {
        let text = String::from_utf8(lines[at].clone()).unwrap();
        lines[at] = text.replace("user-", "eve-").into_bytes();
    });
    assert_eq!(
        edited,
        format!("us-east-1/1, line {}: the line before it was changed", number + 1)
    );
    let taken_out = found(&|lines| drop(lines.remove(at)));
    assert!(taken_out.contains(&format!(
        "line {}: line {number} is missing before it",
        number + 1
    )));
    let exchanged = found(&|lines| lines.swap(at, at + 1));
    assert!(
        exchanged.contains("is missing before it") && exchanged.contains("out of order"),
        "{exchanged}"
    );
    let repeated = found(&|lines| lines.insert(at, lines[at - 1].clone()));
    assert!(repeated.contains("repeated or out of order"), "{repeated}");
    let put_in = found(&|lines| lines.insert(at, b"{\"eventName\":\"Nothing\"}".to_vec()));
    assert!(
        put_in.contains(&format!("line {number}: this is not an audit record")),
        "{put_in}"
    );
    let beheaded = found(&|lines| drop(lines.drain(..20)));
    assert!(
        beheaded.contains("lines 1 to 20 are missing, and the trail has no record of their deletion"),
        "{beheaded}"
    );
    // An attacker who can write the files can recompute the chain, but cannot sign it.
    let forged = found(&|lines| {
        let text = String::from_utf8(lines[at].clone()).unwrap();
        lines[at] = text.replace("user-", "eve-").into_bytes();
        for next in at + 1..lines.len() {
            let before = crate::digest_of(&lines[next - 1]).to_string();
            let old = crate::link_of(&lines[next]).unwrap().previous.to_string();
            lines[next] = String::from_utf8(lines[next].clone())
                .unwrap()
                .replace(&old, &before)
                .into_bytes();
        }
    });
    assert!(forged.contains("the signature does not match line"), "{forged}");
}

#[tokio::test]
async fn witness_reveals_truncated_or_deleted_trail() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let first = Trail::open(options(one.path())).unwrap();
    let second = Trail::open(Options {
        node: 2,
        ..options(two.path())
    });
    let second = second.unwrap();
    write(&first, 1, 30).await;
    write(&second, 1, 5).await;
    let head = sign(&first, 1, Vec::new()).await;
    let seen = format!("us-east-1/1, line {}: ", head.sequence);
    sign(&second, 2, vec![head]).await;
    let (first, second) = (lines(&first), lines(&second));
    assert_eq!(
        problems(&verified(&[first.clone(), second.clone()].concat())),
        Vec::<String>::new()
    );
    let cut = verified(&[first[..20].to_vec(), second.clone()].concat());
    assert!(problems(&cut)[0].contains("the trail ends at line 20, but us-east-1/2 has recorded this line"));
    let gone = verified(&second);
    assert!(problems(&gone)[0].starts_with(&(seen + "the whole trail is missing")));
}

/// A disk that fails on demand, after writing half of the bytes.
#[derive(Debug, Default)]
struct FailingDisk(AtomicBool);

impl Disk for FailingDisk {
    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        match self.0.load(Ordering::Relaxed) {
            true => {
                file.write_all_at(&bytes[..bytes.len() / 2], offset)?;
                Err(io::ErrorKind::StorageFull.into())
            }
            false => file.write_all_at(bytes, offset),
        }
    }
}

#[tokio::test]
async fn failed_write_leaves_nothing_and_writing_resumes() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Arc::new(FailingDisk::default());
    let trail = Trail::open(Options {
        disk: Arc::clone(&disk) as _,
        ..options(folder.path())
    });
    let trail = trail.unwrap();
    write(&trail, 1, 3).await;
    disk.0.store(true, Ordering::Relaxed);
    let refused = trail.write(Entry::new(&event("a", "b", 4), Record::Plain)).await;
    assert!(
        matches!(&refused, Err(WriteError::Disk(reason)) if reason.contains("no storage space")),
        "{refused:?}"
    );
    assert!(trail.status().problem.is_some());
    disk.0.store(false, Ordering::Relaxed);
    until("an idle writer did not resume", || {
        trail.status().problem.is_none()
    })
    .await;
    write(&trail, 5, 6).await;
    let calls = trail.search(&query(&[Term::Account("111122223333")])).unwrap();
    assert_eq!(calls.len(), 5);
    assert_eq!(
        trail
            .search(&query(&[Term::Name("WritingResumed")]))
            .unwrap()
            .len(),
        1
    );
    assert_eq!(problems(&verified(&lines(&trail))), Vec::<String>::new());
}

/// The node dies with one change in progress and an incomplete last line.
#[tokio::test]
async fn interrupted_change_is_recorded_once_as_unknown() {
    let folder = tempfile::tempdir().unwrap();
    let change = |number| Event {
        event_name: "DisableKey".into(),
        read_only: false,
        ..event("a", "b", number)
    };
    let intent = |number| Event {
        event_type: INTENT.into(),
        ..change(number)
    };
    let record = |event: &Event<'_>| event.event_id.to_string();
    {
        let trail = Trail::open(options(folder.path())).unwrap();
        for number in [1, 2] {
            let event = intent(number);
            trail
                .write(Entry::new(&event, Record::Intent(record(&event))))
                .await
                .unwrap();
        }
        // Move the intents out of the last segment.
        write(&trail, 100, 160).await;
        let event = change(2);
        trail
            .write(Entry::new(&event, Record::Outcome(record(&event))))
            .await
            .unwrap();
    }
    let mut names: Vec<_> = folder
        .path()
        .read_dir()
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    names.sort();
    let last = names
        .iter()
        .rfind(|name| name.extension().is_some_and(|kind| kind == "jsonl"))
        .unwrap();
    let torn = [std::fs::read(last).unwrap(), b"{\"eventTime\":\"2026-12".to_vec()].concat();
    std::fs::write(last, torn).unwrap();
    for _ in 0..2 {
        let trail = Trail::open(options(folder.path())).unwrap();
        write(&trail, 200, 200).await;
        let changes = trail.search(&query(&[Term::Name("DisableKey")])).unwrap();
        let outcomes: Vec<bool> = changes
            .iter()
            .map(|line| line.text.contains("OutcomeUnknown"))
            .collect();
        assert_eq!(outcomes, [true, false], "{changes:?}");
        let by_id = trail
            .search(&query(&[Term::Id("00000001-0000-7000-8000-000000000000")]))
            .unwrap();
        assert_eq!(by_id.len(), 1);
        assert_eq!(problems(&verified(&lines(&trail))), Vec::<String>::new());
    }
}

#[tokio::test]
async fn deleted_trail_records_its_own_gap() {
    let folder = tempfile::tempdir().unwrap();
    let known = {
        let trail = Trail::open(options(folder.path())).unwrap();
        write(&trail, 1, 20).await;
        trail.status().head
    };
    std::fs::remove_dir_all(folder.path()).unwrap();
    let trail = Trail::open(Options {
        known,
        ..options(folder.path())
    });
    let trail = trail.unwrap();
    write(&trail, 21, 22).await;
    let lost = trail.search(&query(&[Term::Name("LinesLost")])).unwrap();
    assert!(lost[0].text.contains("\"from\":1,\"through\":22"), "{lost:?}");
    let found = problems(&verified(&lines(&trail)));
    assert!(found[0].contains("lines 1 to 22 are missing"), "{found:?}");
}

#[tokio::test]
async fn old_segments_are_compressed_searchable_and_expire() {
    let folder = tempfile::tempdir().unwrap();
    let (now, clock) = clock(1_766_000_000_000);
    let trail = Trail::open(Options {
        clock: Arc::clone(&clock),
        agreed_time: Arc::new(move || Some(clock())),
        ..options(folder.path())
    });
    let trail = trail.unwrap();
    write(&trail, 1, 400).await;
    let files = |kind: &str| {
        let names = folder
            .path()
            .read_dir()
            .unwrap()
            .map(|entry| entry.unwrap().file_name());
        names
            .filter(|name| name.to_string_lossy().ends_with(kind))
            .count()
    };
    until("nothing is compressed", || files(".jsonl") <= 5).await;
    assert!(files(".lz4") > 5);
    assert_eq!(
        trail.search(&query(&[Term::Resource("key-7")])).unwrap().len(),
        40
    );
    assert_eq!(problems(&verified(&lines(&trail))), Vec::<String>::new());
    // A missing index is rebuilt.
    for entry in folder.path().read_dir().unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|kind| kind == "index") {
            std::fs::remove_file(path).unwrap();
        }
    }
    assert_eq!(
        trail.search(&query(&[Term::Resource("key-7")])).unwrap().len(),
        40
    );
    let last_old_ms = now.fetch_add(91 * DAY_MS, Ordering::Relaxed);
    // Closing a segment starts the maintenance. Searches work during it, but verifying needs its end.
    write(&trail, 401, 450).await;
    until("expired segments remain", || {
        let found = trail.search(&query(&[Term::Resource("key-7")])).unwrap();
        let closed = trail.store().closed();
        found.len() <= 20 && closed.values().all(|closed| closed.latest_ms > last_old_ms)
    })
    .await;
    let report = verified(&lines(&trail));
    assert_eq!(problems(&report), Vec::<String>::new());
    assert!(report.trails[&(REGION.to_owned(), 1)].first > 1);
}

#[test]
fn caller_text_cannot_imitate_chain_member() {
    let hostile = r#"x","chain":{"node":9,"sequence":1,"ms":1,"previous":""}}"#;
    let event = Event {
        user_agent: Some(format!("{hostile}\n\u{1b}[2J").into()),
        ..event(hostile, "k", 1)
    };
    let link = crate::Link {
        node: 3,
        sequence: 7,
        ms: 5_000,
        previous: Digest([9; 32]),
    };
    let mut line = Vec::new();
    crate::line::LineWriter::new(link).write(&mut line, &event.to_json());
    assert_eq!(line.iter().filter(|byte| byte.is_ascii_control()).count(), 1);
    assert_eq!(crate::link_of(line.strip_suffix(b"\n").unwrap()), Some(link));
    assert!(line.starts_with(b"{\"eventTime\":\"1970-01-01T00:00:05Z\",\"eventVersion\":"));
}

#[tokio::test]
async fn rewritten_trail_is_detected_despite_newer_witness() {
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let open = |at: usize, node| {
        Trail::open(Options {
            node,
            ..options(folders[at].path())
        })
        .unwrap()
    };
    let (true_one, forged, witness) = (open(0, 1), open(1, 1), open(2, 2));
    write(&witness, 1, 1).await;
    write(&true_one, 1, 10).await;
    write(&forged, 101, 120).await;
    for trail in [&true_one, &forged] {
        let head = sign(trail, 1, Vec::new()).await;
        sign(&witness, 2, vec![head]).await;
    }
    let found = problems(&verified(&[lines(&forged), lines(&witness)].concat()));
    assert_eq!(
        found,
        ["us-east-1/1, line 12: us-east-1/2 has recorded a different digest for this line"]
    );
}

#[tokio::test]
async fn chain_continues_after_crash_between_segments() {
    for left in ["", "{\"eventTime\":"] {
        let folder = tempfile::tempdir().unwrap();
        let trail = Trail::open(options(folder.path())).unwrap();
        write(&trail, 1, 10).await;
        let next = crate::store::raw_path(folder.path(), trail.last() + 1);
        drop(trail);
        std::fs::write(next, left).unwrap();
        let trail = Trail::open(options(folder.path())).unwrap();
        write(&trail, 11, 50).await;
        assert_eq!(problems(&verified(&lines(&trail))), Vec::<String>::new());
        assert_eq!(trail.search(&query(&[Term::Name("Encrypt")])).unwrap().len(), 50);
    }
}

#[tokio::test]
async fn old_lines_are_removed_although_they_cannot_be_compressed() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join(format!("{:020}.jsonl.lz4.new", 1))).unwrap();
    let trail = Trail::open(Options {
        bytes_max: 200_000,
        ..options(folder.path())
    })
    .unwrap();
    for number in 1.. {
        write(&trail, number, number).await;
        if !crate::store::raw_path(folder.path(), 1).exists() {
            break;
        }
        assert!(number < 20_000, "the oldest segment stays");
    }
}

/// The maintenance thread waits for this lock before it starts.
static MAINTENANCE_GATE: std::sync::RwLock<()> = std::sync::RwLock::new(());

#[test]
fn late_maintenance_compresses_before_it_deletes() {
    let folder = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    let _inside = runtime.enter();
    let held = MAINTENANCE_GATE.write().unwrap();
    let trail = Trail::open(Options {
        lower_priority: || drop(MAINTENANCE_GATE.read()),
        bytes_max: 600_000,
        ..options(folder.path())
    })
    .unwrap();
    runtime.block_on(write(&trail, 1, 1_200));
    assert!(trail.status().bytes > 650_000, "{:?}", trail.status());
    drop(held);
    runtime.block_on(until("the trail did not shrink", || {
        trail.status().bytes <= 600_000
    }));
    drop(trail);
    assert!(crate::store::compressed_path(folder.path(), 1).exists());
    let files = folder.path().read_dir().unwrap().map(|file| file.unwrap().path());
    let packed: Vec<_> = files.filter(|file| file.extension().unwrap() == "lz4").collect();
    assert!(packed.len() > 3, "{packed:?}");
    for file in packed {
        let index = std::fs::read(file.with_extension("").with_extension("index")).unwrap();
        let index = crate::index::Index::decode(&index).unwrap();
        assert_eq!(u64::from(index.packed_bytes), file.metadata().unwrap().len());
    }
}

#[tokio::test]
async fn frames_of_any_size_are_searched_and_read_when_their_index_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options {
        segment_bytes: u32::MAX,
        ..options(folder.path())
    };
    let trail = Trail::open(options.clone()).unwrap();
    write(&trail, 1, 600).await;
    let of_key = query(&[Term::Resource("key-3")]);
    let (all, found) = (lines(&trail), trail.search(&of_key).unwrap());
    assert_eq!(found.len(), 60);
    drop(trail);
    for lines_a_frame in [7, 200] {
        let mut packed = Vec::new();
        for frame in all.chunks(lines_a_frame) {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(&mut packed);
            io::Write::write_all(&mut encoder, &[frame.join(&b'\n'), b"\n".to_vec()].concat()).unwrap();
            encoder.finish().unwrap();
        }
        std::fs::write(crate::store::compressed_path(folder.path(), 1), packed).unwrap();
        let trail = Trail::open(options.clone()).unwrap();
        assert_eq!(trail.search(&of_key).unwrap(), found);
        assert_eq!(lines(&trail)[..all.len()], all);
        std::fs::remove_file(crate::store::index_path(folder.path(), 1)).unwrap();
    }
}
