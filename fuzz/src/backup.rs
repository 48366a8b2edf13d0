//! Fuzzes the reader of backup files.

use crate::Seed;
use crate::fixed_rng::FixedRng;
use crate::inputs::mutate;
use crate::region_keys::LOCAL_KEYS;
use kms_backup::{Head, Reader, Writer, append_row, check, rows};
use kms_crypto::wrap::{BackupKey, RootKey};
use std::sync::LazyLock;

const ROWS: [&[u8]; 3] = [b"one", b"", b"three"];

struct Fixture {
    key: BackupKey,
    file: Vec<u8>,
}

static FIXTURE: LazyLock<Fixture> = LazyLock::new(|| {
    let rng = &mut FixedRng(11);
    let key = BackupKey::generate(rng);
    let owner = &LOCAL_KEYS.owner;
    let wrapped = key.wrap(&RootKey::generate(rng), "concord-test", &owner.region, rng);
    let head = Head {
        id: key.id().to_vec(),
        region: owner.region.to_string(),
        signing_public: LOCAL_KEYS.signing.verifying_key().as_bytes().to_vec(),
        wrapped_key: wrapped.expect("a root key wraps"),
        ..Head::default()
    };
    let (mut writer, mut file) = Writer::begin(*key.id(), &head);
    for frame in [&ROWS[..2], &ROWS[2..]] {
        let mut plaintext = Vec::new();
        frame.iter().for_each(|row| append_row(&mut plaintext, row));
        let sealed = key
            .encrypt(writer.next_frame(), &plaintext, rng)
            .expect("encryption succeeds");
        file.extend(writer.encrypted_frame(frame.len() as u64, &sealed));
    }
    let tail = writer.end(|fields| LOCAL_KEYS.signing.sign(fields));
    file.extend(tail.expect("the region signs"));
    Fixture { key, file }
});

/// Reads the input as a backup, and as a mutation of a valid backup. Checks that any rows that decrypt are
/// the original rows, in order.
pub fn backup(bytes: &[u8]) -> bool {
    // The input also serves as a decrypted frame. Iteration must stop at a truncated row.
    let cut = rows(bytes).filter(Option::is_none).count();
    assert!(cut <= 1, "iteration continues after a truncated row");
    check_file(&mutate(&FIXTURE.file, bytes));
    check_file(bytes)
}

/// Reads a backup, checks its rows, and returns whether the file passes verification.
fn check_file(file: &[u8]) -> bool {
    let is_intact = check(file).is_ok();
    let Ok(mut reader) = Reader::open(file) else {
        assert!(!is_intact);
        return false;
    };
    let mut found = Vec::new();
    while let Ok(Some((number, sealed))) = reader.next_frame() {
        let Ok(plaintext) = FIXTURE.key.decrypt(number, &sealed) else {
            return is_intact;
        };
        found.extend(rows(plaintext.expose()).map(|row| row.expect("decrypted rows are complete").to_vec()));
    }
    assert!(
        ROWS.iter().zip(&found).all(|(row, found)| row == found),
        "the decrypted rows differ from those written"
    );
    assert!(
        !is_intact || found.len() == ROWS.len(),
        "a verified backup is missing rows"
    );
    is_intact
}

/// A backup with a few rows.
pub fn seeds() -> Vec<Seed> {
    vec![Seed::new("rows", FIXTURE.file.clone())]
}
