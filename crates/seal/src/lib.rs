//! Seals: encrypted copies of a region's root key.
