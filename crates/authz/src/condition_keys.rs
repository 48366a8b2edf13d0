//! The condition keys that AWS documents for KMS, IAM and STS, and when each is present here.
//!
//! `facts.rs` and `parameters.rs` supply the values, and docs/reference/policies.md lists the keys for users.
//! A name that ends in `/` or `:` is a prefix.

use crate::parameters::{condition_parameters, iam_condition_parameter, reads_boundary};
use kms_domain::Operation;

/// `kms:TrailingDaysWithoutKeyUsage`, in lower case.
pub const TRAILING_DAYS: &str = "kms:trailingdayswithoutkeyusage";

/// Keys that can be present in a request for any action.
const GLOBAL: &[&str] = &[
    "aws:CalledVia",
    "aws:CalledViaFirst",
    "aws:CalledViaLast",
    "aws:CurrentTime",
    "aws:EpochTime",
    "aws:FederatedProvider",
    "aws:MultiFactorAuthPresent",
    "aws:PrincipalAccount",
    "aws:PrincipalArn",
    "aws:PrincipalIsAWSService",
    "aws:PrincipalServiceName",
    "aws:PrincipalServiceNamesList",
    "aws:PrincipalTag/",
    "aws:PrincipalType",
    "aws:RequestTag/",
    "aws:RequestedRegion",
    "aws:ResourceAccount",
    "aws:ResourceTag/",
    "aws:SecureTransport",
    "aws:SourceAccount",
    "aws:SourceArn",
    "aws:SourceIdentity",
    "aws:SourceIp",
    "aws:TagKeys",
    "aws:TokenIssueTime",
    "aws:UserAgent",
    "aws:ViaAWSService",
    "aws:userid",
    "aws:username",
    "kms:CallerAccount",
    "kms:ViaService",
];

/// Keys that describe the requested key.
const OF_KEYS: &[&str] = &[
    "kms:CustomerMasterKeySpec",
    "kms:CustomerMasterKeyUsage",
    "kms:KeyOrigin",
    "kms:KeySpec",
    "kms:KeyUsage",
    "kms:MultiRegion",
    "kms:MultiRegionKeyType",
    "kms:RequestAlias",
    "kms:ResourceAliases",
];

const WITH_ENCRYPTION_CONTEXT: &[&str] = &[
    "kms:Encrypt",
    "kms:Decrypt",
    "kms:ReEncrypt*",
    "kms:GenerateDataKey*",
    "kms:CreateGrant",
    "kms:RetireGrant",
];

/// Keys that are present only for certain actions, apart from those in `parameters.rs`.
const SCOPED: &[(&[&str], &[&str])] = &[
    (OF_KEYS, &["kms:*"]),
    (
        &["kms:EncryptionContext:", "kms:EncryptionContextKeys"],
        WITH_ENCRYPTION_CONTEXT,
    ),
    (
        &["kms:EncryptionAlgorithm", "kms:ReEncryptOnSameKey"],
        &["kms:ReEncrypt*"],
    ),
    (
        &["kms:GrantConstraintType"],
        &["kms:CreateGrant", "kms:RetireGrant"],
    ),
    (&["kms:PolicyName"], &["kms:GetKeyPolicy", "kms:PutKeyPolicy"]),
    (
        &["kms:TrailingDaysWithoutKeyUsage"],
        &["kms:DisableKey", "kms:ScheduleKeyDeletion"],
    ),
    (&["iam:ResourceTag/"], &["iam:*", "sts:*"]),
    (&["sts:RoleSessionName"], &["sts:*"]),
    // A web identity cannot set these.
    (
        &["sts:ExternalId", "sts:SourceIdentity", "sts:TransitiveTagKeys"],
        &["sts:AssumeRole", "sts:SetSourceIdentity", "sts:TagSession"],
    ),
];

/// Keys that are never present, with the reason.
const NEVER_PRESENT: &[(&str, &[&str])] = &[
    (
        "is never present, because there are no organizations",
        &[
            "aws:PrincipalOrgID",
            "aws:PrincipalOrgPaths",
            "aws:ResourceOrgID",
            "aws:ResourceOrgPaths",
            "aws:SourceOrgID",
            "aws:SourceOrgPaths",
            "aws:VpceOrgID",
            "aws:VpceOrgPaths",
        ],
    ),
    (
        "is never present, because there are no VPCs or EC2 instances",
        &[
            "aws:Ec2InstanceSourcePrivateIPv4",
            "aws:Ec2InstanceSourceVpc",
            "aws:SourceVpc",
            "aws:SourceVpcArn",
            "aws:SourceVpce",
            "aws:VpcSourceIp",
            "aws:VpceAccount",
        ],
    ),
    (
        "is never present, because there is no multi-factor authentication",
        &["aws:MultiFactorAuthAge"],
    ),
    (
        "is never present, because attestation is not supported",
        &["kms:RecipientAttestation:"],
    ),
    (
        "is never present, because grants for services are not supported",
        &[
            "kms:GrantConstraintSourceArn",
            "kms:GranteeServicePrincipal",
            "kms:RetiringServicePrincipal",
        ],
    ),
    (
        "is never present, because its AWS feature does not exist here",
        &[
            "aws:AssumedRoot",
            "aws:CalledViaAWSMCP",
            "aws:ChatbotSourceArn",
            "aws:IdentityCenterInstanceArn",
            "aws:IdentityStoreArn",
            "aws:IsMcpServiceAction",
            "aws:OriginIdentity/",
            "aws:Referer",
            "aws:SourceOwner",
            "aws:TransactionContext/",
            "aws:ViaAWSMCPService",
            "iam:AssociatedResourceArn",
            "iam:EnableIdentityCenterAssociation",
            "iam:EnableIdentityPropagation",
            "iam:PassedToService",
            "iam:RequestIdentityCenterInstanceArn",
            "iam:RequestIdentityProviderIssuers",
            "iam:ResourceIdentityCenterInstanceArn",
            "iam:ResourceIdentityProviderIssuers",
            "iam:RoleTemplateARN",
            "saml:",
            "sts:AWSServiceName",
            "sts:DurationSeconds",
            "sts:RequestContext/",
            "sts:RequestContextProviders",
            "sts:RoleAuthorizedByIdp",
        ],
    ),
];

fn starts_with(text: &str, prefix: &str) -> bool {
    text.get(..prefix.len())
        .is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

fn covers(pattern: &str, action: &str) -> bool {
    pattern
        .strip_suffix('*')
        .map_or(pattern == action, |prefix| action.starts_with(prefix))
}

fn lists(names: &[&str], key: &str) -> bool {
    names.iter().any(|name| {
        if name.ends_with(['/', ':']) {
            starts_with(key, name)
        } else {
            name.eq_ignore_ascii_case(key)
        }
    })
}

/// Whether a lower-case condition key can be present in a request for an action such as `kms:Encrypt`.
pub(crate) fn is_present_for(key: &str, action: &str) -> bool {
    let is_parameter = match action.split_once(':') {
        Some(("kms", name)) => name.parse::<Operation>().is_ok_and(|operation| {
            condition_parameters(operation)
                .iter()
                .any(|(read, ..)| *read == key)
        }),
        Some(("iam", name)) => {
            iam_condition_parameter(name).is_some_and(|(read, _)| read == key)
                || (key == "iam:permissionsboundary" && reads_boundary(name))
        }
        _ => false,
    };
    let is_in_scope = |(keys, actions): &(&[&str], &[&str])| {
        lists(keys, key) && actions.iter().any(|pattern| covers(pattern, action))
    };
    is_parameter || lists(GLOBAL, key) || SCOPED.iter().any(is_in_scope)
}

/// Whether a condition key can have another value, or be absent, for another action on the same key.
pub(crate) fn differs_between_key_actions(key: &str) -> bool {
    let is_common = lists(GLOBAL, key) || lists(OF_KEYS, key) || why_never_present(key).is_some();
    !is_common || lists(&["aws:RequestTag/", "aws:TagKeys"], key)
}

/// Returns the reason that a condition key documented by AWS is never present here, if that is the case.
pub(crate) fn why_never_present(key: &str) -> Option<&'static str> {
    let found = NEVER_PRESENT.iter().find(|(_, keys)| lists(keys, key));
    found.map(|(why, _)| *why)
}

/// Every key and prefix that this file or `parameters.rs` lists for KMS.
#[cfg(test)]
pub(crate) fn documented_keys() -> impl Iterator<Item = &'static str> {
    let parameters = Operation::ALL
        .iter()
        .flat_map(|operation| condition_parameters(*operation));
    let listed = SCOPED
        .iter()
        .map(|(keys, _)| *keys)
        .chain(NEVER_PRESENT.iter().map(|(_, keys)| *keys));
    listed
        .flatten()
        .chain(GLOBAL)
        .chain(parameters.map(|(key, ..)| key))
        .copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `tests/interop/condition_keys.py` checks the same pairs with real requests.
    #[test]
    fn every_key_in_the_aws_reference_is_present_or_explained() {
        let reference = include_str!("../../../tests/interop/authorization_reference.txt");
        let mut absent = Vec::new();
        for line in reference.lines().filter(|line| !line.starts_with('#')) {
            let mut words = line.split(' ');
            let action = words.next().unwrap();
            for key in words {
                if !is_present_for(&key.to_lowercase(), action) && why_never_present(key).is_none() {
                    absent.push((action, key));
                }
            }
        }
        let documented = ["sts:SourceIdentity", "sts:TransitiveTagKeys"];
        assert_eq!(
            absent,
            documented.map(|key| ("sts:AssumeRoleWithWebIdentity", key))
        );
        for operation in Operation::ALL
            .iter()
            .filter(|operation| **operation != Operation::ReEncrypt)
        {
            let action = format!("kms:{operation}");
            assert!(
                reference.split_whitespace().any(|word| word == action),
                "{action}"
            );
        }
    }

    #[test]
    fn manual_lists_every_condition_key() {
        let manual = include_str!("../../../docs/reference/policies.md").to_lowercase();
        for key in documented_keys() {
            assert!(manual.contains(&format!("`{}", key.to_lowercase())), "{key}");
        }
    }
}
