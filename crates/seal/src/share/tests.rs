use super::*;
use crate::SealError;

fn root() -> RootKey {
    RootKey::generate(&mut system_rng())
}

fn texts(root: &RootKey, threshold: u32, shares: u32) -> Vec<String> {
    let (_, shares) = split(root, Quorum::new(threshold, shares).unwrap()).unwrap();
    shares.iter().map(|share| share.to_text().to_string()).collect()
}

fn recover(texts: &[&str]) -> Result<RootKey> {
    combine(&Share::parse_all(&texts.join("\n"))?)
}

fn fault(texts: &[&str]) -> ShareError {
    match recover(texts).err() {
        Some(SealError::Share(error)) => error,
        other => panic!("{other:?}"),
    }
}

#[test]
fn every_sufficient_subset_recovers_the_key() {
    let root = root();
    for (threshold, count) in [(1, 1), (1, 3), (2, 2), (3, 5)] {
        let all = texts(&root, threshold, count);
        for subset in 1_u32..1 << count {
            let chosen = (0..).zip(&all).filter(|(index, _)| subset & (1 << index) != 0);
            let chosen: Vec<&str> = chosen.map(|(_, text)| text.as_str()).collect();
            if chosen.len() >= threshold as usize {
                assert!(key_of(&recover(&chosen).unwrap()).ct_eq(key_of(&root)));
            } else {
                assert!(matches!(fault(&chosen), ShareError::TooFew { given, .. } if given == chosen.len()));
            }
        }
    }
    assert!(recover(&[&texts(&root, 32, 32).concat()]).is_ok());
}

#[test]
fn share_is_read_however_it_was_typed() {
    let text = texts(&root(), 1, 1).remove(0);
    let one_per_line: String = text
        .chars()
        .flat_map(|character| [character, '\r', '\n'])
        .collect();
    for typed in [
        text.to_lowercase(),
        text.replace('-', ""),
        text.replace('-', " \t"),
        text.replace('-', "\u{2013}"),
        text.replace('-', "\u{a0}\u{200b}"),
        text.replace('-', "\n> "),
        text.replace('0', "o").replace('1', "l"),
        one_per_line,
        format!("\u{feff}Zoë's Concord KMS share 1: \"{text}\" (in the safe)"),
        format!("CKMS share: {text}"),
    ] {
        let shares = Share::parse_all(&typed).unwrap_or_else(|error| panic!("{typed}: {error}"));
        assert_eq!(
            shares
                .iter()
                .map(|share| share.to_text().to_string())
                .collect::<String>(),
            text
        );
    }
}

#[test]
fn every_wrong_missing_or_extra_character_is_detected() {
    let text = texts(&root(), 1, 2).remove(1).replace('-', "");
    let start = "CKMSSHARE02".len();
    for index in start..text.len() {
        let (before, after) = (&text[..index], &text[index + 1..]);
        let other = if text[index..].starts_with('A') { 'B' } else { 'A' };
        for changed in [
            other.to_string(),
            "U".to_owned(),
            "é".to_owned(),
            format!("{other}{}", &text[index..=index]),
        ] {
            assert_eq!(
                fault(&[&format!("{before}{changed}{after}")]),
                ShareError::Checksum(2)
            );
        }
        let incomplete = ShareError::Incomplete {
            number: 2,
            missing: 1,
        };
        assert_eq!(fault(&[&format!("{before}{after}")]), incomplete);
    }
    assert_eq!(fault(&[&text.replacen("02", "01", 1)]), ShareError::Checksum(1));
    assert_eq!(fault(&["correct horse"]), ShareError::NotAShare);
}

#[test]
fn share_that_does_not_belong_is_named() {
    let key = root();
    let (own, other_set, other_key) = (texts(&key, 3, 5), texts(&key, 3, 5), texts(&root(), 3, 5));
    assert_eq!(fault(&[&own[0], &own[3], &own[3]]), ShareError::Repeated(4));
    let error = fault(&[&other_set[4], &own[0], &own[1]]);
    assert!(matches!(error, ShareError::OtherSet { number: 5, .. }), "{error}");
    let error = fault(&[&own[0], &other_key[2], &own[1]]);
    assert!(matches!(error, ShareError::OtherRootKey { number: 3, wanted, .. } if wanted == key.id()));
}

#[test]
fn altered_share_with_a_valid_checksum_yields_no_key() {
    let (_, mut shares) = split(&root(), Quorum::default()).unwrap();
    shares[4].value = SecretKey256::random(&mut system_rng());
    for chosen in [&shares[2..], &shares[..]] {
        assert!(matches!(
            combine(chosen),
            Err(SealError::Share(ShareError::Altered))
        ));
    }
}
