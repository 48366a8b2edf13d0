//! HSM key stores, with two SoftHSM tokens behind a PKCS#11 module that misbehaves on demand.

mod batches;
mod busy;
mod connecting;
mod copies;
mod deadlines;
mod faults;
mod operations;
mod passwords;
