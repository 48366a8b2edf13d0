//! TLS for inbound and outbound connections.
//!
//! The server uses rustls with AWS-LC and supports TLS 1.2 and 1.3. Every listener requires a client
//! certificate, except those for AWS clients and the XKS proxy, whose requests are signed. The standard verifiers
//! check chains, validity periods and DNS names. [`crate::identity`] interprets the certificate's URI.

mod accept;
mod coalesce;
mod common_name;
mod credentials;
mod devices;
mod dial;
mod kept_lists;
mod lifetime;
mod listeners;
mod peers;
mod reject;
mod reload;
mod renewal;
mod revocation;
#[cfg(test)]
mod tests;

pub use accept::{Connection, Identify, PeerAuthenticator};
pub use coalesce::CoalescingStream;
pub(crate) use credentials::certificates;
pub use credentials::{
    Clients, Credentials, DEVELOPMENT_CA_ORGANIZATION, TlsError, TlsFiles, authorities, is_development_ca,
};
pub use devices::Devices;
pub use dial::{NodeDialler, RegionDialler};
pub use kept_lists::{Revoked, SignedList};
pub use kms_client::Fingerprint;
pub use lifetime::CertificateBoundStream;
pub use listeners::{FirstFetch, ListenerTls, MissedLists};
pub(crate) use reload::check_loadable;
pub use reload::{ReloadingTls, check, reload_periodically};
pub use renewal::{RENEWED_FOLDER, RenewalError};
