//! Concord KMS with the programs around it: Kubernetes, object storage and third-party clients of a KMS.

mod audit_archive;
mod chart;
mod integrations;
mod kubernetes_plugin;
mod object_storage;
mod probes;
mod system_tools;
