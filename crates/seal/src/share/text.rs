//! The printed form of a share: `CKMS-SHARE-`, its two-digit number, and 26 groups of four characters.
//!
//! The groups are Crockford's base 32, which has no letter that resembles a digit. The number stands outside
//! them, so that an error can name a damaged share.

use super::{Share, ShareError, ShareSet};
use crate::names::SHARES_MAX;
use crate::{Quorum, Result, SealError};
use aws_lc_rs::digest::{Context, SHA256};
use base16ct::HexDisplay;
use kms_crypto::SecretKey256;
use kms_crypto::wrap::RootKeyId;
use zeroize::Zeroizing;

const PREFIX: &str = "CKMS-SHARE-";

/// The prefix as [`normalize`] returns it.
const MARKER: &str = "CKMSSHARE";

const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const FORMAT: u8 = 1;
const CHECKSUM_LABEL: &[u8] = b"concord.kms/share/v1";
const CHECKSUM_BYTES: usize = 6;

/// The format, threshold, number of shares, root key id, set id, key check, value and checksum.
const BODY_BYTES: usize = 3 + 16 + 4 + 4 + 32 + CHECKSUM_BYTES;

const BODY_CHARACTERS: usize = BODY_BYTES / 5 * 8;
const GROUP_CHARACTERS: usize = 4;

/// The most shares in one text. It leaves room for the errors about repeated shares and mixed sets.
const SHARES_IN_TEXT_MAX: usize = 2 * SHARES_MAX as usize;

impl Share {
    /// Finds every share in a text. It ignores letter case, spacing, punctuation, and notes between the
    /// shares.
    ///
    /// # Errors
    /// [`SealError::Share`] if there is no share, or one is incomplete or damaged.
    pub fn parse_all(text: &str) -> Result<Vec<Self>> {
        let text = normalize(text);
        let found = text.split(MARKER).skip(1).take(SHARES_IN_TEXT_MAX + 1);
        // The marker without a number is part of a note.
        let shares = found.filter_map(|text| parse(text.as_bytes()).transpose());
        let shares = shares.collect::<Result<Vec<_>, _>>()?;
        match shares.len() {
            0 => Err(ShareError::NotAShare.into()),
            1..=SHARES_IN_TEXT_MAX => Ok(shares),
            _ => Err(SealError::Invalid(format!(
                "there are more than {SHARES_IN_TEXT_MAX} shares"
            ))),
        }
    }

    /// Returns the share as one line.
    pub fn to_text(&self) -> Zeroizing<String> {
        let mut text = Zeroizing::new(String::with_capacity(2 * BODY_CHARACTERS));
        text.push_str(&format!("{PREFIX}{:02}", self.number));
        let body = self.body();
        for index in 0..BODY_CHARACTERS {
            if index % GROUP_CHARACTERS == 0 {
                text.push('-');
            }
            let bits = (5 * index..5 * index + 5).map(|bit| (body[bit / 8] >> (7 - bit % 8)) & 1);
            let digit = bits.fold(0, |digit, bit| (digit << 1) | bit);
            text.push(ALPHABET[usize::from(digit)].into());
        }
        text
    }

    /// Returns the share with an explanation for its holder.
    pub fn to_document(&self, cluster: &str, region: &str) -> Zeroizing<String> {
        let ShareSet {
            id, quorum, root_key, ..
        } = self.set;
        let heading = format!(
            "# Share {} of {} for region {region} of the Concord KMS cluster {cluster}.\n\
             # Root key {root_key}, set {:x}. Shares needed: {}.\n\
             # Keep it secret, and apart from the other shares. Enter it with `kmsctl seal unseal`.\n",
            self.number,
            quorum.shares(),
            HexDisplay(&id),
            quorum.threshold()
        );
        Zeroizing::new([heading.as_str(), self.to_text().as_str(), "\n"].concat())
    }

    fn body(&self) -> Zeroizing<Vec<u8>> {
        let set = &self.set;
        let mut body = Zeroizing::new(Vec::with_capacity(BODY_BYTES));
        body.extend([FORMAT, set.quorum.threshold(), set.quorum.shares()]);
        body.extend(set.root_key.0);
        body.extend(set.id);
        body.extend(set.key_check);
        body.extend(self.value.expose());
        let checksum = checksum(self.number, &body);
        body.extend(checksum);
        body
    }
}

fn checksum(number: u8, covered: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut context = Context::new(&SHA256);
    for part in [CHECKSUM_LABEL, &[number], covered] {
        context.update(part);
    }
    let digest = context.finish();
    std::array::from_fn(|index| digest.as_ref()[index])
}

/// Keeps only letters and digits, in upper case, and replaces the letters that are mistaken for digits.
fn normalize(text: &str) -> Zeroizing<String> {
    let mut normalized = Zeroizing::new(String::with_capacity(text.len()));
    let characters = text.chars().filter(|character| character.is_alphanumeric());
    normalized.extend(characters.map(|character| match character.to_ascii_uppercase() {
        'O' => '0',
        'I' | 'L' => '1',
        character if character.is_ascii() => character,
        _ => '?',
    }));
    normalized
}

/// Parses the normalized text after a marker. Returns `None` if it does not begin with a number.
fn parse(text: &[u8]) -> Result<Option<Share>, ShareError> {
    let [tens @ b'0'..=b'9', units @ b'0'..=b'9', characters @ ..] = text else {
        return Ok(None);
    };
    let number = (tens - b'0') * 10 + (units - b'0');
    let characters = characters.get(..BODY_CHARACTERS).ok_or(ShareError::Incomplete {
        number,
        missing: BODY_CHARACTERS.saturating_sub(characters.len()),
    })?;

    // Each character holds five bits of the body, the most significant first.
    let mut body = Zeroizing::new([0_u8; BODY_BYTES]);
    for (index, character) in characters.iter().enumerate() {
        let digit = (0_u8..).zip(ALPHABET).find(|(_, known)| *known == character);
        let (digit, _) = digit.ok_or(ShareError::Checksum(number))?;
        for (shift, bit) in (0..5).rev().zip(5 * index..) {
            body[bit / 8] |= ((digit >> shift) & 1) << (7 - bit % 8);
        }
    }

    let (covered, given) = body.split_at(BODY_BYTES - CHECKSUM_BYTES);
    if checksum(number, covered) != given {
        return Err(ShareError::Checksum(number));
    }
    parse_fields(number, covered)
        .map(Some)
        .ok_or(ShareError::Format(number))
}

fn parse_fields(number: u8, fields: &[u8]) -> Option<Share> {
    let [FORMAT, threshold, shares, rest @ ..] = fields else {
        return None;
    };
    let (root_key, rest) = rest.split_first_chunk()?;
    let (id, rest) = rest.split_first_chunk()?;
    let (key_check, value) = rest.split_first_chunk()?;
    let set = ShareSet {
        id: *id,
        quorum: Quorum::new((*threshold).into(), (*shares).into()).ok()?,
        root_key: RootKeyId(*root_key),
        key_check: *key_check,
    };
    let value = SecretKey256::copy_of(value)?;
    (1..=*shares)
        .contains(&number)
        .then_some(Share { number, set, value })
}
