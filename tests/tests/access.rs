//! Access control: policies, IAM, STS and web identity.

pub(crate) mod access_keys;
pub(crate) mod home_region_loss;
pub(crate) mod iam_forwarding;
pub(crate) mod iam_limits;
pub(crate) mod iam_tools;
pub(crate) mod lockout;
pub(crate) mod new_users;
pub(crate) mod policies;
pub(crate) mod proxy_protocol;
pub(crate) mod services;
pub(crate) mod simulation;
pub(crate) mod web_identity;
