//! Configured services and the principals by which policies refer to them.

use crate::{Caller, Context};
use kms_domain::State;
use kms_domain::vocabulary::RegionName;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The ARN of each service's user or role, by the service's name, such as `s3`.
pub type ConfiguredServices = Arc<BTreeMap<String, String>>;

/// The global and the regional principal of a service.
pub(crate) fn principals_of(service: &str, region: &RegionName) -> [String; 2] {
    [
        format!("{service}.amazonaws.com"),
        format!("{service}.{region}.amazonaws.com"),
    ]
}

/// The service principals that are involved in a call. See [`kms_policy::Services`].
#[derive(Default)]
pub(crate) struct ServicePrincipals {
    pub(crate) own: Vec<String>,
    pub(crate) via: Vec<String>,
}

impl ServicePrincipals {
    pub(crate) fn of(state: &State, context: &Context, region: &RegionName) -> Self {
        let names = |service: &String| principals_of(service, region);
        let configured_as = |arn: &str| {
            let services = context
                .services
                .iter()
                .filter(|(_, configured)| *configured == arn);
            Self {
                own: services.flat_map(|(service, _)| names(service)).collect(),
                via: Vec::new(),
            }
        };
        match &context.caller {
            Caller::AccessKey { principal, .. } => configured_as(principal.arn()),
            Caller::Session(session) => match &session.via {
                Some(via) => Self {
                    own: Vec::new(),
                    via: names(&via.service).into(),
                },
                None if context.services.is_empty() => Self::default(),
                None => state
                    .iam_resource(&session.of)
                    .map_or_else(Self::default, |row| configured_as(&row.arn())),
            },
            Caller::Administrator(_)
            | Caller::WebIdentity(_)
            | Caller::Operator(_)
            | Caller::KmipClient { .. }
            | Caller::ProxyStore { .. } => Self::default(),
        }
    }
}
