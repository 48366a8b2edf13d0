//! Full, corrupt and failing disks.

mod flipped_bits;
mod full_disk;
mod image;
mod injected_faults;
mod kmsctl_files;
mod power_cut;
mod unknown_size;
