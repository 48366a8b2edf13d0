//! Tests whole calls, from the bytes of a request to those of its response.

use rcgen::{CertificateParams, KeyPair, PublicKeyData};

use crate::attribute::{self as cka, class};
use crate::description::{SESSIONS_MAX, SLOT};
use crate::wire::{Reader, Writer};
use crate::{Application, BODY_BYTES_MAX, Certificate, Error, Frames, Response, Search, Step, Token};

const SESSION: u64 = 1;
const PRIVATE_KEY: u64 = 1;
const CKM_ECDSA_SHA256: u32 = 0x1044;

/// A program with one session, and a token with the keys `web`, whose public key is known, and `mail`.
struct Program {
    token: Token,
    application: Application,
}

fn arguments(first: &[u64]) -> Writer {
    Writer::default().ulongs(first)
}

/// Returns the results of a call, or its error.
fn results(response: Response) -> Result<Vec<u8>, Error> {
    let mut body = Reader(&response.bytes[16..]);
    body.bytes()?;
    response.error.map_or(Ok(body.0.to_vec()), Err)
}

impl Program {
    fn new() -> Self {
        let mut token = Token::default();
        token.add("web", None).unwrap();
        token.add("mail", None).unwrap();
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        token.set_public_key(0, &key.subject_public_key_info()).unwrap();

        let application = Application::default();
        let mut program = Self { token, application };
        program.open_session().unwrap();
        program
    }

    fn step(&mut self, call: u32, signature: &str, arguments: Writer) -> Step {
        let body = Writer::default()
            .u32(call)
            .bytes(signature.as_bytes())
            .raw(&arguments.0);
        let mut frames = Frames::default();
        frames.push(&Writer::default().u32(16).length(0).bytes(&body.0).0);
        self.application
            .handle(&self.token, &frames.pop().unwrap().unwrap())
    }

    fn call(&mut self, call: u32, signature: &str, arguments: Writer) -> Result<Vec<u8>, Error> {
        match self.step(call, signature, arguments) {
            Step::Respond(response) => results(response),
            _ => panic!("the call needs Concord"),
        }
    }

    fn open_session(&mut self) -> Result<Vec<u8>, Error> {
        self.call(10, "uu", arguments(&[SLOT, 4]))
    }

    fn sign_init(&mut self, parameters: &[u8]) -> Result<Vec<u8>, Error> {
        let mechanism = arguments(&[SESSION]).u32(CKM_ECDSA_SHA256).raw(parameters);
        self.call(42, "uMu", mechanism.ulongs(&[PRIVATE_KEY]))
    }

    fn search(&mut self, kind: u32, value: Writer) -> Search {
        let template = arguments(&[SESSION])
            .u32(1)
            .u32(kind)
            .byte(1)
            .u32(8)
            .raw(&value.0);
        match self.step(26, "uaA", template) {
            Step::Search(search) => search,
            _ => panic!("the search was refused"),
        }
    }
}

#[test]
fn search_needs_only_the_keys_that_it_could_find() {
    let label = |label: &str| Writer::default().bytes(label.as_bytes());
    for (kind, value, missing) in [
        (cka::CLASS, arguments(&[class::PRIVATE_KEY]), vec![1]),
        (cka::CLASS, arguments(&[class::CERTIFICATE]), vec![]),
        (cka::LABEL, label("mail"), vec![1]),
        (cka::LABEL, label("web"), vec![]),
        (0x8000_0001, label("of a vendor"), vec![]),
    ] {
        assert_eq!(Program::new().search(kind, value).missing_keys, missing);
    }
}

#[test]
fn missing_key_fails_only_a_search_that_finds_nothing() {
    let mut program = Program::new();
    let mut finish = |kind, value| {
        let search = program.search(kind, value);
        results(
            program
                .application
                .finish_search(&program.token, search, Some(Error::Denied)),
        )
    };
    assert_eq!(
        finish(cka::LABEL, Writer::default().bytes(b"mail")),
        Err(Error::Denied)
    );
    assert_eq!(
        finish(cka::CLASS, arguments(&[class::PRIVATE_KEY])),
        Ok(Vec::new())
    );

    let found = program.call(27, "ufu", arguments(&[SESSION]).u32(10));
    assert_eq!(
        found,
        Ok(Writer::default().byte(1).u32(1).ulongs(&[PRIVATE_KEY]).0)
    );
}

#[test]
fn asking_for_the_size_neither_signs_nor_consumes_the_data() {
    let sign = |capacity| arguments(&[SESSION]).byte(1).bytes(b"abc").u32(capacity);

    // Up to p11-kit 0.25, a mechanism without parameters is followed by a null pointer.
    for parameters in [&[][..], &[0xff; 4]] {
        let mut program = Program::new();
        program.sign_init(parameters).unwrap();
        for capacity in [0, 63, u32::MAX] {
            assert_eq!(
                program.call(43, "uayfy", sign(capacity)),
                Ok(vec![0, 0, 0, 0, 64])
            );
        }

        let Step::Sign(signing) = program.step(43, "uayfy", sign(64)) else {
            panic!("nothing is signed");
        };
        assert_eq!(signing.digest[..4], [0xba, 0x78, 0x16, 0xbf]);
        assert_eq!(program.call(43, "uayfy", sign(64)), Err(Error::NoOperation));
    }
}

#[test]
fn oversized_part_ends_the_operation() {
    let mut program = Program::new();
    program.sign_init(&[]).unwrap();
    assert_eq!(program.sign_init(&[]), Err(Error::OperationActive));

    let part = arguments(&[SESSION]).byte(1).bytes(&vec![0; BODY_BYTES_MAX]);
    assert_eq!(program.call(44, "uay", part), Err(Error::Oversized));
    assert_eq!(
        program.call(45, "ufy", arguments(&[SESSION]).u32(64)),
        Err(Error::NoOperation)
    );
}

#[test]
fn nested_buffers_are_skipped_in_every_dialect() {
    const UNWRAP_TEMPLATE: u32 = 0x4000_0212;
    let inner = Writer::default().u32(1).u32(cka::LABEL).u32(0).0;
    let unknown = Writer::default().u32(2).u32(UNWRAP_TEMPLATE).byte(0);
    let expected = unknown.u32(cka::SIGN).byte(1).u32(1).byte(1).ulongs(&[0x12]).0;

    for (capacity, nested) in [(0, &[][..]), (24, &[]), (0, &[0; 4]), (24, &inner)] {
        let template = arguments(&[SESSION, PRIVATE_KEY]).u32(2).u32(UNWRAP_TEMPLATE);
        let wanted = template.u32(capacity).raw(nested).u32(cka::SIGN).u32(1);
        assert_eq!(Program::new().call(24, "uufA", wanted), Ok(expected.clone()));
    }
}

#[test]
fn unsupported_and_malformed_calls_are_refused() {
    let mut program = Program::new();
    for (call, signature, arguments, error) in [
        (64, "ufy", arguments(&[SESSION]).u32(8), Error::Unsupported),
        (13, "uu", arguments(&[SESSION]), Error::Malformed),
        (13, "u", arguments(&[SESSION]).byte(0), Error::Malformed),
        (13, "u", arguments(&[]), Error::Malformed),
        (13, "u", arguments(&[9]), Error::UnknownSession),
        (6, "u", arguments(&[9]), Error::UnknownSlot),
        (24, "uufA", arguments(&[SESSION, 0]).u32(0), Error::UnknownObject),
        (
            24,
            "uufA",
            arguments(&[SESSION, 1]).u32(u32::MAX),
            Error::Malformed,
        ),
        (
            42,
            "uMu",
            arguments(&[SESSION]).u32(0x1041).ulongs(&[2]),
            Error::NotPrivateKey,
        ),
    ] {
        assert_eq!(program.call(call, signature, arguments), Err(error));
    }
}

#[test]
fn sessions_are_limited() {
    let mut program = Program::new();
    for _ in 1..SESSIONS_MAX {
        program.open_session().unwrap();
    }
    assert_eq!(program.open_session(), Err(Error::TooManySessions));

    program.call(11, "u", arguments(&[SESSION])).unwrap();
    assert!(program.open_session().is_ok());
}

#[test]
fn token_refuses_foreign_certificates_and_other_key_types() {
    let (key, other) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let certificate = CertificateParams::default().self_signed(&key).unwrap();
    let mut token = Token::default();
    token
        .add("web", Some(Certificate::from_der(certificate.der()).unwrap()))
        .unwrap();
    token.add("mail", None).unwrap();
    assert_eq!(
        token.add("web", None),
        Err(Error::DuplicateLabel("web".to_owned()))
    );

    let ed25519 = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let mut set = |index, key: &KeyPair| token.set_public_key(index, &key.subject_public_key_info());
    assert_eq!(set(0, &other), Err(Error::ForeignCertificate));
    assert_eq!(set(0, &key), Ok(()));
    assert_eq!(set(1, &ed25519), Err(Error::UnsupportedKey));
}
