//! The image's chunks: their integrity, crashes between them, and their compaction.

use std::cell::OnceCell;
use std::path::Path;

use tempfile::TempDir;

use super::{Model, append, assert_rebuild, meta, open, open_disk, options, wait_until, write_image};
use crate::image::journal::Journal;
use crate::{ImageBatch, ImageChanges, ImageOptions, ImageOutcome, ImageStore, StateHash};

const FIRST_CHUNK: [u8; 8] = 0u64.to_be_bytes();
const SECOND_CHUNK: [u8; 8] = 1u64.to_be_bytes();

/// Opens the image in a data folder. sled's threads may hold the lock of a closed image briefly.
fn open_sled(folder: &Path) -> sled::Db {
    let database = OnceCell::new();
    wait_until("sled has released the image", || {
        sled::open(folder.join("image")).is_ok_and(|opened| database.set(opened).is_ok())
    });
    database.into_inner().unwrap()
}

/// Writes an image, edits its sled tree, and expects a rebuild whose reason contains `reason`.
async fn assert_edit_is_detected(reason: &str, edit: impl FnOnce(&sled::Db)) {
    let folder = TempDir::new().unwrap();
    write_image(folder.path()).await;
    edit(&open_sled(folder.path()));
    assert_rebuild(folder.path(), None, reason);
}

/// Applies entry `index`, which replaces one of 50 rows of 4 KiB.
fn replace_large_row(model: &mut Model, index: u64) -> ImageBatch {
    let key = format!("large/{}", index % 50).into_bytes();
    let value = index.to_be_bytes().repeat(512);
    let old = model.rows.insert(key.clone(), value.clone());
    model.hash.apply(&key, old.as_deref(), Some(&value));
    let mut changes = ImageChanges::default();
    changes.push(&key, old.as_deref(), Some(&value));
    ImageBatch {
        changes,
        meta: meta(index, model.hash),
    }
}

#[tokio::test]
async fn missing_chunk_is_detected() {
    assert_edit_is_detected("chunk 0 is missing", |database| {
        database.remove(FIRST_CHUNK).unwrap().unwrap();
    })
    .await;
}

#[tokio::test]
async fn swapped_chunks_are_detected() {
    assert_edit_is_detected("failed its integrity check", |database| {
        let first = database.get(FIRST_CHUNK).unwrap().unwrap();
        let second = database.insert(SECOND_CHUNK, first).unwrap().unwrap();
        database.insert(FIRST_CHUNK, second).unwrap();
    })
    .await;
}

#[tokio::test]
async fn image_of_another_release_is_rebuilt() {
    // The releases store each row under a hash of its key, beside a row named `meta`.
    assert_edit_is_detected("another release", |database| {
        database.clear().unwrap();
        database.insert([7; 32], b"row").unwrap();
        database.insert(b"meta", b"meta").unwrap();
    })
    .await;
}

#[tokio::test]
async fn rows_that_miss_the_state_hash_are_detected() {
    let folder = TempDir::new().unwrap();
    let mut model = write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    append(&disk, 20..21).await;
    let (image, _, _) = open(&disk, None);
    image.persist(ImageBatch {
        meta: meta(20, StateHash::default()),
        ..model.apply(20)
    });
    drop((image, disk));
    assert_rebuild(folder.path(), None, "its recorded hash");
}

#[tokio::test]
async fn chunks_beyond_the_head_are_ignored_and_replaced() {
    let folder = TempDir::new().unwrap();
    let mut model = write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    append(&disk, 20..21).await;

    // The node crashes after writing two chunks, but before writing the head.
    let mut journal = Journal::new(&disk, &options());
    journal.read_head().unwrap();
    let mut lost = ImageChanges::default();
    lost.push(b"lost", None, Some(b"value"));
    journal.append(&lost).unwrap();
    journal.append(&lost).unwrap();
    drop(journal);

    let (image, outcome, rows) = open(&disk, None);
    assert_eq!(outcome, ImageOutcome::Usable(meta(19, model.hash)));
    assert_eq!(rows, model.rows);
    image.persist(model.apply(20));
    drop(image);
    let (_image, outcome, rows) = open(&disk, None);
    assert_eq!(outcome, ImageOutcome::Usable(meta(20, model.hash)));
    assert_eq!(rows, model.rows);
}

#[tokio::test]
async fn image_larger_than_its_cache_round_trips() {
    let folder = TempDir::new().unwrap();
    let mut model = write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    append(&disk, 20..200).await;
    // Writing and reading both close sled several times.
    let small = ImageOptions {
        cache_bytes: 200 << 10,
        ..options()
    };
    let (image, _) = ImageStore::open(&disk, None, small.clone(), &mut |_, _| Ok(()));
    for index in 20..200 {
        image.persist(replace_large_row(&mut model, index));
    }
    drop(image);

    let mut rows = Vec::new();
    let (_image, outcome) = ImageStore::open(&disk, None, small, &mut |key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        Ok(())
    });
    assert_eq!(outcome, ImageOutcome::Usable(meta(199, model.hash)));
    rows.sort();
    assert_eq!(rows, Vec::from_iter(model.rows), "each row is read once");
}

#[tokio::test]
async fn newest_change_wins_in_every_history_of_a_row() {
    const STEPS: u64 = 6;
    let folder = TempDir::new().unwrap();
    let disk = open_disk(folder.path());
    let mut journal = Journal::new(&disk, &options());
    let mut model = Model::new();
    // The bits of a row's number say whether each step writes or deletes it.
    for step in 0..STEPS {
        let mut changes = ImageChanges::default();
        for row in 0..1u8 << STEPS {
            let value = step.to_be_bytes();
            let new = (row & (1 << step) != 0).then_some(value.as_slice());
            let old = model.rows.remove([row].as_slice());
            model.rows.extend(new.map(|new| (vec![row], new.to_vec())));
            model.hash.apply(&[row], old.as_deref(), new);
            changes.push(&[row], old.as_deref(), new);
        }
        journal.append(&changes).unwrap();
    }
    let mut rows = Vec::new();
    let hash = journal.read_rows(&mut |key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        Ok(())
    });
    rows.sort();
    assert_eq!((hash, rows), (Ok(model.hash), Vec::from_iter(model.rows)));
}

#[tokio::test]
async fn rejected_row_stops_the_reader_of_a_large_image() {
    let folder = TempDir::new().unwrap();
    let disk = open_disk(folder.path());
    let mut journal = Journal::new(&disk, &options());
    // These rows do not fit into the queue between the threads.
    let mut changes = ImageChanges::default();
    for row in 0..600u32 {
        changes.push(&row.to_be_bytes(), None, Some(&[0; 4 << 10]));
    }
    journal.append(&changes).unwrap();
    let read = journal.read_rows(&mut |_, _| Err("unknown row kind".to_owned()));
    assert_eq!(read, Err("unknown row kind".to_owned()));
}

#[tokio::test]
async fn mostly_obsolete_image_is_deleted_and_rebuilt_smaller() {
    let folder = TempDir::new().unwrap();
    let mut model = write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    append(&disk, 20..1_000).await;
    let tight = ImageOptions {
        surplus_bytes: 2 << 20,
        ..options()
    };
    let (image, _) = ImageStore::open(&disk, None, tight, &mut |_, _| Ok(()));
    for index in 20..70 {
        image.persist(replace_large_row(&mut model, index));
    }
    wait_until("the new rows are written", || image.persisted_index() == Some(69));
    assert!(!image.needs_rebuild(), "new rows are not obsolete");

    for index in 70..1_000 {
        image.persist(replace_large_row(&mut model, index));
    }
    wait_until("a rebuild is requested", || image.needs_rebuild());
    // The rebuild may have to wait for disk space, so the old image must not wait for the rebuild.
    wait_until("the image is deleted", || !disk.image_folder().exists());
    assert_eq!(image.persisted_index(), None);
    image.rebuild(model.image_rows(), meta(999, model.hash));
    wait_until("the image is rebuilt", || image.persisted_index() == Some(999));
    let file_bytes = disk.image_folder().join("db").metadata().unwrap().len();
    assert!(file_bytes <= 1 << 20, "{file_bytes} bytes remain");
    drop(image);
    let (_image, outcome, rows) = open(&disk, None);
    assert_eq!(outcome, ImageOutcome::Usable(meta(999, model.hash)));
    assert_eq!(rows, model.rows);
}

#[tokio::test]
async fn requested_rebuild_removes_deleted_rows_from_the_chunks() {
    let folder = TempDir::new().unwrap();
    let model = write_image(folder.path()).await;
    let disk = open_disk(folder.path());
    let holds_deleted_row = || {
        let (database, cipher) = (open_sled(folder.path()), disk.cipher());
        database.iter().map(Result::unwrap).any(|(name, ciphertext)| {
            let aad = cipher.row_aad("image-journal", &name, 0);
            let plaintext = cipher.decrypt(&aad, &ciphertext, "a chunk").unwrap();
            // Entry 14 wrote this value, and entry 17 deleted its row.
            plaintext.windows(8).any(|window| window == b"short 14")
        })
    };
    assert!(holds_deleted_row());

    let (image, _, _) = open(&disk, None);
    let progress = image.progress();
    progress.request_rebuild("a test");
    assert!(progress.is_rebuilding());
    image.rebuild(model.image_rows(), meta(19, model.hash));
    wait_until("the image is rebuilt", || !progress.is_rebuilding());
    drop(image);
    assert!(!holds_deleted_row());
}
