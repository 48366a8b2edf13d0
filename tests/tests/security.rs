//! Authentication, hostile input and the confidentiality of secrets.

mod certificates;
mod client_certificates;
mod hostile_http;
mod http_fuzz;
mod malformed_messages;
mod no_plaintext;
mod operators;
mod without_faults;
