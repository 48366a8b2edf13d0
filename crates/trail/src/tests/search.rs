//! Searching across restarts, and in compressed segments that have lost their index.

use super::{lines, options, problems, query, verified, write};
use crate::{Options, Query, Term, Trail};
use std::io;

#[tokio::test]
async fn each_call_is_found_once_by_every_term_across_restarts() {
    let folder = tempfile::tempdir().unwrap();
    for start in 0..4 {
        let trail = Trail::open(options(folder.path())).unwrap();
        write(&trail, start * 100 + 1, start * 100 + 100).await;
        let all = trail.search(&query(&[Term::Account("111122223333")])).unwrap();
        assert_eq!(all.len() as u64, start * 100 + 100);
        assert!(all.is_sorted_by(|newer, older| newer.sequence > older.sequence));
        let key = "arn:aws:kms:us-east-1:111122223333:key/key-7";
        for terms in [
            vec![Term::Resource("key-7")],
            vec![Term::Resource(key), Term::ReadOnly(true), Term::Name("Encrypt")],
        ] {
            assert_eq!(
                trail.search(&query(&terms)).unwrap().len() as u64,
                start * 10 + 10
            );
        }
        assert!(
            trail
                .search(&query(&[Term::Account("444455556666")]))
                .unwrap()
                .is_empty()
        );
        // Paging returns the same lines.
        let (mut before, mut pages) = (u64::MAX, Vec::new());
        loop {
            let page = Query {
                before,
                limit: 7,
                ..query(&[Term::UserName("user-1")])
            };
            let page = trail.search(&page).unwrap();
            let Some(last) = page.last() else { break };
            before = last.sequence;
            pages.extend(page);
        }
        assert_eq!(pages, trail.search(&query(&[Term::UserName("user-1")])).unwrap());
        assert_eq!(problems(&verified(&lines(&trail))), Vec::<String>::new());
    }
}

#[tokio::test]
async fn frames_of_any_size_are_searched_and_read_when_their_index_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options {
        segment_bytes: u32::MAX,
        ..options(folder.path())
    };
    let trail = Trail::open(options.clone()).unwrap();
    write(&trail, 1, 600).await;
    let of_key = query(&[Term::Resource("key-3")]);
    let (all, found) = (lines(&trail), trail.search(&of_key).unwrap());
    assert_eq!(found.len(), 60);
    drop(trail);
    for lines_a_frame in [7, 200] {
        let mut packed = Vec::new();
        for frame in all.chunks(lines_a_frame) {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(&mut packed);
            io::Write::write_all(&mut encoder, &[frame.join(&b'\n'), b"\n".to_vec()].concat()).unwrap();
            encoder.finish().unwrap();
        }
        std::fs::write(crate::store::compressed_path(folder.path(), 1), packed).unwrap();
        let trail = Trail::open(options.clone()).unwrap();
        assert_eq!(trail.search(&of_key).unwrap(), found);
        assert_eq!(lines(&trail)[..all.len()], all);
        std::fs::remove_file(crate::store::index_path(folder.path(), 1)).unwrap();
    }
}
