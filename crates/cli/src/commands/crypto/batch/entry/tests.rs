//! Tests the parsing of input lines and the formatting of results.

use zeroize::Zeroizing;

use super::{Blobs, Content, Context, Entry, LineFormat};

fn context(pairs: &[(&str, &str)]) -> Context {
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    pairs.iter().map(owned).collect()
}

fn parse(content: Content, text: &str) -> Entry {
    let format = LineFormat {
        content,
        is_text: false,
        added_context: context(&[("table", "users")]),
    };
    Entry::parse(3, text, &format)
}

fn result(entry: &Entry, is_text: bool) -> String {
    let mut out = Vec::new();
    entry.write_result(is_text, &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

#[test]
fn result_has_the_exact_id_and_the_merged_context() {
    let line =
        r#"{"Plaintext":"AQ\nID\n","Id":123456789012345678901234567890,"EncryptionContext":{"a":"b"}}"#;
    let mut entry = parse(Content::Plaintext, line);
    assert_eq!(*entry.item.blob, [1, 2, 3]);
    entry.outcome = Ok(Blobs {
        plaintext: None,
        ciphertext: Some(vec![4]),
    });
    let written = result(&entry, false);
    assert_eq!(
        written.trim_end(),
        r#"{"Line":3,"Id":123456789012345678901234567890,"CiphertextBlob":"BA==","EncryptionContext":{"a":"b","table":"users"}}"#
    );
    let inverse = parse(Content::Ciphertext, &written);
    assert!(inverse.outcome.is_ok());
    assert_eq!(*inverse.item.blob, [4]);
    assert_eq!(inverse.item.context, entry.item.context);
}

#[test]
fn bad_line_names_the_cause_and_quotes_no_value() {
    let long = format!(r#"{{"Plaintext":"{}"}}"#, "AAAA".repeat(1_366));
    let large = format!(r#"{{"Plaintext":"AQ==","Id":"{}"}}"#, "x".repeat(50_000));
    for (line, cause) in [
        (r#""canary""#, "not a JSON object"),
        (r#"[{"Plaintext":"canary"}]"#, "not a JSON object"),
        (r#"{"Plaintext":"canary"#, "incomplete"),
        (r#"{"Plaintext":canary}"#, "column 14"),
        (
            r#"{"Plaintext":"AQ=="} canary"#,
            "follows the JSON object at column 22",
        ),
        (r#"{"Plaintext":"AQ=="},"#, "text follows"),
        (
            "{\"Plaintext\":\"AQ==\"}\r{\"Plaintext\":\"canary\"}\r",
            "text follows",
        ),
        (
            r#"{"Plaintext":"canary","Plaintext":"AQ=="}"#,
            "'Plaintext' appears twice",
        ),
        (r#"{"Plaintext":"a canary"}"#, "not base64: --text"),
        (r#"{"Plaintext":["canary"]}"#, "not a string"),
        (
            r#"{"Plaintext":null,"CiphertextBlob":"canary"}"#,
            "has no Plaintext",
        ),
        (r#"{"Plaintext":""}"#, "has 0 bytes"),
        (long.as_str(), "4098 bytes, but must have 1 to 4096"),
        (large.as_str(), "more than 48 KiB"),
        (
            r#"{"Plaintext":"AQ==","encryptionContext":{}}"#,
            "unknown member 'encryptionContext'",
        ),
        (
            r#"{"Plaintext":"AQ==","KeyId":"canary"}"#,
            "unknown member 'KeyId'",
        ),
        (
            r#"{"Plaintext":"AQ==","EncryptionContext":"canary"}"#,
            "not an object",
        ),
        (
            r#"{"Plaintext":"AQ==","EncryptionContext":{"a":1}}"#,
            "'a' in EncryptionContext",
        ),
        (
            r#"{"Plaintext":"AQ==","EncryptionContext":{"a":"1","a":"2"}}"#,
            "'a' appears twice",
        ),
        (
            r#"{"Plaintext":"AQ==","EncryptionContext":{"table":"canary"}}"#,
            "on the command line",
        ),
        (
            r#"{"Line":1,"ErrorCode":"DisabledException"}"#,
            "failed in an earlier run",
        ),
    ] {
        let entry = parse(Content::Plaintext, line);
        let written = result(&entry, false);
        assert!(entry.outcome.is_err() && entry.item.blob.is_empty(), "{line}");
        assert!(
            written.contains(cause) && !written.contains("canary"),
            "{cause}: {written}"
        );
    }
}

#[test]
fn failed_line_keeps_its_id_on_one_line() {
    let entry = parse(Content::Nothing, "{\"Id\":[1,\r2],\"Plaintext\":\"AQ==\"}\r\n");
    let written = result(&entry, false);
    let expected = r#"{"Line":3,"Id":[1, 2],"ErrorCode":"SerializationException","ErrorMessage":"unknown"#;
    assert!(written.starts_with(expected), "{written}");
}

#[test]
fn re_encryption_keeps_the_context_unless_it_is_replaced() {
    let destination = |members: &str, added: &[(&str, &str)]| {
        let line = format!(r#"{{"CiphertextBlob":"AQ=="{members}}}"#);
        let entry = parse(Content::CiphertextAndDestination(context(added)), &line);
        entry.item.destination_context.unwrap()
    };
    assert_eq!(destination("", &[]), context(&[("table", "users")]));
    assert_eq!(destination("", &[("a", "b")]), context(&[("a", "b")]));
    assert_eq!(
        destination(r#","DestinationEncryptionContext":{}"#, &[]),
        context(&[])
    );
}

#[test]
fn text_output_fails_for_a_binary_plaintext() {
    let decrypted = |bytes: &[u8]| {
        let mut entry = parse(Content::Ciphertext, r#"{"CiphertextBlob":"AQ=="}"#);
        entry.outcome = Ok(Blobs {
            plaintext: Some(Zeroizing::new(bytes.to_vec())),
            ciphertext: None,
        });
        entry.require_text();
        result(&entry, true)
    };
    assert!(decrypted("größe\n".as_bytes()).contains(r#""Plaintext":"größe\n""#));
    assert!(decrypted(b"\xff").contains("without --text"));
}
