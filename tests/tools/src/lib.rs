//! The programs behind `scripts/bench`, `scripts/chaos` and `scripts/soak`.

pub mod bench;
pub mod chaos;
pub mod soak;
