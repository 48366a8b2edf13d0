//! Fuzzes the audit trail verifier and the parser of trail indexes.

use crate::Seed;
use crate::inputs::mutate;
use crate::region_keys::LOCAL_KEYS;
use kms_trail::{Checkpoint, Event, Head, Hex, Note, Report, Verifier, digest_of, fuzzing, signed_fields};
use std::sync::LazyLock;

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
    fuzzing::is_index(bytes) || (!report.trails.is_empty() && report.findings.is_empty())
}

/// A signed trail, and its index.
pub fn seeds() -> Vec<Seed> {
    vec![
        Seed::new("signed", FIXTURE.clone()),
        Seed::new("index", fuzzing::indexed(&FIXTURE)),
    ]
}
