//! Random settings of keys and IAM resources.

use std::sync::Arc;

use kms_domain::model::history::{Dispute, DisputeKind, Edit, History, LastEdit, SettleDisputes, Version};
use kms_domain::model::recovery::{MergedChange, MergedKind};
use kms_domain::model::setting::{Setting, Settings, Value};

use super::sample::{Sample, Source, sampled};

sampled! {
    Edit { author, revision }
    LastEdit { setting, edit, moves_alias }
    Dispute { setting, value, region, edit, kind }
    History { base, known, last_edits, dropped, disputes }
    Version { settings, history }
    SettleDisputes { record, setting, adopts }
    MergedChange { record, kind, setting, since, arrived }
}

impl Sample for MergedKind {
    fn sample(source: &mut Source) -> Self {
        source.one_of(&[
            Self::Disabled,
            Self::Deleted,
            Self::SettingRemoved,
            Self::SettingChanged,
            Self::GrantRevoked,
            Self::MaterialDeleted,
            Self::ArrivedInactive,
        ])
    }
}

impl Sample for Arc<History> {
    fn sample(source: &mut Source) -> Self {
        Self::new(source.draw())
    }
}

impl Sample for DisputeKind {
    fn sample(source: &mut Source) -> Self {
        source.one_of(&[Self::Waiting, Self::Enforced, Self::Replaced])
    }
}

impl Sample for Settings {
    fn sample(source: &mut Source) -> Self {
        source.draw::<Vec<(Setting, Value)>>().into_iter().collect()
    }
}

impl Sample for Setting {
    fn sample(source: &mut Source) -> Self {
        match source.below(16) {
            0 => Self::Policy,
            1 => Self::TrustPolicy,
            2 => Self::InlinePolicy(source.draw()),
            3 => Self::AttachedPolicy(source.draw()),
            4 => Self::Boundary,
            5 => Self::Group(source.draw()),
            6 => Self::Device(source.draw(), source.draw()),
            7 => Self::ClientId(source.draw()),
            8 => Self::KeySet,
            9 => Self::Thumbprints,
            10 => Self::SessionDuration,
            11 => Self::Name,
            12 => Self::Description,
            13 => Self::Tag(source.draw()),
            14 => Self::Alias(source.draw()),
            _ => Self::KmipState,
        }
    }
}

impl Sample for Value {
    fn sample(source: &mut Source) -> Self {
        match source.below(6) {
            0 => Self::Present,
            1 => Self::Policy(source.draw()),
            2 => Self::Text(source.draw()),
            3 => Self::Reference(source.draw()),
            4 => Self::Seconds(source.draw()),
            _ => Self::KmipState(source.draw()),
        }
    }
}
