//! The settings of an IAM resource.

use super::{Setting, Settings, Value, set_member};
use crate::limits::POLICY_VERSIONS_MAX;
use crate::model::iam::{IamResource, PolicyVersion, Provider};
use crate::model::kmip::KmipDevice;
use crate::model::policy_text::PolicyText;

impl IamResource {
    /// Lists the resource's settings.
    pub fn settings(&self) -> Settings {
        // The pattern names every field, so that a new one cannot be left out of a merge by accident.
        let Self {
            id: _,
            account: _,
            creation_date: _,
            home: _,
            revision: _,
            changed: _,
            deleted: _,
            versions: _,
            default_version: _,
            last_version: _,
            history: _,
            had_deny: _,
            path,
            name,
            description,
            tags,
            inline_policies,
            attached_policies,
            boundary,
            groups,
            trust,
            session_seconds_max,
            provider,
            kmip_devices,
        } = self;

        let mut settings = Settings::from([
            (Setting::Name, Value::Text(format!("{path}{name}"))),
            (Setting::Description, Value::Text(description.clone())),
            (Setting::SessionDuration, Value::Seconds(*session_seconds_max)),
        ]);
        for (key, value) in tags {
            settings.insert(Setting::Tag(key.clone()), Value::Text(value.clone()));
        }

        let policy = |text: &PolicyText| Value::Policy(text.clone());
        settings.extend(self.document().map(|text| (Setting::Policy, policy(text))));
        settings.extend(trust.as_ref().map(|text| (Setting::TrustPolicy, policy(text))));
        for (name, text) in inline_policies {
            settings.insert(Setting::InlinePolicy(name.clone()), policy(text));
        }

        settings.extend(boundary.map(|id| (Setting::Boundary, Value::Reference(id))));
        for id in attached_policies {
            settings.insert(Setting::AttachedPolicy(*id), Value::Present);
        }
        for id in groups {
            settings.insert(Setting::Group(*id), Value::Present);
        }
        for KmipDevice { fingerprint, scope } in kmip_devices {
            settings.insert(Setting::Device(*fingerprint, scope.clone()), Value::Present);
        }

        settings.extend(provider.iter().flat_map(Provider::settings));
        settings
    }

    /// Sets or removes one setting. A value of the wrong type changes nothing. The caller must validate the
    /// resulting row.
    pub fn set(&mut self, setting: &Setting, value: Option<Value>) {
        match (setting, value) {
            (Setting::Policy, Some(Value::Policy(text))) => self.set_document(text),
            (Setting::TrustPolicy, Some(Value::Policy(text))) => self.trust = Some(text),
            (Setting::InlinePolicy(name), Some(Value::Policy(text))) => {
                self.inline_policies.insert(name.clone(), text);
            }
            (Setting::InlinePolicy(name), None) => drop(self.inline_policies.remove(name)),
            (Setting::AttachedPolicy(id), value) => {
                set_member(&mut self.attached_policies, id, value.is_some())
            }
            (Setting::Boundary, Some(Value::Reference(id))) => self.boundary = Some(id),
            (Setting::Boundary, None) => self.boundary = None,
            (Setting::Group(id), value) => set_member(&mut self.groups, id, value.is_some()),
            (Setting::Device(fingerprint, scope), value) => {
                let device = KmipDevice {
                    fingerprint: *fingerprint,
                    scope: scope.clone(),
                };
                self.kmip_devices.retain(|other| *other != device);
                self.kmip_devices.extend(value.map(|_| device));
            }
            (Setting::SessionDuration, Some(Value::Seconds(seconds))) => self.session_seconds_max = seconds,
            (Setting::Name, Some(Value::Text(text))) => {
                let (path, name) = text.rsplit_once('/').unwrap_or(("", &text));
                self.path = format!("{path}/");
                self.name = name.to_owned();
            }
            (Setting::Description, Some(Value::Text(text))) => self.description = text,
            (Setting::Tag(key), Some(Value::Text(text))) => {
                let kind = self.kind();
                self.tags
                    .retain(|other, _| !setting.is_same_on(kind, &Setting::Tag(other.clone())));
                self.tags.insert(key.clone(), text);
            }
            (Setting::Tag(key), None) => drop(self.tags.remove(key)),
            (setting, value) => {
                if let Some(provider) = &mut self.provider {
                    provider.set(setting, value);
                }
            }
        }
    }

    /// Makes `document` the default version of a managed policy. If that needs a new version and the policy
    /// is at its quota, the oldest version is deleted.
    fn set_document(&mut self, document: PolicyText) {
        if let Some((number, _)) = self
            .versions
            .iter()
            .find(|(_, version)| version.document == document)
        {
            self.default_version = *number;
            return;
        }

        if self.versions.len() >= POLICY_VERSIONS_MAX {
            self.versions.pop_first();
        }
        let dates = self.versions.values().map(|version| version.creation_date);
        let creation_date = dates.max().unwrap_or(self.creation_date);

        self.last_version = self.last_version.saturating_add(1);
        self.default_version = self.last_version;
        self.versions.insert(
            self.last_version,
            PolicyVersion {
                document,
                creation_date,
            },
        );
    }
}

impl Provider {
    fn settings(&self) -> Settings {
        let Self {
            client_ids,
            thumbprints,
            key_set,
        } = self;

        let mut settings = Settings::from([
            (Setting::KeySet, Value::Text(key_set.clone())),
            (Setting::Thumbprints, Value::Text(thumbprints.join(" "))),
        ]);
        for id in client_ids {
            settings.insert(Setting::ClientId(id.clone()), Value::Present);
        }
        settings
    }

    fn set(&mut self, setting: &Setting, value: Option<Value>) {
        match (setting, value) {
            (Setting::ClientId(id), value) => set_member(&mut self.client_ids, id, value.is_some()),
            (Setting::KeySet, Some(Value::Text(text))) => self.key_set = text,
            (Setting::Thumbprints, Some(Value::Text(text))) => {
                self.thumbprints = text.split_whitespace().map(str::to_owned).collect();
            }
            _ => {}
        }
    }
}
