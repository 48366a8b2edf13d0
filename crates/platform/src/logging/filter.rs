//! Expands the configured `log.filter` to the directives that the logger applies.

/// The target that selects all layers of the server.
const SERVER: &str = "kms_server";

/// The targets of the layers below the server's own crate.
const LAYERS: &[&str] = &[
    "kms_admin",
    "kms_aws_api",
    "kms_grpc_api",
    "kms_iam",
    "kms_key_stores",
    "kms_keyring",
    "kms_kmip_api",
    "kms_operations",
    "kms_platform",
    "kms_service",
    "kms_tasks",
    "kms_transport",
    "kms_xks_proxy",
];

/// Repeats each directive of `filter` that names [`SERVER`] for all [`LAYERS`].
///
/// It also limits openraft to errors unless the filter mentions it. openraft logs every internal step at
/// `info`, and each failed call several times at `warn`. `kms-raft` already logs those failures with the
/// member and the reason.
pub(super) fn expand(filter: &str) -> String {
    let mut expanded = Vec::new();
    for (target, rest) in filter.split(',').map(split_target) {
        if target == SERVER {
            expanded.extend(LAYERS.iter().map(|layer| format!("{layer}{rest}")));
        }
    }

    // Of two directives for one target the later applies, so the filter's own directive for a layer wins.
    expanded.push(filter.to_owned());
    if !filter.contains("openraft") {
        expanded.push("openraft=error".to_owned());
    }
    expanded.join(",")
}

/// Splits a directive into its target, and the span and level that follow.
fn split_target(directive: &str) -> (&str, &str) {
    let directive = directive.trim();
    directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()))
}

#[cfg(test)]
mod tests {
    use super::expand;
    use tracing::{Level, enabled};
    use tracing_subscriber::EnvFilter;
    use tracing_subscriber::layer::SubscriberExt;

    fn with_filter<T>(filter: &str, probe: impl FnOnce() -> T) -> T {
        let subscriber = tracing_subscriber::registry().with(EnvFilter::try_new(filter).unwrap());
        tracing::subscriber::with_default(subscriber, probe)
    }

    /// Asserts that each target gets the levels that the server's own crate gets.
    macro_rules! assert_levels_of_server {
        ($filter:expr, $($target:literal,)+) => {$(
            let server = || [enabled!(target: "kms_server", Level::INFO), enabled!(target: "kms_server", Level::DEBUG)];
            let layer = || [enabled!(target: $target, Level::INFO), enabled!(target: $target, Level::DEBUG)];
            let expected = with_filter($filter, server);
            assert_eq!(with_filter(&expand($filter), layer), expected, "{} with {}", $target, $filter);
        )+};
    }

    #[test]
    fn directive_for_the_server_selects_all_layers() {
        for filter in [
            "info",
            "kms_server",
            "warn,kms=debug",
            "info,kms_server=debug",
            "debug,kms_server=off",
            "kms_server::node::start=debug,kms_server=warn",
        ] {
            assert_levels_of_server! {
                filter,
                "kms_admin::seals",
                "kms_aws_api::api",
                "kms_grpc_api",
                "kms_iam::web_identity",
                "kms_key_stores::hsm",
                "kms_keyring::seal::manager",
                "kms_kmip_api",
                "kms_operations",
                "kms_platform::readiness",
                "kms_server::node::run",
                "kms_service::audit::files",
                "kms_tasks::backup::schedule",
                "kms_transport::http::listener",
                "kms_xks_proxy",
            }
        }
    }

    #[test]
    fn directive_for_a_layer_overrides_that_for_the_server() {
        let filter = expand("kms_service=debug,kms_server=warn");
        assert!(with_filter(
            &filter,
            || enabled!(target: "kms_service::rates", Level::DEBUG)
        ));
        assert!(!with_filter(
            &filter,
            || enabled!(target: "kms_tasks", Level::INFO)
        ));
    }

    #[test]
    fn span_of_a_directive_is_kept() {
        assert_eq!(expand("info"), "info,openraft=error");
        let filter = expand("kms_server[call{operation=Sign}]=debug");
        assert!(
            filter.contains("kms_service[call{operation=Sign}]=debug"),
            "{filter}"
        );
    }
}
