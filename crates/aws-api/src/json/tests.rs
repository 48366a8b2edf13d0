//! Checks that every field is mapped, and how malformed bodies are rejected.

use super::shapes::ALL;
use super::*;
use kms_proto::kms::v1;
use prost::Message;
use prost_types::{DescriptorProto, FileDescriptorSet, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// Fields from this number on are Concord's extensions.
const OWN_FIELDS_FROM: i32 = 1_000;

fn messages() -> Vec<DescriptorProto> {
    let set = FileDescriptorSet::decode(kms_proto::kms::FILE_DESCRIPTOR_SET).unwrap();
    let files = set
        .file
        .into_iter()
        .filter(|file| file.package() == "concord.kms.v1");
    files.flat_map(|file| file.message_type).collect()
}

/// Converts a field name to its spelling in the service model.
fn pascal_case(field: &str) -> String {
    if field == "aws_account_id" {
        return "AWSAccountId".to_owned();
    }
    let capitalized = field.split('_').map(|word| {
        let (first, rest) = word.split_at(1);
        first.to_uppercase() + rest
    });
    capitalized.collect()
}

#[test]
fn every_field_has_its_name_from_the_service_model() {
    let expected: BTreeMap<String, Vec<(String, String)>> = messages()
        .iter()
        .map(|message| {
            let members = message.field.iter().map(|field| {
                let name = if field.number() < OWN_FIELDS_FROM {
                    pascal_case(field.name())
                } else {
                    codec::NOT_IN_THE_MODEL.to_owned()
                };
                (field.name().to_owned(), name)
            });
            (message.name().to_owned(), members.collect())
        })
        .collect();
    let shapes: BTreeMap<String, Vec<(String, String)>> = ALL
        .iter()
        .map(|(shape, members)| {
            let members = members
                .iter()
                .map(|(field, name)| ((*field).to_owned(), (*name).to_owned()));
            ((*shape).to_owned(), members.collect())
        })
        .collect();
    assert!(shapes.len() > 80);
    assert_eq!(shapes, expected);
}

#[test]
fn no_shape_has_two_members_of_one_name() {
    for (shape, members) in ALL {
        let names = members.iter().map(|(_, name)| *name);
        let names: Vec<&str> = names.filter(|name| *name != codec::NOT_IN_THE_MODEL).collect();
        assert_eq!(BTreeSet::from_iter(&names).len(), names.len(), "{shape}");
    }
}

fn refusal<S: Shape>(body: &str) -> ReadError {
    refusal_of_bytes::<S>(body.as_bytes())
}

fn refusal_of_bytes<S: Shape>(body: &[u8]) -> ReadError {
    match read::<S>(body) {
        Ok(_) => panic!("{} is accepted", String::from_utf8_lossy(body)),
        Err(error) => error,
    }
}

fn serialization(text: &str) -> ReadError {
    ReadError::Serialization(text.to_owned())
}

#[test]
fn a_request_is_read_by_the_service_models_names() {
    let body = br#"{
        "KeyId": "alias/a", "Plaintext": "AAEC/w==", "EncryptionContext": {"b": "2", "a": "\u00fc\n"},
        "GrantTokens": ["t1", "t2"], "EncryptionAlgorithm": "SYMMETRIC_DEFAULT", "DryRun": true
    }"#;
    let request: v1::EncryptRequest = read(body).unwrap();
    let expected = v1::EncryptRequest {
        key_id: "alias/a".to_owned(),
        plaintext: vec![0, 1, 2, 255],
        encryption_context: [("a", "ü\n"), ("b", "2")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
        grant_tokens: vec!["t1".to_owned(), "t2".to_owned()],
        encryption_algorithm: Some("SYMMETRIC_DEFAULT".to_owned()),
        dry_run: Some(true),
    };
    assert!(request == expected);
}

#[test]
fn unknown_members_are_ignored_and_null_is_absent() {
    let body =
        br#"{"KeyId":"k","keyId":"other","Unknown":{"deep":[1,{"x":null}]},"GrantTokens":null,"-":true}"#;
    let request: v1::DescribeKeyRequest = read(body).unwrap();
    let expected = v1::DescribeKeyRequest {
        key_id: "k".to_owned(),
        grant_tokens: Vec::new(),
    };
    assert_eq!(request, expected);
}

#[test]
fn missing_required_member_is_reported_with_its_path() {
    assert_eq!(
        refusal::<v1::DescribeKeyRequest>("{}"),
        ReadError::Validation(
            "1 validation error detected: Value null at 'keyId' failed to satisfy constraint: Member must not be null"
                .to_owned()
        )
    );
    let ReadError::Validation(text) = refusal::<v1::TagResourceRequest>(
        r#"{"KeyId":null,"Tags":[{"TagKey":"a","TagValue":""},{"TagKey":"b"}]}"#,
    ) else {
        panic!("another error");
    };
    assert_eq!(
        text,
        "2 validation errors detected: Value null at 'keyId' failed to satisfy constraint: Member must not be null; \
         Value null at 'tags.2.member.tagValue' failed to satisfy constraint: Member must not be null"
    );
    let ReadError::Validation(text) = refusal::<v1::UntagResourceRequest>(r#"{"KeyId":"k"}"#) else {
        panic!("another error");
    };
    assert!(text.contains("'tagKeys'"), "{text}");
}

#[test]
fn many_absent_members_do_not_make_a_long_message() {
    let tags = vec!["{}"; 20_000].join(",");
    let body = format!(r#"{{"KeyId":"k","Tags":[{tags}]}}"#);
    let ReadError::Validation(text) = refusal::<v1::TagResourceRequest>(&body) else {
        panic!("another error");
    };
    assert!(
        text.starts_with("40000 validation errors detected") && text.len() < 2_000,
        "{text}"
    );
}

#[test]
fn wrong_type_is_rejected_without_echoing_the_value() {
    for (body, text) in [
        (r#"{"KeyId":1}"#, "NUMBER_VALUE can not be converted to a String"),
        (r#"{"KeyId":true}"#, "TRUE_VALUE can not be converted to a String"),
        (
            r#"{"KeyId":["canary"]}"#,
            "Start of list found where not expected",
        ),
        (
            r#"{"KeyId":{"canary":1}}"#,
            "Start of structure or map found where not expected.",
        ),
        (
            r#"{"KeyId":"k","NumberOfBytes":"canary"}"#,
            "STRING_VALUE can not be converted to an Integer",
        ),
        (
            r#"{"KeyId":"k","NumberOfBytes":1.5}"#,
            "NUMBER_VALUE can not be converted to an Integer",
        ),
        (
            r#"{"KeyId":"k","NumberOfBytes":2147483648}"#,
            "NUMBER_VALUE can not be converted to an Integer",
        ),
        (
            r#"{"KeyId":"k","NumberOfBytes":-123456789012345678901234567890}"#,
            "NUMBER_VALUE can not be converted to an Integer",
        ),
        (
            r#"{"KeyId":"k","DryRun":"true"}"#,
            "STRING_VALUE can not be converted to a Boolean",
        ),
        (
            r#"{"KeyId":"k","GrantTokens":"canary"}"#,
            "STRING_VALUE can not be converted to a List",
        ),
        (
            r#"{"KeyId":"k","GrantTokens":[null]}"#,
            "NULL_VALUE can not be converted to a String",
        ),
        (
            r#"{"KeyId":"k","EncryptionContext":{"a":1}}"#,
            "NUMBER_VALUE can not be converted to a String",
        ),
        (
            r#"{"KeyId":"k","EncryptionContext":[]}"#,
            "Start of list found where not expected",
        ),
        (
            r#"{"KeyId":"k","Recipient":"canary"}"#,
            "STRING_VALUE can not be converted to a Structure",
        ),
        (
            r#"{"KeyId":"k","Recipient":{"AttestationDocument":"canary!"}}"#,
            "A blob is not valid base64.",
        ),
    ] {
        assert_eq!(
            refusal::<v1::GenerateDataKeyRequest>(body),
            serialization(text),
            "{body}"
        );
    }
}

#[test]
fn invalid_json_is_rejected_without_echoing_the_body() {
    let not_json = serialization("The request body is not valid JSON.");
    for body in [
        "",
        " ",
        "{",
        "canary",
        r#"{"KeyId":"canary"#,
        r#"{"KeyId":"k"}}"#,
        r#"{"KeyId":"k"} {}"#,
        r#"{'KeyId':'canary'}"#,
        r#"{"KeyId":"\ud800"}"#,
        r#"{"KeyId":"k",}"#,
        r#"{"KeyId":NaN}"#,
        r#"{"KeyId":1e999999}"#,
        "{\"KeyId\":\"a\u{1}b\"}",
        "\u{feff}{}",
    ] {
        assert_eq!(refusal::<v1::DescribeKeyRequest>(body), not_json, "{body}");
    }
    assert_eq!(
        refusal_of_bytes::<v1::DescribeKeyRequest>(b"{\"KeyId\":\"\xff\xfe\"}"),
        not_json
    );
    assert_eq!(
        refusal_of_bytes::<v1::DescribeKeyRequest>(b"{\"\xc3\":1}"),
        not_json
    );
    let not_object = serialization("The request body is not a JSON object.");
    for body in ["null", "[]", "1", "\"canary\""] {
        assert_eq!(refusal::<v1::DescribeKeyRequest>(body), not_object, "{body}");
    }
}

#[test]
fn duplicate_members_are_rejected_at_any_depth() {
    let twice = serialization("The request body has a duplicate member.");
    for body in [
        r#"{"KeyId":"a","KeyId":"a"}"#,
        r#"{"KeyId":"a","\u004beyId":"b"}"#,
        r#"{"KeyId":"a","EncryptionContext":{"x":"1","x":"2"}}"#,
        r#"{"KeyId":"a","Unknown":[{"x":1,"x":1}]}"#,
    ] {
        assert_eq!(refusal::<v1::GenerateDataKeyRequest>(body), twice, "{body}");
    }
}

#[test]
fn nesting_is_limited_in_ignored_members_too() {
    let nested = |levels: usize| {
        format!(
            r#"{{"KeyId":"k","Unknown":{}{}}}"#,
            "[".repeat(levels),
            "]".repeat(levels)
        )
    };
    assert!(read::<v1::DescribeKeyRequest>(nested(31).as_bytes()).is_ok());
    let too_deep = serialization("The request body is nested too deeply.");
    assert_eq!(refusal::<v1::DescribeKeyRequest>(&nested(32)), too_deep);
    assert_eq!(refusal::<v1::DescribeKeyRequest>(&nested(100_000)), too_deep);
    assert_eq!(
        refusal::<v1::DescribeKeyRequest>(&"{\"a\":".repeat(100_000)),
        too_deep
    );
}

#[test]
fn timestamps_are_epoch_seconds_with_milliseconds() {
    let read_time = |text: &str| {
        let body = format!(r#"{{"KeyId":"k","ImportToken":"","EncryptedKeyMaterial":"","ValidTo":{text}}}"#);
        read::<v1::ImportKeyMaterialRequest>(body.as_bytes()).map(|request| request.valid_to.unwrap())
    };
    let time = |seconds, nanos| Ok(Timestamp { seconds, nanos });
    assert_eq!(read_time("1700000000"), time(1_700_000_000, 0));
    assert_eq!(read_time("1.7e9"), time(1_700_000_000, 0));
    assert_eq!(read_time("1700000000.123"), time(1_700_000_000, 123_000_000));
    assert_eq!(read_time("-0.001"), time(-1, 999_000_000));
    let refused = || Err(serialization("NUMBER_VALUE can not be converted to a Timestamp"));
    for hostile in [
        "1e300",
        "-1e300",
        "253402300800",
        "9223372036854775807",
        "-62135596801",
    ] {
        assert_eq!(read_time(hostile), refused(), "{hostile}");
    }
    assert!(read_time("\"2026-11-27T00:00:00Z\"").is_err());
    let written = |seconds, nanos| {
        let answer = v1::GetParametersForImportResponse {
            parameters_valid_to: Some(Timestamp { seconds, nanos }),
            ..Default::default()
        };
        let text = String::from_utf8(write(&answer).to_vec()).unwrap();
        text.rsplit_once(':').unwrap().1.trim_end_matches('}').to_owned()
    };
    assert_eq!(written(1_700_000_000, 0), "1700000000.000");
    assert_eq!(written(1_700_000_000, 7_999_999), "1700000000.007");
    assert_eq!(written(-1, 999_000_000), "-0.001");
    assert_eq!(written(i64::MAX, 999_999_999), "9223372036854775.807");
}

#[test]
fn response_omits_absent_members_but_not_default_values() {
    let answer = v1::DescribeKeyResponse {
        key_metadata: Some(v1::KeyMetadata {
            aws_account_id: "111122223333".to_owned(),
            key_id: "k".to_owned(),
            enabled: false,
            multi_region: Some(false),
            encryption_algorithms: vec!["SYMMETRIC_DEFAULT".to_owned()],
            protected: Some(true),
            ..Default::default()
        }),
    };
    assert_eq!(
        std::str::from_utf8(&write(&answer)).unwrap(),
        r#"{"KeyMetadata":{"AWSAccountId":"111122223333","KeyId":"k","Arn":"","Enabled":false,"Description":"","KeyUsage":"","KeyState":"","Origin":"","KeyManager":"","KeySpec":"","EncryptionAlgorithms":["SYMMETRIC_DEFAULT"],"MultiRegion":false}}"#
    );
}

#[test]
fn empty_lists_of_a_page_are_written() {
    let text = |written: Bytes| String::from_utf8(written.to_vec()).unwrap();
    assert_eq!(
        text(write(&v1::ListKeysResponse::default())),
        r#"{"Keys":[],"Truncated":false}"#
    );
    assert_eq!(
        text(write(&v1::ListAliasesResponse::default())),
        r#"{"Aliases":[],"Truncated":false}"#
    );
    assert_eq!(
        text(write(&v1::ListResourceTagsResponse::default())),
        r#"{"Tags":[],"Truncated":false}"#
    );
    assert_eq!(
        text(write(&v1::ListKeyRotationsResponse::default())),
        r#"{"Rotations":[],"Truncated":false}"#
    );
}

#[test]
fn strings_and_blobs_round_trip_through_a_json_parser() {
    for bytes in [&b""[..], b"a", b"ab", b"abc", &[0, 255, 62, 63]] {
        let answer = v1::GenerateRandomResponse {
            plaintext: bytes.to_vec(),
            ciphertext_for_recipient: None,
        };
        let json: serde_json::Value = serde_json::from_slice(&write(&answer)).unwrap();
        let blob = base64::Engine::decode(
            &base64::engine::general_purpose::STANDARD,
            json["Plaintext"].as_str().unwrap(),
        );
        assert_eq!(blob.unwrap(), bytes);
    }
    let odd = "\"\\/\u{0}\u{1f}\u{7f}\u{2028}ü\u{1f600}</script>";
    let answer = v1::ListKeysResponse {
        next_marker: Some(odd.to_owned()),
        ..Default::default()
    };
    let json: serde_json::Value = serde_json::from_slice(&write(&answer)).unwrap();
    assert_eq!(json["NextMarker"], odd);
    let parsed: serde_json::Value = serde_json::from_slice(&error("ValidationException", Some(odd))).unwrap();
    assert_eq!(parsed["message"], odd);
    assert_eq!(
        error("InvalidCiphertextException", None),
        b"{\"__type\":\"InvalidCiphertextException\"}".as_slice()
    );
}

#[test]
fn a_shape_without_members_has_an_empty_body() {
    assert!(write(&v1::EnableKeyResponse {}).is_empty());
}

/// Long blobs are encoded with vector instructions, and their ends without.
#[test]
fn blobs_of_every_length_match_plain_base64() {
    for length in 0..=300_usize {
        let plaintext: Vec<u8> = (0..length).map(|index| (index * 83 + length) as u8).collect();
        let encoded = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, &plaintext);
        let body = format!(r#"{{"KeyId":"k","Plaintext":"{encoded}"}}"#);
        let request: v1::EncryptRequest = read(body.as_bytes()).unwrap();
        assert_eq!(request.plaintext, plaintext);
        assert_eq!(write(&request), body);
        let damaged = body.replace(r#"text":""#, r#"text":"AA_A"#);
        assert_eq!(
            refusal::<v1::EncryptRequest>(&damaged),
            serialization("A blob is not valid base64.")
        );
    }
}

fn read_batch_encrypt(body: &str) -> Result<(v1::BatchEncryptRequest, ItemErrors), ReadError> {
    read_batch(body.as_bytes(), |request: &mut v1::BatchEncryptRequest| {
        &mut request.items
    })
}

#[test]
fn undecodable_batch_item_is_reported_alone() {
    let body = r#"{"KeyId":"k","Items":[
        {"Plaintext":"AQ=="}, {"Plaintext":"canary!"}, null, {}, {"Plaintext":"Ag==","canary":1}, {"Plaintext":"Aw=="}
    ]}"#;
    let (request, errors) = read_batch_encrypt(body).unwrap();
    let plaintexts: Vec<&[u8]> = request.items.iter().map(|item| &item.plaintext[..]).collect();
    assert_eq!(plaintexts, [&[1][..], &[], &[], &[], &[], &[3]]);
    let absent = "1 validation error detected: Value null at 'plaintext' failed to satisfy constraint: Member must \
                  not be null";
    let unknown = "The item has an unknown member. It may have only Plaintext, EncryptionContext.";
    assert_eq!(
        errors,
        [
            (1, serialization("A blob is not valid base64.")),
            (2, serialization("NULL_VALUE can not be converted to a Structure")),
            (3, ReadError::Validation(absent.to_owned())),
            (4, ReadError::Validation(unknown.to_owned())),
        ]
    );
}

#[test]
fn batch_with_a_wrong_member_of_its_own_fails_whole() {
    for (body, cause) in [
        (r#"{"KeyId":"k"}"#, "Value null at 'items'"),
        (r#"{"KeyId":"k","Items":{}}"#, "Start of structure"),
        (
            r#"{"KeyId":"k","Items":[],"Plaintext":""}"#,
            "The request has an unknown member",
        ),
    ] {
        let error = format!("{:?}", read_batch_encrypt(body).err().unwrap());
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn errors_of_an_overlong_batch_are_limited() {
    let body = format!(r#"{{"KeyId":"k","Items":[{}]}}"#, vec!["0"; 5_000].join(","));
    let (request, errors) = read_batch_encrypt(&body).unwrap();
    assert_eq!((request.items.len(), errors.len()), (5_000, ITEM_ERRORS_MAX));
}

#[test]
fn every_ascii_character_is_written_as_serde_json_writes_it() {
    for character in ('\0'..='\u{80}').chain(['€']) {
        let text = format!("a{character}b");
        let mut out = super::SecretBuffer::default();
        super::codec::write_text(&text, &mut out);
        assert_eq!(out.as_ref(), serde_json::to_vec(&text).unwrap(), "{text:?}");
    }
}
