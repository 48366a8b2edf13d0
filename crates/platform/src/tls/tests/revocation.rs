//! Tests of revoked and expired certificates, on new connections, open connections and reloads.

use super::*;
use crate::config::Listener;
use futures_util::FutureExt;
use tonic::Streaming;
use tonic_health::pb::HealthCheckResponse;

/// One day in seconds.
const DAY: i64 = 86_400;

/// Writes the listener files for `issued`, including a revocation list.
fn files_with_list(folder: &Path, name: &str, issued: &Issued, ca_pem: &str, list: &str) -> Listener {
    let mut files = listener_files(folder, name, issued, ca_pem);
    std::fs::write(files.crl.insert(folder.join(format!("{name}-crl.pem"))), list).unwrap();
    files
}

fn load(files: &Listener) -> Arc<ReloadingTls> {
    Arc::new(ReloadingTls::load("test", files, Mode::Development).unwrap())
}

/// Starts a streaming call that lasts as long as its connection, like those between nodes.
async fn watch(client: &mut HealthClient<Channel>) -> Streaming<HealthCheckResponse> {
    try_watch(client).await.expect("the stream opens")
}

async fn try_watch(client: &mut HealthClient<Channel>) -> Option<Streaming<HealthCheckResponse>> {
    let response = client.watch(HealthCheckRequest::default()).await.ok()?;
    let mut stream = response.into_inner();
    stream.message().await.ok()??;
    Some(stream)
}

async fn is_cut(mut stream: Streaming<HealthCheckResponse>) -> bool {
    timeout(LONG_WAIT, stream.message())
        .await
        .is_ok_and(|ended| ended.is_err())
}

#[tokio::test]
async fn revocation_closes_and_rejects_only_the_revoked_peer() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("test");
    let (pem, stolen) = (authority.pem(), node_certificate(&authority, 2));
    let none = authority.revoke(&[], DAY);
    let files = files_with_list(
        folder.path(),
        "server",
        &node_certificate(&authority, 1),
        &pem,
        &none,
    );
    let server = load(&files);
    let address = serve(Arc::clone(&server)).await;
    let mut revoked = dial(&loaded(folder.path(), "revoked", &stolen, &pem), &address);
    let other = loaded(folder.path(), "other", &node_certificate(&authority, 3), &pem);
    let mut other = dial(&other, &address);
    let (of_revoked, mut of_other) = (watch(&mut revoked).await, watch(&mut other).await);

    std::fs::write(files.crl.unwrap(), authority.revoke(&[&stolen], DAY)).unwrap();
    server.reload();
    assert!(is_cut(of_revoked).await);
    let status = revoked.check(HealthCheckRequest::default()).await.unwrap_err();
    assert!(status.message().contains("has been revoked"), "{status}");
    other.check(HealthCheckRequest::default()).await.unwrap();
    assert!(
        of_other.message().now_or_never().is_none(),
        "the other stream must stay open"
    );
}

#[tokio::test]
async fn dialler_disconnects_from_a_revoked_node() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("test");
    let (pem, stolen) = (authority.pem(), node_certificate(&authority, 1));
    let address = serve(loaded(folder.path(), "server", &stolen, &pem)).await;
    let none = authority.revoke(&[], DAY);
    let files = files_with_list(
        folder.path(),
        "member",
        &node_certificate(&authority, 2),
        &pem,
        &none,
    );
    let member = load(&files);
    let mut client = dial(&member, &address);
    let open = watch(&mut client).await;

    std::fs::write(files.crl.unwrap(), authority.revoke(&[&stolen], DAY)).unwrap();
    member.reload();
    assert!(is_cut(open).await);
    assert!(client.check(HealthCheckRequest::default()).await.is_err());
}

#[tokio::test]
async fn connection_closes_when_its_ca_is_removed() {
    let folder = tempfile::tempdir().unwrap();
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let both = format!("{}{}", old.pem(), new.pem());
    let files = listener_files(folder.path(), "server", &node_certificate(&new, 1), &both);
    let server = load(&files);
    let address = serve(Arc::clone(&server)).await;
    let of_old = loaded(folder.path(), "of-old", &node_certificate(&old, 2), &both);
    let open = watch(&mut dial(&of_old, &address)).await;

    std::fs::write(&files.ca, new.pem()).unwrap();
    server.reload();
    assert!(is_cut(open).await);
}

#[tokio::test]
async fn connection_closes_when_peer_certificate_expires() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("test");
    let pem = authority.pem();
    let server = loaded(folder.path(), "server", &node_certificate(&authority, 1), &pem);
    let address = serve(server).await;
    let mut open = None;
    // On a slow machine, a short-lived certificate expires before the stream is open.
    for seconds in [1, 4, 16] {
        let brief = authority.issue_until(&node_dns_name("local", &region(), 2), &[NODE_2], seconds);
        let files = listener_files(folder.path(), "brief", &brief, &pem);
        if let Ok(brief) = ReloadingTls::load("test", &files, Mode::Development) {
            open = try_watch(&mut dial(&Arc::new(brief), &address)).await;
        }
        if open.is_some() {
            break;
        }
    }
    let open = open.expect("a valid certificate is accepted");
    let other = loaded(folder.path(), "other", &node_certificate(&authority, 3), &pem);
    let mut of_other = watch(&mut dial(&other, &address)).await;
    assert!(is_cut(open).await);
    assert!(
        of_other.message().now_or_never().is_none(),
        "the other stream must stay open"
    );
}

#[tokio::test]
async fn crl_rejects_only_the_listed_certificates() {
    let folder = tempfile::tempdir().unwrap();
    // A renewed CA often keeps its name.
    let (old, new, silent) = (Authority::new("a"), Authority::new("a"), Authority::new("b"));
    let all = format!("{}{}{}", old.pem(), new.pem(), silent.pem());
    let revoked = node_certificate(&new, 2);
    // Both lists are outdated, and the newer one comes second in the file.
    let lists = format!("{}{}", new.revoke(&[], -2 * DAY), new.revoke(&[&revoked], -DAY));
    let files = files_with_list(folder.path(), "server", &node_certificate(&new, 1), &all, &lists);
    let address = serve(load(&files)).await;
    for (name, certificate, admitted) in [
        ("revoked", &revoked, false),
        ("of-new", &node_certificate(&new, 2), true),
        ("of-old", &node_certificate(&old, 2), true),
        ("of-silent", &node_certificate(&silent, 2), true),
    ] {
        let peer = loaded(folder.path(), name, certificate, &all);
        assert_eq!(reaches(&peer, &address).await, admitted, "{name}");
    }
}

#[test]
fn crl_file_without_a_list_signed_by_a_ca_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let (mine, other) = (Authority::new("same name"), Authority::new("same name"));
    let issued = node_certificate(&mine, 1);
    for (list, expected) in [
        (other.revoke(&[], DAY), "has signed"),
        (mine.pem(), "contains no revocation list"),
    ] {
        let files = files_with_list(folder.path(), "server", &issued, &mine.pem(), &list);
        let error = ReloadingTls::load("test", &files, Mode::Development)
            .err()
            .unwrap();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn reload_ignores_expired_or_wrong_node_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("test");
    let name = node_dns_name("local", &region(), 1);
    let first = authority.issue_until(&name, &[NODE_1], DAY);
    let listener = listener_files(folder.path(), "server", &first, &authority.pem());
    let files = TlsFiles {
        uri: Some(NODE_1.to_owned()),
        ..TlsFiles::from(&listener)
    };
    let tls = ReloadingTls::load("test", files, Mode::Development).unwrap();
    let before = tls.expires_at();
    for (what, issued, is_taken) in [
        ("expired", authority.issue_until(&name, &[NODE_1], -60), false),
        (
            "another node's",
            authority.issue_until(&name, &[NODE_2], 2 * DAY),
            false,
        ),
        ("renewed", authority.issue_until(&name, &[NODE_1], 2 * DAY), true),
    ] {
        std::fs::write(&listener.certificate, &issued.certificate).unwrap();
        write_key(&listener.key, &issued.key);
        tls.reload();
        assert_eq!(tls.expires_at() > before, is_taken, "{what}");
        assert_eq!(tls.expires_at() == before, !is_taken, "{what}");
    }
}
