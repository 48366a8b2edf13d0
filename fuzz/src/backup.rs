//! Backups, as somebody brings them back from where they lay.

use crate::Seed;
use crate::fixed_rng::FixedRng;
use crate::region_keys::KEYS_HERE;
use crate::seals::changed_by;
use kms_backup::{Head, Reader, Writer, append_row, check, rows};
use kms_crypto::wrap::{BackupKey, RootKey};
use std::sync::LazyLock;

const ROWS: [&[u8]; 3] = [b"one", b"", b"three"];

struct Made {
    key: BackupKey,
    file: Vec<u8>,
}

static MADE: LazyLock<Made> = LazyLock::new(|| {
    let rng = &mut FixedRng(11);
    let key = BackupKey::generate(rng);
    let life = &KEYS_HERE.life;
    let wrapped = key.wrap(&RootKey::generate(rng), "concord-test", &life.region, rng);
    let head = Head {
        id: key.id().to_vec(),
        region: life.region.to_string(),
        signing_public: KEYS_HERE.signing.verifying_key().as_bytes().to_vec(),
        wrapped_key: wrapped.expect("a root key wraps"),
        ..Head::default()
    };
    let (mut writer, mut file) = Writer::begin(*key.id(), &head);
    for frame in [&ROWS[..2], &ROWS[2..]] {
        let mut plaintext = Vec::new();
        frame.iter().for_each(|row| append_row(&mut plaintext, row));
        let sealed = key
            .seal(writer.next_frame(), &plaintext, rng)
            .expect("encryption succeeds");
        file.extend(writer.sealed(frame.len() as u64, &sealed));
    }
    let tail = writer.end(|fields| KEYS_HERE.signing.sign(fields));
    file.extend(tail.expect("the region signs"));
    Made { key, file }
});

/// A file that passes for a backup, and one that was changed: what opens in it is what was written, at its place.
pub fn backup(bytes: &[u8]) -> bool {
    // Rows are what an open frame holds; a mutilated one ends them.
    let cut = rows(bytes).filter(Option::is_none).count();
    assert!(cut <= 1, "iteration continues after a truncated row");
    reads(&changed_by(&MADE.file, bytes));
    reads(bytes)
}

/// Answers whether all of it reads.
fn reads(file: &[u8]) -> bool {
    let whole = check(file).is_ok();
    let Ok(mut reader) = Reader::open(file) else {
        assert!(!whole);
        return false;
    };
    let mut found = Vec::new();
    while let Ok(Some((number, sealed))) = reader.next_frame() {
        let Ok(plaintext) = MADE.key.open(number, &sealed) else {
            return whole;
        };
        found.extend(rows(plaintext.expose()).map(|row| row.expect("decrypted rows are complete").to_vec()));
    }
    assert!(
        ROWS.iter().zip(&found).all(|(row, found)| row == found),
        "the decrypted rows differ from those written"
    );
    assert!(
        !whole || found.len() == ROWS.len(),
        "a verified backup is missing rows"
    );
    whole
}

/// A backup of a few rows.
pub fn seeds() -> Vec<Seed> {
    vec![Seed::new("rows", MADE.file.clone())]
}
