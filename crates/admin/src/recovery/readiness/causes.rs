//! Explains what decided a sample, and how to fix it if the other region decides differently. A fix makes the
//! stand-in behave like the lost region, but never undoes a block or enables a disabled key.

use super::Outage;
use super::policies::{IamPolicy, add_region};
use crate::blocks::display_name;
use kms_authz::has_copy_in;
use kms_authz::key_policy::display_session_arn;
use kms_domain::KeyState;
use kms_domain::model::grant::{Grant, GrantPrincipal};
use kms_domain::model::identity::IdentityId;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::vocabulary::{AliasName, GrantId, IamId, KeyOrigin, RegionName};
use kms_proto::admin::v1::{AccessCause, FixCommand};
use kms_proto::outage::CauseCode;
use serde_json::Value;
use std::collections::BTreeMap;

/// What decided a sample. Its description has a [`CauseCode`], which may also depend on the state.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// The other region lacks the key.
    NoCopy(KeyName),
    KeyState(KeyName),
    Alias(KeyName, AliasName),
    Unlinked(KeyName),
    KeyPolicy(KeyName),
    IamPolicy {
        key: KeyName,
        principal: IamId,
        /// The index of an identity-based policy, or `None` for the permissions boundary.
        document: Option<usize>,
        statement: Option<usize>,
    },
    Grant(KeyName, GrantId),
    Block(IdentityId),
    GuestSession,
    /// The returned value of a disputed setting denies the call.
    Disputed,
    /// A change has not replicated yet.
    Lag,
}

/// Numbers the causes of a response, so that each is described once.
#[derive(Default)]
pub(super) struct CauseTable(BTreeMap<Cause, u32>);

impl CauseTable {
    pub(super) fn add(&mut self, cause: Cause) -> u32 {
        let next = u32::try_from(self.0.len()).unwrap_or(u32::MAX);
        *self.0.entry(cause).or_insert(next)
    }

    pub(super) fn describe(&self, outage: &Outage<'_>) -> Vec<AccessCause> {
        let ordered: BTreeMap<u32, &Cause> = self.0.iter().map(|(cause, index)| (*index, cause)).collect();
        ordered
            .into_values()
            .map(|cause| outage.describe(cause).unwrap_or_else(|| outage.lag()))
            .collect()
    }
}

/// Builds a command from arguments that contain no spaces.
fn command(region: &RegionName, line: &str) -> FixCommand {
    FixCommand {
        region: region.to_string(),
        arguments: line.split(' ').map(str::to_owned).collect(),
    }
}

fn about_key(code: CauseCode, key: KeyName) -> AccessCause {
    AccessCause {
        code: code.into(),
        account_id: Some(key.account.to_string()),
        ..Default::default()
    }
}

impl Outage<'_> {
    fn describe(&self, cause: &Cause) -> Option<AccessCause> {
        let state = self.state;
        Some(match cause {
            Cause::NoCopy(key) => self.no_copy(state.key(key)?),
            Cause::KeyState(key)
                if state
                    .key(key)
                    .is_some_and(|key| self.lacks_imported_material(key)) =>
            {
                self.no_copy(state.key(key)?)
            }
            // Otherwise the copies of a protected key differ only until the next record arrives.
            Cause::KeyState(key) | Cause::Alias(key, _) if state.key(key)?.owner().is_some() => self.lag(),
            Cause::KeyState(key) => self.key_state(state.key(key)?),
            Cause::Alias(key, alias) => self.alias(state.key(key)?, alias),
            Cause::Disputed => self.disputed(),
            Cause::Unlinked(key) => self.unlinked(state.key(key)?),
            Cause::KeyPolicy(key) => self.key_policy(state.key(key)?),
            Cause::IamPolicy {
                key,
                principal,
                document,
                statement,
            } => {
                let key = state.key(key)?;
                let principal = state.iam_resource(principal)?;
                let policy = match document {
                    Some(index) => IamPolicy::all_of(state, principal)
                        .into_iter()
                        .nth(*index)
                        .flatten(),
                    None => IamPolicy::boundary_of(state, principal),
                };
                policy
                    .and_then(|policy| self.iam_policy(&policy, *statement))
                    .unwrap_or_else(|| self.key_policy(key))
            }
            Cause::Grant(key, id) => self.grant(state.grant(key, id)?),
            Cause::Block(id) => self.block(*id),
            Cause::GuestSession => self.guest_session(),
            Cause::Lag => self.lag(),
        })
    }

    fn primary_of<'a>(&'a self, key: &'a Key) -> &'a RegionName {
        key.multi_region
            .as_deref()
            .map_or(&self.own, |copy| &copy.epoch.region)
    }

    fn link(&self, key: &Key) -> FixCommand {
        command(
            self.primary_of(key),
            &format!("replication link {}", key.name.key_id),
        )
    }

    /// Whether this is the stand-in's copy of a protected key, which does not receive the imported material.
    fn lacks_imported_material(&self, key: &Key) -> bool {
        self.is_stand_in() && key.is_protected_import() && key.awaits_import()
    }

    fn no_copy(&self, key: &Key) -> AccessCause {
        let id = key.name.key_id;
        let other = self.other_region();

        if !id.is_multi_region() && key.origin == KeyOrigin::AwsKms {
            if self.is_stand_in() || self.state.is_protected(key.name.account) {
                return self.lag();
            }
            return AccessCause {
                summary: format!("{id} is a single-Region key of an unprotected account."),
                advice: format!("Protect its account, if {other} may hold all of its ordinary keys."),
                commands: vec![command(
                    &self.own,
                    &format!("accounts protect {}", key.name.account),
                )],
                manual: true,
                ..about_key(CauseCode::SingleRegionKey, key.name)
            };
        }

        if !id.is_multi_region() {
            let create = format!(
                "keys create --spec {} --usage {} --replica {other}",
                key.spec, key.usage
            );
            return AccessCause {
                summary: format!("{id} is a single-Region key."),
                advice: "Move its data and aliases to a new multi-Region key, and then disable it."
                    .to_owned(),
                commands: vec![command(&self.own, &create)],
                manual: true,
                ..about_key(CauseCode::SingleRegionKey, key.name)
            };
        }

        if has_copy_in(key, other) {
            return self.lag();
        }

        let primary = self.primary_of(key);
        let replicate = format!("replicate {id} {other}");
        // The replica of an imported key does not become usable by waiting.
        let commands = if key.origin == KeyOrigin::External {
            vec![command(primary, &replicate)]
        } else {
            vec![command(primary, &format!("{replicate} --wait")), self.link(key)]
        };
        AccessCause {
            summary: format!("{id} has no replica in {other}."),
            advice: "Replicate the key.".to_owned(),
            commands,
            ..about_key(CauseCode::NoReplica, key.name)
        }
    }

    fn key_state(&self, key: &Key) -> AccessCause {
        let id = key.name.key_id;
        let key_state = self.state.key_state(key);
        let spreads = !self.is_stand_in() || key_state == KeyState::Disabled;
        let region = if spreads { self.other_region() } else { &self.own };
        let (advice, lines) = match key_state {
            KeyState::Creating => return self.lag(),
            _ if spreads => (
                "Disable the other copy too, unless it is still in use.",
                vec![format!("keys disable {id}")],
            ),
            KeyState::PendingImport => (
                "Import the same material there. `kmsctl import --help` has the remaining steps.",
                vec![format!(
                    "import parameters {id} --wrapping-algorithm RSA_AES_KEY_WRAP_SHA_256 --wrapping-key-spec RSA_4096"
                )],
            ),
            _ => (
                "Cancel the deletion, unless it is intended.",
                vec![format!("keys cancel-deletion {id}"), format!("keys enable {id}")],
            ),
        };
        AccessCause {
            summary: format!("{id} has the state {} in {}.", key_state.as_str(), self.own),
            advice: advice.to_owned(),
            commands: lines.iter().map(|line| command(region, line)).collect(),
            manual: self.is_stand_in() && key_state == KeyState::PendingImport,
            ..about_key(CauseCode::KeyState, key.name)
        }
    }

    fn alias(&self, key: &Key, alias: &AliasName) -> AccessCause {
        let id = key.name.key_id;
        let mut cause = AccessCause {
            summary: format!("{alias} is not linked to {id} in {}.", self.own),
            advice: "Link the key, so that every copy has the primary's aliases.".to_owned(),
            ..about_key(CauseCode::Alias, key.name)
        };

        let target = self.state.alias(key.name.account, alias).map(|row| row.key_id);
        if let Some(target) = target.filter(|target| *target != id) {
            cause.summary = format!("{alias} names another key in {}: {target}.", self.own);
            cause.advice = "Move that key's callers to another alias first.".to_owned();
            let linked = self
                .state
                .key(&KeyName {
                    key_id: target,
                    ..key.name
                })
                .filter(|holder| holder.link_in_force().is_some());
            let region = linked.map_or(&self.own, |holder| self.primary_of(holder));
            cause
                .commands
                .push(command(region, &format!("aliases delete {alias}")));
        }

        let primary = self.primary_of(key);
        let is_shared = key
            .link_in_force()
            .is_some_and(|link| link.aliases.contains(alias));
        if *primary != self.lost && target != Some(id) && !is_shared {
            cause
                .commands
                .push(command(primary, &format!("aliases create {alias} {id}")));
        }

        cause.commands.push(self.link(key));
        cause
    }

    fn unlinked(&self, key: &Key) -> AccessCause {
        AccessCause {
            summary: format!(
                "The copies of {} are not linked, and allow different calls.",
                key.name.key_id
            ),
            advice: format!(
                "Linking gives every copy the policy and tags of the one in {}.",
                self.primary_of(key)
            ),
            commands: vec![self.link(key)],
            ..about_key(CauseCode::UnlinkedKey, key.name)
        }
    }

    fn key_policy(&self, key: &Key) -> AccessCause {
        let id = key.name.key_id;
        let primary = self.primary_of(key);
        AccessCause {
            summary: format!("The policy of {id} treats the two regions differently."),
            advice: "Save it as policy.json, and edit its regional ARNs and conditions, such as \
                     aws:RequestedRegion and kms:MultiRegionKeyType."
                .to_owned(),
            commands: vec![
                command(primary, &format!("policy get {id}")),
                command(primary, &format!("policy put {id} policy.json")),
            ],
            manual: true,
            ..about_key(CauseCode::KeyPolicy, key.name)
        }
    }

    /// Returns `None` if the statement depends on the key's own tags or aliases instead of the region.
    fn iam_policy(&self, policy: &IamPolicy<'_>, statement: Option<usize>) -> Option<AccessCause> {
        let mut document: Value = serde_json::from_str(policy.text).ok()?;
        let mut part = document.get_mut("Statement")?;
        if let Some(index) = statement
            && part.is_array()
        {
            part = part.get_mut(index)?;
        }

        let before = part.clone();
        add_region(part, self.lost.as_str(), self.stand_in.as_str());
        let manual = *part == before;
        let (advice, replacement) = if manual {
            let text = before.to_string().to_lowercase();
            if text.contains("aws:resourcetag/") || text.contains("kms:resourcealiases") {
                return None;
            }
            (
                "Save the policy as policy.json, and edit its regional ARNs and conditions.".to_owned(),
                "@policy.json".to_owned(),
            )
        } else {
            (
                format!("Add {} to it, unless the difference is intended.", self.stand_in),
                document.to_string(),
            )
        };

        let subject = match statement {
            Some(index) => format!("Statement {} of", index + 1),
            None => "The permissions boundary".to_owned(),
        };
        Some(AccessCause {
            code: CauseCode::IamPolicy.into(),
            summary: format!(
                "{subject} {} treats the two regions differently.",
                policy.describe()
            ),
            advice,
            commands: vec![FixCommand {
                region: policy.row.home.to_string(),
                arguments: policy.replacement(&replacement),
            }],
            manual,
            account_id: Some(policy.row.account.to_string()),
        })
    }

    fn grant(&self, grant: &Grant) -> AccessCause {
        let id = grant.key.key_id;
        let mut cause = about_key(CauseCode::Grant, grant.key);
        cause.summary = format!("Grant {} on {id} exists only in {}.", grant.id, self.own);

        if !id.is_multi_region() {
            cause.advice =
                "Wait until the regions have exchanged their changes. Grants are copied only for protected keys."
                    .to_owned();
            cause.manual = true;
            return cause;
        }

        if self.is_stand_in() {
            cause.advice = format!("Revoke it, unless callers of {} need it.", self.own);
            cause
                .commands
                .push(command(&self.own, &format!("grants revoke {id} {}", grant.id)));
            return cause;
        }

        cause.advice = format!("Create the same grant in {}.", self.stand_in);
        // A printed command cannot express these pairs.
        cause.manual = grant.pairs().any(|(name, value)| {
            name.contains('=') || name.contains(char::is_control) || value.contains(char::is_control)
        });
        if !cause.manual {
            cause.commands.push(self.copy_grant(grant));
        }
        cause
    }

    /// Returns the command that creates the same grant in the stand-in.
    fn copy_grant(&self, grant: &Grant) -> FixCommand {
        let id = grant.key.key_id;
        let mut create = command(&self.stand_in, &format!("grants create {id}"));
        let mut option = |name: &str, value: &str| {
            if value.starts_with('-') {
                create.arguments.push(format!("--{name}={value}"));
            } else {
                create.arguments.extend([format!("--{name}"), value.to_owned()]);
            }
        };

        option("to", &self.current_arn(&grant.grantee));
        if let Some(retiring) = &grant.retiring {
            option("retiring", &self.current_arn(retiring));
        }
        if !grant.name.is_empty() {
            option("name", &grant.name);
        }
        for operation in &grant.operations {
            option("operation", operation.as_str());
        }

        let is_subset = grant
            .constraint
            .as_ref()
            .is_some_and(|constraint| constraint.is_subset);
        let constraint = if is_subset {
            "context-subset"
        } else {
            "context-equals"
        };
        for (name, value) in grant.pairs() {
            option(constraint, &format!("{name}={value}"));
        }
        create
    }

    fn current_arn(&self, principal: &GrantPrincipal) -> String {
        match principal.id.and_then(|id| self.state.iam_resource(&id)) {
            Some(row) => row.arn(),
            None => display_session_arn(self.state, &principal.arn).unwrap_or_else(|| principal.arn.clone()),
        }
    }

    fn block(&self, id: IdentityId) -> AccessCause {
        let who = display_name(self.state, id);
        if self.state.block(&id).is_none() {
            return self.lag();
        }
        let line = format!("blocks add {who} --reason blocked-in-{}", self.own);
        AccessCause {
            code: CauseCode::Block.into(),
            summary: format!("{who} is blocked only in {}.", self.own),
            advice: "Block it in both regions.".to_owned(),
            commands: vec![command(self.other_region(), &line)],
            ..Default::default()
        }
    }

    fn guest_session(&self) -> AccessCause {
        let advice = if self.accepts_guests {
            "Guest sessions cannot use imported keys. Assume these roles in their account's home region."
        } else {
            "Set `guest_sessions = true` under `[stand_in]` in both regions, and restart their nodes."
        };
        AccessCause {
            code: CauseCode::GuestSession.into(),
            summary: format!(
                "Sessions that {} has issued fail until they are renewed.",
                self.lost
            ),
            advice: advice.to_owned(),
            manual: true,
            ..Default::default()
        }
    }

    fn disputed(&self) -> AccessCause {
        AccessCause {
            code: CauseCode::SettingsDisputed.into(),
            summary: format!("A disputed setting denies these calls in {}.", self.own),
            advice: "Adopt or discard its returned value, and run the report again.".to_owned(),
            commands: vec![command(&self.own, "disaster review")],
            manual: true,
            account_id: None,
        }
    }

    fn lag(&self) -> AccessCause {
        AccessCause {
            code: CauseCode::NotReplicated.into(),
            summary: "A change to a key or identity has not reached both regions.".to_owned(),
            advice: "Run the report again. If this persists, check replication.".to_owned(),
            commands: vec![command(&self.lost, "replication status")],
            manual: true,
            account_id: None,
        }
    }
}
