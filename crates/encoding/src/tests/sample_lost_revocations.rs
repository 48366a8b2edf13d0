//! Random lost revocations.

use kms_domain::model::lost_revocations::{
    Decision, ListLostRevocations, LostAlias, LostIamSetting, LostKeyPolicy, LostKeyTag, LostKmipState,
    LostRevocation, NewerIamResource, Revocation, SettleLostRevocation,
};

use super::sample::{Sample, Source, sampled};

sampled! {
    LostRevocation { id, revocation, decision }
    NewerIamResource { id, arn }
    LostKeyPolicy { key, restored, later }
    LostKeyTag { key, name, restored, later }
    LostAlias { alias, restored, later }
    LostKmipState { key, later }
    LostIamSetting { id, setting, restored, later }
    SettleLostRevocation { id, applies }
    ListLostRevocations { found, compared }
}

impl Sample for Decision {
    fn sample(source: &mut Source) -> Self {
        source.one_of(&[Self::Undecided, Self::Accepted])
    }
}

impl Sample for Revocation {
    fn sample(source: &mut Source) -> Self {
        match source.below(20) {
            0 => Self::Key(source.draw()),
            1 => Self::KeyPolicy(source.draw()),
            2 => Self::KeyTag(source.draw()),
            3 => Self::Alias(source.draw()),
            4 => Self::Grant(source.draw()),
            5 => Self::KmipValue(source.draw()),
            6 => Self::KmipState(source.draw()),
            7 => Self::Account(source.draw()),
            8 => Self::InactiveAccessKey(source.draw()),
            9 => Self::DeletedAccessKey(source.draw()),
            10 => Self::IamSetting(source.draw()),
            11 => Self::IamResource(source.draw()),
            12 => Self::Block(source.draw()),
            13 => Self::Offer(source.draw()),
            14 => Self::ProxyCredential(source.draw()),
            15 => Self::Certificates(source.draw()),
            16 => Self::Peer(source.draw()),
            17 => Self::Grants(source.draw()),
            18 => Self::NewerIamResource(source.draw()),
            _ => Self::Manual(source.draw()),
        }
    }
}
