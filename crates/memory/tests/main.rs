//! Tests how much freed memory the allocator keeps. There is only one test, because it measures its process.

// A panic is how a test fails.
#![allow(clippy::unwrap_used)]

use std::hint::black_box;
use std::sync::mpsc::channel;
use std::thread;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const THREADS: usize = 64;

fn anonymous_kib() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let (_, rest) = status.split_once("RssAnon:").unwrap();
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

/// Returns the memory that a thread keeps when it has done `work` and become idle.
fn kib_kept_after(work: fn()) -> usize {
    let before = anonymous_kib();
    for _ in 0..THREADS {
        let (done, wait) = channel();
        thread::spawn(move || {
            work();
            done.send(()).unwrap();
            thread::park();
        });
        wait.recv().unwrap();
    }
    anonymous_kib().saturating_sub(before) / THREADS
}

/// Fills four buffers of each size, and frees them.
fn use_buffers(sizes_kib: [usize; 4]) {
    for kib in sizes_kib {
        drop(black_box(vec![vec![1_u8; kib << 10]; 4]));
    }
}

#[test]
fn idle_threads_do_not_keep_freed_buffers() {
    let kept = kib_kept_after(|| {
        use_buffers([40, 48, 56, 64]);
        (0..16).for_each(|_| kms_memory::release_unused());
    });
    assert!(kept < 400, "a thread keeps {kept} of 832 KiB");

    let kept = kib_kept_after(|| use_buffers([200, 300, 400, 500]));
    assert!(
        kept < 2_000,
        "a thread keeps {kept} of 5,600 KiB; were the variables in .cargo/config.toml overridden?"
    );
}
