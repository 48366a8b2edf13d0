//! Detection of edited, truncated and rewritten trails, and of records that a caller tries to inject.

use super::{event, lines, options, problems, sign, verified, write};
use crate::{Digest, Event, Options, Trail};

/// Checks the exact text that an auditor sees for each kind of tampering.
#[tokio::test]
async fn every_kind_of_tampering_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::open(options(folder.path())).unwrap();
    write(&trail, 1, 50).await;
    sign(&trail, 1, Vec::new()).await;
    let whole = lines(&trail);
    let report = verified(&whole);
    assert_eq!(problems(&report), Vec::<String>::new());
    let first_call = whole
        .iter()
        .position(|line| line.windows(7).any(|at| at == b"Encrypt"));
    let at = first_call.unwrap() + 10;
    let number = at as u64 + 1;
    let found = |change: &dyn Fn(&mut Vec<Vec<u8>>)| {
        let mut lines = whole.clone();
        change(&mut lines);
        problems(&verified(&lines)).join("\n")
    };
    let edited = found(&|lines| {
        let text = String::from_utf8(lines[at].clone()).unwrap();
        lines[at] = text.replace("user-", "eve-").into_bytes();
    });
    assert_eq!(
        edited,
        format!("us-east-1/1, line {}: the line before it was changed", number + 1)
    );
    let taken_out = found(&|lines| drop(lines.remove(at)));
    assert!(taken_out.contains(&format!(
        "line {}: line {number} is missing before it",
        number + 1
    )));
    let exchanged = found(&|lines| lines.swap(at, at + 1));
    assert!(
        exchanged.contains("is missing before it") && exchanged.contains("out of order"),
        "{exchanged}"
    );
    let repeated = found(&|lines| lines.insert(at, lines[at - 1].clone()));
    assert!(repeated.contains("repeated or out of order"), "{repeated}");
    let put_in = found(&|lines| lines.insert(at, b"{\"eventName\":\"Nothing\"}".to_vec()));
    assert!(
        put_in.contains(&format!("line {number}: this is not an audit record")),
        "{put_in}"
    );
    let beheaded = found(&|lines| drop(lines.drain(..20)));
    assert!(
        beheaded.contains("lines 1 to 20 are missing, and the trail has no record of their deletion"),
        "{beheaded}"
    );
    // An attacker who can write the files can recompute the chain, but cannot sign it.
    let forged = found(&|lines| {
        let text = String::from_utf8(lines[at].clone()).unwrap();
        lines[at] = text.replace("user-", "eve-").into_bytes();
        for next in at + 1..lines.len() {
            let before = crate::digest_of(&lines[next - 1]).to_string();
            let old = crate::link_of(&lines[next]).unwrap().previous.to_string();
            lines[next] = String::from_utf8(lines[next].clone())
                .unwrap()
                .replace(&old, &before)
                .into_bytes();
        }
    });
    assert!(forged.contains("the signature does not match line"), "{forged}");
}

#[tokio::test]
async fn witness_reveals_truncated_or_deleted_trail() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let first = Trail::open(options(one.path())).unwrap();
    let second = Trail::open(Options {
        node: 2,
        ..options(two.path())
    });
    let second = second.unwrap();
    write(&first, 1, 30).await;
    write(&second, 1, 5).await;
    let head = sign(&first, 1, Vec::new()).await;
    let seen = format!("us-east-1/1, line {}: ", head.sequence);
    sign(&second, 2, vec![head]).await;
    let (first, second) = (lines(&first), lines(&second));
    assert_eq!(
        problems(&verified(&[first.clone(), second.clone()].concat())),
        Vec::<String>::new()
    );
    let cut = verified(&[first[..20].to_vec(), second.clone()].concat());
    assert!(problems(&cut)[0].contains("the trail ends at line 20, but us-east-1/2 has recorded this line"));
    let gone = verified(&second);
    assert!(problems(&gone)[0].starts_with(&(seen + "the whole trail is missing")));
}

#[test]
fn caller_text_cannot_imitate_chain_member() {
    let hostile = r#"x","chain":{"node":9,"sequence":1,"ms":1,"previous":""}}"#;
    let event = Event {
        user_agent: Some(format!("{hostile}\n\u{1b}[2J").into()),
        ..event(hostile, "k", 1)
    };
    let link = crate::Link {
        node: 3,
        sequence: 7,
        ms: 5_000,
        previous: Digest([9; 32]),
    };
    let mut line = Vec::new();
    crate::line::LineWriter::new(link).write(&mut line, &event.to_json());
    assert_eq!(line.iter().filter(|byte| byte.is_ascii_control()).count(), 1);
    assert_eq!(crate::link_of(line.strip_suffix(b"\n").unwrap()), Some(link));
    assert!(line.starts_with(b"{\"eventTime\":\"1970-01-01T00:00:05Z\",\"eventVersion\":"));
}

#[tokio::test]
async fn rewritten_trail_is_detected_despite_newer_witness() {
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let open = |at: usize, node| {
        Trail::open(Options {
            node,
            ..options(folders[at].path())
        })
        .unwrap()
    };
    let (true_one, forged, witness) = (open(0, 1), open(1, 1), open(2, 2));
    write(&witness, 1, 1).await;
    write(&true_one, 1, 10).await;
    write(&forged, 101, 120).await;
    for trail in [&true_one, &forged] {
        let head = sign(trail, 1, Vec::new()).await;
        sign(&witness, 2, vec![head]).await;
    }
    let found = problems(&verified(&[lines(&forged), lines(&witness)].concat()));
    assert_eq!(
        found,
        ["us-east-1/1, line 12: us-east-1/2 has recorded a different digest for this line"]
    );
}
