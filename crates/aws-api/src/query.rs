//! AWS's query protocol, used by STS and IAM. A request is a form that names an action, and a response is
//! XML.

use crate::refusal::{Refusal, WireError};
use crate::sigv4::AwsService;
use kms_iam::{ResponseValue, percent_encoded};
use percent_encoding::percent_decode_str;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Returns a service's API version and the XML namespace of its responses.
const fn versions(service: AwsService) -> (&'static str, &'static str) {
    match service {
        AwsService::Iam => ("2010-05-08", "https://iam.amazonaws.com/doc/2010-05-08/"),
        AwsService::Sts | AwsService::Kms | AwsService::CloudTrail => {
            ("2011-06-15", "https://sts.amazonaws.com/doc/2011-06-15/")
        }
    }
}

/// A decoded form: the action and its parameters.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct QueryRequest {
    pub(crate) action: String,
    pub(crate) parameters: BTreeMap<String, String>,
}

/// Decodes a form.
///
/// # Errors
/// If the form is malformed, names no action, or is for another API version.
pub(crate) fn read(service: AwsService, form: &[u8]) -> Result<QueryRequest, Refusal> {
    let malformed = |text: &str| Refusal::Serialization(text.to_owned());
    let text = std::str::from_utf8(form).map_err(|_| malformed("The request body is not valid UTF-8."))?;
    let mut parameters = BTreeMap::new();
    for pair in text.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let decoded = decode(name).zip(decode(value));
        let (name, value) = decoded
            .ok_or_else(|| malformed("The request has a parameter that is not correctly URL-encoded."))?;
        if parameters.insert(name.into_owned(), value.into_owned()).is_some() {
            return Err(malformed("The request has a duplicate parameter."));
        }
    }
    let (version, _) = versions(service);
    let action = parameters.remove("Action").ok_or(Refusal::NoOperation)?;
    match parameters.remove("Version") {
        Some(other) if other != version => Err(unknown_action(service, action)),
        _ => Ok(QueryRequest { action, parameters }),
    }
}

/// The error for an action that the service does not have.
pub(crate) fn unknown_action(service: AwsService, action: String) -> Refusal {
    let (version, _) = versions(service);
    Refusal::UnknownAction(action, version)
}

/// Decodes a name or value of `application/x-www-form-urlencoded`. Returns `None` for an invalid escape or
/// invalid UTF-8.
fn decode(text: &str) -> Option<Cow<'_, str>> {
    if !text.contains(['%', '+']) {
        return Some(Cow::Borrowed(text));
    }
    // The library would keep an invalid escape as literal text.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return None;
    }
    let spaced = text.replace('+', " ");
    let decoded = percent_decode_str(&spaced).decode_utf8().ok()?;
    Some(Cow::Owned(decoded.into_owned()))
}

/// The only operation whose result element is written even when it is empty, because clients require it.
const HAS_EMPTY_RESULT: &str = "UpdateRole";

/// Encodes a successful response. An empty result is omitted.
pub(crate) fn response(
    service: AwsService,
    action: &str,
    result: &ResponseValue,
    request_id: &str,
) -> String {
    let (_, namespace) = versions(service);
    let mut xml = format!("<{action}Response xmlns=\"{namespace}\">");
    if *result != ResponseValue::none() || action == HAS_EMPTY_RESULT {
        element(&mut xml, &format!("{action}Result"), result);
    }
    let id = escape(request_id);
    xml += &format!("<ResponseMetadata><RequestId>{id}</RequestId></ResponseMetadata></{action}Response>");
    xml
}

/// Writes an element and its content. The service model bounds the depth of the recursion.
fn element(xml: &mut String, name: &str, value: &ResponseValue) {
    // Writing to a String does not fail.
    let _ = write!(xml, "<{name}>");
    match value {
        ResponseValue::Text(text) | ResponseValue::Plain(text) => xml.push_str(&escape(text)),
        ResponseValue::Document(text) => xml.push_str(&percent_encoded(text)),
        ResponseValue::List(values) => values.iter().for_each(|value| element(xml, "member", value)),
        ResponseValue::Members(members) => members.iter().for_each(|(name, value)| element(xml, name, value)),
        ResponseValue::Entries(entries) => {
            for (key, value) in entries {
                let _ = write!(xml, "<entry><key>{key}</key><value>{value}</value></entry>");
            }
        }
    }
    let _ = write!(xml, "</{name}>");
}

/// Encodes an error response.
pub(crate) fn error(service: AwsService, wire_error: &WireError, request_id: &str) -> String {
    let fault = if wire_error.status.is_server_error() {
        "Receiver"
    } else {
        "Sender"
    };
    let (_, namespace) = versions(service);
    format!(
        "<ErrorResponse xmlns=\"{namespace}\"><Error><Type>{fault}</Type><Code>{}</Code><Message>{}</Message></Error>\
         <RequestId>{}</RequestId></ErrorResponse>",
        wire_error.code,
        escape(wire_error.message.as_deref().unwrap_or_default()),
        escape(request_id),
    )
}

/// Escapes text for an XML element. Characters that XML 1.0 cannot represent become question marks.
pub(crate) fn escape(text: &str) -> String {
    // Most text needs no escaping, and a session token has thousands of characters.
    let is_plain = |byte| matches!(byte, b' '..=b'~') && !matches!(byte, b'<' | b'>' | b'&' | b'"' | b'\'');
    if text.bytes().all(is_plain) {
        return text.to_owned();
    }

    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '&' => escaped.push_str("&amp;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&apos;"),
            '\t' | '\n' => escaped.push(character),
            // A bare carriage return would be read back as a line feed.
            '\r' => escaped.push_str("&#13;"),
            '\0'..='\u{1f}' | '\u{fffe}' | '\u{ffff}' => escaped.push('?'),
            // Writing to a String does not fail.
            '\u{7f}'..='\u{9f}' => {
                let _ = write!(escaped, "&#{};", u32::from(character));
            }
            plain => escaped.push(plain),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::StatusCode;

    fn parse(form: &str) -> Result<(String, usize), Refusal> {
        let parsed = read(AwsService::Sts, form.as_bytes())?;
        Ok((parsed.action, parsed.parameters.len()))
    }

    #[test]
    fn an_action_is_found_however_the_form_is_spelled() {
        for (form, others) in [
            ("Action=GetCallerIdentity&Version=2011-06-15", 0),
            ("Version=2011-06-15&Action=GetCallerIdentity", 0),
            ("Action=GetCallerIdentity", 0),
            (
                "Action=Get%43aller%49dentity&Version=2011%2d06%2D15&Other=a+b&&x",
                2,
            ),
        ] {
            assert_eq!(
                parse(form),
                Ok(("GetCallerIdentity".to_owned(), others)),
                "{form}"
            );
        }
    }

    #[test]
    fn malformed_forms_are_rejected_with_the_cause() {
        let serialization = |text: &str| Err(Refusal::Serialization(text.to_owned()));
        for none in ["", "Version=2011-06-15"] {
            assert_eq!(parse(none), Err(Refusal::NoOperation));
        }
        let other_version = "Action=GetCallerIdentity&Version=2010-05-08";
        let unknown = Refusal::UnknownAction("GetCallerIdentity".into(), "2011-06-15");
        assert_eq!(parse(other_version), Err(unknown));
        for malformed in ["Action=%", "Action=%4", "Action=%zz", "Action=%ff", "%+1=x"] {
            assert_eq!(
                parse(malformed),
                serialization("The request has a parameter that is not correctly URL-encoded."),
                "{malformed}"
            );
        }
        assert_eq!(
            parse("Action=GetCallerIdentity&Action=GetCallerIdentity"),
            serialization("The request has a duplicate parameter.")
        );
        let not_text = read(AwsService::Sts, b"Action=\xff").map(|_| (String::new(), 0));
        assert_eq!(not_text, serialization("The request body is not valid UTF-8."));
    }

    #[test]
    fn response_has_its_result_and_request_id() {
        let user = ResponseValue::one("UserName", "<a>").with("Tags", vec![ResponseValue::one("Key", "k")]);
        let xml = response(
            AwsService::Iam,
            "GetUser",
            &ResponseValue::one("User", user),
            "r-1",
        );
        assert_eq!(
            xml,
            "<GetUserResponse xmlns=\"https://iam.amazonaws.com/doc/2010-05-08/\"><GetUserResult><User><UserName>&lt;a&gt;</UserName>\
             <Tags><member><Key>k</Key></member></Tags></User></GetUserResult><ResponseMetadata><RequestId>r-1</RequestId>\
             </ResponseMetadata></GetUserResponse>"
        );
        assert!(!response(AwsService::Iam, "DeleteUser", &ResponseValue::none(), "").contains("Result"));
        let empty = response(AwsService::Iam, "UpdateRole", &ResponseValue::none(), "");
        assert!(empty.contains("<UpdateRoleResult></UpdateRoleResult>"), "{empty}");
    }

    #[test]
    fn escaped_text_cannot_close_an_element() {
        assert_eq!(
            escape("<a href=\"x\">'&'</a>\0\u{1}\r\n\u{85}ü\u{ffff}"),
            "&lt;a href=&quot;x&quot;&gt;&apos;&amp;&apos;&lt;/a&gt;??&#13;\n&#133;ü?"
        );
        let wire_error = WireError {
            code: "InvalidAction",
            status: StatusCode::BAD_REQUEST,
            message: Some("</Message><Code>x</Code>".to_owned()),
        };
        let xml = error(AwsService::Sts, &wire_error, "id");
        assert_eq!(xml.matches("<Code>").count(), 1);
        assert!(xml.contains("&lt;/Message&gt;&lt;Code&gt;x"), "{xml}");
    }

    #[test]
    fn server_errors_have_the_type_receiver() {
        let wire_error = |status| WireError {
            code: "x",
            status,
            message: None,
        };
        let type_of = |status| error(AwsService::Iam, &wire_error(status), "");
        assert!(type_of(StatusCode::INTERNAL_SERVER_ERROR).contains("<Type>Receiver</Type>"));
        assert!(type_of(StatusCode::FORBIDDEN).contains("<Type>Sender</Type>"));
    }

    #[test]
    fn documents_are_percent_encoded() {
        assert_eq!(
            percent_encoded("{\"a\": \"ü~\"}"),
            "%7B%22a%22%3A%20%22%C3%BC~%22%7D"
        );
    }

    #[test]
    fn only_unreserved_characters_are_left_unescaped() {
        for (text, encoded) in [
            ("azAZ09-._~", "azAZ09-._~"),
            ("+ %*/!'()", "%2B%20%25%2A%2F%21%27%28%29"),
            ("\0\n\u{7f}", "%00%0A%7F"),
        ] {
            assert_eq!(percent_encoded(text), encoded);
        }
    }

    #[test]
    fn form_values_are_decoded_once_and_invalid_escapes_rejected() {
        for (text, decoded) in [
            ("", ""),
            ("a+b%20c", "a b c"),
            ("%2B%2b", "++"),
            ("%2541", "%41"),
            ("%C3%bcü", "üü"),
            ("%00", "\0"),
        ] {
            assert_eq!(decode(text).as_deref(), Some(decoded), "{text}");
        }
        for text in [
            "%",
            "a%4",
            "%%41",
            "%4%41",
            "%+1",
            "%1+",
            "%g0",
            "%ü",
            "%u0041",
            "%C3",
            "%C0%80",
            "%ED%A0%80",
        ] {
            assert_eq!(decode(text), None, "{text}");
        }
    }
}
