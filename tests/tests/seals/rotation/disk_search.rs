//! Recovers key material from the raw bytes of data folders, given a root key.
//!
//! The search does not open the databases, so it also reads their free pages and any leftover files. It
//! treats every byte that could start an encrypted record as one. Its formats are those of
//! docs/reference/formats.md.

use aws_lc_rs::cipher::{AES_256, DecryptingKey, DecryptionContext, UnboundCipherKey};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use kms_crypto::Fields;
use kms_crypto::wrap::{MaterialContext, RootKey, WrappingKey};
use kms_harness::cluster::Cluster;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;

/// The first bytes of a secret that a root key or a wrapping key has wrapped. The key's id follows.
const BY_ROOT_KEY: [u8; 3] = [1, 1, 2];
const BY_WRAPPING_KEY: [u8; 10] = [1, 1, 3, 0, 0, 0, 0, 0, 0, 0];

/// No wrapped symmetric secret is longer than this.
const WRAPPED_BYTES_MAX: usize = 200;

/// The version and the salt of an encrypted record.
const RECORD_HEAD_BYTES: usize = 25;

/// The contents of every file in the data folders of a cluster.
pub(super) struct Disks(Vec<Vec<u8>>);

impl Disks {
    pub(super) fn read(cluster: &Cluster) -> anyhow::Result<Self> {
        let mut files = Vec::new();
        for node in cluster.nodes() {
            read_all(&cluster.node(&node).data(), &mut files)?;
        }
        Ok(Self(files))
    }

    pub(super) fn digests(&self) -> BTreeSet<Vec<u8>> {
        self.0.iter().map(|file| digest_of(file)).collect()
    }

    /// Drops the files that are unchanged since a time before the material existed. They include the large
    /// reserves of random bytes, which would take hours to search.
    pub(super) fn changed_since(mut self, digests: &BTreeSet<Vec<u8>>) -> Self {
        self.0.retain(|file| !digests.contains(&digest_of(file)));
        self
    }

    /// Opens everything that `root` leads to.
    pub(super) fn open(&self, cluster: &Cluster, region: &str, root: &RootKey) -> anyhow::Result<Opened> {
        let mut wrapped = BTreeSet::new();
        self.0.iter().for_each(|file| collect_wrapped(file, &mut wrapped));
        let storage_keys = self.storage_keys(cluster, region, root, &wrapped);
        anyhow::ensure!(
            storage_keys.len() == cluster.nodes().len(),
            "found {} storage keys",
            storage_keys.len()
        );
        for stretch in self.0.iter().flat_map(|file| stretches(file)) {
            for key in &storage_keys {
                for start in
                    (0..stretch.len().saturating_sub(RECORD_HEAD_BYTES)).filter(|at| stretch[*at] == 1)
                {
                    collect_wrapped(&decrypt_record(key, &stretch[start..])?, &mut wrapped);
                }
            }
        }
        let (name, region) = (&cluster.plan().cluster, region.parse()?);
        let mut wrapping_keys = Vec::new();
        for id in 0..8 {
            let unwrap = |bytes: &[u8]| root.unwrap_wrapping_key(name, &region, id, bytes).ok();
            wrapping_keys.extend(candidates(&wrapped, &BY_ROOT_KEY).find_map(unwrap));
        }
        Ok(Opened {
            wrapped,
            wrapping_keys,
        })
    }

    fn storage_keys(
        &self,
        cluster: &Cluster,
        region: &str,
        root: &RootKey,
        wrapped: &BTreeSet<Vec<u8>>,
    ) -> BTreeSet<Vec<u8>> {
        let mut keys = BTreeSet::new();
        for node in cluster.nodes() {
            // In a folder's identity, the store id follows the region and the node id.
            let marker = [region.as_bytes(), &[0x18, u8::try_from(node.id).unwrap(), 0x22]].concat();
            let store_ids: BTreeSet<&[u8]> = self
                .0
                .iter()
                .flat_map(|file| {
                    let rests = find_all(file, &marker).map(|at| &file[at + marker.len()..]);
                    rests
                        .map(|rest| &rest[1..=usize::from(rest[0])])
                        .collect::<Vec<_>>()
                })
                .collect();
            for store_id in store_ids {
                let owner = Fields::new("concord.storage-key/v1")
                    .text(&cluster.plan().cluster)
                    .text(region);
                let aad = owner.number(node.id).bytes(store_id);
                let unwrap = |bytes: &[u8]| root.unwrap("storage", aad.as_bytes(), bytes).ok();
                keys.extend(
                    candidates(wrapped, &BY_ROOT_KEY)
                        .filter_map(unwrap)
                        .map(|key| key.expose().to_vec()),
                );
            }
        }
        keys
    }
}

/// The data that a root key has decrypted.
pub(super) struct Opened {
    wrapped: BTreeSet<Vec<u8>>,
    wrapping_keys: Vec<WrappingKey>,
}

impl Opened {
    pub(super) fn wrapping_key_ids(&self) -> Vec<u64> {
        self.wrapping_keys.iter().map(WrappingKey::id).collect()
    }

    /// Returns the plaintext of a material, if any copy of it can be unwrapped.
    pub(super) fn material(&self, context: &MaterialContext<'_>) -> Option<Vec<u8>> {
        let unwrap = |bytes: &[u8]| {
            self.wrapping_keys
                .iter()
                .find_map(|key| key.unwrap_material_bytes(context, bytes).ok())
        };
        Some(
            candidates(&self.wrapped, &BY_WRAPPING_KEY)
                .find_map(unwrap)?
                .expose()
                .to_vec(),
        )
    }
}

fn read_all(folder: &Path, files: &mut Vec<Vec<u8>>) -> std::io::Result<()> {
    for entry in folder.read_dir()? {
        let path = entry?.path();
        let read = if path.is_dir() {
            read_all(&path, files)
        } else {
            std::fs::read(&path).map(|file| files.push(file))
        };
        // A running node removes files.
        read.or_else(|error| {
            if error.kind() == ErrorKind::NotFound {
                Ok(())
            } else {
                Err(error)
            }
        })?;
    }
    Ok(())
}

fn digest_of(file: &[u8]) -> Vec<u8> {
    digest(&SHA256, file).as_ref().to_vec()
}

fn find_all<'a>(bytes: &'a [u8], pattern: &'a [u8]) -> impl Iterator<Item = usize> + 'a {
    memchr::memchr_iter(pattern[0], bytes).filter(move |at| bytes[*at..].starts_with(pattern))
}

/// Splits a file at each run of eight zeros, which no ciphertext contains.
fn stretches(file: &[u8]) -> Vec<&[u8]> {
    let (mut found, mut start, mut zeros) = (Vec::new(), 0, 0);
    for (at, byte) in file.iter().enumerate() {
        zeros = if *byte == 0 { zeros + 1 } else { 0 };
        if zeros >= 8 {
            found.extend(Some(&file[start..at]).filter(|stretch| stretch.len() > RECORD_HEAD_BYTES));
            start = at + 1;
        }
    }
    found.push(&file[start..]);
    found
}

/// Decrypts everything after a record's head with the keystream of AES-GCM. This needs neither the record's
/// length nor its additional data.
fn decrypt_record(storage_key: &[u8], record: &[u8]) -> anyhow::Result<Vec<u8>> {
    let (head, body) = record.split_at(RECORD_HEAD_BYTES);
    let info = [
        &1u32.to_be_bytes()[..],
        b"concord.storage/v1/record\0",
        &head[1..],
        &256u32.to_be_bytes(),
    ];
    let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, storage_key), &info.concat());
    let cipher = DecryptingKey::ctr(UnboundCipherKey::new(&AES_256, key.as_ref())?)?;
    let mut plaintext = body.to_vec();
    cipher.decrypt(
        &mut plaintext,
        DecryptionContext::Iv128(2u128.to_be_bytes().into()),
    )?;
    Ok(plaintext)
}

/// Collects the bytes at every place that looks like the start of a wrapped secret.
fn collect_wrapped(bytes: &[u8], wrapped: &mut BTreeSet<Vec<u8>>) {
    for at in find_all(bytes, &[1, 1]) {
        let start = &bytes[at..bytes.len().min(at + WRAPPED_BYTES_MAX)];
        if start.starts_with(&BY_ROOT_KEY) || start.starts_with(&BY_WRAPPING_KEY) {
            wrapped.insert(start.to_vec());
        }
    }
}

/// Returns every length of every place that starts with `prefix`.
fn candidates<'a>(wrapped: &'a BTreeSet<Vec<u8>>, prefix: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    let starts = wrapped.iter().filter(move |start| start.starts_with(prefix));
    starts.flat_map(|start| (96..=start.len()).map(move |length| &start[..length]))
}
