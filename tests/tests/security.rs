//! Authentication, hostile input and the confidentiality of secrets.

pub(crate) mod certificates;
pub(crate) mod client_certificates;
pub(crate) mod hostile_http;
pub(crate) mod http_fuzz;
pub(crate) mod malformed_messages;
pub(crate) mod no_plaintext;
pub(crate) mod operators;
pub(crate) mod without_faults;
