//! AWS IAM: the users, groups, roles, managed policies and OIDC providers of the caller's account.
//!
//! Each operation is a function of the request's parameters and the state. It authorizes the caller for the
//! ARN that it acts on, and returns a tree of values. The protocols encode that tree as XML or JSON.
//! Constraints between rows are checked when the command is applied.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access_keys;
mod account;
mod act_for_caller;
mod attached_policies;
mod audit_payloads;
mod authorization_details;
mod boundaries;
mod caller_identity;
mod credential_report;
mod documents;
mod editing;
mod fence;
mod form;
mod groups;
mod inline_policies;
mod managed_policies;
mod oidc_providers;
mod pages;
mod parameters;
mod policy_check;
mod response;
mod roles;
mod row_size;
mod service_linked_roles;
mod sessions;
mod simulation;
mod simulation_on_key;
mod stubs;
mod tags;
mod users;
pub mod web_identity;

pub use act_for_caller::{SignatureClaims, SignedRequest};
pub use caller_identity::{CallerIdentity, get_caller_identity};
pub use form::Form;
pub use response::{ESCAPED, ResponseValue, percent_encoded};
pub use sessions::{
    SessionRequest, WITH_WEB_IDENTITY, begin_session, check_sts_parameters, role_arn, sts_operation,
};

use kms_authz::{Action, Parameters};
use kms_platform::errors::OperationError;
use kms_service::{Call, CallAction, Service};
use std::pin::Pin;
use std::sync::Arc;

/// A supported IAM operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IamOperation {
    name: &'static str,
    is_change: bool,
}

impl From<IamOperation> for Action {
    fn from(operation: IamOperation) -> Self {
        Self::Iam(operation.name)
    }
}

impl CallAction for IamOperation {
    fn is_change(self) -> bool {
        self.is_change
    }

    fn is_listing(self) -> bool {
        const PREFIXES: [&str; 6] = [
            "List",
            "Check",
            "Simulate",
            "GetAccount",
            "GetCredentialReport",
            "GetGroup",
        ];
        PREFIXES.iter().any(|prefix| self.name.starts_with(prefix))
    }
}

/// One IAM request that is being handled.
pub struct Iam {
    service: Arc<Service>,
    call: Arc<Call<IamOperation>>,
    form: Form,
    /// The condition keys that are derived from the form.
    parameters: Parameters,
}

macro_rules! operations {
    ($($kind:ident $name:ident by $module:ident::$function:ident($($of:expr)?);)+) => {
        $(const _: () = assert!(
            matches!(stringify!($kind).as_bytes(), b"read") || kms_proto::revocations::is_declared(stringify!($name)),
            concat!("declare in kms_proto::revocations whether ", stringify!($name), " can take access away"),
        );)+

        impl IamOperation {
            /// Returns the operation with this name, if it is supported.
            pub fn named(name: &str) -> Option<Self> {
                match name {
                    $(stringify!($name) => Some(Self {
                        name: stringify!($name),
                        is_change: stringify!($kind) == "change",
                    }),)+
                    _ => None,
                }
            }

            /// The names of all supported operations.
            pub const ALL: &[&str] = &[$(stringify!($name)),+];
        }

        impl Iam {
            /// Validates the parameters and runs the call's operation.
            ///
            /// The future is boxed so that the operations are compiled once, in this crate, and not in every
            /// crate that awaits them.
            ///
            /// # Errors
            /// If a parameter is invalid, the caller is not authorized, or the operation fails.
            pub fn execute(
                service: Arc<Service>,
                call: Arc<Call<IamOperation>>,
                form: Form,
            ) -> Pin<Box<dyn Future<Output = Result<ResponseValue, OperationError>> + Send>> {
                Box::pin(async move {
                    parameters::check(call.action.name, &form)?;
                    form.check_lists()?;

                    let parameters = form.parameters_of(call.action.name);
                    let iam = Self { service, call, form, parameters };
                    match iam.call.action.name {
                        $(stringify!($name) => Box::pin($module::$function(&iam $(, $of)?)).await,)+
                        _ => Ok(ResponseValue::none()),
                    }
                })
            }
        }
    };
}

use kms_domain::vocabulary::IamKind::{Group, Policy, Provider, Role, User};

operations! {
    change CreateUser by users::create();
    read GetUser by users::get();
    read ListUsers by users::list();
    change UpdateUser by users::update();
    change DeleteUser by editing::delete(User);
    change CreateGroup by groups::create();
    read GetGroup by groups::get();
    read ListGroups by groups::list();
    change UpdateGroup by groups::update();
    change DeleteGroup by editing::delete(Group);
    change AddUserToGroup by groups::set_member(true);
    change RemoveUserFromGroup by groups::set_member(false);
    read ListGroupsForUser by groups::list_for_user();
    change CreateRole by roles::create();
    read GetRole by roles::get();
    read ListRoles by roles::list();
    change UpdateRole by roles::update();
    change UpdateRoleDescription by roles::update_description();
    change UpdateAssumeRolePolicy by roles::update_trust();
    change DeleteRole by editing::delete(Role);
    change CreateServiceLinkedRole by service_linked_roles::create();
    change DeleteServiceLinkedRole by service_linked_roles::delete();
    read GetServiceLinkedRoleDeletionStatus by service_linked_roles::deletion_status();
    change CreatePolicy by managed_policies::create();
    read GetPolicy by managed_policies::get();
    read ListPolicies by managed_policies::list();
    change DeletePolicy by managed_policies::delete();
    change CreatePolicyVersion by managed_policies::create_version();
    read GetPolicyVersion by managed_policies::get_version();
    read ListPolicyVersions by managed_policies::list_versions();
    change SetDefaultPolicyVersion by managed_policies::set_default_version();
    change DeletePolicyVersion by managed_policies::delete_version();
    read ListEntitiesForPolicy by managed_policies::list_entities();
    change PutUserPolicy by inline_policies::put(User);
    change PutGroupPolicy by inline_policies::put(Group);
    change PutRolePolicy by inline_policies::put(Role);
    read GetUserPolicy by inline_policies::get(User);
    read GetGroupPolicy by inline_policies::get(Group);
    read GetRolePolicy by inline_policies::get(Role);
    read ListUserPolicies by inline_policies::list(User);
    read ListGroupPolicies by inline_policies::list(Group);
    read ListRolePolicies by inline_policies::list(Role);
    change DeleteUserPolicy by inline_policies::delete(User);
    change DeleteGroupPolicy by inline_policies::delete(Group);
    change DeleteRolePolicy by inline_policies::delete(Role);
    change AttachUserPolicy by attached_policies::attach(User);
    change AttachGroupPolicy by attached_policies::attach(Group);
    change AttachRolePolicy by attached_policies::attach(Role);
    change DetachUserPolicy by attached_policies::detach(User);
    change DetachGroupPolicy by attached_policies::detach(Group);
    change DetachRolePolicy by attached_policies::detach(Role);
    read ListAttachedUserPolicies by attached_policies::list(User);
    read ListAttachedGroupPolicies by attached_policies::list(Group);
    read ListAttachedRolePolicies by attached_policies::list(Role);
    change PutUserPermissionsBoundary by boundaries::put(User);
    change PutRolePermissionsBoundary by boundaries::put(Role);
    change DeleteUserPermissionsBoundary by boundaries::delete(User);
    change DeleteRolePermissionsBoundary by boundaries::delete(Role);
    change TagUser by tags::tag(User);
    change TagRole by tags::tag(Role);
    change TagPolicy by tags::tag(Policy);
    change UntagUser by tags::untag(User);
    change UntagRole by tags::untag(Role);
    change UntagPolicy by tags::untag(Policy);
    read ListUserTags by tags::list(User);
    read ListRoleTags by tags::list(Role);
    read ListPolicyTags by tags::list(Policy);
    change CreateOpenIDConnectProvider by oidc_providers::create();
    read GetOpenIDConnectProvider by oidc_providers::get();
    read ListOpenIDConnectProviders by oidc_providers::list();
    change DeleteOpenIDConnectProvider by oidc_providers::delete();
    change AddClientIDToOpenIDConnectProvider by oidc_providers::add_client();
    change RemoveClientIDFromOpenIDConnectProvider by oidc_providers::remove_client();
    change UpdateOpenIDConnectProviderThumbprint by oidc_providers::update_thumbprints();
    change UpdateOpenIDConnectProviderKeys by oidc_providers::update_keys();
    change TagOpenIDConnectProvider by tags::tag(Provider);
    change UntagOpenIDConnectProvider by tags::untag(Provider);
    read ListOpenIDConnectProviderTags by tags::list(Provider);
    change CreateAccessKey by access_keys::create();
    read ListAccessKeys by access_keys::list();
    change UpdateAccessKey by access_keys::update();
    change DeleteAccessKey by access_keys::delete();
    read GetAccessKeyLastUsed by access_keys::last_used();
    read SimulatePrincipalPolicy by simulation::simulate_principal();
    read SimulateCustomPolicy by simulation::simulate_custom();
    read GetContextKeysForPrincipalPolicy by simulation::context_keys_for_principal();
    read GetContextKeysForCustomPolicy by simulation::context_keys_for_custom();
    read GenerateCredentialReport by credential_report::generate();
    read GetCredentialReport by credential_report::get();
    read CheckCustomPolicy by policy_check::check_document();
    read CheckAccountPolicies by policy_check::check_account();
    read GetAccountSummary by account::summary();
    read GetAccountAuthorizationDetails by authorization_details::get();
    read GetAccountPasswordPolicy by stubs::password_policy();
    read ListInstanceProfiles by stubs::list("InstanceProfiles");
    read ListSAMLProviders by stubs::list("SAMLProviderList");
    read ListServerCertificates by stubs::list("ServerCertificateMetadataList");
    read ListInstanceProfilesForRole by stubs::list_of((Role, "InstanceProfiles"));
    read ListMFADevices by stubs::list_of((User, "MFADevices"));
    read ListVirtualMFADevices by stubs::list("VirtualMFADevices");
    read ListSSHPublicKeys by stubs::list_of((User, "SSHPublicKeys"));
    read ListSigningCertificates by stubs::list_of((User, "Certificates"));
    read ListServiceSpecificCredentials by stubs::service_specific_credentials();
    read ListAccountAliases by stubs::list("AccountAliases");
    read GetLoginProfile by stubs::login_profile();
    change DeleteLoginProfile by stubs::login_profile();
}

#[cfg(test)]
mod every_operation;

#[cfg(test)]
mod tests {
    use super::IamOperation;

    #[test]
    fn operation_names_are_case_sensitive() {
        for name in IamOperation::ALL {
            assert_eq!(IamOperation::named(name).map(|found| found.name), Some(*name));
            assert!(IamOperation::named(&name.to_lowercase()).is_none());
        }
    }
}
