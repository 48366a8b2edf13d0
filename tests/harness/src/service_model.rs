//! The key specs, usages and algorithms of the AWS KMS service model. These tables deliberately duplicate the
//! product's, so that the tests do not compare a table with itself.

pub const RSA: &[&str] = &["RSA_2048", "RSA_3072", "RSA_4096"];
pub const NIST_CURVES: &[&str] = &["ECC_NIST_P256", "ECC_NIST_P384", "ECC_NIST_P521"];
pub const HMAC: &[&str] = &["HMAC_224", "HMAC_256", "HMAC_384", "HMAC_512"];
pub const ML_DSA: &[&str] = &["ML_DSA_44", "ML_DSA_65", "ML_DSA_87"];
pub const ML_KEM: &[&str] = &["ML_KEM_512", "ML_KEM_768", "ML_KEM_1024"];
pub const SYMMETRIC: &str = "SYMMETRIC_DEFAULT";

pub const ENCRYPT: &str = "ENCRYPT_DECRYPT";
pub const SIGN: &str = "SIGN_VERIFY";
pub const MAC: &str = "GENERATE_VERIFY_MAC";
pub const AGREE: &str = "KEY_AGREEMENT";
pub const ENCAPSULATE: &str = "ENCAPSULATE_DECAPSULATE";
pub const USAGES: &[&str] = &[ENCRYPT, SIGN, MAC, AGREE, ENCAPSULATE];

/// Each key spec with the usages it can have.
pub const SPECS: &[(&str, &[&str])] = &[
    (SYMMETRIC, &[ENCRYPT]),
    ("RSA_2048", &[ENCRYPT, SIGN]),
    ("RSA_3072", &[ENCRYPT, SIGN]),
    ("RSA_4096", &[ENCRYPT, SIGN]),
    ("ECC_NIST_P256", &[SIGN, AGREE]),
    ("ECC_NIST_P384", &[SIGN, AGREE]),
    ("ECC_NIST_P521", &[SIGN, AGREE]),
    ("ECC_SECG_P256K1", &[SIGN]),
    ("ECC_NIST_EDWARDS25519", &[SIGN]),
    ("HMAC_224", &[MAC]),
    ("HMAC_256", &[MAC]),
    ("HMAC_384", &[MAC]),
    ("HMAC_512", &[MAC]),
    ("ML_DSA_44", &[SIGN]),
    ("ML_DSA_65", &[SIGN]),
    ("ML_DSA_87", &[SIGN]),
    ("ML_KEM_512", &[ENCAPSULATE]),
    ("ML_KEM_768", &[ENCAPSULATE]),
    ("ML_KEM_1024", &[ENCAPSULATE]),
];

/// The specs that GenerateDataKeyPair supports.
pub const DATA_KEY_PAIRS: &[&str] = &[
    "RSA_2048",
    "RSA_3072",
    "RSA_4096",
    "ECC_NIST_P256",
    "ECC_NIST_P384",
    "ECC_NIST_P521",
    "ECC_SECG_P256K1",
    "ECC_NIST_EDWARDS25519",
    "ML_KEM_512",
    "ML_KEM_768",
    "ML_KEM_1024",
    "ML_DSA_44",
    "ML_DSA_65",
    "ML_DSA_87",
];

/// An algorithm and the key specs that support it.
pub struct Algorithm {
    pub name: &'static str,
    pub specs: &'static [&'static str],
}

pub const ENCRYPTION: &[Algorithm] = &[
    Algorithm {
        name: SYMMETRIC,
        specs: &[SYMMETRIC],
    },
    Algorithm {
        name: "RSAES_OAEP_SHA_1",
        specs: RSA,
    },
    Algorithm {
        name: "RSAES_OAEP_SHA_256",
        specs: RSA,
    },
];

pub const MACS: &[Algorithm] = &[
    Algorithm {
        name: "HMAC_SHA_224",
        specs: &["HMAC_224"],
    },
    Algorithm {
        name: "HMAC_SHA_256",
        specs: &["HMAC_256"],
    },
    Algorithm {
        name: "HMAC_SHA_384",
        specs: &["HMAC_384"],
    },
    Algorithm {
        name: "HMAC_SHA_512",
        specs: &["HMAC_512"],
    },
];

pub const AGREEMENT: &[Algorithm] = &[Algorithm {
    name: "ECDH",
    specs: NIST_CURVES,
}];

pub const ENCAPSULATION: &[Algorithm] = &[Algorithm {
    name: "ML_KEM",
    specs: ML_KEM,
}];

/// A signing algorithm with its key specs, message types and digest length.
pub struct SigningAlgorithm {
    pub name: &'static str,
    pub specs: &'static [&'static str],
    pub message_types: &'static [&'static str],
    pub digest_bytes: Option<usize>,
}

pub const MESSAGE_TYPES: &[&str] = &["RAW", "DIGEST", "EXTERNAL_MU", "PRE_HASH"];
const RAW_OR_DIGEST: &[&str] = &["RAW", "DIGEST"];

const fn of_rsa(name: &'static str, digest_bytes: usize) -> SigningAlgorithm {
    SigningAlgorithm {
        name,
        specs: RSA,
        message_types: RAW_OR_DIGEST,
        digest_bytes: Some(digest_bytes),
    }
}

const fn ecdsa(name: &'static str, specs: &'static [&'static str], digest_bytes: usize) -> SigningAlgorithm {
    SigningAlgorithm {
        name,
        specs,
        message_types: RAW_OR_DIGEST,
        digest_bytes: Some(digest_bytes),
    }
}

pub const SIGNING: &[SigningAlgorithm] = &[
    of_rsa("RSASSA_PSS_SHA_256", 32),
    of_rsa("RSASSA_PSS_SHA_384", 48),
    of_rsa("RSASSA_PSS_SHA_512", 64),
    of_rsa("RSASSA_PKCS1_V1_5_SHA_256", 32),
    of_rsa("RSASSA_PKCS1_V1_5_SHA_384", 48),
    of_rsa("RSASSA_PKCS1_V1_5_SHA_512", 64),
    ecdsa("ECDSA_SHA_256", &["ECC_NIST_P256", "ECC_SECG_P256K1"], 32),
    ecdsa("ECDSA_SHA_384", &["ECC_NIST_P384"], 48),
    ecdsa("ECDSA_SHA_512", &["ECC_NIST_P521"], 64),
    SigningAlgorithm {
        name: "ED25519_SHA_512",
        specs: &["ECC_NIST_EDWARDS25519"],
        message_types: &["RAW"],
        digest_bytes: None,
    },
    SigningAlgorithm {
        name: "ED25519_PH_SHA_512",
        specs: &["ECC_NIST_EDWARDS25519"],
        message_types: &["RAW", "DIGEST", "PRE_HASH"],
        digest_bytes: Some(64),
    },
    SigningAlgorithm {
        name: "ML_DSA_SHAKE_256",
        specs: ML_DSA,
        message_types: &["RAW", "EXTERNAL_MU"],
        digest_bytes: None,
    },
];

/// The signing algorithms of a spec's keys.
pub fn signing_algorithms(spec: &str) -> impl Iterator<Item = &'static SigningAlgorithm> {
    SIGNING
        .iter()
        .filter(move |algorithm| algorithm.specs.contains(&spec))
}

/// Returns the first of `algorithms` that `spec` supports.
pub fn first_of(algorithms: &'static [Algorithm], spec: &str) -> Option<&'static str> {
    let of_spec = algorithms
        .iter()
        .find(|algorithm| algorithm.specs.contains(&spec));
    of_spec.map(|algorithm| algorithm.name)
}

/// Whether keys of this spec can be imported. Post-quantum keys cannot.
pub fn can_be_imported(spec: &str) -> bool {
    !ML_DSA.contains(&spec) && !ML_KEM.contains(&spec)
}
