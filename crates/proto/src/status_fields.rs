//! Reads the facts that a node's status has both as a field and within a text for people.
//!
//! Each fallback to the text serves only the nodes of 0.6.0, which lack the field. Delete it once that is no longer
//! the [previous release](crate::floor::PREVIOUS_RELEASE). Until then, the wording of the texts must stay as it is,
//! because that release's `kmsctl` parses them too.

use crate::admin::v1::{NodeHealth, RegionStatusResponse, RegionalAccount, SealStatus};
use std::fmt;

impl fmt::Display for RegionalAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.account_id, self.region)
    }
}

impl NodeHealth {
    /// The accounts for which the node reads through to a previous KMS.
    pub fn read_throughs(&self) -> Vec<RegionalAccount> {
        accounts(&self.previous_kms_accounts, &self.previous_kms)
    }

    /// The accounts for which reading through is paused.
    pub fn paused_read_throughs(&self) -> Vec<RegionalAccount> {
        accounts(&self.paused_previous_kms_accounts, &self.paused_previous_kms)
    }
}

fn accounts(fields: &[RegionalAccount], texts: &[String]) -> Vec<RegionalAccount> {
    if !fields.is_empty() {
        return fields.to_vec();
    }

    texts
        .iter()
        .filter_map(|text| text.split_once(" in "))
        .map(|(account_id, region)| RegionalAccount {
            account_id: account_id.to_owned(),
            region: region.to_owned(),
        })
        .collect()
}

impl SealStatus {
    /// Whether the seal is a file that systemd provides as a credential.
    pub fn is_systemd_credential(&self) -> bool {
        self.systemd_credential
            .unwrap_or_else(|| self.provider == "file" && self.detail.starts_with("/run/credentials/"))
    }

    /// The id of the set of shares, if the seal has shares.
    pub fn set_of_shares(&self) -> Option<&str> {
        self.share_set
            .as_deref()
            .or_else(|| Some(self.detail.rsplit_once(" shares, set ")?.1))
    }
}

impl RegionStatusResponse {
    /// Why the node is sealed, without advice. Returns `None` if it is not sealed.
    pub fn sealed_cause(&self) -> Option<&str> {
        let seals = self.seals.as_ref().filter(|seals| seals.sealed)?;
        if let Some(cause) = &seals.sealed_cause {
            return Some(cause);
        }

        let reason = self.not_serving_reason().trim_start_matches("sealed: ");
        reason.split(". To ").next()
    }
}

#[cfg(test)]
mod tests {
    use crate::admin::v1::{NodeHealth, NodeSeals, RegionStatusResponse, RegionalAccount, SealStatus};

    #[test]
    fn accounts_come_from_the_field_or_else_the_text() {
        let text = "111122223333 in us-east-1";
        let mut health = NodeHealth {
            previous_kms: vec![text.to_owned()],
            ..NodeHealth::default()
        };
        let parsed = health.read_throughs().remove(0);
        assert_eq!(parsed.region, "us-east-1");
        assert_eq!(parsed.to_string(), text);
        assert_eq!(health.paused_read_throughs(), []);

        health.previous_kms_accounts = vec![RegionalAccount::default()];
        assert_eq!(health.read_throughs(), health.previous_kms_accounts);
    }

    #[test]
    fn facts_of_a_seal_come_from_the_field_or_else_the_text() {
        let seal = |provider: &str, detail: &str| SealStatus {
            provider: provider.to_owned(),
            detail: detail.to_owned(),
            ..SealStatus::default()
        };
        assert!(!seal("file", "/etc/concord/root.key").is_systemd_credential());
        assert_eq!(seal("passphrase", "Argon2id with 64 MiB").set_of_shares(), None);

        let mut file = seal("file", "/run/credentials/kmsd.service/root.key");
        assert!(file.is_systemd_credential());
        file.systemd_credential = Some(false);
        assert!(!file.is_systemd_credential());

        let mut shares = seal("shamir", "3 of 5 shares, set 0a1b");
        assert_eq!(shares.set_of_shares(), Some("0a1b"));
        shares.share_set = Some("2c3d".to_owned());
        assert_eq!(shares.set_of_shares(), Some("2c3d"));
    }

    #[test]
    fn sealed_cause_comes_from_the_field_or_else_the_text() {
        let reason = "sealed: no seal opens automatically. To unseal with shares, run: kmsctl seal unseal";
        let node = |sealed, cause: Option<&str>| RegionStatusResponse {
            not_serving_reason: Some(reason.to_owned()),
            seals: Some(NodeSeals {
                sealed,
                sealed_cause: cause.map(str::to_owned),
                ..NodeSeals::default()
            }),
            ..RegionStatusResponse::default()
        };

        assert_eq!(
            node(true, None).sealed_cause(),
            Some("no seal opens automatically")
        );
        assert_eq!(node(true, Some("no token")).sealed_cause(), Some("no token"));
        assert_eq!(node(false, None).sealed_cause(), None);
    }
}
