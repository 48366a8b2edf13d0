//! Checks one key of AdoptKeys, and builds its command.

use super::{invalid, service_roles};
use crate::call::AdminCall;
use crate::identities::parse_field;
use kms_authz::PolicyChecker;
use kms_authz::key_policy::principal_exists;
use kms_crypto::{KeyMaterial, MaterialName, SecretBytes};
use kms_domain::State;
use kms_domain::model::command::{AdoptKey, CreateKey, NewMaterial};
use kms_domain::model::identity::AccountStatus;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{AccountId, Incarnation, KeyArn, KeyOrigin, KeySpec, MaterialId, RegionName};
use kms_platform::errors::OperationError;
use kms_policy::{FINDINGS_MAX, Finding, Impact, Kind, PrincipalName, Problem};
use kms_proto::admin::v1;
use kms_service::policies::{SubmittedPolicy, stored_or_default};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// The most findings that are reported for one key.
const REPORTED_FINDINGS_MAX: usize = 20;

const RESTORED: &str = "this region was restored, and knows of no adoption after its backup. If the key \
                        was adopted and then restricted or deleted, adopting it again undoes that";

const LOCKOUT: &str = "Its policy would lock out the key's callers, so change it in the plan";

/// The first byte of a DER-encoded SubjectPublicKeyInfo.
const DER_SEQUENCE: u8 = 0x30;

/// Something that the operator should know about a key that can be adopted.
pub(super) struct Warning {
    pub(super) reason: String,
    pub(super) is_harmless: bool,
}

/// What AdoptKeys does with a valid key.
pub(super) enum Verdict {
    /// The command, and the warnings about its policy.
    Adopt(Box<AdoptKey>, Vec<Warning>),
    Exists,
    Deleted,
    AwaitsPrimary,
}

/// A key of the request, and what is needed to check it.
pub(super) struct Candidate<'a> {
    pub(super) call: &'a AdminCall,
    pub(super) state: &'a State,
    pub(super) key: &'a v1::KeyToAdopt,
    pub(super) checker: &'a PolicyChecker<'a>,
    pub(super) is_development: bool,
}

impl Candidate<'_> {
    /// `elsewhere` has the keys that only another region knows.
    pub(super) fn examine(
        &self,
        elsewhere: &BTreeMap<KeyName, RegionName>,
    ) -> Result<Verdict, OperationError> {
        let Self { call, state, key, .. } = *self;
        let name = self.name()?;
        let is_replica = self.is_replica(name)?;
        let spec = parse_field("key_spec", &key.key_spec)?;
        let chosen = self.chosen_material(name, spec)?;

        match (state.adoption(&name), state.key(&name)) {
            (Some(_), None) => return Ok(Verdict::Deleted),
            (Some(_), Some(held)) if state.is_partner_copy(held) => {
                return Err(invalid("another region owns a key with this id"));
            }
            (Some(_), Some(_)) if !state.awaits_adoption(&name) => {
                if chosen.is_some_and(|(id, _)| state.material(&name, &id).is_none()) {
                    return Err(invalid("the key exists with other material"));
                }
                return Ok(Verdict::Exists);
            }
            _ => {}
        }

        let (policy, mut warnings) = self.policy(name.account)?;
        if state.region().is_some_and(|region| region.restored_at.is_some()) {
            warnings.push(Warning {
                reason: RESTORED.to_owned(),
                is_harmless: false,
            });
        }

        if is_replica && state.key(&name).is_none() {
            return Ok(Verdict::AwaitsPrimary);
        }
        if let Some(region) = elsewhere.get(&name) {
            return Err(invalid(format!(
                "{region} has or had a key with this id, and a second adoption would give it other material"
            )));
        }

        let origin = parse_field("origin", &key.origin)?;
        let command = AdoptKey {
            key: CreateKey {
                name,
                spec,
                origin,
                policy,
                usage: parse_field("key_usage", &key.key_usage)?,
                description: key.description.clone(),
                tags: key.tags.clone(),
                multi_region: if name.key_id.is_multi_region() {
                    Some(Incarnation(call.keyring.random_bytes()))
                } else {
                    None
                },
                material: if origin == KeyOrigin::AwsKms && !is_replica {
                    Some(self.material(name, spec, chosen)?)
                } else {
                    None
                },
            },
            aliases: key
                .aliases
                .iter()
                .map(|alias| parse_field("aliases", alias))
                .collect::<Result<_, _>>()?,
            enabled: key.enabled,
            rotation_period_days: key.rotation_period_days,
            replicas: self.replicas()?,
            is_replica,
            public_key_sha256: self.public_key_sha256(spec, origin)?,
        };

        state.check_adoption(&command)?;
        Ok(Verdict::Adopt(Box::new(command), warnings))
    }

    fn name(&self) -> Result<KeyName, OperationError> {
        let KeyArn {
            region,
            account,
            key_id,
        } = parse_field("arn", &self.key.arn)?;
        if region != self.call.config.region {
            return Err(invalid(format!(
                "the ARN names {region}, but this region is {}",
                self.call.config.region
            )));
        }
        if self
            .state
            .account(account)
            .is_none_or(|row| row.status == AccountStatus::Deleted)
        {
            return Err(invalid(format!(
                "account {account} does not exist here; create it with `kmsctl accounts create`"
            )));
        }
        Ok(KeyName { account, key_id })
    }

    fn is_replica(&self, name: KeyName) -> Result<bool, OperationError> {
        let primary = self.key.primary_region.as_deref();
        if primary.is_some() != name.key_id.is_multi_region() {
            return Err(invalid(
                "a key has a primary region if and only if its id begins with mrk-",
            ));
        }
        let Some(primary) = primary.filter(|primary| *primary != self.call.config.region.as_str()) else {
            return Ok(false);
        };
        if self.key.rotation_period_days.is_some() || !self.key.replica_regions.is_empty() {
            return Err(invalid(
                "only the primary of a key has a rotation period and replicas",
            ));
        }
        if self.state.key(&name).is_none()
            && self
                .state
                .site(&parse_field("primary_region", primary)?)
                .is_none()
        {
            return Err(invalid(format!(
                "its primary region {primary} is not paired with this one; pair it, or make this region the primary in the plan"
            )));
        }
        Ok(true)
    }

    fn replicas(&self) -> Result<BTreeSet<RegionName>, OperationError> {
        let check = |text: &String| {
            let region = parse_field("replica_regions", text)?;
            if !self.call.replication.has_responded(&region) {
                return Err(invalid(format!(
                    "its replica region {region} must be paired and have responded, or be removed from the plan"
                )));
            }
            Ok(region)
        };
        self.key.replica_regions.iter().map(check).collect()
    }

    fn public_key_sha256(
        &self,
        spec: KeySpec,
        origin: KeyOrigin,
    ) -> Result<Option<[u8; 32]>, OperationError> {
        let public_key = &self.key.public_key;
        if public_key.is_empty() {
            return Ok(None);
        }
        if !spec.is_asymmetric() || origin != KeyOrigin::External {
            return Err(invalid(
                "only an asymmetric key with origin EXTERNAL has a public key",
            ));
        }
        if public_key.first() != Some(&DER_SEQUENCE) {
            return Err(invalid(
                "the public key must be in DER, as GetPublicKey returns it",
            ));
        }

        Ok(Some(Sha256::digest(public_key).into()))
    }

    /// Returns the policy's stored form, and the findings that deny only some callers more than the previous KMS did.
    fn policy(&self, account: AccountId) -> Result<(String, Vec<Warning>), OperationError> {
        let text = Some(self.key.policy.as_str()).filter(|text| !(self.is_development && text.is_empty()));
        let policy = SubmittedPolicy::read(text)?;
        if self.is_development {
            return Ok((
                stored_or_default(policy.as_ref(), self.state, account)?,
                Vec::new(),
            ));
        }

        let exists = |arn: &str| principal_exists(self.state, &PrincipalName::Arn(arn.to_owned()));
        let Some(trimmed) = service_roles::trim(&self.key.policy, exists) else {
            return self.check_policy(account, &self.key.policy, |position| position);
        };
        let original = |position: usize| trimmed.positions.get(position).copied().unwrap_or(position);
        let (stored, mut warnings) = self.check_policy(account, &trimmed.text, original)?;

        let removed = trimmed.removed.iter().take(REPORTED_FINDINGS_MAX);
        warnings.extend(removed.map(|(position, arn)| Warning {
            reason: format!(
                "policy statement {}: the service-linked role {arn:.256} is left out, because only AWS can assume it",
                position + 1
            ),
            is_harmless: false,
        }));
        Ok((stored, warnings))
    }

    /// Like [`Self::policy`], for `text`. `original` gives the position that each of its statements has in the request.
    fn check_policy(
        &self,
        account: AccountId,
        text: &str,
        original: impl Fn(usize) -> usize,
    ) -> Result<(String, Vec<Warning>), OperationError> {
        let stored = stored_or_default(SubmittedPolicy::read(Some(text))?.as_ref(), self.state, account);
        let mut findings = self.checker.check(text, Kind::Key, Some(&self.key.arn));
        findings.sort_by_key(|finding| finding.impact);

        // The checker stops at its limit, and what it has not reported might widen access.
        let is_fatal = |finding: &&Finding| {
            matches!(finding.impact, Impact::Widens | Impact::LocksOut)
                || findings.len() >= FINDINGS_MAX
                || (stored.is_err() && finding.problem == Problem::Principal)
        };
        let describe = |finding: &Finding| {
            format!(
                "policy statement {}: {}",
                finding.statement.map_or(0, &original) + 1,
                finding.message
            )
        };
        let fatal = Vec::from_iter(
            findings
                .iter()
                .filter(is_fatal)
                .take(REPORTED_FINDINGS_MAX)
                .map(describe),
        );
        if findings.iter().any(|finding| finding.impact == Impact::LocksOut) {
            return Err(invalid(format!("{}. {LOCKOUT}", fatal.join("; "))));
        }
        if !fatal.is_empty() {
            return Err(invalid(fatal.join("; ")));
        }

        let warnings = findings
            .iter()
            .take(REPORTED_FINDINGS_MAX)
            .map(|finding| Warning {
                reason: describe(finding),
                is_harmless: finding.impact == Impact::Harmless,
            });
        Ok((stored?, warnings.collect()))
    }

    /// Ciphertexts contain the id of their material, so chosen material gets the same id on every server.
    fn chosen_material(
        &self,
        KeyName { account, key_id }: KeyName,
        spec: KeySpec,
    ) -> Result<Option<(MaterialId, KeyMaterial)>, OperationError> {
        if self.key.material.is_empty() {
            return Ok(None);
        }
        if self.key.origin != KeyOrigin::AwsKms.as_str() {
            return Err(invalid("chosen material needs origin AWS_KMS"));
        }
        let material = KeyMaterial::import(spec, &SecretBytes::copy_of(&self.key.material))
            .map_err(|error| invalid(format!("the material is not a key of spec {spec}: {error}")))?;
        let commitment = material.commitment(&MaterialName {
            account,
            key_id,
            material_id: MaterialId([0; 32]),
        });
        Ok(Some((MaterialId(*commitment.as_bytes()), material)))
    }

    fn material(
        &self,
        name: KeyName,
        spec: KeySpec,
        chosen: Option<(MaterialId, KeyMaterial)>,
    ) -> Result<NewMaterial, OperationError> {
        if spec != KeySpec::SymmetricDefault && !self.is_development {
            return Err(invalid(format!(
                "a key of spec {spec} needs origin EXTERNAL, because new material would not match its old signatures, MACs or ciphertexts"
            )));
        }
        let keyring = &self.call.keyring;
        let (material_id, wrapped) = match chosen {
            Some((id, material)) => (
                id,
                keyring.wrap_material(self.state, name, id, KeyOrigin::AwsKms, &material)?,
            ),
            None => keyring.generate_material(self.state, name, spec, KeyOrigin::AwsKms)?,
        };
        Ok(NewMaterial { material_id, wrapped })
    }
}
