//! Installing, setting up and monitoring a cluster.

pub(crate) mod dev_server;
pub(crate) mod kmip;
pub(crate) mod logging;
pub(crate) mod monitoring;
pub(crate) mod operator_files;
pub(crate) mod operators;
pub(crate) mod packages;
pub(crate) mod setup;
pub(crate) mod status;
pub(crate) mod systemd;
