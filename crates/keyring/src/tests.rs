//! Tests that region keys can be unwrapped only with the right root key and in the right context.

use super::*;
use kms_crypto::region::{RegionIdentity, RegionIncarnation, RegionVerifyingKey, SignedHpkeKey};
use kms_domain::model::identity::{AccessKey, AccessKeyStatus};
use kms_domain::vocabulary::{AccessKeyId, KeyId, Timestamp};
use kms_domain::{Command, Guard, Proposal};

const NOW: Timestamp = Timestamp(1_700_000_000_000);

fn root() -> RootKey {
    RootKey::generate(&mut UnwrapErr(SysRng))
}

fn bootstrapped(keyring: &Keyring) -> State {
    let region = "us-east-1".parse().unwrap();
    let bootstrap = keyring.generate_bootstrap("local", &region, NOW, 1).unwrap();
    let mut state = State::default();
    let proposal = Proposal {
        time: NOW,
        principal: None,
        request: None,
        guard: Guard::default(),
        command: Command::Bootstrap(bootstrap),
    };
    assert!(state.apply(1, &proposal).result.is_ok());
    state
}

fn key() -> KeyName {
    KeyName {
        account: "111122223333".parse().unwrap(),
        key_id: KeyId::uuid([7; 16]),
    }
}

fn same_root(root: &RootKey) -> RootKey {
    use kms_crypto::seal::{FileSeal, SealProvider};
    let sealed = FileSeal.seal(root, &mut UnwrapErr(SysRng)).ok().unwrap();
    FileSeal.unseal(sealed.expose()).ok().unwrap()
}

#[test]
fn nodes_with_the_same_root_key_unwrap_the_region_keys() {
    let first = Keyring::new(root());
    let second = Keyring::new(same_root(&first.root()));
    let state = bootstrapped(&first);
    let region = state.region().unwrap();

    assert!(second.check_root_key(&state).is_ok());
    let markers = |keyring: &Keyring| *keyring.mac_keys(&state).ok().unwrap().markers();
    assert_eq!(markers(&second), markers(&first));
    assert!(second.hpke_key_pair(&state, region.hpke_key).is_ok());
    let (from, to) = (epoch(1), epoch(2));
    let proof = second
        .sign_handover(&state, &key(), from.clone(), to.clone())
        .unwrap();
    let fields = handover_fields("local", &key().account, &key().key_id, &from, &to);
    let signature = kms_crypto::region::Signature(proof.signature[..].try_into().unwrap());
    let public = RegionVerifyingKey::from_bytes(region.signing_public);
    assert_eq!(public.verify(&fields, &signature), Ok(()));
}

#[test]
fn wrong_root_key_cannot_unwrap_the_region_keys() {
    let state = bootstrapped(&Keyring::new(root()));
    let other = Keyring::new(root());
    assert!(other.check_root_key(&state).is_err());
    assert!(other.hpke_key_pair(&state, 1).is_err());
    assert!(other.signing_key(&state).is_err());
}

#[test]
fn generating_material_before_bootstrap_fails_with_advice() {
    let keyring = Keyring::new(root());
    let state = State::default();
    let error = keyring
        .generate_material(&state, key(), KeySpec::SymmetricDefault, KeyOrigin::AwsKms)
        .unwrap_err();
    assert!(matches!(&error, OperationError::Unavailable(text) if text.contains("bootstrap")));
}

#[test]
fn first_and_renewed_hpke_keys_verify_under_region_identity() {
    let keyring = Keyring::new(root());
    let state = bootstrapped(&keyring);
    let region = state.region().unwrap();
    let identity = RegionIdentity {
        incarnation: RegionIncarnation {
            region: region.name.clone(),
            incarnation: region.incarnation,
        },
        issuer_spki: Vec::new(),
        signing_key: RegionVerifyingKey::from_bytes(region.signing_public),
    };
    let first = (**state.hpke_key(1).unwrap()).clone();
    let next = keyring.next_hpke_key(&state, NOW.plus_days(90)).unwrap();
    assert_eq!(next.id, 2);
    for row in [first, next] {
        let published = [
            &[1][..],
            &row.id.to_be_bytes(),
            &0u64.to_be_bytes(),
            &row.valid_until.0.to_be_bytes(),
            &row.public,
            &row.signature,
        ]
        .concat();
        let signed = SignedHpkeKey::from_bytes(&published).unwrap();
        assert!(signed.verify("local", &identity, NOW.plus_days(91), 1).is_ok());
        assert!(signed.verify("elsewhere", &identity, NOW, 1).is_err());
    }
}

fn epoch(counter: u64) -> Epoch {
    Epoch {
        counter,
        region: "us-east-1".parse().unwrap(),
        incarnation: Incarnation([9; 16]),
    }
}

#[test]
fn access_key_secret_unwraps_only_in_its_own_row() {
    let first = Keyring::new(root());
    let second = Keyring::new(same_root(&first.root()));
    let state = bootstrapped(&first);
    let row = |id: u8, principal: &str, secret| AccessKey {
        id: AccessKeyId::from_random([id; 10]),
        principal: principal.parse().unwrap(),
        status: AccessKeyStatus::Active,
        creation_date: NOW,
        home: "us-east-1".parse().unwrap(),
        revision: 1,
        secret,
        user: None,
        creator: None,
        deactivations: Vec::new(),
        disputes: Vec::new(),
    };
    let user = "arn:aws:iam::111122223333:user/app";
    let (account, id) = (key().account, AccessKeyId::from_random([1; 10]));
    let (secret, wrapped) = first.create_access_key_secret(&state, account, id).ok().unwrap();
    let opened = second.unwrap_access_key_secret(&state, &row(1, user, Some(wrapped.clone())));
    let opened = opened.ok().unwrap();
    assert!(opened.ct_eq(&secret) && opened.len() == 40);

    let other_user = "arn:aws:iam::444455556666:user/app";
    for elsewhere in [
        row(2, user, Some(wrapped.clone())),
        row(1, other_user, Some(wrapped)),
    ] {
        assert!(second.unwrap_access_key_secret(&state, &elsewhere).is_err());
    }
    let deleted = second.unwrap_access_key_secret(&state, &row(1, user, None)).err();
    assert_eq!(deleted, Some(KmsError::AccessKeyEnded.into()));
}

#[test]
fn other_key_under_the_root_keys_id_cannot_supply_a_wrapping_key() {
    let real = Keyring::new(root());
    let state = bootstrapped(&real);
    let bytes = kms_crypto::SecretKey256::copy_of(&[7; 32]).unwrap();
    let planted = Keyring::new(RootKey::from_parts(real.root().id(), bytes));
    assert!(real.next_wrapping_key(&state).is_ok());
    assert!(planted.check_root_key(&state).is_err() && planted.next_wrapping_key(&state).is_err());
}
