//! The files of recorded logs: one protobuf message in an LZ4 frame.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the tests read and write files; the state machine does not"
)]

use lz4_flex::frame::{BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use prost::Message;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

#[derive(Message)]
struct LogFile {
    #[prost(message, repeated, tag = "1")]
    logs: Vec<Log>,
}

/// The log of one region, from its bootstrap on.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Log {
    /// The test, seed and region that produced it. Used in messages only.
    #[prost(string, tag = "1")]
    pub(super) source: String,
    /// The entry at position `n` has log index `n + 1`.
    #[prost(message, repeated, tag = "2")]
    pub(super) entries: Vec<Entry>,
}

/// One log entry and the result of applying it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Entry {
    /// If not empty, the region was restored before this entry, and these are the rows of its new snapshot.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub(super) restored_rows: Vec<Vec<u8>>,
    /// The bytes that the Raft log holds.
    #[prost(bytes = "vec", tag = "2")]
    pub(super) proposal: Vec<u8>,
    /// Whether `result` is an encoded error rather than an encoded reply.
    #[prost(bool, tag = "3")]
    pub(super) is_error: bool,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) result: Vec<u8>,
    /// The state hash after the entry: all 32 bytes at a checkpoint, and a prefix elsewhere.
    #[prost(bytes = "vec", tag = "5")]
    pub(super) state_hash: Vec<u8>,
}

/// The path of the committed logs of a feature level.
pub(super) fn golden_path(level: u32) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/replay/logs/level-{level:02}.lz4"))
}

pub(super) fn read(path: &Path) -> io::Result<Vec<Log>> {
    Ok(LogFile::decode(decompress(path)?.as_slice())?.logs)
}

/// The content of a file that holds these logs.
pub(super) fn encode(logs: Vec<Log>) -> Vec<u8> {
    compress(&LogFile { logs }.encode_to_vec())
}

/// Reads a file that holds one LZ4 frame.
pub(crate) fn decompress(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    FrameDecoder::new(File::open(path)?).read_to_end(&mut bytes)?;
    Ok(bytes)
}

pub(crate) fn compress(bytes: &[u8]) -> Vec<u8> {
    let info = FrameInfo::new()
        .block_size(BlockSize::Max4MB)
        .content_checksum(true);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Writes a new file. Fails with [`io::ErrorKind::AlreadyExists`] rather than overwrite one.
pub(crate) fn create(path: &Path, content: &[u8]) -> io::Result<()> {
    File::create_new(path)?.write_all(content)
}

/// The files of a directory, sorted by name.
pub(super) fn files_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = std::fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}
