//! Searches data for known secrets (canaries), in every encoding in which they might have been written.

use aho_corasick::AhoCorasick;
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// The unit in which zeros are skipped.
const BLOCK_BYTES: usize = 4_096;
/// Each half of a key is also a canary, to detect a partial leak.
const HALF_BYTES: usize = 16;

/// A set of secrets, each in several encodings.
#[derive(Default)]
pub struct Canaries {
    forms: Vec<Form>,
    /// Built by the first search.
    searcher: OnceLock<AhoCorasick>,
}

struct Form {
    kind: &'static str,
    form: &'static str,
    bytes: Vec<u8>,
}

impl Canaries {
    /// Adds a secret as raw bytes, hexadecimal, decimal lists, and base64 at each of the three alignments.
    pub fn add(&mut self, kind: &'static str, secret: &[u8]) {
        let hex: String = secret.iter().map(|b| format!("{b:02x}")).collect();
        let spaced: Vec<String> = secret.iter().map(ToString::to_string).collect();
        self.add_form(kind, "raw", secret.to_vec());
        self.add_form(kind, "upper-case hex", hex.to_uppercase().into_bytes());
        self.add_form(kind, "hex", hex.into_bytes());
        self.add_form(kind, "as Rust prints bytes", spaced.join(", ").into_bytes());
        self.add_form(kind, "as JSON bytes", spaced.join(",").into_bytes());
        for begins in ["base64", "base64, one byte on", "base64, two bytes on"]
            .into_iter()
            .enumerate()
        {
            let (skipped, form) = begins;
            self.add_form(kind, form, base64(&secret[skipped..]));
        }
    }

    /// Adds a key and each of its halves, because a partial leak is also a leak.
    pub fn add_key(&mut self, kind: &'static str, key: &[u8; 32]) {
        self.add(kind, key);
        self.add(kind, &key[..HALF_BYTES]);
        self.add(kind, &key[HALF_BYTES..]);
    }

    fn add_form(&mut self, kind: &'static str, form: &'static str, bytes: Vec<u8>) {
        self.searcher.take();
        self.forms.push(Form { kind, form, bytes });
    }

    /// Describes the first canary in `bytes`, ignoring those of `except_kind`.
    pub fn found_in(&self, mut bytes: &[u8], except_kind: Option<&str>) -> Option<String> {
        // A node's reserved space is over 100 MiB of zeros. One block stays, because a canary may end in zeros.
        while bytes.ends_with(&[0; 2 * BLOCK_BYTES]) {
            bytes = &bytes[..bytes.len() - BLOCK_BYTES];
        }
        let build = || AhoCorasick::new(self.forms.iter().map(|form| &form.bytes)).unwrap();
        let (at, form) = self
            .searcher
            .get_or_init(build)
            .find_overlapping_iter(bytes)
            .map(|found| (found.start(), &self.forms[found.pattern().as_usize()]))
            .filter(|(_, form)| Some(form.kind) != except_kind)
            .min_by_key(|(at, _)| *at)?;
        Some(format!("{}, {}, at {at}", form.kind, form.form))
    }

    /// Counts the encodings of each kind of secret.
    pub fn kinds(&self) -> BTreeMap<&'static str, usize> {
        let mut kinds = BTreeMap::new();
        for form in &self.forms {
            *kinds.entry(form.kind).or_insert(0) += 1;
        }
        kinds
    }

    /// Embeds each encoding in other bytes, and asserts that the search finds it.
    pub fn assert_each_can_be_found(&self) {
        for form in &self.forms {
            let hidden = [&[0x5a; 1_001], form.bytes.as_slice(), b"and more"].concat();
            let found = self.found_in(&hidden, None);
            let found = found.unwrap_or_else(|| panic!("{}, {} is not found", form.kind, form.form));
            // Compare only the offset, because another encoding may start with the same bytes.
            assert!(found.ends_with(", at 1001"), "{found}");
        }
    }
}

/// Encodes only complete three-byte groups, because a partial group depends on the bytes that follow it.
fn base64(bytes: &[u8]) -> Vec<u8> {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let group = |g: &[u8; 3]| {
        let n = u32::from(g[0]) << 16 | u32::from(g[1]) << 8 | u32::from(g[2]);
        [18, 12, 6, 0].map(|shift| ALPHABET[(n >> shift & 63) as usize])
    };
    bytes.as_chunks::<3>().0.iter().flat_map(group).collect()
}

/// Decodes the first block of a PEM file.
pub fn pem_bytes(pem: &str) -> Vec<u8> {
    let value = |c: u8| match c {
        b'A'..=b'Z' => c - b'A',
        b'a'..=b'z' => c - b'a' + 26,
        b'0'..=b'9' => c - b'0' + 52,
        b'+' => 62,
        _ => 63,
    };
    let body = pem.lines().skip(1).take_while(|line| !line.starts_with("-----"));
    let digits: Vec<u8> = body
        .flat_map(str::bytes)
        .filter(|c| c.is_ascii_alphanumeric() || b"+/".contains(c))
        .collect();
    let mut bytes = Vec::new();
    for group in digits.chunks(4) {
        let bits = group
            .iter()
            .fold(0_u32, |bits, c| bits << 6 | u32::from(value(*c)));
        let bits = bits << (6 * (4 - group.len()));
        bytes.extend(&bits.to_be_bytes()[1..group.len()]);
    }
    bytes
}

#[test]
fn every_encoding_of_a_secret_is_found_at_any_offset() {
    let mut canaries = Canaries::default();
    let key: [u8; 32] = std::array::from_fn(|i| 200 - 3 * i as u8);
    canaries.add_key("a key", &key);
    canaries.add("a plaintext", b"canary-plaintext-0");
    canaries.assert_each_can_be_found();
    assert_eq!(canaries.found_in(&[7; 5_000], None), None);
    // Half a key is found, and so is a key that was base64-encoded together with preceding bytes.
    assert!(canaries.found_in(&[b"x", &key[16..]].concat(), None).is_some());
    for before in 0..3 {
        let together = [vec![1; before], key.to_vec(), vec![2; 3]].concat();
        assert!(
            canaries.found_in(&base64(&together), None).is_some(),
            "{before} bytes before it"
        );
    }
    assert_eq!(canaries.found_in(&key, Some("a key")), None);
}

#[test]
fn secret_among_zeros_is_found_across_a_block_boundary() {
    let (mut canaries, secret) = (Canaries::default(), b"\0\0\0canary-plaintext\0\0");
    canaries.add("a plaintext", secret);
    for at in 2 * BLOCK_BYTES - secret.len()..2 * BLOCK_BYTES + 8 {
        let bytes = [&vec![0; at][..], secret, &[0; 2 * BLOCK_BYTES]].concat();
        assert_eq!(
            canaries.found_in(&bytes, None),
            Some(format!("a plaintext, raw, at {at}"))
        );
    }
}

#[test]
fn pem_bytes_decodes_the_first_block() {
    assert_eq!(
        pem_bytes("-----BEGIN X-----\nYXR0YWNrIGF0\nIGRhd24=\n-----END X-----\n"),
        b"attack at dawn"
    );
}
