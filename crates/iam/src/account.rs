//! GetAccountSummary: an account's resource counts and quotas.

use crate::documents::{MANAGED_POLICY_CHARS_MAX, TRUST_POLICY_CHARS_MAX, inline_policy_chars_max};
use crate::{Iam, IamOperation, ResponseValue};
use kms_domain::limits::{
    ACCESS_KEYS_PER_PRINCIPAL_MAX, ATTACHED_POLICIES_MAX, GROUPS_PER_ACCOUNT_MAX, GROUPS_PER_USER_MAX,
    POLICIES_PER_ACCOUNT_MAX, POLICY_VERSIONS_MAX, ROLES_PER_ACCOUNT_MAX, USERS_PER_ACCOUNT_MAX,
};
use kms_domain::model::iam::BUILT_IN_POLICIES;
use kms_domain::vocabulary::IamKind;
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;
use std::collections::BTreeSet;

/// The counts and quotas of features that do not exist here, such as a root user. Auditing tools require
/// them.
const NOT_OFFERED: [&str; 11] = [
    "AccountAccessKeysPresent",
    "AccountMFAEnabled",
    "AccountPasswordPresent",
    "AccountSigningCertificatesPresent",
    "InstanceProfiles",
    "InstanceProfilesQuota",
    "MFADevices",
    "MFADevicesInUse",
    "ServerCertificates",
    "ServerCertificatesQuota",
    "SigningCertificatesPerUserQuota",
];

pub(crate) async fn summary(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let account = iam.account();
    let summary = |authorizer: &Authorizer<'_, IamOperation>| {
        let allowed = authorizer.iam(account, |_| "*".to_owned())?;
        let state = allowed.state();
        let count = |kind| state.iam_of(account, kind).count();
        let holders = [IamKind::User, IamKind::Group, IamKind::Role].into_iter();
        let in_use: BTreeSet<_> = holders
            .flat_map(|kind| state.iam_of(account, kind))
            .flat_map(|row| row.attached_policies.iter().chain(&row.boundary))
            .collect();
        let mut entries = vec![
            ("Users", count(IamKind::User)),
            ("UsersQuota", USERS_PER_ACCOUNT_MAX),
            ("Groups", count(IamKind::Group)),
            ("GroupsQuota", GROUPS_PER_ACCOUNT_MAX),
            ("Roles", count(IamKind::Role)),
            ("RolesQuota", ROLES_PER_ACCOUNT_MAX),
            ("Policies", count(IamKind::Policy)),
            ("PoliciesQuota", POLICIES_PER_ACCOUNT_MAX),
            ("GroupsPerUserQuota", GROUPS_PER_USER_MAX),
            ("AttachedPoliciesPerUserQuota", ATTACHED_POLICIES_MAX),
            ("VersionsPerPolicyQuota", POLICY_VERSIONS_MAX),
            (
                "AccessKeysPerUserQuota",
                usize::try_from(ACCESS_KEYS_PER_PRINCIPAL_MAX).unwrap_or(usize::MAX),
            ),
            ("AttachedPoliciesPerGroupQuota", ATTACHED_POLICIES_MAX),
            ("AttachedPoliciesPerRoleQuota", ATTACHED_POLICIES_MAX),
            ("PolicySizeQuota", MANAGED_POLICY_CHARS_MAX),
            ("AssumeRolePolicySizeQuota", TRUST_POLICY_CHARS_MAX),
            ("UserPolicySizeQuota", inline_policy_chars_max(IamKind::User)),
            ("GroupPolicySizeQuota", inline_policy_chars_max(IamKind::Group)),
            ("RolePolicySizeQuota", inline_policy_chars_max(IamKind::Role)),
            ("PolicyVersionsInUse", in_use.len()),
            (
                "PolicyVersionsInUseQuota",
                POLICIES_PER_ACCOUNT_MAX + BUILT_IN_POLICIES.len(),
            ),
            ("Providers", count(IamKind::Provider)),
            ("GlobalEndpointTokenVersion", 1),
        ];
        entries.extend(NOT_OFFERED.map(|name| (name, 0)));
        Ok(ResponseValue::one("SummaryMap", ResponseValue::Entries(entries)))
    };
    iam.service.read(&iam.call, summary).await
}
