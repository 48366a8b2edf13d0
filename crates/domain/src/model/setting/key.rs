//! The settings of a key or a KMIP object. A key's enabled state is not among them, because any copy can
//! disable a key without its primary.

use super::{Setting, Settings, Value, set_member};
use crate::model::key::Key;
use crate::model::kmip::KmipObject;
use crate::vocabulary::Timestamp;

impl Key {
    /// Lists the key's settings.
    pub fn settings(&self) -> Settings {
        if let Some(object) = self.recorded_kmip_object() {
            let mut bare = KmipObject::new(object.scope.clone(), object.content, Timestamp::default());
            bare.copy_state(&object);
            return Settings::from([(Setting::KmipState, Value::KmipState(Box::new(bare)))]);
        }

        let mut settings = Settings::from([(Setting::Policy, Value::Policy(self.policy.clone()))]);
        for (key, value) in &self.tags {
            settings.insert(Setting::Tag(key.clone()), Value::Text(value.clone()));
        }
        for alias in self.link().iter().flat_map(|link| &link.aliases) {
            settings.insert(Setting::Alias(alias.clone()), Value::Present);
        }
        settings
    }

    /// Sets or removes one setting. A value of the wrong type changes nothing. The caller must validate the
    /// result, and update the key's alias rows and its deletion.
    pub fn set(&mut self, setting: &Setting, value: Option<Value>) {
        if let Some(copy) = &mut self.kmip {
            if let Some(Value::KmipState(other)) = value {
                copy.reported = None;
                let object = &mut copy.object;
                object.copy_state(&other);
                object.last_change_date = object
                    .last_change_date
                    .max(other.destroy_date.unwrap_or_default());
            }
            return;
        }

        match (setting, value) {
            (Setting::Policy, Some(Value::Policy(text))) => self.policy = text,
            (Setting::Tag(key), Some(Value::Text(text))) => drop(self.tags.insert(key.clone(), text)),
            (Setting::Tag(key), None) => drop(self.tags.remove(key)),
            (Setting::Alias(alias), value) => {
                if let Some(link) = self.link_mut() {
                    set_member(&mut link.aliases, alias, value.is_some());
                }
            }
            _ => {}
        }
    }
}

impl KmipObject {
    fn copy_state(&mut self, other: &Self) {
        self.state = other.state;
        self.is_disabled = other.is_disabled;
        self.activation_date = other.activation_date;
        self.deactivation_date = other.deactivation_date;
        self.compromise_date = other.compromise_date;
        self.destroy_date = other.destroy_date;
        self.revocation.clone_from(&other.revocation);
    }
}
