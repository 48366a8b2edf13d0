//! Installing, setting up and monitoring a cluster.

mod dev_server;
mod kmip;
mod logging;
mod monitoring;
mod operator_files;
mod operators;
mod packages;
mod setup;
mod status;
mod systemd;
