//! Fuzzes the PKCS#11 token with the frames of one program.
//!
//! Each request gets one well-formed response, however its bytes are split. Whatever the program passes,
//! Concord is asked only to sign a digest of the algorithm's length, with an algorithm of the key's type.

use crate::{Seed, keys};
use kms_domain::vocabulary::KeySpec;
use kms_pkcs11::{Application, Frames, Response, Signing, Step, Token};
use rcgen::{KeyPair, PublicKeyData};
use std::sync::LazyLock;

/// The keys whose public keys are known, each with the start of its algorithms' names.
const KEYS: [(KeySpec, &str); 3] = [
    (KeySpec::Rsa2048, "RSASSA_"),
    (KeySpec::EccNistP256, "ECDSA_SHA_256"),
    (KeySpec::EccNistP521, "ECDSA_SHA_512"),
];

static PUBLIC_KEYS: LazyLock<[Vec<u8>; 3]> = LazyLock::new(|| {
    KEYS.map(|(spec, _)| {
        let key = KeyPair::try_from(keys::pkcs8(spec)).expect("the test keys are valid");
        key.subject_public_key_info()
    })
});

/// Runs the requests as one piece and in pieces. Returns whether there were any, and all have succeeded.
pub fn pkcs11_requests(bytes: &[u8]) -> bool {
    let responses = serve(bytes, bytes.len().max(1));
    let frames = |responses: &[Response]| -> Vec<Vec<u8>> {
        responses.iter().map(|response| response.bytes.clone()).collect()
    };
    assert_eq!(frames(&serve(bytes, 7)), frames(&responses));

    for Response { bytes, error } in &responses {
        assert_eq!(bytes[4..12], (bytes.len() as u64 - 12).to_be_bytes());
        assert_eq!(bytes[12..16] == [0; 4], error.is_some());
    }
    !responses.is_empty() && responses.iter().all(|response| response.error.is_none())
}

fn serve(bytes: &[u8], piece_bytes: usize) -> Vec<Response> {
    let mut token = Token::default();
    for (index, info) in PUBLIC_KEYS.iter().enumerate() {
        token.add(&index.to_string(), None).expect("the labels differ");
        token
            .set_public_key(index, info)
            .expect("the token supports the test keys");
    }
    token.add("missing", None).expect("the labels differ");

    let (mut frames, mut application) = (Frames::default(), Application::default());
    let mut responses = Vec::new();
    for piece in bytes.chunks(piece_bytes) {
        frames.push(piece);
        while let Some(frame) = frames.pop().transpose() {
            let Ok(frame) = frame else {
                return responses;
            };
            responses.push(match application.handle(&token, &frame) {
                Step::Respond(response) => response,
                Step::Search(search) => application.finish_search(&token, search, None),
                Step::Sign(signing) => sign(signing),
            });
        }
    }
    responses
}

fn sign(signing: Signing) -> Response {
    let (_, algorithms) = KEYS[signing.key];
    assert!(signing.algorithm.starts_with(algorithms));
    assert!(
        signing
            .algorithm
            .ends_with(&format!("_SHA_{}", 8 * signing.digest.len()))
    );

    // ECDSA's numbers 1 and 2 in DER, which RSA reads as one small number.
    signing.finish(Ok(vec![0x30, 6, 2, 1, 1, 2, 1, 2]))
}

fn word(number: usize) -> [u8; 4] {
    (number as u32).to_be_bytes()
}

fn ulongs(numbers: &[u64]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

fn array(bytes: &[u8]) -> Vec<u8> {
    [&[1][..], &word(bytes.len()), bytes].concat()
}

fn frame(call: usize, signature: &str, arguments: &[&[u8]]) -> Vec<u8> {
    let body = [
        &word(call)[..],
        &word(signature.len()),
        signature.as_bytes(),
        &arguments.concat(),
    ]
    .concat();
    [&word(16)[..], &word(0), &word(body.len()), &body].concat()
}

/// The calls with which a program describes the token, finds a key, and signs with each kind of key.
pub fn seeds() -> Vec<Seed> {
    // The slot, the first session and the first private key all have the number 1.
    let one = &ulongs(&[1])[..];
    let open = frame(10, "uu", &[one, &ulongs(&[4])]);
    let handshake = array(b"PRIVATE-GNOME-KEYRING-PKCS11-PROTOCOL-V-1");

    let describe = [
        frame(1, "ayyay", &[&handshake, &[0], &array(&[0])]),
        frame(4, "yfu", &[&[1], &word(1)]),
        frame(6, "u", &[one]),
        frame(7, "ufu", &[one, &word(20)]),
        frame(8, "uu", &[one, one]),
    ];
    let find = [
        open.clone(),
        frame(18, "uuay", &[one, one, &array(b"pin")]),
        frame(
            26,
            "uaA",
            &[one, &word(1), &word(0), &[1], &word(8), &ulongs(&[3])],
        ),
        frame(27, "ufu", &[one, &word(2)]),
        frame(24, "uufA", &[one, one, &word(1), &word(0x120), &word(256)]),
    ];
    let sign = [
        open,
        frame(
            42,
            "uMu",
            &[one, &word(0x43), &[1], &ulongs(&[0x250, 2, 32]), one],
        ),
        frame(44, "uay", &[one, &array(b"part")]),
        frame(45, "ufy", &[one, &word(256)]),
        frame(42, "uMu", &[one, &word(0x1041), &[0xff; 4], &ulongs(&[7])]),
        frame(43, "uayfy", &[one, &array(&[7; 32]), &word(132)]),
    ];
    vec![
        Seed::new("describe", describe.concat()),
        Seed::new("find", find.concat()),
        Seed::new("sign", sign.concat()),
    ]
}
