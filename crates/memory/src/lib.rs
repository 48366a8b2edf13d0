//! Returns locked memory to the operating system. This is the only crate with `unsafe` code.
//!
//! A node locks all its memory, because plaintexts also pass through the buffers of TLS and of parsers. Its
//! allocator releases pages only with `madvise(MADV_DONTNEED)`, which the kernel rejects for locked pages, so
//! the process would never shrink. This crate therefore overrides the C library's [`madvise`] for every
//! binary that links it, including the allocator in that binary.

#![allow(unsafe_code)]

use libc::{MADV_DONTNEED, MADV_DONTNEED_LOCKED, SYS_madvise, c_int, c_void, syscall};
// Links the C library that defines `mi_collect`.
use mimalloc as _;

// SAFETY: this is the signature in `mimalloc.h`. Any thread may call the function, even before it has allocated.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

/// Releases the empty pages that the allocator keeps for the calling thread.
///
/// The allocator does this only while a thread allocates, so a thread that works in bursts keeps several
/// mebibytes. Such a thread should call this periodically: a page must stay empty for up to 16 calls.
pub fn release_unused() {
    // Forcing it would also discard the free pages that busy threads are about to reuse.
    mi_collect(false);
}

/// Calls `madvise(2)`, except that `MADV_DONTNEED` also releases locked pages. New pages at the same
/// addresses are locked again. Linux before 5.18 does not support this, and keeps the pages.
///
/// # Safety
/// As for the system call: `MADV_DONTNEED` discards the contents of the pages.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn madvise(address: *mut c_void, bytes: usize, advice: c_int) -> c_int {
    // SAFETY: the arguments are the caller's, and both kinds of advice discard the same pages or none.
    let advise = |advice: c_int| unsafe { syscall(SYS_madvise, address, bytes, advice) };
    let dropped = advice == MADV_DONTNEED && advise(MADV_DONTNEED_LOCKED) == 0;
    // The system call returns 0, or -1 with the cause in errno.
    if dropped || advise(advice) == 0 { 0 } else { -1 }
}
