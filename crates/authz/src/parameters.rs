//! Maps request parameters to condition keys.
//!
//! See <https://docs.aws.amazon.com/kms/latest/developerguide/conditions-kms.html>.

use kms_domain::Operation;
use kms_domain::model::grant::GrantConstraint;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::Timestamp;
use kms_policy::Fact;
use std::borrow::Cow;

/// Request parameters, indexed by lower-case condition key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Parameters {
    values: Vec<(Cow<'static, str>, Parameter)>,
    /// The latest use of the request's key that the state may lack, because a node's memory or another site has it.
    pub unflushed_use: Option<Timestamp>,
}

/// The value of a condition key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Parameter {
    /// A single string, number or boolean.
    One(Cow<'static, str>),
    /// A list of values.
    Many(Vec<String>),
}

/// A request parameter that conditions can read: the condition key, the request member's name in snake case,
/// and the default value. An empty member name means that the default always applies.
pub type ConditionParameter = (&'static str, &'static str, Option<&'static str>);

impl Parameters {
    /// An empty set of parameters.
    pub const NONE: &'static Self = &Self {
        values: Vec::new(),
        unflushed_use: None,
    };

    /// Adds a value for a condition key, which must be in lower case.
    pub fn add(&mut self, key: impl Into<Cow<'static, str>>, value: Parameter) {
        self.values.push((key.into(), value));
    }

    /// Adds the values that apply when a request for `operation` omits its parameters. Values that were added
    /// earlier take precedence.
    pub fn add_defaults_of(&mut self, operation: Operation) {
        for (key, _, default) in condition_parameters(operation) {
            if let Some(default) = *default {
                self.add(*key, Parameter::One(default.into()));
            }
        }
    }

    /// Adds the parameters of the CreateKey request that would create a replica of `key`.
    pub fn add_replica_of(&mut self, key: &Key) {
        for (name, value) in [
            ("kms:keyspec", key.spec.as_str()),
            ("kms:keyusage", key.usage.as_str()),
            ("kms:keyorigin", key.origin.as_str()),
            ("kms:multiregion", "true"),
            ("kms:multiregionkeytype", "REPLICA"),
        ] {
            self.add(name, Parameter::One(value.into()));
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<Fact<'_>> {
        let found = self.values.iter().find(|(name, _)| *name == key);
        found.map(|(_, value)| value.fact())
    }
}

impl Parameter {
    /// The value of a boolean parameter.
    pub fn flag(value: bool) -> Self {
        Self::One(if value { "true" } else { "false" }.into())
    }

    /// The value of `kms:GrantConstraintType`.
    pub fn type_of(constraint: &GrantConstraint) -> Self {
        Self::One(constraint_type(constraint).into())
    }

    pub(crate) fn fact(&self) -> Fact<'_> {
        match self {
            Self::One(value) => Fact::One(Cow::Borrowed(value)),
            Self::Many(values) => Fact::Many(values.iter().map(|value| value.as_str().into()).collect()),
        }
    }
}

pub(crate) const fn constraint_type(constraint: &GrantConstraint) -> &'static str {
    if constraint.is_subset {
        "EncryptionContextSubset"
    } else {
        "EncryptionContextEquals"
    }
}

const ENCRYPTION: &[ConditionParameter] = &[(
    "kms:encryptionalgorithm",
    "encryption_algorithm",
    Some("SYMMETRIC_DEFAULT"),
)];
const SIGNING: &[ConditionParameter] = &[
    ("kms:signingalgorithm", "signing_algorithm", None),
    ("kms:messagetype", "message_type", Some("RAW")),
];
const MAC: &[ConditionParameter] = &[("kms:macalgorithm", "mac_algorithm", None)];
const SYMMETRIC: &[ConditionParameter] = &[("kms:encryptionalgorithm", "", Some("SYMMETRIC_DEFAULT"))];
/// Services cannot create grants, so this key is always false.
const FOR_SERVICE: ConditionParameter = ("kms:grantisforawsresource", "", Some("false"));
const BYPASS: ConditionParameter = (
    "kms:bypasspolicylockoutsafetycheck",
    "bypass_policy_lockout_safety_check",
    None,
);

/// The condition key and parameter name of the parameter that conditions can read in an IAM operation.
pub fn iam_condition_parameter(operation: &str) -> Option<(&'static str, &'static str)> {
    match operation {
        "AttachUserPolicy" | "AttachGroupPolicy" | "AttachRolePolicy" | "DetachUserPolicy"
        | "DetachGroupPolicy" | "DetachRolePolicy" => Some(("iam:policyarn", "PolicyArn")),
        "CreateUser" | "CreateRole" | "PutUserPermissionsBoundary" | "PutRolePermissionsBoundary" => {
            Some((BOUNDARY, "PermissionsBoundary"))
        }
        "CreateServiceLinkedRole" => Some(("iam:awsservicename", "AWSServiceName")),
        "UntagUser" | "UntagRole" | "UntagPolicy" | "UntagOpenIDConnectProvider" => {
            Some(("aws:tagkeys", "TagKeys"))
        }
        _ => None,
    }
}

/// Whether `iam:PermissionsBoundary` is the current boundary of the target user or role for this IAM
/// operation.
pub(crate) fn reads_boundary(operation: &str) -> bool {
    let rest = ["User", "Role"].iter().find_map(|kind| {
        let (verb, what) = operation.split_once(kind)?;
        Some((verb, what))
    });
    let is_of_role = matches!(
        operation,
        "DeleteRole" | "GetRole" | "UpdateAssumeRolePolicy" | "UpdateRole" | "UpdateRoleDescription"
    );
    is_of_role
        || matches!(
            rest,
            Some(("Attach" | "Detach" | "Put" | "Delete", "Policy") | ("Delete", "PermissionsBoundary"))
        )
}

const BOUNDARY: &str = "iam:permissionsboundary";

/// The parameters that conditions can read in a KMS operation. A parameter with a default is present even if
/// the request omits it. If two entries have the same condition key, the first one with a value wins.
pub const fn condition_parameters(operation: Operation) -> &'static [ConditionParameter] {
    match operation {
        Operation::Encrypt | Operation::Decrypt => ENCRYPTION,
        Operation::GenerateDataKey | Operation::GenerateDataKeyWithoutPlaintext => SYMMETRIC,
        Operation::GenerateDataKeyPair | Operation::GenerateDataKeyPairWithoutPlaintext => &[
            ("kms:encryptionalgorithm", "", Some("SYMMETRIC_DEFAULT")),
            ("kms:datakeypairspec", "key_pair_spec", None),
        ],
        Operation::Sign | Operation::Verify => SIGNING,
        Operation::GenerateMac | Operation::VerifyMac => MAC,
        Operation::DeriveSharedSecret => &[("kms:keyagreementalgorithm", "key_agreement_algorithm", None)],
        Operation::Encapsulate | Operation::Decapsulate => {
            &[("kms:encapsulationalgorithm", "encapsulation_algorithm", None)]
        }
        Operation::CreateKey => &[
            ("kms:keyspec", "customer_master_key_spec", None),
            ("kms:keyspec", "key_spec", Some("SYMMETRIC_DEFAULT")),
            ("kms:keyusage", "key_usage", Some("ENCRYPT_DECRYPT")),
            ("kms:keyorigin", "origin", Some("AWS_KMS")),
            ("kms:multiregion", "multi_region", Some("false")),
            BYPASS,
        ],
        Operation::PutKeyPolicy => &[BYPASS],
        Operation::ScheduleKeyDeletion => &[(
            "kms:schedulekeydeletionpendingwindowindays",
            "pending_window_in_days",
            Some("30"),
        )],
        Operation::EnableKeyRotation => &[("kms:rotationperiodindays", "rotation_period_in_days", None)],
        Operation::GetParametersForImport => &[
            ("kms:wrappingalgorithm", "wrapping_algorithm", None),
            ("kms:wrappingkeyspec", "wrapping_key_spec", None),
        ],
        Operation::ImportKeyMaterial => &[
            ("kms:expirationmodel", "expiration_model", None),
            ("kms:validto", "valid_to", None),
        ],
        Operation::ReplicateKey => &[("kms:replicaregion", "replica_region", None), BYPASS],
        Operation::UntagResource => &[("aws:tagkeys", "tag_keys", None)],
        Operation::UpdatePrimaryRegion => &[("kms:primaryregion", "primary_region", None)],
        Operation::CreateGrant => &[
            ("kms:grantoperations", "operations", None),
            ("kms:granteeprincipal", "grantee_principal", None),
            ("kms:retiringprincipal", "retiring_principal", None),
            FOR_SERVICE,
        ],
        Operation::ListGrants | Operation::RevokeGrant => &[FOR_SERVICE],
        _ => &[],
    }
}
