//! The optional `[[previous_kms]]` sections: the services that decrypt the old ciphertexts of adopted keys.

use super::Config;
use kms_domain::vocabulary::{AccountId, RegionName};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// How to reach the previous KMS of one account.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PreviousKmsSection {
    /// The account, which has the same id there.
    pub account: String,
    /// The region for which the section applies. By default, it applies for the node's own and its stand-in partners.
    pub region: Option<String>,
    /// A file in the format of `~/.aws/credentials`.
    pub credentials_file: PathBuf,
    /// The section of that file.
    pub profile: Option<String>,
    /// The URL of the service. The default is AWS KMS in the region of the key's ARN.
    pub endpoint: Option<String>,
    /// A PEM file of the CAs that issue the service's certificate. The default is the system's trust store.
    pub ca: Option<PathBuf>,
}

impl PreviousKmsSection {
    pub(super) fn paths_mut(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        self.ca.iter_mut().chain([&mut self.credentials_file])
    }
}

impl Config {
    /// Returns the section for each account and region, or describes the first invalid one. It reads no file.
    pub(crate) fn previous_kms_sections(
        &self,
    ) -> Result<BTreeMap<(AccountId, RegionName), &PreviousKmsSection>, String> {
        let mut sections = BTreeMap::new();
        for section in &self.previous_kms {
            let account: AccountId = section
                .account
                .parse()
                .map_err(|error| format!("account {:?}: {error}", section.account))?;
            let served = self.stand_in_partners().chain([&self.region]);
            let regions: Vec<_> = served
                .filter(|region| section.region.as_ref().is_none_or(|only| only == region.as_str()))
                .collect();
            if regions.is_empty() {
                return Err(format!(
                    "the region of account {account} must be {} or one of its stand-in partners",
                    self.region
                ));
            }
            for region in regions {
                kms_client::kms_url(
                    region.as_str(),
                    section.endpoint.as_deref(),
                    section.ca.as_deref(),
                )?;
                let duplicate = sections.insert((account, region.clone()), section);
                if duplicate.is_some() {
                    return Err(format!("two sections apply to account {account} in {region}"));
                }
            }
        }
        Ok(sections)
    }
}
