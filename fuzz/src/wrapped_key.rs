//! Fuzzes the parsers of wrapped keys and root key files.

use crate::Seed;
use crate::fixed_rng::FixedRng;
use crate::inputs::mutate;
use kms_crypto::seal::{FileSeal, SealKind, SealProvider};
use kms_crypto::wrap::{MaterialContext, RootKey, RootKeyId, WrappingKey};
use kms_crypto::{KeyMaterial, MaterialCommitment, MaterialName, SecretBytes, SecretKey256};
use kms_domain::vocabulary::{KeyId, KeyOrigin, KeySpec, MaterialId, RegionName};
use std::sync::LazyLock;

const CLUSTER: &str = "concord-test";
const WRAPPING_KEY: u64 = 2;

/// One valid value of each stored type, and the keys that unwrap them.
struct Fixture {
    root: RootKey,
    wrapping: WrappingKey,
    region: RegionName,
    root_key_file: SecretBytes,
    wrapping_key: Vec<u8>,
    material: Vec<u8>,
    commitment: Vec<u8>,
}

static FIXTURE: LazyLock<Fixture> = LazyLock::new(|| {
    let rng = &mut FixedRng(3);
    let key = SecretKey256::copy_of(&[0x11; 32]).expect("32 bytes are a key");
    let root = RootKey::from_parts(RootKeyId([0x22; 16]), key);
    let wrapping = WrappingKey::generate(WRAPPING_KEY, rng);
    let region: RegionName = "us-east-1".parse().expect("a region");
    let bytes = SecretBytes::copy_of(&[0x33; 32]);
    let material = KeyMaterial::from_bytes(KeySpec::SymmetricDefault, &bytes).expect("32 bytes are material");
    Fixture {
        root_key_file: FileSeal.seal(&root, rng).expect("a root key is sealed"),
        wrapping_key: root
            .wrap_wrapping_key(CLUSTER, &region, &wrapping, rng)
            .expect("a wrapping key is wrapped"),
        material: wrapping
            .wrap_material(&place(&region), &material, rng)
            .expect("material is wrapped"),
        commitment: wrapping
            .wrap_commitment(&place(&region), &MaterialCommitment::from_bytes([0x34; 32]), rng)
            .expect("a commitment is wrapped"),
        root,
        wrapping,
        region,
    }
});

/// Unwraps the input as each stored type, and as a mutation of each valid value. Checks that only the
/// original values unwrap, and that a parsed root key file round-trips.
pub fn wrapped_key(bytes: &[u8]) -> bool {
    let fixture = &*FIXTURE;
    let originals = [&fixture.wrapping_key, &fixture.material, &fixture.commitment].map(Vec::as_slice);
    for original in originals.into_iter().chain([fixture.root_key_file.expose()]) {
        unwraps(fixture, &mutate(original, bytes));
    }
    unwraps(fixture, bytes)
}

fn unwraps(fixture: &Fixture, bytes: &[u8]) -> bool {
    let root = FileSeal.unseal(bytes);
    if let Ok(root) = &root {
        assert_eq!(SealKind::of(bytes), Ok(SealKind::File));
        let file = FileSeal
            .seal(root, &mut FixedRng(0))
            .expect("a root key is sealed");
        assert_eq!(file.expose(), bytes);
    }
    let wrapping_key = fixture
        .root
        .unwrap_wrapping_key(CLUSTER, &fixture.region, WRAPPING_KEY, bytes);
    if wrapping_key.is_ok() {
        assert_eq!(RootKey::id_of(bytes), Ok(fixture.root.id()));
        assert_eq!(bytes, fixture.wrapping_key);
    }
    let material = fixture.wrapping.unwrap_material(&place(&fixture.region), bytes);
    if material.is_ok() {
        assert_eq!(WrappingKey::id_of(bytes), Ok(WRAPPING_KEY));
        assert_eq!(bytes, fixture.material);
    }
    let commitment = fixture.wrapping.unwrap_commitment(&place(&fixture.region), bytes);
    if commitment.is_ok() {
        assert_eq!(bytes, fixture.commitment);
    }
    root.is_ok() || wrapping_key.is_ok() || material.is_ok() || commitment.is_ok()
}

fn place(region: &RegionName) -> MaterialContext<'_> {
    MaterialContext {
        cluster: CLUSTER,
        region,
        name: MaterialName {
            account: "123456789012".parse().expect("an account"),
            key_id: KeyId::uuid([4; 16]),
            material_id: MaterialId([5; 32]),
        },
        spec: KeySpec::SymmetricDefault,
        origin: KeyOrigin::AwsKms,
        row_format: 1,
    }
}

/// One seed per stored type.
pub fn seeds() -> Vec<Seed> {
    vec![
        Seed::new("root-key-file", FIXTURE.root_key_file.expose()),
        Seed::new("wrapping-key", FIXTURE.wrapping_key.as_slice()),
        Seed::new("material", FIXTURE.material.as_slice()),
        Seed::new("commitment", FIXTURE.commitment.as_slice()),
    ]
}
