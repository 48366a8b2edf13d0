//! Fuzzes the parser of an external key store proxy's responses.

use crate::Seed;
use bytes::Bytes;
use kms_crypto::MaterialName;
use kms_crypto::symmetric::external::{
    Parts, {self},
};
use kms_domain::vocabulary::ids::KeyIdKind;
use kms_domain::vocabulary::{KeyId, MaterialId};
use kms_xks::client::CallError;
use kms_xks::client::response::Response;

/// The additional data and the ordinary ciphertext of the Encrypt request that the input responds to.
const AAD: [u8; 32] = [1; 32];
const INNER: [u8; 132] = [2; 132];

/// Reads the input as the body of a success and of an error, for each operation. Checks that an error is
/// never a success, that every text for operators is short and printable, and that an accepted Encrypt
/// response yields a ciphertext from which the same parts are read back.
pub fn xks_response(bytes: &[u8]) -> bool {
    let body = Bytes::copy_from_slice(bytes);
    let error = Response {
        status: 400,
        body: body.clone(),
    }
    .health()
    .expect_err("an error is a success");
    assert_printable(&error.to_string());

    let response = Response { status: 200, body };
    let health = response.health().map(|health| {
        let managers = health
            .ekm_fleet_details
            .iter()
            .flat_map(|manager| [&manager.id, &manager.model]);
        managers
            .chain([&health.xks_proxy_vendor, &health.xks_proxy_model])
            .for_each(|text| assert_printable(text));
    });
    let encrypted = response.ciphertext(&AAD, &INNER).map(|outer| {
        let name = MaterialName {
            account: "111122223333".parse().expect("an account"),
            key_id: KeyId {
                kind: KeyIdKind::Uuid,
                bytes: [3; 16],
            },
            material_id: MaterialId([4; 32]),
        };
        let parts = Parts {
            inner_digest: &[5; 32],
            iv: &outer.iv,
            metadata: &outer.metadata,
            body: &outer.body,
            tag: &outer.tag,
        };
        let ciphertext = external::assemble(&name, parts).expect("accepted parts have valid lengths");
        assert_eq!(external::parse(&name, &ciphertext), Ok(parts));
    });
    let decrypted = response
        .plaintext(INNER.len())
        .map(|plaintext| assert_eq!(plaintext.len(), INNER.len()));
    let results = [health, encrypted, decrypted, response.key_metadata().map(drop)];
    for error in results.iter().filter_map(|result| result.as_ref().err()) {
        assert_printable(&error.to_string());
    }
    results.iter().any(Result::is_ok) || matches!(error, CallError::Proxy { .. })
}

fn assert_printable(text: &str) {
    assert!(
        text.len() <= 1_024 && text.bytes().all(|byte| (b' '..=b'~').contains(&byte)),
        "{text:?}"
    );
}

/// One response of each operation, and an error.
pub fn seeds() -> Vec<Seed> {
    let zeros = "A".repeat(INNER.len() / 3 * 4);
    let encrypt = format!(
        r#"{{"ciphertext":"{zeros}","ciphertextMetadata":"AAAA","initializationVector":"AAAAAAAAAAAAAAAA",
"authenticationTag":"AAAAAAAAAAAAAAAAAAAAAA==","ciphertextDataIntegrityValue":"7+XQhZnqHIWIy5ysLxtBM0C8RbjlGyahNx36K4hIhOM="}}"#
    );
    let health = r#"{"xksProxyFleetSize":1,"xksProxyVendor":"a","xksProxyModel":"b","ekmVendor":"c",
"ekmFleetDetails":[{"id":"d","model":"e","healthStatus":"ACTIVE"}]}"#;
    vec![
        Seed::new("encrypt", encrypt),
        Seed::new("decrypt", format!(r#"{{"plaintext":"{zeros}"}}"#)),
        Seed::new("health", health),
        Seed::new(
            "metadata",
            r#"{"keySpec":"AES_256","keyUsage":["ENCRYPT"],"keyStatus":"ENABLED"}"#,
        ),
        Seed::new(
            "error",
            r#"{"errorName":"InternalException","errorMessage":"text"}"#,
        ),
    ]
}
