//! Signatures and message authentication codes.

mod generate_mac;
mod get_public_key;
mod message_authentication;
mod sign;
mod signing;
mod verify;
mod verify_mac;

pub(crate) use generate_mac::generate_mac;
pub(crate) use get_public_key::get_public_key;
pub(crate) use sign::sign;
pub(crate) use verify::verify;
pub(crate) use verify_mac::verify_mac;
