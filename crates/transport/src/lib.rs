//! The HTTP and gRPC servers that the listeners share, and their limits. They know no operations.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod admission;
pub mod grpc;
pub mod http;
pub mod mutual_tls;
