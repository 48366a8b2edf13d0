//! A backup decrypts only under its root key, and every alteration is detected and located.

use crate::format::FRAME_HEADER_BYTES;
use crate::{Damage, Head, Reader, Writer, append_row, check, rows};
use kms_crypto::CryptoError;
use kms_crypto::region::RegionSigningKey;
use kms_crypto::wrap::{BackupKey, RootKey};
use rand::SeedableRng;
use rand::rngs::StdRng;

const ROWS: [&[u8]; 3] = [b"one", b"", b"three"];

struct TestBackup {
    root: RootKey,
    file: Vec<u8>,
    /// The offset of each frame, followed by the length of the file.
    offsets: Vec<usize>,
}

/// Creates a backup with two encrypted frames.
fn test_backup(seed: u64) -> TestBackup {
    let rng = &mut StdRng::seed_from_u64(seed);
    let root = RootKey::generate(rng);
    let region = "us-east-1".parse().unwrap();
    let signing = RegionSigningKey::generate(rng).unwrap();
    let key = BackupKey::generate(rng);
    let head = Head {
        id: key.id().to_vec(),
        cluster: "concord".to_owned(),
        region: "us-east-1".to_owned(),
        signing_public: signing.verifying_key().as_bytes().to_vec(),
        wrapped_key: key.wrap(&root, "concord", &region, rng).unwrap(),
        ..Default::default()
    };
    let (mut writer, mut file) = Writer::begin(*key.id(), &head);
    let mut offsets = vec![12];
    for frame_rows in [&ROWS[..1], &ROWS[1..]] {
        offsets.push(file.len());
        let mut plaintext = Vec::new();
        frame_rows.iter().for_each(|row| append_row(&mut plaintext, row));
        let sealed = key.encrypt(writer.next_frame(), &plaintext, rng).unwrap();
        file.extend(writer.encrypted_frame(frame_rows.len() as u64, &sealed));
    }
    offsets.push(file.len());
    file.extend(writer.end(|fields| signing.sign(fields)).unwrap());
    offsets.push(file.len());
    TestBackup { root, file, offsets }
}

fn decrypt_rows(root: &RootKey, file: &[u8]) -> Result<Vec<Vec<u8>>, CryptoError> {
    let mut reader = Reader::open(file).unwrap();
    let head = reader.head().clone();
    let (region, id) = (head.region.parse().unwrap(), head.id.try_into().unwrap());
    let key = BackupKey::unwrap(root, &head.cluster, &region, id, &head.wrapped_key)?;
    let mut found = Vec::new();
    while let Some((number, sealed)) = reader.next_frame().unwrap() {
        let plaintext = key.decrypt(number, &sealed)?;
        found.extend(rows(plaintext.expose()).map(|row| row.unwrap().to_vec()));
    }
    Ok(found)
}

#[test]
fn backup_decrypts_only_under_its_root_key() {
    let backup = test_backup(1);
    assert_eq!(decrypt_rows(&backup.root, &backup.file).unwrap(), ROWS);
    assert_eq!(check(backup.file.as_slice()).unwrap().rows, 3);
    assert!(decrypt_rows(&test_backup(2).root, &backup.file).is_err());
}

#[test]
fn any_changed_bit_is_found_and_its_frame_is_named() {
    let backup = test_backup(1);
    for bit in 0..backup.file.len() * 8 {
        let mut file = backup.file.clone();
        file[bit / 8] ^= 1 << (bit % 8);
        let damage = check(file.as_slice()).unwrap_err();
        let number = backup.offsets.iter().filter(|offset| **offset <= bit / 8).count();
        match damage {
            Damage::NotABackup | Damage::Newer(_) => assert_eq!(number, 0, "{bit}: {damage}"),
            // A corrupt length can point past the end of the file.
            Damage::Frame { frame, offset } | Damage::Cut { frame, offset } => {
                assert_eq!(frame as usize + 1, number, "{bit}: {damage}");
                assert_eq!(offset as usize, backup.offsets[frame as usize], "{bit}: {damage}");
            }
            other => panic!("{bit}: {other}"),
        }
    }
}

#[test]
fn missing_repeated_moved_or_foreign_frame_is_detected() {
    let (one, other) = (test_backup(1), test_backup(3));
    let frame = |of: &TestBackup, number: usize| of.file[of.offsets[number]..of.offsets[number + 1]].to_vec();
    let parts = |order: &[Vec<u8>]| [one.file[..12].to_vec(), order.concat()].concat();
    let [head, first, second, tail] = [0, 1, 2, 3].map(|number| frame(&one, number));
    let whole = [head.clone(), first.clone(), second.clone(), tail.clone()];
    assert_eq!(parts(&whole), one.file);
    let changed = [
        (vec![head.clone(), second.clone(), tail.clone()], 1),
        (vec![head.clone(), first.clone(), tail.clone()], 2),
        (
            vec![
                head.clone(),
                first.clone(),
                first.clone(),
                second.clone(),
                tail.clone(),
            ],
            2,
        ),
        (vec![head.clone(), second.clone(), first.clone(), tail.clone()], 1),
        (vec![head.clone(), first.clone(), frame(&other, 2), tail], 2),
        (vec![head, first, second, frame(&other, 3)], 3),
    ];
    for (order, place) in changed {
        match check(parts(&order).as_slice()) {
            Err(Damage::Frame { frame, .. }) => assert_eq!(frame, place),
            other => panic!("at {place}: {other:?}"),
        }
    }
}

#[test]
fn truncated_or_extended_file_is_detected() {
    let backup = test_backup(1);
    for length in 0..backup.file.len() {
        let damage = check(&backup.file[..length]).unwrap_err();
        match damage {
            Damage::NotABackup => assert!(length < 12),
            Damage::Cut { frame, .. } => assert!(backup.offsets[frame as usize] <= length),
            other => panic!("{length}: {other}"),
        }
    }
    let longer = [backup.file.as_slice(), b"x"].concat();
    assert!(matches!(check(longer.as_slice()), Err(Damage::Surplus(at)) if at as usize == backup.file.len()));
}

#[test]
fn forged_backup_with_valid_checksums_fails_signature() {
    let backup = test_backup(1);
    let rng = &mut StdRng::seed_from_u64(9);
    let forger = RegionSigningKey::generate(rng).unwrap();
    let head = Reader::open(backup.file.as_slice()).unwrap().head().clone();
    let id = head.id.clone().try_into().unwrap();
    let (writer, mut file) = Writer::begin(id, &head);
    file.extend(writer.end(|fields| forger.sign(fields)).unwrap());
    assert!(matches!(check(file.as_slice()), Err(Damage::Signature)));
}

#[test]
fn oversized_frame_length_is_rejected() {
    let backup = test_backup(1);
    let mut file = backup.file[..backup.offsets[1] + FRAME_HEADER_BYTES].to_vec();
    file[backup.offsets[1] + 1..][..4].copy_from_slice(&u32::MAX.to_be_bytes());
    assert!(matches!(
        check(file.as_slice()),
        Err(Damage::Frame { frame: 1, .. })
    ));
}

#[test]
fn truncated_row_is_detected() {
    let mut frame = Vec::new();
    append_row(&mut frame, b"row");
    assert_eq!(rows(&frame).collect::<Vec<_>>(), [Some(&b"row"[..])]);
    for length in 1..frame.len() {
        assert_eq!(rows(&frame[..length]).collect::<Vec<_>>(), [None]);
    }
}
