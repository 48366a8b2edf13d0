//! Concord KMS with the programs around it: Kubernetes, object storage and third-party clients of a KMS.

mod audit_archive;
mod chart;
pub(crate) mod guide;
mod integrations;
mod kubernetes_plugin;
mod object_storage;
mod probes;
