//! Benchmarks of the HTTP API: signed AWS JSON over HTTP/1.1 and TLS, compared with a bare axum echo server,
//! with and without hostile clients.

pub mod echo;
pub mod hostile;
pub mod plain;
pub mod run;
