//! Finds and deactivates the access keys that a person created, which outlive the person's certificates.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use kms_proto::admin::v1::{AccessKey, SetAccessKeyStatusRequest};
use kms_setup::signer::Signer;
use kms_setup::topology::Listener;
use kms_text::count;
use serde_json::Value;

use super::explain;
use super::revoke::TEMPORARY_OPERATOR;
use crate::actions::access_keys::list_all;
use crate::confirm::confirm;
use crate::connection::Connection;
use crate::failure::{Failure, usage};
use crate::output::{self, Column};

const ACTIVE: &str = "Active";

const COLUMNS: &[Column] = &[
    ("ACCESS KEY", "/AccessKeyId"),
    ("PRINCIPAL", "/Principal"),
    ("STATUS", "/Status"),
    ("CREATED", "/CreationDate"),
    ("HOME", "/HomeRegion"),
    ("CREATED WITH", "/CreatedWith"),
];

/// Returns the ARN that access keys record for the holder of a certificate with this URI, or `None` if such a
/// holder cannot create any.
pub(super) fn creator_arn(uri: &str) -> Option<String> {
    let parts: Vec<&str> = uri.strip_prefix("spiffe://")?.split('/').collect();
    match parts.as_slice() {
        [_, "operator", name] => Some(format!("arn:aws:iam::000000000000:operator/{name}")),
        [_, "account", account, "user", name] => Some(format!("arn:aws:iam::{account}:user/{name}")),
        _ => None,
    }
}

/// The access keys that some people created, directly or with other such keys.
#[derive(Default)]
pub(super) struct CreatedKeys {
    /// Those that were active in any region.
    keys: Vec<AccessKey>,
    /// The number of other active keys that lead back to one without a recorded creator.
    untraced: usize,
    /// The regions that did not list their keys, each with the cause.
    unlisted: BTreeMap<String, String>,
    /// The errors of the deactivation. `None` unless it was attempted.
    errors: Option<Vec<String>>,
    /// Whether the operator has chosen to leave the keys active.
    are_kept: bool,
}

impl CreatedKeys {
    /// Queries every region that has access keys, because any of them may lack a key or its creator.
    pub(super) async fn find(
        signer: &Signer<'_>,
        people: &[String],
        timeout: Duration,
    ) -> Result<Self, Failure> {
        let sites = connect(signer, timeout)?;
        let results = join_all(sites.values().map(|site| list_all(site, None))).await;

        let mut copies = Vec::new();
        let mut unlisted = BTreeMap::new();
        for (region, result) in sites.keys().zip(results) {
            match result {
                Ok(keys) => copies.extend(keys),
                Err(failure) => {
                    unlisted.insert(region.clone(), explain(region, &failure));
                }
            }
        }
        Ok(Self {
            unlisted,
            ..Self::among(&merge(copies), people)
        })
    }

    fn among(all: &[AccessKey], people: &[String]) -> Self {
        // A user who signs with an access key may merely have the same name as a certificate's holder.
        let is_theirs = |key: &AccessKey| {
            key.created_with.is_none() && key.created_by.as_ref().is_some_and(|arn| people.contains(arn))
        };

        let ids: BTreeSet<&String> = all.iter().map(|key| &key.access_key_id).collect();
        let is_untraced = |key: &AccessKey| match &key.created_with {
            Some(parent) => !ids.contains(parent),
            None => key.created_by.is_none(),
        };

        Self {
            keys: active_descendants(all, is_theirs),
            untraced: active_descendants(all, is_untraced).len(),
            ..Self::default()
        }
    }

    /// Shows the keys, if there are any, and returns whether the operator wants them deactivated.
    pub(super) fn offer_deactivation(&mut self) -> Result<bool, Failure> {
        if self.keys.is_empty() {
            return Ok(false);
        }

        let question = format!(
            "They created these access keys, and may still have the secrets:\n{}\nDeactivate all of them? \
             Applications that use them will be rejected, but their sessions stay valid for up to 36 hours. Any answer but \
             yes leaves them active.",
            self.table()
        );
        match confirm(&question, false) {
            Ok(()) => Ok(true),
            Err(Failure::NotConfirmed) => {
                self.keep();
                Ok(false)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Records that the operator wants the keys to stay active.
    pub(super) const fn keep(&mut self) {
        self.are_kept = true;
    }

    /// Deactivates each key in its home region, which never needs an approval.
    pub(super) async fn deactivate(&mut self, signer: &Signer<'_>, timeout: Duration) -> Result<(), Failure> {
        // The search's temporary certificate may have expired at the prompt.
        let mut sites = connect(signer, timeout)?;
        sites.retain(|region, _| !self.unlisted.contains_key(region));

        let mut errors = Vec::new();
        for key in &mut self.keys {
            let id = key.access_key_id.clone();
            let Some(home) = sites.get(&key.home_region) else {
                errors.push(format!(
                    "{id}: its home region {} is unavailable",
                    key.home_region
                ));
                continue;
            };

            let request = SetAccessKeyStatusRequest {
                access_key_id: id.clone(),
                enabled: false,
            };
            match home.call(request).await {
                Ok(_) => key.status = "Inactive".to_owned(),
                Err(failure) => errors.push(explain(&id, &failure)),
            }
        }

        self.errors = Some(errors);
        Ok(())
    }

    /// Fails if some of the keys may still be active, unless the operator has chosen that.
    pub(super) fn check_settled(&self) -> Result<(), Failure> {
        if self.are_kept || (self.keys.is_empty() && self.unlisted.is_empty()) {
            return Ok(());
        }
        let Some(errors) = &self.errors else {
            return Err(Failure::PartlyDone(
                "the certificates are revoked, but access keys that these people created may still be active. Repeat \
                 the command with --deactivate-access-keys or --keep-access-keys"
                    .to_owned(),
            ));
        };

        let mut causes = errors.clone();
        causes.extend(
            self.unlisted
                .keys()
                .map(|region| format!("{region} did not list its access keys")),
        );
        if causes.is_empty() {
            return Ok(());
        }
        Err(Failure::PartlyDone(format!(
            "the certificates are revoked, but some access keys may still be active:\n  {}\nRepeat the command \
             later. To block a key meanwhile, see docs/runbooks/leaked-credential.md",
            causes.join("\n  ")
        )))
    }

    /// Says what still works, and what the search may have missed.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.errors.is_none() && !self.keys.is_empty() {
            warnings.push(format!(
                "they may still use {} that they created. Repeat the command with --deactivate-access-keys, or \
                 run `kmsctl access-keys disable` for single keys.",
                count(self.keys.len(), "access key")
            ));
        }

        if self.untraced > 0 {
            warnings.push(format!(
                "{} cannot be traced to a recorded creator, and may also be theirs. Compare `kmsctl access-keys \
                 list` with `kmsctl audit search --event CreateAccessKey`.",
                count(self.untraced, "active access key")
            ));
        }

        for cause in self.unlisted.values() {
            warnings.push(format!(
                "the list of access keys may be incomplete, because it lacks those of {cause}"
            ));
        }
        warnings
    }

    pub(super) fn rows(&self) -> Vec<Value> {
        self.keys.iter().map(crate::json::of).collect()
    }

    /// Formats the keys. The text is empty if there are none.
    pub(super) fn table(&self) -> String {
        if self.keys.is_empty() {
            return String::new();
        }
        output::list(&self.rows(), COLUMNS)
    }
}

/// Returns a connection to each region that is not a witness.
fn connect(signer: &Signer<'_>, timeout: Duration) -> Result<BTreeMap<String, Connection>, Failure> {
    let topology = signer.topology;
    let operator = signer.temporary_operator(TEMPORARY_OPERATOR).map_err(usage)?;

    let mut sites = BTreeMap::new();
    for region in topology.sites() {
        let nodes = topology.nodes_of(region).map_err(usage)?;
        let urls: Vec<String> = nodes.iter().map(|node| node.url(Listener::Admin)).collect();
        sites.insert(
            region.clone(),
            Connection::temporary(region, &urls, &operator, timeout)?,
        );
    }
    Ok(sites)
}

/// Returns the newest copy of each key, with any copy's creator. It counts as active if any copy is active.
fn merge(mut copies: Vec<AccessKey>) -> Vec<AccessKey> {
    copies.sort_by_key(|copy| copy.revision);

    let mut merged: BTreeMap<String, AccessKey> = BTreeMap::new();
    for mut copy in copies {
        if let Some(older) = merged.remove(&copy.access_key_id) {
            copy.created_by = copy.created_by.or(older.created_by);
            copy.created_with = copy.created_with.or(older.created_with);
            if older.status == ACTIVE {
                copy.status = older.status;
            }
        }
        merged.insert(copy.access_key_id.clone(), copy);
    }
    merged.into_values().collect()
}

/// Returns the active keys among the roots and their descendants, each after the key that it was created
/// with. The keys in between may be inactive or deleted.
fn active_descendants(all: &[AccessKey], is_root: impl Fn(&AccessKey) -> bool) -> Vec<AccessKey> {
    let mut children: BTreeMap<&String, Vec<&AccessKey>> = BTreeMap::new();
    for key in all {
        if let Some(parent) = &key.created_with {
            children.entry(parent).or_default().push(key);
        }
    }

    let mut pending: Vec<&AccessKey> = all.iter().rev().filter(|key| is_root(key)).collect();
    let mut active = Vec::new();
    while let Some(key) = pending.pop() {
        pending.extend(children.remove(&key.access_key_id).unwrap_or_default());
        if key.status == ACTIVE {
            active.push(key.clone());
        }
    }
    active
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(id: &str, status: &str, by: Option<&str>, with: Option<&str>) -> AccessKey {
        AccessKey {
            access_key_id: id.to_owned(),
            status: status.to_owned(),
            created_by: by.map(str::to_owned),
            created_with: with.map(str::to_owned),
            ..AccessKey::default()
        }
    }

    #[test]
    fn search_follows_deleted_keys_and_ignores_namesakes() {
        let all = [
            key("own", ACTIVE, Some("bob"), None),
            key("deleted", "Deleted", Some("app"), Some("own")),
            key("grandchild", ACTIVE, Some("app"), Some("deleted")),
            key("other", ACTIVE, Some("alice"), None),
            key("namesake", ACTIVE, Some("bob"), Some("other")),
        ];

        let found = CreatedKeys::among(&all, &["bob".to_owned()]);
        assert_eq!(found.keys, [all[0].clone(), all[2].clone()]);
        assert_eq!(found.untraced, 0);
    }

    #[test]
    fn keys_without_a_recorded_origin_are_only_counted() {
        let all = [
            key("old", ACTIVE, None, None),
            key("unused", "Inactive", None, None),
            key("child", ACTIVE, Some("app"), Some("unused")),
            key("orphan", ACTIVE, Some("app"), Some("missing")),
        ];

        let found = CreatedKeys::among(&all, &["bob".to_owned()]);
        assert!(found.keys.is_empty());
        assert!(found.warnings()[0].starts_with("3 active access keys cannot be traced"));
    }

    #[test]
    fn older_copy_supplies_the_creator_and_the_active_status() {
        let older = key("own", ACTIVE, Some("bob"), None);
        let newer = AccessKey {
            revision: 2,
            ..key("own", "Inactive", None, None)
        };

        let expected = AccessKey {
            revision: 2,
            ..older.clone()
        };
        assert_eq!(merge(vec![newer, older]), [expected]);
    }

    #[test]
    fn only_operators_and_callers_create_access_keys() {
        for (path, arn) in [
            ("operator/bob", Some("arn:aws:iam::000000000000:operator/bob")),
            (
                "account/111122223333/user/bob",
                Some("arn:aws:iam::111122223333:user/bob"),
            ),
            ("viewer/bob", None),
            ("account/111122223333/kmip/orders/user/bob", None),
        ] {
            assert_eq!(creator_arn(&format!("spiffe://paper/{path}")).as_deref(), arn);
        }
    }
}
