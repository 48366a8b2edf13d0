//! Tests `kmsctl batch`: order, retries, partial failure, output files, and runs that stop early.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Output};

use kms_proto::kms::v1::{BatchGenerateDataKeyRequest, BatchReEncryptRequest};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tonic::Code;

use crate::kms::ADMITTED_ITEMS;
use crate::nodes::{Behaviour, Regions};
use crate::runs::{code, file, one_node, private_file, stderr, until};

const ENCRYPT: &str = "batch encrypt k --text";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Returns `count` lines whose ids and plaintexts are their numbers.
fn input(count: usize) -> String {
    let line = |number| {
        format!(
            "{}\n",
            json!({ "Id": number, "Plaintext": format!("canary {number}") })
        )
    };
    (1..=count).map(line).collect()
}

/// Runs a command on the file `in`, because a long input and its output would not fit in the pipes.
fn run(regions: &Regions, command: &str, input: impl AsRef<[u8]>) -> Output {
    fs::write(file(regions, "in"), input).unwrap();
    regions.kmsctl(&words(&format!("{command} --in in")), b"")
}

fn results(output: &[u8]) -> Vec<Value> {
    let lines = output.lines();
    lines
        .map(|line| serde_json::from_str(&line.unwrap()).unwrap())
        .collect()
}

/// Asserts that the output has the ciphertexts of exactly these lines of [`input`], in order.
fn assert_encrypted(output: &[u8], lines: std::ops::RangeInclusive<usize>) {
    let results = results(output);
    assert_eq!(results.len(), lines.clone().count());
    for (number, result) in lines.zip(results) {
        assert_eq!((&result["Line"], &result["Id"]), (&json!(number), &json!(number)));
        assert!(result["CiphertextBlob"].is_string(), "{result}");
    }
}

#[test]
fn throttled_file_round_trips_in_order() {
    let (regions, node) = one_node(Behaviour::Throttle);
    let count = 5 * ADMITTED_ITEMS + 1;
    let encrypted = run(&regions, &format!("{ENCRYPT} -e a=b"), input(count));
    assert_eq!(stderr(&encrypted), format!("{count} lines: {count} succeeded\n"));
    assert_eq!(code(&encrypted), 0);
    assert_encrypted(&encrypted.stdout, 1..=count);
    assert!(node.calls().len() < 20, "{} calls", node.calls().len());

    let decrypted = run(&regions, "batch decrypt --text --out plain", encrypted.stdout);
    assert_eq!((code(&decrypted), decrypted.stdout.len()), (0, 0));
    let expected = (1..=count).map(|number| {
        let plaintext = format!("canary {number}");
        json!({ "Line": number, "Id": number, "Plaintext": plaintext, "EncryptionContext": { "a": "b" } })
    });
    assert!(results(&private_file(&regions, "plain")).into_iter().eq(expected));
    assert!(!file(&regions, "plain.partial").exists());
}

#[test]
fn bad_lines_fail_alone_and_exit_11() {
    let (regions, _node) = one_node(Behaviour::Serve);
    let text = "\u{feff}{\"Plaintext\":\"a\"}\r\n\r\n{canary\r\n\
        {\"Id\":\"\u{202e}\",\"Plaintext\":\"canary\",\"EncryptionContext\":{\"fail\":\"DisabledException\"}}\r\n\
        {\"Plaintext\":\"canary\",\"EncryptionContext\":{\"fail\":\"ThrottlingException\"}}\r\n\
        {\"Plaintext\":\"b\"}";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let output = regions.kmsctl(&words(&format!("{ENCRYPT} --retry-for 200ms")), &utf16);
    let errors = stderr(&output);
    assert_eq!(code(&output), 11, "{errors}");
    let found = results(&output.stdout).into_iter();
    assert_eq!(
        Value::from_iter(found.map(|result| json!([result["Line"], result["ErrorCode"]]))),
        json!([
            [1, null],
            [3, "SerializationException"],
            [4, "DisabledException"],
            [5, "ThrottlingException"],
            [6, null]
        ])
    );
    assert!(output.stdout.is_ascii(), "a terminal control was not escaped");
    for expected in [
        "line 3: SerializationException: invalid JSON",
        "5 lines: 2 succeeded, 3 failed (1 ",
    ] {
        assert!(errors.contains(expected), "{errors}");
    }
    assert!(!errors.contains("canary") && !errors.contains('\r'), "{errors}");
}

#[test]
fn invalid_ciphertext_without_a_message_gets_advice() {
    let (regions, _node) = one_node(Behaviour::Serve);
    let command = format!("{ENCRYPT} -e fail=InvalidCiphertextException");
    let errors = stderr(&run(&regions, &command, input(1)));
    let expected = "line 1: InvalidCiphertextException: check that the CiphertextBlob is complete";
    assert!(errors.contains(expected), "{errors}");
}

#[test]
fn data_keys_feed_re_encryption_with_the_options() {
    let (regions, node) = one_node(Behaviour::Serve);
    let keys = run(&regions, "batch data-key k --bytes 64 -e a=b -o json", "{}\n");
    assert_eq!(
        serde_json::from_slice::<Value>(&keys.stderr).unwrap(),
        json!({ "Succeeded": 1 })
    );
    let sent: BatchGenerateDataKeyRequest = node.last_request("batch_generate_data_key");
    assert_eq!((sent.number_of_bytes, sent.key_spec), (Some(64), None));
    assert!(results(&keys.stdout)[0]["Plaintext"].is_string());

    let command = "batch re-encrypt --to new --from old --destination-encryption-context c=d";
    let moved = run(&regions, command, keys.stdout);
    let sent: BatchReEncryptRequest = node.last_request("batch_re_encrypt");
    assert_eq!(
        (sent.destination_key_id.as_str(), sent.source_key_id()),
        ("new", "old")
    );
    assert_eq!(sent.items[0].source_encryption_context["a"], "b");
    assert_eq!(sent.items[0].destination_encryption_context["c"], "d");
    assert_eq!(
        results(&moved.stdout),
        [json!({ "Line": 1, "CiphertextBlob": "d3JhcHBlZA==", "EncryptionContext": { "c": "d" } })]
    );
}

#[test]
fn existing_files_are_never_replaced() {
    let (regions, node) = one_node(Behaviour::Serve);
    fs::write(file(&regions, "out.partial"), "earlier").unwrap();
    for out in ["in", "out"] {
        let output = run(&regions, &format!("{ENCRYPT} --out {out}"), input(1));
        assert_eq!(code(&output), 2);
        assert!(stderr(&output).contains("already exists"), "{}", stderr(&output));
    }
    assert_eq!(fs::read_to_string(file(&regions, "in")).unwrap(), input(1));
    assert_eq!(fs::read(file(&regions, "out.partial")).unwrap(), b"earlier");
    assert!(node.calls().is_empty());
}

#[test]
fn stopped_nodes_are_skipped_and_old_ones_end_the_run() {
    let mut regions = Regions::new();
    let (_old, old_url) = regions.node("us-east-1", Behaviour::Fail(Code::Unimplemented, ""));
    let (busy, busy_url) = regions.node("us-east-1", Behaviour::Fail(Code::Unavailable, ""));
    let (_new, new_url) = regions.node("us-east-1", Behaviour::Serve);
    let stopped = Regions::unused_endpoint();
    regions.context("mixed", "client", &[&stopped, &busy_url, &new_url]);
    regions.context("old", "client", &[&old_url, &stopped]);
    regions.context("stopped", "client", &[&stopped]);

    let mixed = run(&regions, &format!("{ENCRYPT} -c mixed"), input(8_000));
    assert_encrypted(&mixed.stdout, 1..=8_000);
    let batches = std::collections::BTreeSet::from_iter(busy.calls().into_iter().map(|(_, id, _)| id));
    assert!(
        batches.len() <= 4,
        "later batches start at the node that responded"
    );
    for (context, status, message) in [
        ("old", 7, "upgrade all nodes of old"),
        ("stopped", 6, "cannot reach"),
    ] {
        let output = run(&regions, &format!("{ENCRYPT} -c {context} --out out"), input(1));
        assert_eq!(code(&output), status);
        assert!(stderr(&output).contains(message), "{}", stderr(&output));
        assert!(!file(&regions, "out").exists() && !file(&regions, "out.partial").exists());
    }
}

#[test]
fn call_that_fails_as_a_whole_is_retried_only_if_transient() {
    for (grpc, exception, status, is_retried) in [
        (Code::ResourceExhausted, "ThrottlingException", 9, true),
        (Code::InvalidArgument, "ValidationException", 7, false),
    ] {
        let (regions, node) = one_node(Behaviour::Fail(grpc, exception));
        let output = run(&regions, &format!("{ENCRYPT} --retry-for 200ms"), input(1));
        assert_eq!((code(&output), output.stdout.len()), (status, 0));
        assert_eq!(node.calls().len() > 1, is_retried, "{exception}");
    }
}

#[test]
fn interrupted_run_keeps_its_results_and_can_be_resumed() {
    let (regions, _node) = one_node(Behaviour::Serve);
    let mut child = regions.start_kmsctl(&words(&format!("{ENCRYPT} --out out")));
    let mut pipe = child.stdin.take().unwrap();
    pipe.write_all(input(2).as_bytes()).unwrap();
    until("both results are written while the input is still open", || {
        let written = fs::read_to_string(file(&regions, "out.partial")).unwrap_or_default();
        written.matches('\n').count() == 2
    });
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let output = child.wait_with_output().unwrap();
    assert_eq!(code(&output), 130);
    assert!(stderr(&output).contains("--from-line 3"), "{}", stderr(&output));
    assert!(!file(&regions, "out").exists());

    let rest = run(&regions, &format!("{ENCRYPT} --from-line 3"), input(5));
    assert_encrypted(
        &[private_file(&regions, "out.partial"), rest.stdout].concat(),
        1..=5,
    );
}

#[test]
fn resuming_beyond_the_end_of_the_input_fails() {
    let (regions, _node) = one_node(Behaviour::Serve);
    let output = run(&regions, &format!("{ENCRYPT} --from-line 4 --out out"), input(2));
    assert_eq!(code(&output), 1);
    let expected = "cannot read in: it has only 2 lines, but --from-line is 4";
    assert!(stderr(&output).contains(expected), "{}", stderr(&output));
    assert!(!file(&regions, "out").exists() && !file(&regions, "out.partial").exists());

    let nothing_left = run(&regions, &format!("{ENCRYPT} --from-line 3"), input(2));
    assert_eq!((code(&nothing_left), nothing_left.stdout.len()), (0, 0));
}

#[test]
fn full_disk_leaves_whole_lines_and_names_the_next() {
    let (regions, _node) = one_node(Behaviour::Serve);
    fs::write(file(&regions, "in"), input(3_000)).unwrap();
    // A limit on the file size fails a write in its middle, as a full disk does.
    let script = format!("trap '' XFSZ; ulimit -f 100; exec \"$0\" {ENCRYPT} --in in --out out -o json");
    let output = Command::new("bash")
        .args(["-c", &script, env!("CARGO_BIN_EXE_kmsctl")])
        .env("KMSCTL_CONFIG", regions.config_path())
        .env_remove("KMSCTL_CONTEXT")
        .current_dir(regions.folder())
        .output()
        .unwrap();
    let error: Value = serde_json::from_slice(&output.stderr).unwrap();
    assert_eq!(
        (code(&output), &error["Error"]["NextLine"]),
        (1, &json!(1_001)),
        "{error}"
    );
    assert_encrypted(&private_file(&regions, "out.partial"), 1..=1_000);
}

#[test]
fn closed_pipe_stops_the_run() {
    let (regions, node) = one_node(Behaviour::Serve);
    fs::write(file(&regions, "in"), input(30_000)).unwrap();
    let mut child = regions.start_kmsctl(&words(&format!("{ENCRYPT} --in in")));
    let first = BufReader::new(child.stdout.take().unwrap()).lines().next();
    assert_encrypted(first.unwrap().unwrap().as_bytes(), 1..=1);
    let output = child.wait_with_output().unwrap();
    assert_eq!(code(&output), 1);
    assert!(
        stderr(&output).contains("cannot write standard output"),
        "{}",
        stderr(&output)
    );
    assert!(
        node.calls().len() < 10,
        "the input was read far ahead of the output"
    );
}
