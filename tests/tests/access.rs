//! Access control: policies, IAM, STS and web identity.

mod access_keys;
mod cached_sessions;
mod home_region_loss;
mod iam_forwarding;
mod iam_limits;
mod iam_tools;
mod key_access;
mod lockout;
mod new_users;
mod policies;
mod proxy_protocol;
mod repeated_creation;
mod services;
mod simulation;
mod web_identity;
