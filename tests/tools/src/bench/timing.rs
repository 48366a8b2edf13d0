//! Tests whether the time to reject a corrupted ciphertext or MAC reveals which check failed.
//!
//! It applies Welch's t-test to kinds of corruption that are sampled in random order (the dudect method,
//! Reparaz et al. 2017). Each kind is applied to many messages, because any two messages differ by a few
//! nanoseconds. One kind appears twice as a control: any difference between those two is noise.
//!
//! Run it manually. A shared machine is too noisy for an automated test.

use anyhow::Context;
use kms_crypto::material::{KeyMaterial, MaterialName};
use kms_crypto::{mac, rsa_oaep, symmetric};
use kms_domain::vocabulary::{
    EncryptionAlgorithm, EncryptionContext, KeyId, KeySpec, MacAlgorithm, MaterialId,
};
use rand::seq::IndexedRandom;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::hint::black_box;
use std::time::Instant;

/// The value of |t| above which dudect considers a difference significant.
const T_SIGNIFICANT: f64 = 4.5;

/// Samples above this quantile are discarded as noise from interrupts and the scheduler.
const KEPT_QUANTILE: f64 = 0.9;

/// The number of messages for each kind of corruption.
const MESSAGES: usize = 64;

/// One kind of corruption, applied to many messages.
struct Corruption {
    name: &'static str,
    inputs: Vec<Vec<u8>>,
}

/// Times about `rounds` rejections of each kind of corruption, and returns a table of pairwise comparisons.
///
/// # Errors
/// Fails if a key cannot be generated or a corrupted input is accepted.
pub fn compare(rounds: u32) -> anyhow::Result<String> {
    let mut table = format!(
        "{:<22} {:<22} {:<22} {:>10} {:>10} {:>7}  (significant above {T_SIGNIFICANT})\n",
        "SUBJECT", "CORRUPTED", "CORRUPTED", "MEAN NS", "MEAN NS", "|T|"
    );
    symmetric_ciphertexts(rounds, &mut table)?;
    rsa_ciphertexts(rounds, &mut table)?;
    macs(rounds, &mut table)?;
    Ok(table)
}

fn symmetric_ciphertexts(rounds: u32, table: &mut String) -> anyhow::Result<()> {
    let material = KeyMaterial::generate(KeySpec::SymmetricDefault, &mut rand::rng())?;
    let key = material
        .as_symmetric()
        .context("the key material is not symmetric")?;
    let name = MaterialName {
        account: "111122223333".parse()?,
        key_id: KeyId::uuid([7; 16]),
        material_id: MaterialId([9; 32]),
    };
    let context = EncryptionContext::new(BTreeMap::new())?;
    let encrypt = || symmetric::encrypt(key, &name, &context, &[0x5a; 4_096], &mut rand::rng());
    let length = encrypt()?.len();
    let corruptions = vec![
        Corruption::to("salt", 51, encrypt)?,
        Corruption::to("commitment, first byte", 83, encrypt)?,
        Corruption::to("commitment, last byte", 114, encrypt)?,
        Corruption::to("body", 115 + 2_000, encrypt)?,
        Corruption::to("tag", length - 1, encrypt)?,
        Corruption::to("tag (control)", length - 1, encrypt)?,
    ];
    let refuse = |input: &[u8]| symmetric::decrypt(key, &name, &context, input).is_err();
    report("symmetric, 4 KiB", &corruptions, rounds, refuse, table)
}

fn rsa_ciphertexts(rounds: u32, table: &mut String) -> anyhow::Result<()> {
    let material = KeyMaterial::generate(KeySpec::Rsa2048, &mut rand::rng())?;
    let algorithm = EncryptionAlgorithm::RsaesOaepSha256;
    let encrypt_with = |algorithm| rsa_oaep::encrypt(&material, algorithm, b"attack at dawn");
    let encrypt = || encrypt_with(algorithm);
    let length = encrypt()?.len();
    let corruptions = vec![
        Corruption::to("first bits", 1, encrypt)?,
        Corruption::to("last byte", length - 1, encrypt)?,
        Corruption::to("last byte (control)", length - 1, encrypt)?,
        Corruption::of("OAEP of another digest", || {
            Ok(encrypt_with(EncryptionAlgorithm::RsaesOaepSha1)?)
        })?,
    ];
    let refuse = |input: &[u8]| rsa_oaep::decrypt(&material, algorithm, input).is_err();
    report("RSA_2048 OAEP", &corruptions, rounds / 20, refuse, table)
}

fn macs(rounds: u32, table: &mut String) -> anyhow::Result<()> {
    let material = KeyMaterial::generate(KeySpec::Hmac256, &mut rand::rng())?;
    let message = [0x5a; 256];
    let tag = mac::generate(&material, MacAlgorithm::HmacSha256, &message)?;
    let same = || anyhow::Ok(tag.clone());
    let corruptions = vec![
        Corruption::to("first byte", 0, same)?,
        Corruption::to("last byte", 31, same)?,
        Corruption::to("last byte (control)", 31, same)?,
    ];
    let refuse = |input: &[u8]| mac::verify(&material, MacAlgorithm::HmacSha256, &message, input).is_err();
    report("HMAC_256", &corruptions, rounds, refuse, table)
}

impl Corruption {
    fn of(name: &'static str, make: impl Fn() -> anyhow::Result<Vec<u8>>) -> anyhow::Result<Self> {
        let inputs: anyhow::Result<Vec<_>> = (0..MESSAGES).map(|_| make()).collect();
        Ok(Self {
            name,
            inputs: inputs?,
        })
    }

    /// Builds inputs in which one bit of the byte at offset `at` is flipped.
    fn to<E>(name: &'static str, at: usize, make: impl Fn() -> Result<Vec<u8>, E>) -> anyhow::Result<Self>
    where
        anyhow::Error: From<E>,
    {
        Self::of(name, || {
            let mut input = make()?;
            input[at] ^= 1;
            Ok(input)
        })
    }
}

fn report(
    subject: &str,
    corruptions: &[Corruption],
    rounds: u32,
    refuse: impl Fn(&[u8]) -> bool,
    table: &mut String,
) -> anyhow::Result<()> {
    let times = time(corruptions, rounds, refuse)?;
    let samples: Vec<Sample> = times.into_iter().map(Sample::of).collect();
    for (i, first) in samples.iter().enumerate() {
        for (j, second) in samples.iter().enumerate().skip(i + 1) {
            let t = first.welch_t(second).abs();
            writeln!(
                table,
                "{subject:<22} {:<22} {:<22} {:>10.0} {:>10.0} {t:>7.2}{}",
                corruptions[i].name,
                corruptions[j].name,
                first.mean,
                second.mean,
                if t > T_SIGNIFICANT { "  SIGNIFICANT" } else { "" }
            )?;
        }
    }
    Ok(())
}

/// Returns the duration of each rejection in nanoseconds, grouped by kind. Kinds are sampled in random order.
fn time(
    corruptions: &[Corruption],
    rounds: u32,
    refuse: impl Fn(&[u8]) -> bool,
) -> anyhow::Result<Vec<Vec<f64>>> {
    let kinds: Vec<usize> = (0..corruptions.len()).collect();
    let mut times = vec![Vec::new(); corruptions.len()];
    let total = usize::try_from(rounds)? * corruptions.len();
    for _ in 0..total {
        let kind = *kinds
            .choose(&mut rand::rng())
            .context("no corruption is defined")?;
        // Copy the input, so that all kinds are equally warm in the processor's cache.
        let input = corruptions[kind].inputs.choose(&mut rand::rng()).cloned();
        let input = input.context("the corruption has no inputs")?;
        let began = Instant::now();
        let refused = refuse(black_box(&input));
        let took = began.elapsed();
        anyhow::ensure!(
            refused,
            "a corrupted input was accepted: {}",
            corruptions[kind].name
        );
        times[kind].push(took.as_secs_f64() * 1e9);
    }
    Ok(times)
}

struct Sample {
    mean: f64,
    variance_of_mean: f64,
}

impl Sample {
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "counts are far below 2^52"
    )]
    fn of(mut times: Vec<f64>) -> Self {
        times.sort_by(f64::total_cmp);
        times.truncate((times.len() as f64 * KEPT_QUANTILE) as usize);
        let count = times.len().max(2) as f64;
        let mean = times.iter().sum::<f64>() / count;
        let variance = times.iter().map(|t| (t - mean).powi(2)).sum::<f64>() / (count - 1.0);
        Self {
            mean,
            variance_of_mean: variance / count,
        }
    }

    fn welch_t(&self, other: &Self) -> f64 {
        (self.mean - other.mean) / (self.variance_of_mean + other.variance_of_mean).sqrt()
    }
}
