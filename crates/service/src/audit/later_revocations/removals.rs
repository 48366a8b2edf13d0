//! Turns the audit record of a removal into a revocation that a restored region can apply.

use kms_domain::State;
use kms_domain::model::command::EndGrant;
use kms_domain::model::iam::{BuiltInPolicy, IamResource};
use kms_domain::model::identity::{Block, IdentityId};
use kms_domain::model::key::KeyName;
use kms_domain::model::lost_revocations::{LostIamSetting, Revocation};
use kms_domain::model::setting::Setting;
use kms_domain::vocabulary::{AccountId, IamId, IamKind};
use kms_trail::Event;
use serde_json::Value;
use std::str::FromStr;

/// The parameters that name an IAM identity. A call that has several changes the first.
const IDENTITY_PARAMETERS: [(&str, IamKind); 3] = [
    ("userName", IamKind::User),
    ("roleName", IamKind::Role),
    ("groupName", IamKind::Group),
];

/// A call in the audit archive, and the restored state in which its names are resolved.
pub(super) struct RecordedCall<'a> {
    pub(super) state: &'a State,
    pub(super) event: &'a Event<'a>,
    pub(super) parameters: &'a Value,
}

impl RecordedCall<'_> {
    /// The revocation with the same effect, for a call that is known to have revoked. `None` if the record does not
    /// determine one.
    pub(super) fn removal(&self) -> Option<Revocation> {
        Some(match &*self.event.event_name {
            "DisableKey" | "ScheduleKeyDeletion" => Revocation::Key(self.key()?),
            // The deletion of another material than the current one may have left the key usable.
            "DeleteImportedKeyMaterial" if self.text("keyMaterialId").is_none() => {
                Revocation::Key(self.key()?)
            }
            "KmipDestroy" => Revocation::KmipValue(self.key()?),
            "RevokeGrant" | "RetireGrant" => Revocation::Grant(EndGrant {
                key: self.key()?,
                id: self.parsed("grantId")?,
            }),
            "DeleteAccessKey" => Revocation::DeletedAccessKey(self.parsed("accessKeyId")?),
            "UpdateAccessKey" | "SetAccessKeyStatus" => {
                Revocation::InactiveAccessKey(self.parsed("accessKeyId")?)
            }
            "DeleteAccount" | "SetAccountStatus" => Revocation::Account(self.parsed("accountId")?),
            "DeleteUser" | "DeleteRole" | "DeleteGroup" => Revocation::IamResource(self.identity()?.id),
            "DeleteUserPolicy" | "DeleteRolePolicy" | "DeleteGroupPolicy" => {
                self.removed(Setting::InlinePolicy(self.text("policyName")?.to_owned()))?
            }
            "DetachUserPolicy" | "DetachRolePolicy" | "DetachGroupPolicy" => {
                self.removed(Setting::AttachedPolicy(self.iam_id(self.text("policyArn")?)?))?
            }
            "RemoveUserFromGroup" => {
                self.removed(Setting::Group(self.named("groupName", IamKind::Group)?.id))?
            }
            "BlockIdentity" => Revocation::Block(self.block()?),
            _ => return None,
        })
    }

    /// Names whatever the call concerns, so that two calls on one key or identity have a name in common.
    pub(super) fn subjects(&self) -> Vec<String> {
        let resources = self.event.resources.iter().map(|resource| &*resource.arn);
        let parameters = ["accessKeyId", "accountId", "who", "principal", "existingUser"];
        let parameters = parameters.into_iter().filter_map(|name| self.text(name));
        let mut subjects: Vec<String> = resources.chain(parameters).map(subject).collect();

        let account = &self.event.recipient_account_id;
        for (parameter, kind) in IDENTITY_PARAMETERS {
            let arn = self
                .text(parameter)
                .map(|name| format!("arn:aws:iam::{account}:{}/{name}", kind.as_str()));
            subjects.extend(arn.as_deref().map(subject));
        }

        // An operator names only the access key, whereas its replacement names only the user.
        let access_key = self
            .parsed("accessKeyId")
            .and_then(|id| self.state.access_key(&id));
        subjects.extend(access_key.map(|row| subject(&row.principal.to_string())));
        subjects
    }

    fn text(&self, parameter: &str) -> Option<&str> {
        self.parameters[parameter].as_str()
    }

    fn parsed<T: FromStr>(&self, parameter: &str) -> Option<T> {
        self.text(parameter)?.parse().ok()
    }

    /// The key or the KMIP object that the call has changed.
    fn key(&self) -> Option<KeyName> {
        let (account, _, id) = parts_of(&self.event.resources.first()?.arn)?;
        Some(KeyName {
            account: account.parse().ok()?,
            key_id: id.parse().ok()?,
        })
    }

    /// The user, role or group that the call has changed.
    fn identity(&self) -> Option<&IamResource> {
        let mut parameters = IDENTITY_PARAMETERS.into_iter();
        let (parameter, kind) = parameters.find(|(parameter, _)| self.text(parameter).is_some())?;
        self.named(parameter, kind)
    }

    fn named(&self, parameter: &str, kind: IamKind) -> Option<&IamResource> {
        let account: AccountId = self.event.recipient_account_id.parse().ok()?;
        let row = self.state.iam_named(account, kind, self.text(parameter)?)?;
        Some(row)
    }

    fn iam_id(&self, arn: &str) -> Option<IamId> {
        if let Some(policy) = BuiltInPolicy::with_arn(arn) {
            return policy.id();
        }
        let (account, kind, name) = parts_of(arn)?;
        let kind = IamKind::ALL.iter().find(|known| known.as_str() == kind)?;
        Some(self.state.iam_named(account.parse().ok()?, *kind, name)?.id)
    }

    fn removed(&self, setting: Setting) -> Option<Revocation> {
        let row = self.identity()?;
        let restored = row.settings().remove(&setting)?;
        Some(Revocation::IamSetting(Box::new(LostIamSetting {
            id: row.id,
            setting,
            restored: Some(restored),
            later: None,
        })))
    }

    fn block(&self) -> Option<Block> {
        let of = self
            .parsed("who")
            .map(IdentityId::Account)
            .or_else(|| self.parsed("who").map(IdentityId::AccessKey))
            .or_else(|| self.iam_id(self.text("who")?).map(IdentityId::IamResource))?;
        Some(Block {
            of,
            reason: self.text("reason").unwrap_or_default().to_owned(),
            operator: format!("audit event {}", self.event.event_id),
            since: self.state.log_time(),
            all_regions: self.parameters["allRegions"] == true,
        })
    }
}

/// Splits an ARN into its account, its kind of resource, and the name or id after any path.
fn parts_of(arn: &str) -> Option<(&str, &str, &str)> {
    let (account, resource) = arn.splitn(5, ':').nth(4)?.split_once(':')?;
    let (kind, path) = resource.split_once('/')?;
    Some((account, kind, path.rsplit('/').next()?))
}

/// Reduces an ARN or an id to a form that does not depend on the region, the path or the case.
fn subject(name: &str) -> String {
    match parts_of(name) {
        Some((account, kind, name)) => format!("{account}:{kind}/{}", name.to_ascii_lowercase()),
        None => name.to_owned(),
    }
}
