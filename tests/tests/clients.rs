//! Unmodified AWS clients and third-party tools.

pub(crate) mod ansible;
pub(crate) mod aws_clients;
pub(crate) mod forwarding;
mod grpc;
mod http_proxies;
mod one_endpoint;
pub(crate) mod rust_sdk;
pub(crate) mod several_addresses;
pub(crate) mod terraform;
