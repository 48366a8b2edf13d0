//! Tests of parsing and validating the configuration.

use super::*;

const EXAMPLE: &str = include_str!("../../../../cluster-configs/single-node/node-1.toml");

fn load(text: &str) -> Result<Config, ConfigError> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.toml");
    std::fs::write(&path, text).unwrap();
    Config::load(&path)
}

fn examples() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../cluster-configs");
    let folders = ["single-node", "one-region", "three-regions"];
    let mut files: Vec<PathBuf> = folders
        .iter()
        .flat_map(|folder| std::fs::read_dir(root.join(folder)).unwrap())
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|e| e == "toml"))
        .filter(|path| !path.ends_with("kmsctl.toml"))
        .collect();
    files.sort();
    files
}

#[test]
fn examples_are_valid_and_use_distinct_addresses() {
    let files = examples();
    assert_eq!(files.len(), 1 + 3 + 9);
    let mut of_three_regions = std::collections::BTreeSet::new();
    for file in files {
        let config = Config::load(&file).unwrap();
        if file.parent().unwrap().ends_with("three-regions") {
            let listens = [
                config.client.listen,
                config.http.unwrap().listen,
                config.admin.listen,
                config.raft.listen,
                config.replication.listen,
                config.metrics.listen,
            ];
            assert!(
                listens.into_iter().all(|l| of_three_regions.insert(l)),
                "{file:?}"
            );
        }
    }
}

/// The single-node example documents every setting. A new setting with a default would otherwise be easy to
/// leave out of it.
#[test]
fn the_single_node_example_shows_every_setting_at_its_default() {
    let example: toml::Table = toml::from_str(EXAMPLE).unwrap();
    let limits = format!("{:?}", Limits::default());
    let consensus = format!("{:?}", Consensus::default());
    for (section, defaults) in [("limits", limits), ("consensus", consensus)] {
        let shown = example[section].as_table().unwrap();
        assert_eq!(shown.len(), defaults.matches(": ").count(), "{section}");
        for (setting, value) in shown {
            assert!(
                defaults.contains(&format!("{setting}: {value}")),
                "{section}.{setting} = {value}"
            );
        }
    }
}

#[test]
fn every_listener_with_cas_may_have_revocation_lists() {
    let config = load(&EXAMPLE.replace("# crl = ", "crl = ")).unwrap();
    for list in [
        config.client.crl,
        config.admin.crl,
        config.raft.crl,
        config.replication.crl,
    ] {
        assert!(list.unwrap().is_absolute());
    }
}

#[test]
fn an_unknown_setting_is_refused_by_name_anywhere() {
    for (before, after) in [
        ("node_id = 1", "node_id = 1\nnode_name = \"a\""),
        ("filter = \"info\"", "filtre = \"info\""),
        ("provider = \"file\"", "provider = \"file\"\npassword = \"x\""),
        ("heartbeat_ms = 100", "heartbeat = 100"),
        ("connections_max = 10000", "connection_max = 10000"),
    ] {
        let text = EXAMPLE.replace(before, after);
        assert_ne!(text, EXAMPLE);
        let problem = load(&text).unwrap_err().to_string();
        assert!(problem.contains("unknown field"), "{problem}");
        assert!(problem.contains("node.toml"), "{problem}");
    }
}

#[test]
fn invalid_setting_is_named_in_the_error() {
    for (before, after, setting) in [
        ("cluster = \"local\"", "cluster = \"Local\"", "cluster"),
        ("node_id = 1", "node_id = 0", "node_id"),
        (
            "listen = \"127.0.0.1:7105\"",
            "listen = \"0.0.0.0:7105\"",
            "metrics.listen",
        ),
        (
            "listen = \"127.0.0.1:7101\"",
            "listen = \"0.0.0.0:7101\"",
            "client.listen",
        ),
        (
            "listen = \"127.0.0.1:7102\"",
            "listen = \"127.0.0.1:7101\"",
            "admin.listen",
        ),
        (
            "listen = \"127.0.0.1:7106\"",
            "listen = \"127.0.0.1:7101\"",
            "http.listen",
        ),
        (
            "listen = \"127.0.0.1:7106\"",
            "listen = \"127.0.0.1:7106\"\ncertificate = \"a.pem\"",
            "http.key",
        ),
        (
            "listen = \"127.0.0.1:7106\"",
            "listen = \"127.0.0.1:7106\"\nkey = \"a.key\"",
            "http.certificate",
        ),
        (
            "http_idle_ms_max = 60000",
            "http_idle_ms_max = 0",
            "limits.http_idle_ms_max",
        ),
        (
            "replication_in_flight_bytes_max = 4194304",
            "replication_in_flight_bytes_max = 8388609",
            "limits.replication_in_flight_bytes_max",
        ),
        (
            "\"https://127.0.0.1:7104\"",
            "\"https://127.0.0.1\"",
            "replication.advertise",
        ),
        (
            "election_ms_max = 600",
            "election_ms_max = 300",
            "consensus.election_ms_max",
        ),
        (
            "heartbeat_ms = 100",
            "heartbeat_ms = 200",
            "consensus.election_ms_min",
        ),
        (
            "material_cache_s_max = 300",
            "material_cache_s_max = 301",
            "limits.material_cache_s_max",
        ),
    ] {
        let text = EXAMPLE.replace(before, after);
        assert_ne!(text, EXAMPLE, "{setting}");
        match load(&text).unwrap_err() {
            ConfigError::Invalid { setting: named, .. } => assert_eq!(named, setting),
            other => panic!("{setting}: {other}"),
        }
    }
}

#[test]
fn a_malformed_region_is_refused_while_the_file_is_read() {
    let problem = load(&EXAMPLE.replace("us-east-1\"\n", "US East\"\n")).unwrap_err();
    assert!(matches!(problem, ConfigError::Parse { .. }), "{problem}");
}

#[test]
fn metrics_beyond_loopback_need_explicit_opt_in() {
    let production = EXAMPLE.replace("mode = \"development\"", "mode = \"production\"");
    assert!(load(&production.replace("listen = \"127.0.0.1:7101\"", "listen = \"0.0.0.0:7101\"")).is_ok());
    assert!(load(&production.replace("listen = \"127.0.0.1:7105\"", "listen = \"0.0.0.0:7105\"")).is_err());
    let allowed = "listen = \"0.0.0.0:7105\"\nbeyond_loopback = true";
    assert!(load(&production.replace("listen = \"127.0.0.1:7105\"", allowed)).is_ok());
}

#[test]
fn plain_http_beyond_loopback_needs_explicit_opt_in() {
    let beyond = EXAMPLE
        .replace("mode = \"development\"", "mode = \"production\"")
        .replace("listen = \"127.0.0.1:7106\"", "listen = \"0.0.0.0:7106\"");
    assert!(load(EXAMPLE).unwrap().http.unwrap().tls_files().is_none());
    match load(&beyond).unwrap_err() {
        ConfigError::Invalid { setting, .. } => assert_eq!(setting, "http.certificate"),
        other => panic!("{other}"),
    }
    assert!(load(&beyond.replace("# plain_beyond_loopback = false", "plain_beyond_loopback = true")).is_ok());
    let with_tls = beyond
        .replace("# certificate = ", "certificate = ")
        .replace("# key = ", "key = ");
    let files = load(&with_tls).unwrap().http.unwrap().tls_files().unwrap();
    assert!(files.certificate.is_absolute() && files.key.is_absolute() && files.ca.is_none());
}

#[test]
fn rate_of_zero_is_accepted_with_a_warning() {
    let rates = "[rates]\nuses_per_account = 1\nuses_per_caller = 0";
    let config = load(&EXAMPLE.replace("# [rates]", rates)).unwrap();
    let warnings: Vec<String> = config.rates.warnings().collect();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].starts_with("rates.uses_per_caller is 0"));
    assert_eq!(Rates::default().warnings().count(), 0);
}

#[test]
fn http_listener_is_off_without_its_section() {
    let without = EXAMPLE.replace("[http]\nlisten = \"127.0.0.1:7106\"\n", "");
    assert!(load(&without).unwrap().http.is_none());
}

#[test]
fn relative_paths_start_at_the_files_folder() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.toml");
    std::fs::write(
        &path,
        EXAMPLE.replace("\"state/node-1/root.key\"", "\"/etc/concord/root.key\""),
    )
    .unwrap();
    let config = Config::load(&path).unwrap();
    assert_eq!(config.data_dir, folder.path().join("state/node-1/data"));
    assert_eq!(
        config.replication.ca,
        folder.path().join("state/replication-ca-bundle.pem")
    );
    let files: Vec<_> = config.seal.files().map(|(_, path)| path).collect();
    assert_eq!(files, [Path::new("/etc/concord/root.key")]);
}

#[test]
fn stand_in_needs_another_region_and_forwarding() {
    let with_regions = |regions: &str| load(&format!("{EXAMPLE}\n[stand_in]\nregions = [{regions}]\n"));
    let mut config = with_regions("'us-east-1', 'eu-west-1'").unwrap();
    assert!(config.stand_in.as_ref().unwrap().guest_regions().is_empty());
    for regions in [
        String::new(),
        format!("'{}'", config.region),
        "'EU West'".to_owned(),
    ] {
        let error = with_regions(&regions).unwrap_err().to_string();
        assert!(error.contains("regions"), "{error}");
    }
    config.http.as_mut().unwrap().hand_on = false;
    assert_eq!(config.first_problem().unwrap().0, "stand_in");
}

#[test]
fn short_failover_delay_needs_development_mode() {
    let mut config = load(&format!("{EXAMPLE}\n[failover]\nautomatic_after_s = 30\n")).unwrap();
    for (mode, after_s, is_witness, is_valid) in [
        (Mode::Production, 29, false, false),
        (Mode::Development, 5, false, true),
        (Mode::Development, 4, false, false),
        (Mode::Production, 30, true, false),
    ] {
        (config.mode, config.witness) = (mode, is_witness);
        config.failover.as_mut().unwrap().automatic_after_s = after_s;
        assert_eq!(
            config.failover_problem().is_none(),
            is_valid,
            "{mode:?} {after_s}"
        );
    }
}
