//! Interprets the errors of the transport and of TLS.

use std::error::Error;
use std::path::Path;

/// Returns the Unix time at which a node's certificate expired, if that is why rustls rejected it.
pub(crate) fn expiry_in_error(reason: &str) -> Option<i64> {
    let (_, rest) = reason.split_once("certificate is not valid after ")?;
    rest.split(' ').next()?.parse().ok()
}

/// Whether TLS failed because one side rejected the other's certificate. This matches the messages of rustls,
/// because hyper turns its errors into text.
pub(super) fn is_certificate_error(error: &(dyn Error + 'static)) -> bool {
    in_chain(error, |error| {
        let text = error.to_string();
        text.contains("received fatal alert") || text.contains("invalid peer certificate")
    })
}

/// Adds to an error of rustls whose certificate was rejected, and which file to check. Returns any other
/// `reason` unchanged.
pub(super) fn explain_tls_error(reason: &str, server_ca: &Path, certificate: &Path) -> String {
    if let Some((_, detail)) = reason.rsplit_once("invalid peer certificate: ") {
        let ca = server_ca.display();
        format!("the node's certificate failed verification with the CA in {ca} ({detail})")
    } else if let Some((_, alert)) = reason.rsplit_once("received fatal alert: ") {
        let own = certificate.display();
        format!("the node rejected your certificate {own} (TLS alert {alert})")
    } else {
        reason.to_owned()
    }
}

/// Whether `predicate` holds for an error or for any of its sources.
pub(super) fn in_chain(
    error: &(dyn Error + 'static),
    predicate: impl Fn(&(dyn Error + 'static)) -> bool,
) -> bool {
    let mut next = Some(error);
    while let Some(error) = next {
        if predicate(error) {
            return true;
        }
        next = error.source();
    }
    false
}

/// Formats an error and its sources on one line, without repetitions.
pub(super) fn chain(error: &(dyn Error + 'static)) -> String {
    let mut parts: Vec<String> = Vec::new();
    let mut next = Some(error);
    while let Some(error) = next {
        let part = error.to_string();
        if parts.last().is_none_or(|last| !last.contains(&part)) {
            parts.push(part);
        }
        next = error.source();
    }
    parts.join(": ")
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::explain_tls_error;

    #[test]
    fn tls_errors_say_whose_certificate_and_name_the_file() {
        let explain = |reason: &str| explain_tls_error(reason, Path::new("ca.pem"), Path::new("me.pem"));
        assert_eq!(
            explain("transport error: invalid peer certificate: BadSignature"),
            "the node's certificate failed verification with the CA in ca.pem (BadSignature)"
        );
        assert_eq!(
            explain("transport error: received fatal alert: DecryptError"),
            "the node rejected your certificate me.pem (TLS alert DecryptError)"
        );
        assert_eq!(explain("connection refused"), "connection refused");
    }
}
