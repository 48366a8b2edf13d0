//! Fuzzes the reader of log segments. Entries that it accepts are consecutive and complete.

use crate::Seed;
use crate::fixed_rng::FixedRng;
use crate::inputs::mutate;
use crate::region_keys::LOCAL_KEYS;
use kms_backup::{Damage, Entry, Head, Reader, SegmentHead, Writer};
use kms_crypto::wrap::BackupKey;
use std::sync::LazyLock;

const INDEXES: [u64; 3] = [7, 8, 9];
const PAYLOADS: [&[u8]; 3] = [b"one", b"", b"three"];

static KEY: LazyLock<BackupKey> = LazyLock::new(|| BackupKey::generate(&mut FixedRng(12)));
static FILE: LazyLock<Vec<u8>> = LazyLock::new(|| write(&valid_frame()));

fn valid_frame() -> Vec<u8> {
    let mut frame = Vec::new();
    for (index, payload) in INDEXES.into_iter().zip(PAYLOADS) {
        Entry {
            term: 2,
            index,
            payload,
        }
        .append_to(&mut frame);
    }
    frame
}

/// Writes a correctly signed segment with one frame.
fn write(frame: &[u8]) -> Vec<u8> {
    let head = Head {
        id: KEY.id().to_vec(),
        signing_public: LOCAL_KEYS.signing.verifying_key().as_bytes().to_vec(),
        log_index: INDEXES[2],
        segment: Some(SegmentHead {
            first_index: INDEXES[0],
            ..SegmentHead::default()
        }),
        ..Head::default()
    };
    let (mut writer, mut file) = Writer::begin(*KEY.id(), &head);
    let encrypted = KEY.encrypt(writer.next_frame(), frame, &mut FixedRng(13));
    file.extend(writer.encrypted_frame(3, &encrypted.expect("encryption succeeds")));
    let tail = writer.end(|fields| LOCAL_KEYS.signing.sign(fields));
    file.extend(tail.expect("the region signs"));
    file
}

/// Returns the payloads of a segment's entries.
fn read(file: &[u8]) -> Result<Vec<Vec<u8>>, Damage> {
    let (mut indexes, mut payloads) = (Vec::new(), Vec::new());
    Reader::open_segment(file)?.read_entries(&KEY, |entry| {
        indexes.push(entry.index);
        payloads.push(entry.payload.to_vec());
        Ok::<_, Damage>(())
    })?;
    assert_eq!(indexes, INDEXES, "a verified segment has other entries");
    assert!(Reader::open(file).is_err(), "a segment passes as a backup");
    Ok(payloads)
}

/// Reads the input as a mutation of a valid segment, as a segment, and as the frame of a signed segment.
pub fn segment(bytes: &[u8]) -> bool {
    if let Ok(payloads) = read(&mutate(&FILE, bytes)) {
        assert_eq!(payloads, PAYLOADS, "an altered segment was accepted");
    }
    read(bytes).or_else(|_| read(&write(bytes))).is_ok()
}

/// A segment with a few entries, and its frame.
pub fn seeds() -> Vec<Seed> {
    vec![
        Seed::new("entries", FILE.clone()),
        Seed::new("frame", valid_frame()),
    ]
}
