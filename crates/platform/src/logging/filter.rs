//! Expands the configured `log.filter` to the directives that the logger applies.

/// Targets, and the earlier names that also select them. Configurations of releases use the latter.
const ALIASES: &[(&str, &str)] = &[
    ("kms_admin", "kms_server::admin"),
    ("kms_aws_api", "kms_server::http"),
    ("kms_grpc_api", "kms_server::grpc"),
    ("kms_iam", "kms_server"),
    ("kms_key_stores", "kms_server::key_stores"),
    ("kms_key_stores", "kms_service::key_stores"),
    ("kms_keyring", "kms_server"),
    ("kms_operations", "kms_server::operations"),
    ("kms_platform", "kms_server"),
    ("kms_platform::data_folder", "kms_server::node::start"),
    ("kms_platform::readiness", "kms_server::node::readiness"),
    ("kms_service", "kms_server"),
    ("kms_service::handler", "kms_server::service::handler"),
    (
        "kms_service::operation_metrics",
        "kms_server::service::operation_metrics",
    ),
    ("kms_service::rates", "kms_server::service::rates"),
    ("kms_service::spare_pairs", "kms_server::service::spare_pairs"),
    (
        "kms_service::unflushed_uses",
        "kms_server::service::unflushed_uses",
    ),
    ("kms_service::work_pool", "kms_server::service::work_pool"),
    ("kms_tasks", "kms_server"),
    ("kms_transport", "kms_server"),
    ("kms_transport", "kms_platform"),
    ("kms_kmip_api", "kms_server::kmip"),
    ("kms_xks_proxy", "kms_server::xks_proxy"),
];

/// Adds a directive for each target that `filter` selects by its alias.
///
/// It also limits openraft to errors unless the filter mentions it. openraft logs every internal step at
/// `info`, and each failed call several times at `warn`. `kms-raft` already logs those failures with the
/// member and the reason.
pub(super) fn expand(filter: &str) -> String {
    let mut directives: Vec<(&str, &str)> = filter.split(',').map(split_target).collect();
    // Of two directives for one target the later applies, so the more specific must be later.
    directives.sort_by_key(|(selector, _)| selector.len());
    let mut expanded = Vec::new();
    for (selector, rest) in directives {
        for (target, alias) in ALIASES {
            // The crate's directive covers its modules, and the filter may override it.
            if target.contains("::") && "kms_server".starts_with(selector) {
                continue;
            }
            if let Some(module) = selector.strip_prefix(alias) {
                expanded.push(format!("{target}{module}{rest}"));
            } else if alias.starts_with(selector) && !target.starts_with(selector) {
                expanded.push(format!("{target}{rest}"));
            }
        }
    }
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

    /// Asserts that each target gets the levels that its earlier name would get.
    macro_rules! assert_same_levels {
        ($filter:expr, $($old:literal => $new:literal,)+) => {$(
            let old = || [enabled!(target: $old, Level::INFO), enabled!(target: $old, Level::DEBUG)];
            let new = || [enabled!(target: $new, Level::INFO), enabled!(target: $new, Level::DEBUG)];
            let expected = with_filter($filter, old);
            assert_eq!(with_filter(&expand($filter), new), expected, "{} with {}", $new, $filter);
        )+};
    }

    #[test]
    fn filter_of_a_release_selects_the_same_events() {
        for filter in [
            "info",
            "kms_server",
            "warn,kms=debug",
            "info,kms_server=debug",
            "debug,kms_server=off",
            "warn,kms_s=debug",
            "kms_server::http=debug,kms_server=warn",
            "info,kms_server::http::api=debug,kms_server::node=warn",
            "debug,kms_server::service=off,kms_server::service::work_pool::worker=info",
            "warn,kms_server::a=debug,kms_server::key_stores=info,kms_server::seal=debug",
            "warn,kms_server::backup=info,kms_server::web_identity=debug,kms_server::xks_proxy=info",
        ] {
            assert_same_levels! {
                filter,
                "kms_server::admin::seals" => "kms_admin::seals",
                "kms_server::audit::files" => "kms_service::audit::files",
                "kms_server::backup::schedule" => "kms_tasks::backup::schedule",
                "kms_server::http::api" => "kms_aws_api::api",
                "kms_server::http::listener" => "kms_transport::http::listener",
                "kms_server::key_stores::hsm" => "kms_key_stores::hsm",
                "kms_server::node::readiness" => "kms_platform::readiness",
                "kms_server::node::run" => "kms_server::node::run",
                "kms_server::seal::manager" => "kms_keyring::seal::manager",
                "kms_server::service::rates" => "kms_service::rates",
                "kms_server::service::work_pool::worker" => "kms_service::work_pool::worker",
                "kms_server::web_identity" => "kms_iam::web_identity",
                "kms_server::xks_proxy" => "kms_xks_proxy",
            }
        }
    }

    #[test]
    fn filter_for_a_crate_selects_the_modules_that_left_it() {
        for filter in [
            "warn,kms_service=debug",
            "debug,kms_service=off",
            "kms_service::key_stores=debug,kms_service=warn",
            "info,kms_service::key_stores::hsm=debug,kms_service::audit=off",
            "warn,kms_platform=debug",
            "kms_platform::http=debug,kms_platform=off",
            "info,kms_platform::grpc::server=debug,kms_platform::tls=off",
        ] {
            assert_same_levels! {
                filter,
                "kms_service::key_stores::external" => "kms_key_stores::external",
                "kms_service::key_stores::hsm::keys" => "kms_key_stores::hsm::keys",
                "kms_platform::grpc::server" => "kms_transport::grpc::server",
                "kms_platform::http::listener" => "kms_transport::http::listener",
            }
        }
    }

    #[test]
    fn directive_for_a_crate_overrides_its_alias() {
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
        let filter = expand("kms_server::service[call{operation=Sign}]=debug");
        assert!(
            filter.contains("kms_service::handler[call{operation=Sign}]=debug"),
            "{filter}"
        );
    }
}
