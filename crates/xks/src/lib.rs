//! Version 1 of the external key store (XKS) proxy API of AWS KMS: its messages and signatures, the client
//! that calls a customer's proxy, and the protocol side of Concord's own proxy.

mod binary;
pub mod client;
mod credential;
mod error_name;
mod integrity;
pub mod limits;
pub mod messages;
pub mod proxy;
pub mod signing;

pub use credential::{Credential, CredentialError};
pub use error_name::ErrorName;
pub use integrity::integrity_value;
