//! Fuzzes the chunked transfer of snapshots between nodes.

use crate::Seed;
use crate::snapshot_file::{Disk, rows};
use bytes::Bytes;
use kms_storage::{SnapshotChunk, SnapshotReceiver, SnapshotStore, StorageError};
use sha2::{Digest, Sha256};

/// Bits in the flag byte that precedes each chunk in an input.
const DAMAGED: u8 = 1;
const REPEATED: u8 = 2;
const OTHER_TOTAL: u8 = 4;

thread_local! {
    static DISK: Disk = Disk::new();
}

/// Receives a snapshot. The input is a sequence of chunks, each preceded by a flag byte and a big-endian
/// 16-bit length. Checks that damaged and unexpected chunks change nothing, and that a complete snapshot is
/// stored and readable.
pub fn snapshot_transfer(bytes: &[u8]) -> bool {
    let Some(parts) = parts(bytes) else {
        return false;
    };
    DISK.with(|disk| {
        let mut receiver = disk.snapshots.receive();
        let total = parts.iter().filter(|(flags, _)| *flags == 0).count() as u64;
        for (flags, bytes) in &parts {
            if process(&mut receiver, *flags, bytes, total).is_err() {
                return false;
            }
        }
        receiver.is_complete() && check_stored(&disk.snapshots, receiver)
    })
}

/// Splits the input into chunks. Returns `None` if the last one is truncated.
fn parts(mut bytes: &[u8]) -> Option<Vec<(u8, &[u8])>> {
    let mut parts = Vec::new();
    while let Some((flags, rest)) = bytes.split_first() {
        let (length, rest) = rest.split_first_chunk()?;
        let (part, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
        parts.push((*flags, part));
        bytes = rest;
    }
    Some(parts)
}

fn process(receiver: &mut SnapshotReceiver, flags: u8, bytes: &[u8], total: u64) -> Result<(), StorageError> {
    let (expected, was_complete) = (receiver.next_chunk(), receiver.is_complete());
    let chunk = chunk(flags, expected, bytes, total);
    let accepted = receiver.accept(&chunk);
    if chunk.number != expected || was_complete {
        assert!(matches!(accepted, Ok(next) if next == expected));
        return Ok(());
    }
    if flags & DAMAGED != 0 {
        assert!(matches!(accepted, Err(StorageError::Tampered(_))));
        assert_eq!(receiver.next_chunk(), expected);
        return Ok(());
    }
    assert_eq!(accepted?, expected + 1);
    Ok(())
}

fn chunk(flags: u8, expected: u64, bytes: &[u8], total: u64) -> SnapshotChunk {
    let mut checksum: [u8; 32] = Sha256::digest(bytes).into();
    if flags & DAMAGED != 0 {
        checksum[0] ^= 1;
    }
    let number = match flags & REPEATED {
        0 => expected,
        _ => expected.wrapping_sub(1),
    };
    SnapshotChunk {
        number,
        total: total + u64::from(flags & OTHER_TOTAL != 0),
        bytes: Bytes::copy_from_slice(bytes),
        checksum,
    }
}

/// Finishes the transfer, and checks that the store's current snapshot matches the result and is readable. A
/// snapshot older than the current one is received but not stored.
fn check_stored(store: &SnapshotStore, receiver: SnapshotReceiver) -> bool {
    let info = receiver.finish().expect("a complete snapshot can be stored");
    let reader = store
        .read_current()
        .expect("the stored snapshot opens")
        .expect("a snapshot is stored");
    assert_eq!(*reader.info(), info);
    let rows = reader.rows().collect::<Result<Vec<_>, _>>();
    assert_eq!(
        rows.expect("the stored snapshot is readable").len() as u64,
        info.rows
    );
    true
}

/// A clean transfer in many chunks, and one that also has damaged and repeated chunks.
pub fn seeds() -> Vec<Seed> {
    let disk = Disk::new();
    disk.build(&rows());
    let mut reader = disk
        .snapshots
        .read_current()
        .expect("it opens")
        .expect("it was built");
    let parts: Vec<Bytes> = (0..reader.chunks())
        .map(|number| reader.chunk(number).expect("the chunk exists").bytes)
        .collect();
    let clean: Vec<u8> = parts.iter().flat_map(|part| framed(0, part)).collect();
    let disturbed = parts
        .iter()
        .flat_map(|part| [framed(DAMAGED, part), framed(REPEATED, part), framed(0, part)].concat());
    vec![
        Seed::new("clean", clean),
        Seed::new("disturbed", disturbed.collect::<Vec<u8>>()),
    ]
}

fn framed(flags: u8, part: &[u8]) -> Vec<u8> {
    let length = u16::try_from(part.len()).expect("the chunk length fits in 16 bits");
    [&[flags], length.to_be_bytes().as_slice(), part].concat()
}
