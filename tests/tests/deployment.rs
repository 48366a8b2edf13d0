//! Concord KMS with the programs around it: Kubernetes, object storage and third-party clients of a KMS.

mod audit_archive;
mod chart;
mod integrations;
mod object_storage;
mod pkcs11;
mod system_tools;
