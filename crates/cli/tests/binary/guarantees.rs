//! Tests the general guarantees of `kmsctl`: retries, deadlines, exit statuses, confirmations and output.

use std::fs;
use std::io::Read;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use kms_proto::admin::v1::{
    DismissFromCouncilRequest, GiveBackKeysRequest, PromoteAfterLossRequest, SettleUndoneChangesRequest,
};
use kms_proto::kms::v1::{GetKeyLastUsageRequest, PutKeyPolicyRequest};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tonic::Code;

use crate::kms::ARN;
use crate::nodes::{Behaviour, Regions};
use crate::runs::{code, one_node, stderr, stdout, stdout_json, until, with_sufficient_timeout};

const CANARY: &[u8] = b"plaintext-canary";

#[test]
fn plaintext_round_trips_through_pipes_and_files() {
    let (regions, _node) = one_node(Behaviour::Serve);
    let ciphertext = regions.kmsctl(&["encrypt", "alias/a", "-e", "a=b"], CANARY);
    assert_eq!(code(&ciphertext), 0, "{}", stderr(&ciphertext));
    assert!(ciphertext.stdout.is_ascii() && ciphertext.stdout.ends_with(b"\n"));
    let plaintext = regions.kmsctl(&["decrypt", "-e", "a=b"], &ciphertext.stdout);
    assert_eq!(plaintext.stdout, CANARY);

    let raw = regions.kmsctl(
        &["encrypt", "alias/a", "--raw", "--out", "c", "-o", "json"],
        CANARY,
    );
    assert_eq!(stdout_json(&raw)["KeyId"], ARN);
    assert!(stdout_json(&raw).get("CiphertextBlob").is_none());
    let to_file = regions.kmsctl(&["decrypt", "--raw", "--in", "c", "--out", "p"], b"");
    assert_eq!((code(&to_file), to_file.stdout.len()), (0, 0));
    assert_eq!(fs::read(regions.folder().join("p")).unwrap(), CANARY);
    assert_eq!(
        fs::metadata(regions.folder().join("p"))
            .unwrap()
            .permissions()
            .mode()
            & 0o777,
        0o600
    );

    let json = regions.kmsctl(&["decrypt", "--raw", "--in", "c", "-o", "json"], b"");
    assert_eq!(stdout_json(&json)["Plaintext"], "cGxhaW50ZXh0LWNhbmFyeQ==");
}

#[test]
fn plaintext_data_key_is_written_only_to_its_destination() {
    let (regions, node) = one_node(Behaviour::Serve);
    let hidden = regions.kmsctl(&["data-key", "alias/a", "-o", "json"], b"");
    assert_eq!(code(&hidden), 0);
    assert_eq!(node.calls()[0].0, "generate_data_key_without_plaintext");

    let in_file = regions.kmsctl(
        &["data-key", "alias/a", "--plaintext-out", "k", "-o", "json"],
        b"",
    );
    assert_eq!(stdout_json(&in_file)["CiphertextBlob"], "d3JhcHBlZA==");
    assert!(stdout_json(&in_file).get("Plaintext").is_none());
    assert_eq!(fs::read(regions.folder().join("k")).unwrap(), b"data-key-canary");

    let mixed = regions.kmsctl(&["data-key", "alias/a", "--plaintext-out", "-"], b"");
    assert_eq!((code(&mixed), mixed.stdout.len()), (2, 0));
    let piped = regions.kmsctl(
        &[
            "data-key",
            "alias/a",
            "--plaintext-out",
            "-",
            "--raw",
            "--ciphertext-out",
            "c",
        ],
        b"",
    );
    assert_eq!(piped.stdout, b"data-key-canary");
    assert_eq!(fs::read(regions.folder().join("c")).unwrap(), b"wrapped");
}

#[test]
fn retry_on_the_next_node_keeps_the_request_id() {
    let mut regions = Regions::new();
    let (without_leader, second) = regions.node("us-east-1", Behaviour::Fail(Code::Unavailable, ""));
    let (serving, third) = regions.node("us-east-1", Behaviour::Serve);
    regions.context(
        "us-east-1",
        "client",
        &[&Regions::unused_endpoint(), &second, &third],
    );
    let output = regions.kmsctl(&["keys", "disable", "key-1"], b"");
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    let (first_call, second_call) = (without_leader.calls()[0].clone(), serving.calls()[0].clone());
    assert_eq!(first_call.0, "disable_key");
    assert_eq!(first_call.1, second_call.1);
    assert!(!first_call.1.is_empty());
    assert!(!first_call.2.is_empty(), "no grpc-timeout");

    regions.kmsctl(&["keys", "disable", "key-1"], b"");
    assert_ne!(serving.calls()[1].1, first_call.1, "two runs are two calls");
    regions.kmsctl(&["keys", "disable", "key-1", "--invocation-id", "again"], b"");
    assert_eq!(serving.calls()[2].1, "again");
}

#[test]
fn hanging_node_is_skipped_within_the_deadline() {
    let serving = with_sufficient_timeout("the second node serves the call", |timeout| {
        let mut regions = Regions::new();
        let (hanging, first) = regions.node("us-east-1", Behaviour::Hang);
        let (serving, second) = regions.node("us-east-1", Behaviour::Serve);
        regions.context("us-east-1", "client", &[&first, &second]);
        let output = regions.kmsctl(&["keys", "enable", "key-1", "--timeout", timeout], b"");
        (code(&output) == 0 && !hanging.calls().is_empty()).then_some(serving)
    });
    assert_eq!(serving.calls().len(), 1);
}

#[test]
fn handshake_that_is_abandoned_during_a_stall_is_repeated() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut regions = Regions::new();
    regions.context(
        "us-east-1",
        "client",
        &[&format!("https://{}", listener.local_addr().unwrap())],
    );
    let mut child = regions.start_kmsctl(&["keys", "enable", "key-1", "--timeout", "120"]);
    let (mut first, _) = listener.accept().unwrap();
    first.read_exact(&mut [0]).unwrap();
    kill_process(Pid::from_child(&child), Signal::STOP).unwrap();
    // The stall must outlast the first timeout for a connection.
    std::thread::sleep(Duration::from_millis(1_600));
    drop(first);
    kill_process(Pid::from_child(&child), Signal::CONT).unwrap();

    listener.set_nonblocking(true).unwrap();
    until("a second connection", || listener.accept().is_ok());
    child.kill().unwrap();
    child.wait().unwrap();
}

#[test]
fn timeout_exits_6_and_prints_the_invocation_id() {
    let (text, id) = with_sufficient_timeout("the node receives the call", |timeout| {
        let (regions, node) = one_node(Behaviour::Hang);
        let output = regions.kmsctl(&["keys", "disable", "key-1", "--timeout", timeout], b"");
        assert_eq!(code(&output), 6);
        let id = node.calls().first()?.1.clone();
        let text = stderr(&output);
        let limit = format!("time limit of {}", timeout.replace("ms", " ms"));
        assert!(text.contains(&limit), "{text}");
        Some((text, id))
    });
    assert!(text.contains(&format!("--invocation-id {id}")), "{text}");
}

#[test]
fn refused_connections_exit_6_without_waiting() {
    let mut regions = Regions::new();
    let (a, b) = (Regions::unused_endpoint(), Regions::unused_endpoint());
    regions.context("us-east-1", "client", &[&a, &b]);
    let mut child = regions.start_kmsctl(&["keys", "list", "--timeout", "10m"]);
    until("kmsctl exits", || child.try_wait().unwrap().is_some());
    let output = child.wait_with_output().unwrap();
    assert_eq!(code(&output), 6);
    assert!(
        stderr(&output).contains(&a) && stderr(&output).contains(&b),
        "{}",
        stderr(&output)
    );
}

#[test]
fn certificate_from_another_ca_exits_4() {
    let mut regions = Regions::new();
    let (node, url) = regions.node("us-east-1", Behaviour::Serve);
    regions.context("us-east-1", "stranger", &[&url]);
    let output = regions.kmsctl(&["keys", "list"], b"");
    assert_eq!(code(&output), 4, "{}", stderr(&output));
    assert!(node.calls().is_empty());
}

#[test]
fn every_exception_has_its_exit_code_and_its_name_in_both_formats() {
    for (grpc, exception, expected) in [
        (Code::NotFound, "NotFoundException", 3),
        (Code::PermissionDenied, "AccessDeniedException", 4),
        (Code::FailedPrecondition, "DisabledException", 5),
        (Code::AlreadyExists, "AlreadyExistsException", 5),
        (Code::Unavailable, "KeyUnavailableException", 6),
        (Code::InvalidArgument, "ValidationException", 7),
        (Code::InvalidArgument, "InvalidCiphertextException", 8),
        (Code::ResourceExhausted, "LimitExceededException", 9),
        (Code::Internal, "KMSInternalException", 1),
    ] {
        let (regions, node) = one_node(Behaviour::Fail(grpc, exception));
        let text = regions.kmsctl(&["encrypt", "alias/a"], CANARY);
        assert_eq!(code(&text), expected, "{exception}");
        assert!(
            stderr(&text).starts_with(&format!("error: {exception}: injected failure")),
            "{}",
            stderr(&text)
        );
        assert!(text.stdout.is_empty());
        assert_eq!(node.calls().len(), 1, "{exception} was tried again");
        let json = regions.kmsctl(&["encrypt", "alias/a", "-o", "json"], CANARY);
        let error: Value = serde_json::from_slice(&json.stderr).unwrap();
        assert_eq!(error["Error"]["Code"], exception);
        assert_eq!(error["Error"]["ExitCode"], expected);
        for output in [text, json] {
            assert!(!stderr(&output).contains("canary"), "{}", stderr(&output));
        }
    }
}

#[test]
fn a_dry_run_that_would_succeed_is_a_success() {
    let (regions, _node) = one_node(Behaviour::Fail(
        Code::FailedPrecondition,
        "DryRunOperationException",
    ));
    let output = regions.kmsctl(&["encrypt", "alias/a", "--dry-run"], CANARY);
    assert_eq!(code(&output), 0);
    assert_eq!(output.stdout, b"dry run: the call would succeed\n");
}

#[test]
fn list_shows_all_pages_unless_limited() {
    let (regions, _node) = one_node(Behaviour::Serve);
    let all = stdout_json(&regions.kmsctl(&["keys", "list", "-o", "json"], b""));
    assert_eq!(all["Keys"].as_array().unwrap().len(), 2);
    let page = stdout_json(&regions.kmsctl(&["keys", "list", "-o", "json", "--limit", "1"], b""));
    assert_eq!(
        (page["Keys"].as_array().unwrap().len(), &page["NextMarker"]),
        (1, &Value::from("more"))
    );
}

#[test]
fn mutual_pairing_pins_both_regions_only_after_confirmation() {
    let mut regions = Regions::new();
    let (here, here_url) = regions.node("us-east-1", Behaviour::Serve);
    let (there, there_url) = regions.node("eu-west-1", Behaviour::Serve);
    regions.context("us-east-1", "client", &[&here_url]);
    regions.context("eu-west-1", "client", &[&there_url]);
    let pair = [
        "-c",
        "us-east-1",
        "region",
        "pair",
        "--with",
        "eu-west-1",
        "--mutual",
    ];

    let unconfirmed = regions.kmsctl(&pair, b"yes\n");
    assert_eq!(code(&unconfirmed), 2, "consent has to come from a terminal");
    assert!(here.pinned().is_empty() && there.pinned().is_empty());
    assert!(
        stderr(&unconfirmed).contains("signing key (SHA-256)"),
        "{}",
        stderr(&unconfirmed)
    );

    let confirmed = regions.kmsctl(&[&pair[..], &["--yes"]].concat(), b"");
    assert_eq!(code(&confirmed), 0, "{}", stderr(&confirmed));
    assert_eq!(here.pinned(), ["eu-west-1:7104"]);
    assert_eq!(there.pinned(), ["us-east-1:7104"]);
}

#[test]
fn region_status_succeeds_if_one_node_responds() {
    let mut regions = Regions::new();
    let (_node, url) = regions.node("us-east-1", Behaviour::Serve);
    let dead = Regions::unused_endpoint();
    regions.context("us-east-1", "client", &[&dead, &url]);
    let status = stdout_json(&regions.kmsctl(&["region", "status", "-o", "json"], b""));
    assert_eq!(status["Nodes"][0]["Endpoint"], Value::from(dead.as_str()));
    assert!(status["Nodes"][0]["Error"].is_string());
    assert!(status["Nodes"][1]["Term"].is_u64());
    let table = regions.kmsctl(&["region", "status"], b"");
    assert!(String::from_utf8(table.stdout).unwrap().contains("unreachable"));
}

#[test]
fn snapshot_reaches_running_nodes_and_skips_dead_ones() {
    let mut regions = Regions::new();
    let (first, first_url) = regions.node("us-east-1", Behaviour::Serve);
    let (second, second_url) = regions.node("us-east-1", Behaviour::Serve);
    let (_failing, failing_url) = regions.node(
        "us-east-1",
        Behaviour::Fail(Code::Internal, "KMSInternalException"),
    );
    let dead = Regions::unused_endpoint();
    regions.context("us-east-1", "client", &[&first_url, &dead, &second_url]);
    regions.context("failing", "client", &[&failing_url, &first_url]);
    regions.context("dead", "client", &[&dead]);
    let snapshot = |context| regions.kmsctl(&["-c", context, "region", "snapshot"], b"");
    assert_eq!(code(&snapshot("us-east-1")), 0);
    assert_eq!((first.calls().len(), second.calls().len()), (1, 1));
    assert_eq!(code(&snapshot("failing")), 1);
    assert_eq!(first.calls().len(), 2, "the other nodes are still called");
    assert_eq!(code(&snapshot("dead")), 6);
}

#[test]
fn the_default_context_can_be_changed_and_is_used() {
    let mut regions = Regions::new();
    let (first, first_url) = regions.node("us-east-1", Behaviour::Serve);
    let (second, second_url) = regions.node("eu-west-1", Behaviour::Serve);
    regions.context("us-east-1", "client", &[&first_url]);
    regions.context("eu-west-1", "client", &[&second_url]);
    assert_eq!(
        code(&regions.kmsctl(&["keys", "enable", "k"], b"")),
        2,
        "two contexts, no default"
    );
    assert_eq!(code(&regions.kmsctl(&["context", "use", "eu-west-1"], b"")), 0);
    assert_eq!(code(&regions.kmsctl(&["keys", "enable", "k"], b"")), 0);
    assert_eq!((first.calls().len(), second.calls().len()), (0, 1));
    assert_eq!(code(&regions.kmsctl(&["context", "use", "mars-north-1"], b"")), 2);
}

#[test]
fn completions_and_help_need_no_configuration() {
    let regions = Regions::new();
    let script = regions.kmsctl(&["completions", "bash"], b"");
    assert!(code(&script) == 0 && String::from_utf8(script.stdout).unwrap().contains("kmsctl"));
    let help = regions.kmsctl(&["--help"], b"");
    assert!(code(&help) == 0 && String::from_utf8(help.stdout).unwrap().contains("Exit codes:"));
    assert_eq!(
        code(&regions.kmsctl(&["keys", "list"], b"")),
        2,
        "no configuration"
    );
    assert_eq!(code(&regions.kmsctl(&["no-such-command"], b"")), 2);
}

#[test]
fn a_keys_last_use_is_shown() {
    let (regions, node) = one_node(Behaviour::Serve);
    let text = stdout(&regions.kmsctl(&["keys", "last-usage", "k"], b""));
    assert!(text.contains("last used  2025-11-24T16:00:00.000Z"), "{text}");
    assert!(text.contains("operation  Sign"), "{text}");
    assert_eq!(
        node.last_request::<GetKeyLastUsageRequest>("get_key_last_usage")
            .key_id,
        "k"
    );
    let whole = stdout_json(&regions.kmsctl(&["keys", "last-usage", "k", "-o", "json"], b""));
    assert_eq!(
        whole["KeyLastUsage"],
        json!({"Operation": "Sign", "Timestamp": "2025-11-24T16:00:00.000Z"})
    );
}

#[test]
fn a_keys_policy_is_shown_and_replaced() {
    let (regions, node) = one_node(Behaviour::Serve);
    assert_eq!(stdout(&regions.kmsctl(&["policy", "get", "k"], b"")), "{}\n");
    let whole = stdout_json(&regions.kmsctl(&["policy", "get", "k", "-o", "json"], b""));
    assert_eq!(whole, json!({"Policy": "{}", "PolicyName": "default"}));
    let file = regions.folder().join("policy.json");
    std::fs::write(&file, "{ }").unwrap();
    let file = file.to_string_lossy();
    assert_eq!(code(&regions.kmsctl(&["policy", "put", "k", &file], b"")), 0);
    let sent = node.last_request::<PutKeyPolicyRequest>("put_key_policy");
    assert_eq!((sent.key_id.as_str(), sent.policy.as_str()), ("k", "{ }"));
    let missing = regions.kmsctl(&["policy", "put", "k", "no-such-file"], b"");
    assert_eq!(code(&missing), 1);
}

#[test]
fn the_council_is_shown_with_its_members() {
    let (regions, node) = one_node(Behaviour::Serve);
    let shown = stdout(&regions.kmsctl(
        &["council", "dismiss", "ap-south-1", "--reason", "gone", "--yes"],
        b"",
    ));
    for text in ["INC-4211", "eu-west-1  1 s ago", "us-east-1  -"] {
        assert!(shown.contains(text), "{shown}");
    }
    let sent = node.last_request::<DismissFromCouncilRequest>("dismiss_from_council");
    assert_eq!(
        (sent.region.as_str(), sent.reason.as_str()),
        ("ap-south-1", "gone")
    );
    let whole = stdout_json(&regions.kmsctl(&["council", "status", "-o", "json"], b""));
    assert_eq!(whole["Council"]["Resolution"], 7);
}

#[test]
fn failover_needs_confirmation_and_reports_successors() {
    let (regions, node) = one_node(Behaviour::Serve);
    let unconfirmed = regions.kmsctl(&["disaster", "promote", "--lost", "us-east-1"], b"");
    assert_eq!(code(&unconfirmed), 2, "--yes is required without a terminal");
    let promote = [
        "disaster",
        "promote",
        "--lost",
        "us-east-1",
        "--reason",
        "INC-4211",
        "--yes",
    ];
    let shown = stdout(&regions.kmsctl(&promote, b""));
    for text in [
        "resolution 7: 1198 keys",
        "eu-west-1  1198",
        "2 keys cannot fail over",
    ] {
        assert!(shown.contains(text), "{shown}");
    }
    let sent = node.last_request::<PromoteAfterLossRequest>("promote_after_loss");
    assert_eq!((sent.lost, sent.dry_run), (vec!["us-east-1".to_owned()], false));
    let status = stdout(&regions.kmsctl(&["disaster", "status"], b""));
    assert!(
        status.contains("INC-4211") && status.contains("us-east-1"),
        "{status}"
    );
}

#[test]
fn failover_and_failback_are_visible_aliases() {
    let (regions, node) = one_node(Behaviour::Serve);
    let run = |line: &str| regions.kmsctl(&line.split(' ').collect::<Vec<_>>(), b"");

    let failover = run("disaster failover --lost us-east-1 --to eu-west-1 --yes");
    let sent: PromoteAfterLossRequest = node.last_request("promote_after_loss");
    assert_eq!(sent.lost, ["us-east-1"]);
    assert_eq!((sent.successor(), sent.readmits), ("eu-west-1", false));
    assert_eq!(
        failover,
        run("disaster promote --lost us-east-1 --to eu-west-1 --yes")
    );

    let failback = run("disaster failback us-east-1 --yes");
    let sent: GiveBackKeysRequest = node.last_request("give_back_keys");
    assert_eq!(sent.region, "us-east-1");
    assert_eq!(failback, run("disaster give-back us-east-1 --yes"));

    let help = stdout(&run("disaster --help"));
    assert!(
        help.contains(": failover]") && help.contains(": failback]"),
        "{help}"
    );
}

#[test]
fn completions_and_man_pages_cover_the_commands() {
    let regions = Regions::new();
    let script = stdout(&regions.kmsctl(&["completions", "bash"], b""));
    for word in ["access-keys", "give-back", "failover", "failback"] {
        assert!(script.contains(word), "{word}");
    }
    assert_eq!(code(&regions.kmsctl(&["man-pages", "."], b"")), 0);
    for (page, text) in [("kmsctl.1", "disaster"), ("kmsctl-disaster-promote.1", "lost")] {
        let content = fs::read_to_string(regions.folder().join(page)).unwrap();
        assert!(content.contains(text), "{page}");
    }
}

#[test]
fn rolled_back_changes_can_be_reviewed_adopted_and_discarded() {
    let (regions, node) = one_node(Behaviour::Serve);
    let shown = stdout(&regions.kmsctl(&["disaster", "review"], b""));
    let changes = "automatic rotation every 200 days, 1 on-demand rotation, a replica in ap-south-1, the move to sa-east-1";
    assert!(shown.contains(changes) && shown.contains("eu-west-1"), "{shown}");
    let adopted = stdout(&regions.kmsctl(&["disaster", "adopt", "--all"], b""));
    assert!(adopted.contains("must repeat themselves"), "{adopted}");
    let sent = node.last_request::<SettleUndoneChangesRequest>("settle_undone_changes");
    assert_eq!((sent.key.as_str(), sent.adopt), ("111122223333/mrk-1", true));
    regions.kmsctl(&["disaster", "discard", "111122223333/mrk-3", "--yes"], b"");
    let sent = node.last_request::<SettleUndoneChangesRequest>("settle_undone_changes");
    assert_eq!((sent.key.as_str(), sent.adopt), ("111122223333/mrk-3", false));
    assert_eq!(
        code(&regions.kmsctl(&["disaster", "discard"], b"")),
        2,
        "keys or --all are required"
    );
}

#[test]
fn failback_and_exclude_report_refused_keys() {
    let (regions, _node) = one_node(Behaviour::Serve);
    let unconfirmed = regions.kmsctl(&["disaster", "give-back", "us-east-1"], b"");
    assert_eq!(code(&unconfirmed), 2, "--yes is required without a terminal");
    let begun = regions.kmsctl(&["disaster", "give-back", "us-east-1", "--yes"], b"");
    assert_eq!(code(&begun), 5, "a key stays");
    let begun = stdout(&begun);
    let excluded = stdout(&regions.kmsctl(&["replication", "exclude", "us-east-1"], b""));
    for (shown, text) in [
        (&begun, "1198 keys moved to us-east-1"),
        (&excluded, "excluded 3 replicas"),
    ] {
        assert!(
            shown.contains(text) && shown.contains("the replica is disabled"),
            "{shown}"
        );
    }
}
