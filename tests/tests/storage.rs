//! Full, corrupt and failing disks.

pub(crate) mod flipped_bits;
pub(crate) mod full_disk;
pub(crate) mod image;
pub(crate) mod injected_faults;
pub(crate) mod power_cut;
mod unknown_size;
