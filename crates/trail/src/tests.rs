//! Helpers that the tests of the trail share.

mod archive;
mod auditing;
mod journal;
mod maintenance;
mod recovery;
mod retention;
mod search;
mod tampering;

use crate::{
    Checkpoint, Entry, Event, Head, Hex, Identity, Note, Options, PlainDisk, Query, Record, Report, Resource,
    Term, Trail, Verifier, signed_fields,
};
use kms_crypto::region::RegionSigningKey;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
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
        release_memory: || (),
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
        bytes_max: usize::MAX,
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
