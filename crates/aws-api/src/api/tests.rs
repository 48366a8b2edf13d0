//! Tests of the encoding of responses and errors.

use super::*;
use http_body_util::BodyExt;
use kms_platform::errors::OperationError;

async fn text_of(response: Response<Full<Bytes>>) -> String {
    let bytes = response.into_body().collect().await.unwrap().to_bytes();
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[test]
fn response_has_none_of_the_headers_of_its_request() {
    let sent = HeaderMap::from_iter([
        (AUTHORIZATION, HeaderValue::from_static("a")),
        (CONTENT_TYPE, XML),
    ]);
    let built = response(StatusCode::OK, JSON, "r".to_owned(), sent, Bytes::new());
    let expected = [(CONTENT_TYPE, JSON), (REQUEST_ID, HeaderValue::from_static("r"))];
    assert_eq!(*built.headers(), HeaderMap::from_iter(expected));
}

#[tokio::test]
async fn errors_use_the_protocol_and_id_of_the_request() {
    let json = error_response(&Refusal::UnknownClient, AwsService::Kms, "r-1");
    assert_eq!(json.status(), 400);
    assert_eq!(json.headers()[REQUEST_ID], "r-1");
    assert_eq!(json.headers()[CONTENT_TYPE], "application/x-amz-json-1.1");
    assert_eq!(
        text_of(json).await,
        "{\"__type\":\"UnrecognizedClientException\",\"message\":\"The security token included in the request is \
             invalid.\"}"
    );
    let xml = error_response(&Refusal::UnknownClient, AwsService::Sts, "r-2");
    assert_eq!(xml.status(), 403);
    assert_eq!(xml.headers()[REQUEST_ID], "r-2");
    assert_eq!(xml.headers()[CONTENT_TYPE], "text/xml");
    let text = text_of(xml).await;
    assert!(text.contains("<Code>InvalidClientTokenId</Code>"), "{text}");
    assert!(text.contains("<RequestId>r-2</RequestId>"), "{text}");
}

#[tokio::test]
async fn errors_without_a_message_in_aws_have_none_here() {
    for (refusal, exception) in [
        (
            kms_domain::KmsError::InvalidCiphertext,
            "InvalidCiphertextException",
        ),
        (
            kms_domain::KmsError::InvalidSignature,
            "KMSInvalidSignatureException",
        ),
        (kms_domain::KmsError::InvalidMac, "KMSInvalidMacException"),
    ] {
        let error = error_response(&OperationError::from(refusal).into(), AwsService::Kms, "r");
        assert_eq!(text_of(error).await, format!("{{\"__type\":\"{exception}\"}}"));
    }
}
