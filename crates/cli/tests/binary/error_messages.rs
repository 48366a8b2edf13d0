//! Tests that errors use the requested output format and are accurate about possible changes.

use serde_json::Value;

use crate::nodes::Behaviour;
use crate::runs::{code, one_node, stderr, with_sufficient_timeout};

#[test]
fn usage_errors_use_the_requested_output_format() {
    let (regions, node) = one_node(Behaviour::Serve);
    for (line, words) in [
        ("keys lst -o json", "unrecognized subcommand 'lst'"),
        ("--output=json keys list --sort", "unexpected argument '--sort'"),
        ("keys list --limit 0 --output json", "invalid value '0'"),
        ("keys describe -o json", "required arguments"),
        ("keys -ojson", "requires a subcommand"),
        ("-o json keys", "requires a subcommand"),
        ("keys list --context nowhere -o json", "unknown context nowhere"),
        (
            "setup apply t.toml --out o -c eu-west-1 -o json",
            "takes no --context",
        ),
    ] {
        let output = regions.kmsctl(&line.split(' ').collect::<Vec<_>>(), b"");
        assert_eq!(code(&output), 2, "{line}");
        let error: Value = serde_json::from_slice(&output.stderr).unwrap();
        assert_eq!(error["Error"]["ExitCode"], 2, "{line}");
        let message = error["Error"]["Message"].as_str().unwrap();
        assert!(message.contains(words), "{line}: {message}");
        assert!(!message.contains("Usage:"), "{line}: {message}");
    }
    let text = regions.kmsctl(&["keys", "lst"], b"");
    assert_eq!(code(&text), 2);
    assert!(stderr(&text).contains("Usage: kmsctl"), "{}", stderr(&text));
    let help = regions.kmsctl(&["keys", "--help", "-o", "json"], b"");
    assert_eq!(code(&help), 0);
    assert!(help.stderr.is_empty() && !help.stdout.is_empty());
    assert!(node.calls().is_empty());
}

#[test]
fn timeout_warns_of_a_possible_change_only_for_writes() {
    for (line, may_have_changed) in [
        ("keys list", false),
        ("encrypt alias/a", false),
        ("keys disable k", true),
    ] {
        let output = with_sufficient_timeout("the node receives the call", |timeout| {
            let (regions, node) = one_node(Behaviour::Hang);
            let arguments: Vec<_> = line.split(' ').chain(["--timeout", timeout]).collect();
            let output = regions.kmsctl(&arguments, b"hi");
            (!node.calls().is_empty()).then_some(output)
        });
        assert_eq!(code(&output), 6, "{line}");
        let text = stderr(&output);
        assert_eq!(
            text.contains("a change may already have happened"),
            may_have_changed,
            "{text}"
        );
    }
}
