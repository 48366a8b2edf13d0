//! Verification of overlapping and forged exports, damaged or missing files, and wrong clocks.

use super::*;
use std::fs;
use std::path::PathBuf;

fn packed(folder: &Path) -> Vec<PathBuf> {
    let files = folder.read_dir().unwrap().map(|file| file.unwrap().path());
    let mut packed: Vec<_> = files.filter(|file| file.extension().unwrap() == "lz4").collect();
    packed.sort();
    packed
}

fn found_in(mut verifier: Verifier, files: &[&[Vec<u8>]]) -> String {
    for file in files {
        file.iter().for_each(|line| verifier.line(line));
        verifier.end_file();
    }
    problems(&verifier.finish()).join("\n")
}

#[tokio::test]
async fn valid_signature_does_not_cover_later_lines() {
    let folder = tempfile::tempdir().unwrap();
    let (now, clock) = clock(1_766_000_000_000);
    let trail = Trail::open(Options {
        clock,
        ..options(folder.path())
    })
    .unwrap();
    write(&trail, 1, 5).await;
    let signed = sign(&trail, 1, Vec::new()).await.sequence;
    let (_, report) = verified(&lines(&trail)).trails.pop_first().unwrap();
    let found = || {
        found_in(
            Verifier::trusting(report.keys.first().unwrap()),
            &[&lines(&trail)],
        )
    };
    write(&trail, 6, 7).await;
    assert_eq!(found(), "");
    assert_eq!(verified(&lines(&trail)).trails[&(REGION.into(), 1)].unsigned, 2);
    now.fetch_add(120_000, Ordering::Relaxed);
    let started = Note::NodeStarted {
        version: String::new(),
    };
    trail.note(&started).await.unwrap();
    assert_eq!(found(), "", "it was down meanwhile");
    now.fetch_add(120_000, Ordering::Relaxed);
    write(&trail, 8, 9).await;
    trail.note(&started).await.unwrap();
    assert_eq!(
        found(),
        format!(
            "us-east-1/1, line {}: this line and all later ones are unsigned",
            signed + 2
        )
    );
    sign(&trail, 1, Vec::new()).await;
    assert!(found().ends_with("not made with the region's key"), "{}", found());
}

#[tokio::test]
async fn exports_that_overlap_are_one_trail_if_they_agree() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::open(options(folder.path())).unwrap();
    write(&trail, 1, 20).await;
    let all = lines(&trail);
    let found = |later: &[Vec<u8>]| found_in(Verifier::new(), &[&all[..15], later]);
    for from in [0, 8, 14, 15] {
        assert_eq!(found(&all[from..]), "");
    }
    assert!(found(&all[16..]).contains("line 16 is missing"));
    assert!(found(&all[..10]).contains("list the oldest file first"));
    for at in 8..15 {
        let mut edited = all.clone();
        edited[at] = String::from_utf8_lossy(&all[at])
            .replace("user-", "eve-")
            .into_bytes();
        assert!(found(&edited[8..]).contains("has different lines"), "{at}");
    }
}

#[tokio::test]
async fn damaged_segments_are_reported_and_later_ones_read() {
    for (damage, keeps_index) in (0..3).flat_map(|damage| [(damage, true), (damage, false)]) {
        let folder = tempfile::tempdir().unwrap();
        let trail = Trail::open(options(folder.path())).unwrap();
        write(&trail, 1, 300).await;
        until("nothing is compressed", || packed(folder.path()).len() > 2).await;
        drop(trail);
        let files = &packed(folder.path())[1..3];
        let [one, other] = [0, 1].map(|file| fs::read(&files[file]).unwrap());
        let written = match damage {
            0 => [&other[..], &one],
            1 => [&one[..one.len() / 2], &other],
            _ => [&[7; 5_000][..], &other],
        };
        for (file, bytes) in files.iter().zip(written) {
            fs::write(file, bytes).unwrap();
            if !keeps_index {
                fs::remove_file(file.with_extension("").with_extension("index")).unwrap();
            }
        }
        let trail = Trail::open(options(folder.path())).unwrap();
        write(&trail, 301, 301).await;
        let report = verified(&lines(&trail));
        let first: u64 = files[0].file_name().unwrap().to_str().unwrap()[..20]
            .parse()
            .unwrap();
        let found = problems(&report).join("\n");
        assert!(
            found.contains(&format!("lines {first} to ")),
            "{damage}, {keeps_index}: {found}"
        );
        assert_eq!(report.trails[&(REGION.into(), 1)].last, trail.last());
    }
}

#[tokio::test]
async fn unconfirmed_clock_does_not_expire_records() {
    let folder = tempfile::tempdir().unwrap();
    let (now, clock) = clock(1_766_000_000_000);
    let trail = Trail::open(Options {
        clock,
        ..options(folder.path())
    })
    .unwrap();
    write(&trail, 1, 50).await;
    now.fetch_add(365 * DAY_MS, Ordering::Relaxed);
    write(&trail, 51, 300).await;
    until("nothing is compressed", || packed(folder.path()).len() > 2).await;
    assert_eq!(verified(&lines(&trail)).trails[&(REGION.into(), 1)].first, 1);
}

#[tokio::test]
async fn manually_deleted_segment_does_not_block_retention() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::open(Options {
        bytes_max: 100_000,
        ..options(folder.path())
    })
    .unwrap();
    write(&trail, 1, 50).await;
    let index = crate::store::index_path(folder.path(), 1);
    until("it has no index", || index.exists()).await;
    fs::remove_file(index).unwrap();
    fs::remove_file(crate::store::raw_path(folder.path(), 1)).unwrap();
    write(&trail, 51, 400).await;
    until("nothing is removed", || trail.status().removed_early > 0).await;
}

#[tokio::test]
async fn flipped_bit_is_reported_or_harmless() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::open(options(folder.path())).unwrap();
    write(&trail, 1, 200).await;
    until("nothing is compressed", || !packed(folder.path()).is_empty()).await;
    drop(trail);
    let read = || {
        let store = crate::opening::open(&options(folder.path())).unwrap().store;
        let (mut all, mut from) = (Vec::new(), 0);
        while let Some((lines, next)) = store.read_from(from).unwrap() {
            all.extend(lines);
            from = next;
        }
        all
    };
    let whole = read();
    let mut files: Vec<_> = folder
        .path()
        .read_dir()
        .unwrap()
        .map(|file| file.unwrap().path())
        .collect();
    files.sort();
    for kind in ["jsonl", "lz4", "index"] {
        let file = files
            .iter()
            .find(|file| file.extension().unwrap() == kind)
            .unwrap();
        let bytes = fs::read(file).unwrap();
        for _ in 0..200 {
            let (mut flipped, bit) = (bytes.clone(), rand::random_range(0..bytes.len() * 8));
            flipped[bit / 8] ^= 1 << (bit % 8);
            fs::write(file, flipped).unwrap();
            let found = read();
            let lines: Vec<_> = found
                .trim_ascii_end()
                .split(|byte| *byte == b'\n')
                .map(<[u8]>::to_vec)
                .collect();
            assert!(
                found == whole || !verified(&lines).findings.is_empty(),
                "{kind}, bit {bit}"
            );
        }
        fs::write(file, bytes).unwrap();
    }
}

#[tokio::test]
async fn outcomes_are_found_with_an_index_of_an_earlier_release() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::open(options(folder.path())).unwrap();
    let denied = Event {
        error_code: Some("AccessDenied".into()),
        request_id: Some("wanted".into()),
        ..event("a", "key", 0)
    };
    let mut entry = Entry::new(&denied, Record::Plain);
    let old_terms = denied.terms().into_iter().filter(|term| !term.is_of_outcome());
    entry.terms = old_terms.map(Term::hash).collect();
    trail.write(entry).await.unwrap();
    write(&trail, 1, 50).await;
    drop(trail);
    let mut index = crate::store::read_index(folder.path(), 1, false).unwrap();
    assert!(index.lines_with(&[Term::Request("wanted").hash()]).is_empty());
    index.has_outcome_terms = false;
    crate::store::save_index(folder.path(), &index);

    let trail = Trail::open(options(folder.path())).unwrap();
    for term in [
        Term::Failed(true),
        Term::Error("AccessDenied"),
        Term::Request("wanted"),
    ] {
        assert_eq!(trail.search(&query(&[term])).unwrap().len(), 1, "{term:?}");
    }
}

#[tokio::test]
async fn index_of_an_earlier_release_is_searched_and_then_rebuilt() {
    let folder = tempfile::tempdir().unwrap();
    let trail = Trail::open(options(folder.path())).unwrap();
    let mut entry = Entry::new(&event("a", "key", 0), Record::Plain);
    entry.terms = vec![Term::Outcomes.hash()];
    trail.write(entry).await.unwrap();
    write(&trail, 1, 400).await;
    let index = || crate::store::read_index(folder.path(), 1, true);
    until("the compression", || {
        !folder.path().join("00000000000000000001.jsonl").exists()
    })
    .await;
    drop(trail);
    let mut old = index().unwrap();
    old.has_caller_terms = false;
    crate::store::save_index(folder.path(), &old);

    let trail = Trail::open(options(folder.path())).unwrap();
    let caller = query(&[Term::Caller {
        name: "111122223333/a",
        seen_by: None,
    }]);
    assert_eq!(trail.search(&caller).unwrap().len(), 1);
    until("the new index", || index().unwrap().has_caller_terms).await;
    assert_eq!(index().unwrap().lines_with(&[caller.terms[0].hash()]).len(), 1);
}
