//! The encoding of log entries and their guards.

use kms_domain::model::identity::IdentityId;
use kms_domain::vocabulary::{AccessKeyId, AccountId, IamId, Timestamp};
use kms_domain::{Guard, Proposal, RequestKey};
use kms_proto::internal::state::v1 as pb;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages};

messages! {
    Proposal => Proposal { time, principal, request, guard, command };
    RequestKey => RequestKey { operation, id, parameters_hash };
}

impl Wire for Guard {
    type Message = pb::Guard;
    message_in_message!();

    fn to_message(&self) -> pb::Guard {
        let keys = self.keys.iter().map(|(key, revision)| pb::guard::GuardedKey {
            key: key.to_field(),
            authz_revision: *revision,
        });
        let aliases = self
            .aliases
            .iter()
            .map(|(account, alias, revision)| pb::guard::GuardedAlias {
                account: account.to_field(),
                alias: alias.to_field(),
                revision: *revision,
            });
        let access_keys = self.access_keys.iter();
        let access_keys = access_keys.map(|(id, revision)| (IdentityId::AccessKey(*id), *revision));
        let accounts = self.accounts.iter();
        let accounts = accounts.map(|(id, revision)| (IdentityId::Account(*id), *revision));
        let iam = self.iam.iter();
        let iam = iam.map(|(id, revision)| (IdentityId::IamResource(*id), *revision));
        let identities =
            access_keys
                .chain(accounts)
                .chain(iam)
                .map(|(id, revision)| pb::guard::GuardedIdentity {
                    id: id.to_field(),
                    revision,
                });
        pb::Guard {
            keys: keys.collect(),
            aliases: aliases.collect(),
            wrapping_key: self.wrapping_key,
            decided_at: self.decided_at.to_field(),
            identities: identities.collect(),
        }
    }

    fn from_message(message: pb::Guard, name: &'static str) -> Result<Self, DecodeError> {
        let keys = message
            .keys
            .into_iter()
            .map(|guarded| Ok((Field::from_field(guarded.key, name)?, guarded.authz_revision)));
        let aliases = message.aliases.into_iter().map(|guarded| {
            let account = Field::from_field(guarded.account, name)?;
            Ok((account, Field::from_field(guarded.alias, name)?, guarded.revision))
        });
        let (access_keys, accounts, iam) = guarded_identities(message.identities)?;
        Ok(Self {
            keys: keys.collect::<Result<_, DecodeError>>()?,
            aliases: aliases.collect::<Result<_, DecodeError>>()?,
            access_keys,
            accounts,
            iam,
            wrapping_key: message.wrapping_key,
            decided_at: Timestamp(message.decided_at),
        })
    }
}

type GuardedIdentities = (
    Vec<(AccessKeyId, Option<u64>)>,
    Vec<(AccountId, Option<u64>)>,
    Vec<(IamId, Option<u64>)>,
);

/// Decodes a guard's identities. To keep the encoding canonical, they must be in this order: access keys,
/// accounts, IAM resources.
fn guarded_identities(messages: Vec<pb::guard::GuardedIdentity>) -> Result<GuardedIdentities, DecodeError> {
    let mut access_keys = Vec::new();
    let mut accounts = Vec::new();
    let mut iam = Vec::new();
    for guarded in messages {
        match Field::from_field(guarded.id, "guarded identity")? {
            IdentityId::AccessKey(_) if !accounts.is_empty() || !iam.is_empty() => {
                return Err(DecodeError::NotAscending("guarded identities"));
            }
            IdentityId::Account(_) if !iam.is_empty() => {
                return Err(DecodeError::NotAscending("guarded identities"));
            }
            IdentityId::IamResource(id) => iam.push((id, guarded.revision)),
            IdentityId::AccessKey(id) => access_keys.push((id, guarded.revision)),
            IdentityId::Account(id) => accounts.push((id, guarded.revision)),
        }
    }
    Ok((access_keys, accounts, iam))
}
