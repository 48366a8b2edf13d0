//! The operations of the service model, one file each, in groups as the README lists them: how a call's parameters are read,
//! what right it asks for, what it decides and what it answers. How a call gets here and what it works with is `service/`.

mod aliases;
pub mod caller_identity;
mod encryption;
mod grants;
mod import;
mod keys;
mod multi_region;
mod policies;
mod rotation;
mod shared_secrets;
mod signatures;
mod tags;
