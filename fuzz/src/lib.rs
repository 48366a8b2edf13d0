//! Fuzz targets for every parser of external input: from callers, other regions, other nodes and the disk.
//!
//! A target is a function over bytes, in a module of the same name. It panics if a guarantee is violated, for
//! example if a decoded value encodes differently or a forged ciphertext decrypts. It returns whether the
//! input was accepted, so that the corpus test detects seeds that are no longer valid.
//!
//! `fuzz_targets/NAME.rs` connects a target to libFuzzer. `corpus/NAME` holds its seeds and the inputs that
//! once failed, which `tests/corpus.rs` replays in every test run. CONTRIBUTING.md explains how to fuzz.
//!
//! All keys, names and states are fixed, because encrypted corpus inputs must stay valid.

mod applying;
mod fixed_rng;
mod inputs;
mod keys;
mod no_crypto;
mod region_keys;
mod world;

pub mod api_message;
pub mod arn;
pub mod asymmetric_input;
pub mod aws_batch;
pub mod aws_request;
pub mod aws_signature;
pub mod backup;
pub mod call_metadata;
pub mod certificate;
pub mod ciphertext;
pub mod grpc_timeout;
pub mod import_token;
pub mod imported_material;
pub mod key_id;
pub mod kmip_message;
pub mod kmip_requests;
pub mod log_record;
pub mod marker;
pub mod object_store;
pub mod peer_public_key;
pub mod pkcs11_requests;
pub mod policy;
pub mod proposal;
pub mod raft_message;
pub mod replication_request;
pub mod row;
pub mod seal_file;
pub mod sealed_material;
pub mod sealing_key;
pub mod segment;
pub mod share;
pub mod shipment;
pub mod snapshot_file;
pub mod snapshot_transfer;
pub mod trail;
pub mod wrapped_key;
pub mod xks_request;
pub mod xks_response;
pub mod xks_signature;

/// A valid input for a target, stored as a file in its corpus.
pub struct Seed {
    /// The file's name.
    pub name: String,
    /// The file's contents.
    pub bytes: Vec<u8>,
}

impl Seed {
    fn new(name: impl Into<String>, bytes: impl Into<Vec<u8>>) -> Self {
        let (name, bytes) = (name.into(), bytes.into());
        Self { name, bytes }
    }
}

/// A fuzz target and its seeds.
pub struct Target {
    /// The name of its module, of its file in `fuzz_targets` and of its folder in `corpus`.
    pub name: &'static str,
    /// Runs the target, and returns whether the input was accepted.
    pub run: fn(&[u8]) -> bool,
    /// Generates valid inputs with the real encoders. `cargo run -p kms-fuzz --example seeds` adds missing
    /// ones to the corpus.
    pub seeds: fn() -> Vec<Seed>,
}

macro_rules! targets {
    ($($name:ident),+ $(,)?) => {
        &[$(Target { name: stringify!($name), run: $name::$name, seeds: $name::seeds }),+]
    };
}

/// Every target.
pub const TARGETS: &[Target] = targets![
    api_message,
    arn,
    asymmetric_input,
    aws_batch,
    aws_request,
    aws_signature,
    backup,
    segment,
    call_metadata,
    certificate,
    ciphertext,
    grpc_timeout,
    import_token,
    imported_material,
    key_id,
    kmip_message,
    kmip_requests,
    log_record,
    marker,
    object_store,
    peer_public_key,
    pkcs11_requests,
    policy,
    proposal,
    raft_message,
    replication_request,
    row,
    seal_file,
    sealed_material,
    sealing_key,
    share,
    shipment,
    snapshot_file,
    snapshot_transfer,
    trail,
    wrapped_key,
    xks_request,
    xks_response,
    xks_signature,
];
