//! Responses that a healthy S3 server does not produce on demand.

use super::settings;
use crate::bucket::conditions::Support;
use crate::store::Backend;
use crate::upload::BUCKET_PART_BYTES;
use crate::{ErrorKind, Store};
use std::io::Write;
use std::sync::{Arc, Mutex};
use tempfile::NamedTempFile;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

const TOKEN: &str = "FwoGZXIvYXdzEBYa";

/// A server on loopback that sends fixed responses in order, and then stops responding.
struct Server {
    store: Store,
    requests: Arc<Mutex<Vec<String>>>,
    credentials: NamedTempFile,
}

impl Server {
    async fn start(timeout_s: u64, responses: Vec<String>) -> Self {
        Self::start_with(&format!("timeout_s = {timeout_s}"), responses).await
    }

    async fn start_with(setting: &str, responses: Vec<String>) -> Self {
        let server = Self::start_untested(setting, responses).await;
        if let Backend::Bucket(bucket) = &server.store.backend {
            bucket.conditions.get_or_init(|| Support::Evaluates);
        }
        server
    }

    /// Starts a server whose store has yet to find out whether it evaluates conditions.
    async fn start_untested(setting: &str, responses: Vec<String>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut credentials = NamedTempFile::new().unwrap();
        let keys = "aws_access_key_id = ID\naws_secret_access_key = SECRET";
        writeln!(credentials, "{keys}\naws_session_token = {TOKEN}").unwrap();
        let mut settings = settings(&format!("endpoint = 'http://{address}'\n{setting}"));
        credentials.path().clone_into(&mut settings.credentials_file);

        let requests = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&requests);
        tokio::spawn(async move {
            for response in responses {
                let mut socket = BufReader::new(listener.accept().await.unwrap().0);
                let mut head = String::new();
                while socket.read_line(&mut head).await.unwrap() > 2 {}
                let length = head
                    .lines()
                    .find_map(|line| line.strip_prefix("content-length: "));
                let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
                socket.read_exact(&mut body).await.unwrap();
                received.lock().unwrap().push(head);
                socket.write_all(response.as_bytes()).await.unwrap();
            }
            std::future::pending::<()>().await;
        });
        Self {
            store: Store::open(&"s3://bucket/prefix".parse().unwrap(), Some(&settings)).unwrap(),
            requests,
            credentials,
        }
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }
}

fn response(status: u16, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status} -\r\nconnection: close\r\netag: \"1\"\r\nlocation: /elsewhere\r\n\
         content-length: {length}\r\n\r\n{body}"
    )
}

fn error(status: u16, code: &str, message: &str) -> String {
    let body =
        format!("<Error><Code>{code}</Code><Message>{message}</Message><Token-0>{TOKEN}</Token-0></Error>");
    response(status, &body)
}

#[tokio::test]
async fn error_response_is_described_without_secrets_or_controls() {
    let message = format!("{TOKEN}\u{1b}[2J\n{}", "x".repeat(5_000));
    let server = Server::start(60, vec![error(400, "InvalidToken", &message)]).await;
    let error = server.store.get("a", 9).await.unwrap_err();
    let text = error.to_string();
    assert_eq!(error.kind(), ErrorKind::Denied);
    assert!(text.starts_with("cannot read s3://bucket/prefix/a: the server responded with InvalidToken"));
    assert!(text.ends_with("check the access key in object_store.credentials_file"));
    assert!(
        text.len() < 500 && !text.contains(TOKEN) && !text.contains(char::is_control),
        "{text}"
    );
}

#[tokio::test]
async fn redirect_is_reported_and_not_followed() {
    let server = Server::start(60, vec![response(307, ""), response(200, "moved")]).await;
    let error = server.store.get("a", 9).await.unwrap_err().to_string();
    assert!(
        error.contains("HTTP status 307; check object_store.region"),
        "{error}"
    );
    assert_eq!(server.requests().len(), 1);
}

#[tokio::test]
async fn brief_failures_are_retried() {
    let truncated = response(200, "whole").replace("whole", "wh");
    let responses = vec![error(503, "SlowDown", ""), truncated, response(200, "whole")];
    let server = Server::start(60, responses).await;
    assert_eq!(server.store.get("a", 9).await.unwrap(), "whole");
}

#[tokio::test]
async fn silent_server_times_out() {
    let server = Server::start(1, Vec::new()).await;
    let error = server.store.list("", None, 1).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unreachable);
    assert!(
        error.to_string().contains("did not respond within 1 s"),
        "{error}"
    );
}

#[tokio::test]
async fn web_server_is_not_mistaken_for_an_empty_bucket() {
    let page = "<html><body>Welcome</body></html>";
    let server = Server::start(60, vec![response(404, page), response(200, page)]).await;
    let errors = [
        server.store.get("a", 9).await.unwrap_err(),
        server.store.list("", None, 1).await.unwrap_err(),
    ];
    for error in errors {
        assert_eq!(error.kind(), ErrorKind::Other);
        assert!(error.to_string().contains("is an S3 server"), "{error}");
    }
}

/// Creates two objects, and returns the method of each request, with `if` for a condition.
async fn requests_for_two_objects(statuses: &[u16]) -> (String, bool) {
    let responses = statuses.iter().map(|status| match status {
        200 => response(200, ""),
        404 => error(404, "NoSuchKey", ""),
        _ => error(*status, "", ""),
    });
    let server = Server::start_untested("", responses.collect()).await;
    for name in ["a", "b"] {
        server.store.create(name, "new".into()).await.unwrap();
    }

    let describe = |head: &String| {
        let condition = if head.contains("if-none-match: *") {
            " if"
        } else {
            ""
        };
        format!("{}{condition}", &head[..3])
    };
    let requests: Vec<String> = server.requests().iter().map(describe).collect();
    (requests.join(", "), server.store.ignores_conditions())
}

#[tokio::test]
async fn names_are_looked_up_unless_the_server_evaluates_conditions() {
    for (statuses, expected, is_ignored) in [
        (&[404, 200, 412, 200][..], "GET, PUT if, PUT if, PUT if", false),
        (&[403, 200, 403, 200], "GET, PUT if, PUT if, PUT if", false),
        (&[404, 200, 200, 404, 200], "GET, PUT if, PUT if, GET, PUT", true),
        (
            &[404, 501, 404, 200, 404, 200],
            "GET, PUT if, GET, PUT, GET, PUT",
            false,
        ),
        (
            &[404, 200, 400, 404, 200, 412],
            "GET, PUT if, PUT if, GET, PUT if, PUT if",
            false,
        ),
    ] {
        let found = requests_for_two_objects(statuses).await;
        assert_eq!(found, (expected.to_owned(), is_ignored));
    }
}

#[tokio::test]
async fn unusable_credentials_send_no_request() {
    let server = Server::start(60, vec![response(200, "")]).await;
    for (text, expected) in [
        ("", "has no aws_access_key_id"),
        (
            "aws_access_key_id = I\u{1}D\naws_secret_access_key = SECRET",
            "not printable",
        ),
    ] {
        std::fs::write(&server.credentials, text).unwrap();
        let error = server.store.get("a", 9).await.unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("SECRET"), "{error}");
    }
    assert!(server.requests().is_empty());
}

/// Returns a page of a listing that has one object, followed by the elements in `end`.
fn page(name: &str, end: &str) -> String {
    let body = format!(
        "<ListBucketResult><Contents><Key>prefix/{name}</Key><Size>1</Size>\
         <LastModified>2027-01-31T06:00:00Z</LastModified></Contents>{end}</ListBucketResult>"
    );
    response(200, &body)
}

fn truncated(token: &str) -> String {
    format!("<IsTruncated>true</IsTruncated><NextContinuationToken>{token}</NextContinuationToken>")
}

#[tokio::test]
async fn truncated_listing_without_a_token_fails() {
    for end in [
        "<IsTruncated>true</IsTruncated><NextMarker>a</NextMarker>",
        &truncated(""),
    ] {
        let server = Server::start(60, vec![page("a", end); 2]).await;
        for error in [
            server.store.list("", None, 9).await.unwrap_err(),
            server.store.folders("").await.unwrap_err(),
        ] {
            assert!(error.to_string().contains("no continuation token"), "{error}");
        }
    }
}

#[tokio::test]
async fn listing_that_does_not_advance_fails() {
    let server = Server::start(60, vec![page("a", &truncated("1")); 2]).await;
    let error = server.store.list("", None, 2).await.unwrap_err();
    assert!(error.to_string().contains("repeated a continuation"), "{error}");
}

#[tokio::test]
async fn listing_whose_document_is_cut_off_fails() {
    let server = Server::start(60, vec![response(200, "<ListBucketResult><Name>bucket</Name>")]).await;
    assert!(server.store.list("", None, 9).await.is_err());
}

#[tokio::test]
async fn overlapping_pages_list_each_object_once() {
    let pages = vec![
        page("a", &truncated("1")),
        page("a", &truncated("2")),
        page("b", ""),
    ];
    let server = Server::start(60, pages).await;
    let entries = server.store.list("", None, 2).await.unwrap();
    let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
    assert_eq!(names, ["a", "b"]);
}

#[tokio::test]
async fn rejected_checksum_names_the_setting_that_omits_it() {
    let rejection = error(400, "InvalidArgument", "Unsupported header x-amz-checksum-sha256");
    let server = Server::start(60, vec![rejection]).await;
    let error = server.store.create("a", "new".into()).await.unwrap_err();
    assert!(server.requests()[0].contains("x-amz-checksum-sha256: "));
    assert!(
        error.to_string().ends_with("object_store.send_checksums"),
        "{error}"
    );

    let responses = [vec![response(200, "")], until_completion(), vec![completed()]].concat();
    let server = Server::start_with("send_checksums = false", responses).await;
    server.store.create("a", "new".into()).await.unwrap();
    upload_two_parts(&server).await.unwrap();
    let requests = server.requests().concat();
    assert!(
        !requests.contains("x-amz-checksum") && !requests.contains("UNSIGNED-PAYLOAD"),
        "{requests}"
    );
}

/// Amazon S3 rejects these headers in reads and in the parts of an upload.
#[tokio::test]
async fn encryption_headers_are_sent_only_when_an_object_is_started() {
    let settings = "server_side_encryption = 'aws:kms'\nsse_kms_key_id = 'alias/backups'";
    let responses = [vec![response(200, "")], until_completion(), vec![completed()]].concat();
    let server = Server::start_with(settings, responses).await;
    server.store.create("a", "new".into()).await.unwrap();
    upload_two_parts(&server).await.unwrap();

    for header in [
        "x-amz-server-side-encryption: aws:kms",
        "x-amz-server-side-encryption-aws-kms-key-id: alias/backups",
    ] {
        let sent: Vec<bool> = server
            .requests()
            .iter()
            .map(|head| head.contains(header))
            .collect();
        assert_eq!(sent, [true, false, true, false, false, false], "{header}");
    }
}

async fn upload_two_parts(server: &Server) -> crate::Result<()> {
    let mut upload = server.store.upload("large");
    upload.write(&vec![b'x'; BUCKET_PART_BYTES + 1]).await?;
    Box::pin(upload.finish()).await.map(drop)
}

/// Returns the responses to the requests of [`upload_two_parts`] that precede its completion.
fn until_completion() -> Vec<String> {
    let started = "<InitiateMultipartUploadResult><UploadId>7</UploadId></InitiateMultipartUploadResult>";
    vec![
        error(404, "NoSuchKey", ""),
        response(200, started),
        response(200, ""),
        response(200, ""),
    ]
}

fn completed() -> String {
    response(
        200,
        "<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>",
    )
}

/// Returns the response to a ranged read of an object that is as large as that of [`upload_two_parts`].
fn range(start: usize, body: &str) -> String {
    let last = start + body.len() - 1;
    let header = format!(
        "\r\ncontent-range: bytes {start}-{last}/{}\r\n",
        BUCKET_PART_BYTES + 1
    );
    response(206, body).replacen("\r\n", &header, 1)
}

#[tokio::test]
async fn completion_is_conditional_unless_the_server_refuses_that() {
    for status in [400, 501] {
        let rest = vec![
            error(status, "NotImplemented", ""),
            error(404, "NoSuchKey", ""),
            completed(),
        ];
        let server = Server::start(60, [until_completion(), rest].concat()).await;
        let uploaded = upload_two_parts(&server).await;
        let requests = server.requests().split_off(until_completion().len());
        assert!(requests[0].contains("if-none-match: *"), "{requests:?}");
        assert!(requests[1].starts_with("GET ") && !requests[2].contains("if-none-match"));
        uploaded.unwrap();
    }
}

#[tokio::test]
async fn completion_that_fails_with_status_200_is_retried() {
    let rest = vec![error(200, "InternalError", ""), completed()];
    let server = Server::start(60, [until_completion(), rest].concat()).await;
    upload_two_parts(&server).await.unwrap();
}

/// The response to the first attempt is lost, and the second attempt finds an object.
#[tokio::test]
async fn repeated_completion_accepts_only_its_own_object() {
    for (rejection, last_part, expected) in [
        (error(404, "NoSuchUpload", ""), "x", Ok(())),
        (error(412, "PreconditionFailed", ""), "x", Ok(())),
        (
            error(412, "PreconditionFailed", ""),
            "y",
            Err(ErrorKind::AlreadyExists),
        ),
    ] {
        let rest = vec![
            String::new(),
            rejection,
            range(0, &"x".repeat(BUCKET_PART_BYTES)),
            range(BUCKET_PART_BYTES, last_part),
            error(416, "InvalidRange", ""),
        ];
        let server = Server::start(60, [until_completion(), rest].concat()).await;
        assert_eq!(
            upload_two_parts(&server).await.map_err(|error| error.kind()),
            expected
        );
    }
}

#[tokio::test]
async fn patient_read_outlasts_throttling_but_not_a_denial() {
    let mut responses = vec![error(503, "SlowDown", ""); 4];
    responses.extend([response(200, "whole"), error(403, "AccessDenied", "")]);
    let server = Server::start(60, responses).await;
    let store = server.store.clone().with_patience(Some(crate::Patience {
        limit: std::time::Duration::from_secs(60),
        report: |line| assert!(line.contains("SlowDown"), "{line}"),
    }));
    assert_eq!(store.get("a", 9).await.unwrap(), "whole");
    assert_eq!(store.get("a", 9).await.unwrap_err().kind(), ErrorKind::Denied);
}

#[tokio::test]
async fn listing_omits_names_that_the_library_rejects() {
    let entries = ["a", "b\tc", "d&#x9;", "e\n", "f&#0;", "", "..", "g"].map(|name| {
        format!(
            "<Contents><Key>prefix/{name}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>\
             </Contents><CommonPrefixes><Prefix>prefix/{name}/</Prefix></CommonPrefixes>"
        )
    });
    let listing = response(
        200,
        &format!("<ListBucketResult>{}</ListBucketResult>", entries.concat()),
    );
    let server = Server::start(60, vec![listing; 2]).await;
    let objects = server.store.list("", None, 9).await.unwrap();
    assert!(objects.iter().map(|entry| &entry.name).eq(["a", "g"]));
    assert_eq!(server.store.folders("").await.unwrap(), ["a", "g"]);
}

#[tokio::test]
async fn denied_write_succeeds_only_if_the_object_has_its_bytes() {
    for (existing, expected) in [
        (response(200, "new"), Ok(())),
        (response(200, "old"), Err(ErrorKind::AlreadyExists)),
        (
            error(403, "InvalidObjectState", ""),
            Err(ErrorKind::AlreadyExists),
        ),
        (error(404, "NoSuchKey", ""), Err(ErrorKind::Denied)),
    ] {
        let server = Server::start(60, vec![error(403, "AccessDenied", ""), existing]).await;
        let created = server.store.create("a", "new".into()).await;
        assert_eq!(created.map_err(|error| error.kind()), expected);
    }
}
