//! The AWS managed policies that every account has, reduced to the services offered here: KMS, IAM, STS and
//! CloudTrail.

use crate::feature_level::{COMMON_POLICIES_LEVEL, IAM_LEVEL};
use crate::vocabulary::IamId;

/// A managed policy that every account has and that cannot be changed.
#[derive(Debug)]
pub struct BuiltInPolicy {
    id: &'static str,
    /// The policy's path, which begins and ends with a slash.
    pub path: &'static str,
    /// The policy's name, which is the last part of its ARN.
    pub name: &'static str,
    /// The feature level from which it can be attached.
    pub(crate) level: u32,
    /// The description that GetPolicy returns.
    pub description: &'static str,
    /// The policy document.
    pub document: &'static str,
}

/// All built-in policies, in the order of their names.
pub const BUILT_IN_POLICIES: &[BuiltInPolicy] = &[
    BuiltInPolicy {
        id: "ANPACLOUDTRAILFULLACC",
        path: "/",
        name: "AWSCloudTrail_FullAccess",
        level: COMMON_POLICIES_LEVEL,
        description: "Allows searching the audit trail and creating keys for it.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["cloudtrail:*","iam:GetRolePolicy","iam:GetUser","iam:ListRoles","kms:CreateAlias","kms:CreateKey","kms:ListAliases","kms:ListKeys"],"Resource":"*"}]}"#,
    },
    BuiltInPolicy {
        id: "ANPACLOUDTRAILREADONL",
        path: "/",
        name: "AWSCloudTrail_ReadOnlyAccess",
        level: COMMON_POLICIES_LEVEL,
        description: "Allows searching the audit trail.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["cloudtrail:Describe*","cloudtrail:Get*","cloudtrail:List*","cloudtrail:LookupEvents"],"Resource":"*"}]}"#,
    },
    BuiltInPolicy {
        id: "ANPADENYALLAAAAAAAAAA",
        path: "/",
        name: "AWSDenyAll",
        level: COMMON_POLICIES_LEVEL,
        description: "Denies every action.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Resource":"*"}]}"#,
    },
    MULTI_REGION_KEYS_SERVICE_ROLE_POLICY,
    BuiltInPolicy {
        id: "ANPAKEYMANAGEMENTPOWE",
        path: "/",
        name: "AWSKeyManagementServicePowerUser",
        level: IAM_LEVEL,
        description: "Provides access to AWS Key Management Service (KMS).",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["kms:CreateAlias","kms:CreateKey","kms:DeleteAlias","kms:Describe*","kms:GenerateRandom","kms:Get*","kms:List*","kms:TagResource","kms:UntagResource","iam:ListGroups","iam:ListRoles","iam:ListUsers"],"Resource":"*"}]}"#,
    },
    ADMINISTRATOR_ACCESS,
    BuiltInPolicy {
        id: "ANPAIAMFULLACCESSAAAA",
        path: "/",
        name: "IAMFullAccess",
        level: IAM_LEVEL,
        description: "Provides full access to IAM.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"iam:*","Resource":"*"}]}"#,
    },
    BuiltInPolicy {
        id: "ANPAIAMREADONLYACCESS",
        path: "/",
        name: "IAMReadOnlyAccess",
        level: IAM_LEVEL,
        description: "Provides read only access to IAM.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["iam:GenerateCredentialReport","iam:Get*","iam:List*","iam:Simulate*"],"Resource":"*"}]}"#,
    },
    BuiltInPolicy {
        id: "ANPAUSERCHANGEPASSWOR",
        path: "/",
        name: "IAMUserChangePassword",
        level: COMMON_POLICIES_LEVEL,
        description: "Allows users to read the password policy and change their own password.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"iam:ChangePassword","Resource":["arn:aws:iam::*:user/${aws:username}","arn:aws:iam::*:user/*/${aws:username}"]},{"Effect":"Allow","Action":"iam:GetAccountPasswordPolicy","Resource":"*"}]}"#,
    },
    BuiltInPolicy {
        id: "ANPAPOWERUSERACCESSAA",
        path: "/",
        name: "PowerUserAccess",
        level: COMMON_POLICIES_LEVEL,
        description: "Allows everything except managing users, groups, roles and policies.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","NotAction":["iam:*","organizations:*","account:*"],"Resource":"*"},{"Effect":"Allow","Action":["iam:CreateServiceLinkedRole","iam:DeleteServiceLinkedRole","iam:ListRoles"],"Resource":"*"}]}"#,
    },
    BuiltInPolicy {
        id: "ANPAREADONLYACCESSAAA",
        path: "/",
        name: "ReadOnlyAccess",
        level: COMMON_POLICIES_LEVEL,
        description: "Allows reading the metadata of keys and identities, and the audit trail.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["cloudtrail:Describe*","cloudtrail:Get*","cloudtrail:List*","cloudtrail:LookupEvents","iam:Generate*","iam:Get*","iam:List*","iam:Simulate*","kms:Describe*","kms:Get*","kms:List*","sts:GetCallerIdentity","sts:GetSessionToken"],"Resource":"*"}]}"#,
    },
    BuiltInPolicy {
        id: "ANPASECURITYAUDITAAAA",
        path: "/",
        name: "SecurityAudit",
        level: COMMON_POLICIES_LEVEL,
        description: "Allows reading the security configuration and the audit trail.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["cloudtrail:LookupEvents","iam:GenerateCredentialReport","iam:Get*","iam:List*","iam:SimulateCustomPolicy","iam:SimulatePrincipalPolicy","kms:Describe*","kms:Get*","kms:List*"],"Resource":"*"}]}"#,
    },
    BuiltInPolicy {
        id: "ANPASUPPORTUSERAAAAAA",
        path: "/job-function/",
        name: "SupportUser",
        level: COMMON_POLICIES_LEVEL,
        description: "Allows reading what is needed for troubleshooting.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["cloudtrail:LookupEvents","iam:GenerateCredentialReport","iam:Get*","iam:List*","kms:Describe*","kms:Get*","kms:List*"],"Resource":"*"}]}"#,
    },
    BuiltInPolicy {
        id: "ANPAVIEWONLYACCESSAAA",
        path: "/job-function/",
        name: "ViewOnlyAccess",
        level: COMMON_POLICIES_LEVEL,
        description: "Allows listing keys and identities, and searching the audit trail.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["cloudtrail:LookupEvents","iam:GetAccountSummary","iam:GetLoginProfile","iam:List*","kms:ListKeys","kms:ListResourceTags"],"Resource":"*"}]}"#,
    },
];

/// The policy of administrators.
pub const ADMINISTRATOR_ACCESS: BuiltInPolicy = BuiltInPolicy {
    id: "ANPAADMINISTRATORACCE",
    path: "/",
    name: "AdministratorAccess",
    level: IAM_LEVEL,
    description: "Provides full access to all services and resources.",
    document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#,
};

/// The policy of the service-linked role for multi-Region keys.
pub const MULTI_REGION_KEYS_SERVICE_ROLE_POLICY: BuiltInPolicy = BuiltInPolicy {
    id: "ANPAMULTIREGIONKEYSAA",
    path: "/aws-service-role/",
    name: "AWSKeyManagementServiceMultiRegionKeysServiceRolePolicy",
    level: COMMON_POLICIES_LEVEL,
    description: "Allows KMS to synchronize multi-Region keys.",
    document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:SynchronizeMultiRegionKey","Resource":"*"}]}"#,
};

impl BuiltInPolicy {
    /// The policy's unique id.
    pub fn id(&self) -> Option<IamId> {
        self.id.parse().ok()
    }

    /// The policy's ARN, which has `aws` in place of an account id.
    pub fn arn(&self) -> String {
        format!("arn:aws:iam::aws:policy{}{}", self.path, self.name)
    }

    /// Returns the built-in policy with this id.
    pub fn of(id: &IamId) -> Option<&'static Self> {
        BUILT_IN_POLICIES.iter().find(|policy| policy.id == id.as_str())
    }

    /// Returns the built-in policy with this ARN.
    pub fn with_arn(arn: &str) -> Option<&'static Self> {
        BUILT_IN_POLICIES.iter().find(|policy| policy.arn() == arn)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::{BUILT_IN_POLICIES, BuiltInPolicy};
    use crate::vocabulary::IamKind;
    use kms_policy::{Document, Kind};

    #[test]
    fn every_built_in_policy_has_an_id_and_can_be_read() {
        for policy in BUILT_IN_POLICIES {
            let id = policy.id().unwrap();
            assert_eq!(id.kind(), IamKind::Policy);
            assert_eq!(BuiltInPolicy::of(&id).unwrap().name, policy.name);
            Document::parse(policy.document, Kind::Identity).unwrap();
        }
    }
}
