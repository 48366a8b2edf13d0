//! Unmodified AWS clients and third-party tools.

mod ansible;
mod aws_clients;
mod connection_storm;
mod credential_process;
mod forwarding;
mod grpc;
mod hierarchical_keyring;
mod http_proxies;
mod mongodb;
mod one_endpoint;
mod profile_choice;
mod rust_sdk;
mod sdks;
mod several_addresses;
mod terraform;
