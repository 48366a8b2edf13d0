//! Signatures and message authentication codes.

mod generate_mac;
mod get_public_key;
mod message_authentication;
mod sign;
mod signing;
mod verify;
mod verify_mac;
