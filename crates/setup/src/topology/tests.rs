use super::{EXAMPLE, KUBERNETES_EXAMPLE, Listener, Topology};

/// A topology with only the fields that the first release required.
const MINIMAL: &str = "cluster = \"prod\"\naccount = \"111122223333\"\noperators = [\"alice\"]\n[regions.us-east-1]\n1 = \"a\"\n";

fn read(text: &str) -> Result<Topology, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    Topology::read(file.path()).map_err(|error| format!("{error:#}"))
}

#[test]
fn example_is_valid_with_bom_and_crlf() {
    for text in [
        EXAMPLE.to_owned(),
        format!("\u{feff}{}", EXAMPLE.replace('\n', "\r\n")),
    ] {
        let topology = read(&text).unwrap();
        let nodes = topology.nodes().unwrap();
        assert_eq!(nodes[1].address(Listener::Raft), "kms-2.example.com:7103");
        assert_eq!(topology.warnings(), Vec::<String>::new());
    }
}

#[test]
fn invalid_fields_are_rejected_by_name() {
    for (valid, invalid, message) in [
        ("\"prod\"", "\"Prod\"", "cluster \"Prod\" must be"),
        ("111122223333", "1", "12 digits"),
        ("\"alice\"", "\"a/b\"", "operator \"a/b\""),
        ("\"production\"", "\"test\"", "mode \"test\""),
        ("\"us-east-1\"", "\"eu-west-1\"", "home_region \"eu-west-1\""),
        (
            "regions.us-east-1",
            "regions.a-region-with-a-name-beyond-measure",
            "1 to 32",
        ),
        ("keep = 7", "keep = 0", "backup.keep"),
        ("keep = 7", "kept = 7", "unknown field `kept`"),
        ("\n1 = ", "\none = ", "must be a number from 1 up"),
        ("\n1 = ", "\n02 = ", "node 2 in us-east-1 is listed twice"),
        ("kms-1.example.com", "kms-1:x", "must be a number up to 65529"),
        ("kms-1.example.com", "kms-1:65530", "must be a number up to 65529"),
        ("kms-1.example.com", "2001:db8::1:7100", "in brackets"),
        ("kms-1.example.com", "[kms-1]", "in brackets"),
        ("kms-1.example.com", "a b", "must be HOST or HOST:PORT"),
        (
            "kms-1.example.com",
            "https://kms-1:7100",
            "must be HOST or HOST:PORT",
        ),
    ] {
        let error = read(&EXAMPLE.replacen(valid, invalid, 1)).unwrap_err();
        assert!(error.contains(message), "{invalid}: {error}");
    }
}

#[test]
fn seal_sections_are_validated_and_chosen_by_region() {
    let start = EXAMPLE.find("# [seal").unwrap();
    let (before, sections) = EXAMPLE.split_at(start);
    let sections = format!("\n{sections}\n[regions.eu-west-1]\n1 = \"b\"\n").replace("\n# ", "\n");
    let text = format!("{}{sections}", before.replace("provider = \"file\"", ""));
    let topology = read(&text).unwrap();
    assert!(topology.seal_section("eu-west-1").unwrap().contains_key("hsm"));
    assert!(!topology.seal_section("us-east-1").unwrap().contains_key("hsm"));
    for (valid, invalid, message) in [
        ("pin_file", "pin", "seal.hsm: unknown field `pin`"),
        (
            "\"shamir\"",
            "\"shares\"",
            "in region_seal.us-east-1: seal: unknown provider",
        ),
        (
            "region_seal.us-east-1",
            "region_seal.us-east-2",
            "has no [regions.NAME]",
        ),
    ] {
        let error = read(&text.replacen(valid, invalid, 1)).unwrap_err();
        assert!(error.contains(message), "{invalid}: {error}");
    }
}

#[test]
fn overlapping_ports_are_rejected_across_regions() {
    let two = |first: &str, second: &str| {
        read(&format!(
            "{}[regions.eu-west-1]\n1 = \"{second}\"\n",
            MINIMAL.replace("\"a\"", &format!("\"{first}\""))
        ))
    };
    for (first, second) in [
        ("a", "a"),
        ("a", "A.:7100"),
        ("a", "a:7105"),
        ("[2001:db8::1]", "[2001:DB8:0::1]:7100"),
        ("localhost", "127.0.0.1"),
    ] {
        let error = two(first, second).unwrap_err();
        assert!(error.contains("would both listen on"), "{second}: {error}");
    }
    let warnings = two("a", "a:7106").unwrap().warnings().join("\n");
    for expected in [
        "no backups",
        "two regions",
        "two operators",
        "loses quorum",
        "would both use",
    ] {
        assert!(warnings.contains(expected), "{warnings}");
    }
}

#[test]
fn minimal_topology_gets_the_documented_defaults() {
    let (minimal, example) = (read(MINIMAL).unwrap(), read(EXAMPLE).unwrap());
    assert_eq!(minimal.home_region(), "us-east-1");
    assert_eq!(
        (minimal.mode, minimal.data_dir, minimal.valid_days),
        (example.mode, example.data_dir, example.valid_days)
    );
}

#[test]
fn pods_get_the_charts_names_and_forwarded_ports() {
    // Node 4 has replaced node 1.
    let topology = read(&format!(
        "{EXAMPLE}{}",
        KUBERNETES_EXAMPLE.replace("\n1 = ", "\n4 = ")
    ))
    .unwrap();
    let nodes = topology.nodes_of("eu-west-1").unwrap();
    let raft = "kms-eu-0.kms-eu-nodes.concord.svc.cluster.local:7103";
    assert_eq!(
        (nodes[2].id, nodes[2].address(Listener::Raft).as_str()),
        (4, raft)
    );
    assert_eq!(nodes[0].url(Listener::Admin), "https://localhost:17112");
    for (region, url) in [
        ("eu-west-1", "https://kms.example.com:7106"),
        ("us-east-1", "https://kms-1.example.com:7106"),
    ] {
        assert_eq!(topology.http_url_of(region).unwrap(), url);
    }
}

#[test]
fn invalid_kubernetes_sections_are_rejected_by_name() {
    let second = KUBERNETES_EXAMPLE
        .replace("eu-west-1", "sa-east-1")
        .replace("kms-eu", "kms-sa")
        .replace("17100", "17200");
    let text = format!("{EXAMPLE}{KUBERNETES_EXAMPLE}{second}");
    read(&text).unwrap();
    for (valid, invalid, message) in [
        ("kms-eu-0", "kms.example.com", "must be a pod's name"),
        ("kms-eu-0", "kms-eu-00", "must be a pod's name"),
        ("kms-eu-2", "kms-eu-7", "must be a pod's name"),
        ("kms-eu-1", "kms-eu-3", "no node runs in the pod kms-eu-1"),
        ("kms-eu-1", "kms-eu-2", "no node runs in the pod kms-eu-1"),
        ("kms-eu-1", "other-1", "no node runs in the pod kms-eu-1"),
        ("kms-sa", "kms-eu", "both use the release name kms-eu"),
        ("\"concord\"", "\"a b\"", "namespace \"a b\""),
        (
            "\"kms.example.com\"",
            "\"kms.example.com:443\"",
            "client_host must be",
        ),
        ("17200", "17150", "at least 70 apart"),
        ("17200", "65500", "port_forward must be between"),
        ("\"production\"", "\"development\"", "only in production mode"),
        (
            "kubernetes.sa-east-1",
            "kubernetes.sa-east-2",
            "has no [regions.NAME]",
        ),
    ] {
        let error = read(&text.replace(valid, invalid)).unwrap_err();
        assert!(error.contains(message), "{invalid}: {error}");
    }
}

#[test]
fn ipv6_addresses_have_brackets_except_in_certificates() {
    let text = format!("{EXAMPLE}{KUBERNETES_EXAMPLE}")
        .replace("kms-1.example.com", "[2001:DB8:0::1]")
        .replace("kms.example.com", "[2001:db8::2]");
    let topology = read(&text).unwrap();
    let node = topology.nodes_of("us-east-1").unwrap().remove(0);
    assert_eq!(node.host, "2001:db8::1");
    let config = crate::node_config::node_config(&topology, &node, None, &[]).unwrap();
    for value in ["\"[::]:7101\"", "\"https://[2001:db8::1]:7104\""] {
        assert!(config.contains(value), "{config}");
    }
    assert_eq!(
        topology.kubernetes["eu-west-1"].client_names("kms")[0],
        "2001:db8::2"
    );
    assert_eq!(
        topology.http_url_of("eu-west-1").unwrap(),
        "https://[2001:db8::2]:7106"
    );
}

#[test]
fn invalid_endpoints_roles_and_settings_are_rejected_by_name() {
    let sections = &EXAMPLE[EXAMPLE.find("\n# [endpoints").unwrap()..EXAMPLE.find("# [seal").unwrap()];
    let text = format!(
        "{EXAMPLE}{}[regions.eu-west-1]\n1 = \"b\"\n[regions.third]\n1 = \"c\"\n",
        sections.replace("\n# ", "\n")
    )
    .replace("approvals = false", "approvals = true")
    .replace("kmip = false", "kmip = true");
    read(&text).unwrap();
    for (valid, invalid, message) in [
        ("endpoints.us-east-1", "endpoints.x", "endpoints.x has no"),
        ("kms.us.example.com", "kms:443", "host must be"),
        ("grpc_port = 7101", "grpc_port = 7106", "is used twice"),
        ("kmip_port = 5696", "kmip_port = 7106", "is used twice"),
        ("kmip = true", "kmip = false", "kmip_port has no effect"),
        (
            "kms-3.example.com:7100",
            "kms-2.example.com:5695",
            "port 5696 for KMIP",
        ),
        ("10.0.9.0/28", "10.0.9.0", "must be a network"),
        ("10.0.9.0/28", "0.0.0.0/0", "forge"),
        ("10.0.9.1", "10.0.8.1", "balancer.source"),
        (", \"eu-west-1\"", "", "at least two regions"),
        ("\"eu-west-1\"", "\"x\"", "in stand_in.regions"),
        ("retired = []", "retired = ['x']", "in stand_in.retired"),
        ("retired = []", "retired = ['eu-west-1']", "in stand_in.retired"),
        ("\"b\"", "\"kms-1.example.com:7106\"", "7 apart"),
        ("viewers = []", "viewers = ['bob']", "Choose one role"),
        ("log.format", "admin.approvals", "cannot set admin.approvals"),
        ("after_s = 300", "after_s = 29", "must be from 30 to 86400"),
        ("[regions.third]\n1 = \"c\"\n", "", "needs three regions"),
        ("\"bob\"", "\"automatic\"", "no operator can have it"),
        ("log.format", "failover.automatic_after_s", "cannot set failover"),
        ("us-east-1.1]", "us-east-1.9]", "names no node"),
    ] {
        let error = read(&text.replace(valid, invalid)).unwrap_err();
        assert!(error.contains(message), "{invalid}: {error}");
    }
}

#[test]
fn witness_is_never_a_home_and_shares_no_seal() {
    let text =
        format!("{MINIMAL}[regions.eu-west-1]\n1 = \"b\"\n[regions.arbiter]\nwitness = true\n1 = \"c\"\n");
    assert_eq!(read(&text).unwrap().home_region(), "eu-west-1");

    let sealed = read(&format!("{text}[seal]\nprovider = \"shamir\"\n")).unwrap();
    assert!(sealed.seal_section("eu-west-1").is_some() && sealed.seal_section("arbiter").is_none());

    for (invalid, message) in [
        (format!("home_region = \"arbiter\"\n{text}"), "serves no callers"),
        (
            text.replace("1 = \"b\"", "witness = true\n1 = \"b\""),
            "fewer than half",
        ),
    ] {
        let error = read(&invalid).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn development_node_listens_on_its_own_loopback_address() {
    for (host, expected) in [("127.31.0.1", "127.31.0.1"), ("localhost", "127.0.0.1")] {
        let nodes = MINIMAL.replace("\"a\"", &format!("\"{host}:7200\""));
        let topology = read(&format!("mode = \"development\"\n{nodes}")).unwrap();
        let address = topology.listen_address(&topology.nodes().unwrap()[0]).unwrap();
        assert_eq!(address.to_string(), expected);
    }
}
