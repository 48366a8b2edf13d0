//! Fuzzes the audit trail verifier, and the parsers of indexes, journals and the audit archive's objects.

use crate::Seed;
use crate::inputs::{mutate, text};
use crate::region_keys::LOCAL_KEYS;
use kms_trail::archive::{Signer, Stream};
use kms_trail::{Checkpoint, Event, Head, Hex, Note, Report, Verifier, digest_of, fuzzing, signed_fields};
use std::sync::{Arc, LazyLock};

/// The number of events before the signed checkpoint.
const CALLS: u64 = 5;

static FIXTURE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let call = |number| Event {
        event_name: format!("Call{number}").into(),
        aws_region: "us-east-1".into(),
        ..Event::new()
    };
    let mut events: Vec<Event<'static>> = (1..=CALLS).map(call).collect();
    let lines = fuzzing::chained(&events);
    let last = lines.split(|byte| *byte == b'\n').rfind(|line| !line.is_empty());
    let head = Head {
        region: "us-east-1".to_owned(),
        node: 1,
        sequence: CALLS,
        digest: digest_of(last.unwrap_or_default()),
    };
    let signing = &LOCAL_KEYS.signing;
    let signature = signing.sign(&signed_fields("concord-test", &head));
    events.push(fuzzing::note_event(&Note::Checkpoint(Box::new(Checkpoint {
        cluster: "concord-test".to_owned(),
        head,
        key: Hex(*signing.verifying_key().as_bytes()),
        signature: Hex(signature.expect("the region signs").0),
        seen: Vec::new(),
    }))));
    fuzzing::chained(&events)
});

/// The path and the bytes of an object of the archive, which holds the fixture.
static OBJECT: LazyLock<(String, Vec<u8>)> = LazyLock::new(|| {
    let signer = Signer {
        cluster: "concord-test".to_owned(),
        region: "us-east-1".to_owned(),
        stream: Stream {
            incarnation: LOCAL_KEYS.owner.incarnation.to_string(),
            node: 1,
        },
        key: Arc::clone(&LOCAL_KEYS.signing),
    };
    fuzzing::archived(&signer, &FIXTURE)
});

/// Parses the input as an object, as its name and as a mutation of a valid object.
fn is_archived(bytes: &[u8]) -> bool {
    let (path, stored) = &*OBJECT;
    if let Some(lines) = fuzzing::unarchived(path, &mutate(stored, bytes)) {
        assert!(lines == *FIXTURE, "an altered object was accepted");
    }
    fuzzing::unarchived(path, bytes).is_some() || text(bytes).is_some_and(fuzzing::is_object_name)
}

fn lines(file: &[u8]) -> impl Iterator<Item = &[u8]> {
    file.split(|byte| *byte == b'\n').filter(|line| !line.is_empty())
}

fn verified(file: &[u8]) -> Report {
    let mut verifier = Verifier::new();
    lines(file).for_each(|line| verifier.line(line));
    verifier.finish()
}

/// Parses the input as a trail, as an index and as a mutation of a valid trail. Checks that verification
/// detects every change to signed lines.
pub fn trail(bytes: &[u8]) -> bool {
    let changed = mutate(&FIXTURE, bytes);
    let report = verified(&changed);
    let signed = report
        .trails
        .values()
        .map(|trail| trail.signed)
        .max()
        .unwrap_or(0);
    if report.findings.is_empty() && signed > 0 {
        let count = usize::try_from(signed).unwrap_or(usize::MAX);
        let same = lines(&FIXTURE).take(count).eq(lines(&changed).take(count));
        assert!(same, "verification missed a change to signed lines");
    }
    let report = verified(bytes);
    is_archived(bytes)
        || fuzzing::is_index(bytes)
        || fuzzing::is_journal(bytes)
        || (!report.trails.is_empty() && report.findings.is_empty())
}

/// A signed trail, its index, and its object in the archive.
pub fn seeds() -> Vec<Seed> {
    vec![
        Seed::new("signed", FIXTURE.clone()),
        Seed::new("index", fuzzing::indexed(&FIXTURE)),
        Seed::new("archived", OBJECT.1.clone()),
        Seed::new(
            "object-name",
            b"2025-12-17T19/0000000001-1-1-1766000000000-1766000000000.jsonl.gz".to_vec(),
        ),
    ]
}
