//! Searches the audit archive for key material that a restored state lacks.
//!
//! A backup store cannot show that its newest files are missing. The archive is written independently, so it can.

use super::archive::configured;
use super::later_revocations::{CLOCK_SKEW_MS, LogEnd};
use kms_domain::model::key::KeyName;
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::{KeyId, MaterialId};
use kms_domain::{Operation, State};
use kms_platform::config::Config;
use kms_trail::archive::{self, Catalog, Checks, Stream};
use kms_trail::{Digest, Event, INTENT, link_of};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The most keys that a search remembers. One is enough to stop a restore.
const KEYS_MAX: usize = 100_000;

/// The events that add a key or a material, apart from KMIP's.
const ADDITIONS: [&str; 6] = [
    "AdoptKeys",
    "CreateKey",
    "CreateKmipObject",
    "ImportKeyMaterial",
    RECOVERY,
    "RotateKey",
];

const RECOVERY: &str = "RecoverDeletedKey";

/// The events after which a key is missing for a good reason.
const DELETIONS: [&str; 2] = ["DeleteKey", "EraseProtectedCopy"];

/// What the archive shows about the time after a state.
#[derive(Debug, Default)]
pub struct LaterMaterial {
    /// A line for each key or material that the state lacks, with the first event that shows it.
    pub missing: Vec<String>,
    /// The reasons why the archive may hide more.
    pub problems: Vec<String>,
}

/// Reads the configured archive, if there is one, from `end` on.
pub async fn later_material(config: &Config, state: &State, end: LogEnd) -> LaterMaterial {
    let Some(region) = state.region() else {
        return LaterMaterial::default();
    };
    let mut search = Search::new(state, region, end);
    let problems = Box::pin(search.run(config)).await;

    LaterMaterial {
        problems: problems.unwrap_or_else(|error| vec![error.to_string()]),
        missing: search.missing(),
    }
}

/// The records of one key that has material which the state lacks.
#[derive(Default)]
struct Traces {
    /// The time and the name of the first event for each material. `None` stands for the whole key.
    materials: BTreeMap<Option<MaterialId>, (u64, String)>,
    deleted_ms: u64,
    recovered_ms: u64,
}

struct Search<'a> {
    state: &'a State,
    region: &'a Region,
    incarnation: String,
    end: LogEnd,
    keys: BTreeMap<KeyName, Traces>,
}

impl<'a> Search<'a> {
    fn new(state: &'a State, region: &'a Region, end: LogEnd) -> Self {
        Self {
            state,
            region,
            incarnation: region.incarnation.to_string(),
            end,
            keys: BTreeMap::new(),
        }
    }

    /// The time from which the records of other incarnations count. The state's own restore has settled earlier ones.
    fn since_ms(&self) -> u64 {
        self.end
            .time_ms
            .max(self.region.restored_at.unwrap_or_default().0)
    }

    /// Reads and verifies the archive. Returns its problems.
    async fn run(&mut self, config: &Config) -> Result<Vec<String>, kms_object_store::Error> {
        let Some(source) = configured(config)? else {
            return Ok(Vec::new());
        };

        let mut catalog = Catalog::load(&source).await?;
        catalog.trust(&Digest(self.region.signing_public).to_string());
        let checks = Checks {
            since_ms: self.since_ms().saturating_sub(CLOCK_SKEW_MS),
            uploaded: BTreeMap::new(),
            skips: &|_| false,
        };
        let on_line = |stream: &Stream, line: &[u8]| self.read(&stream.incarnation, line);
        let report = archive::verify(&source, &catalog, &checks, on_line).await?;
        let mut problems = report.findings;
        problems.retain(|problem| !report.rollbacks.contains(problem));

        // The records of an incarnation with an unknown key were read too, so they hide nothing.
        problems.retain(|problem| catalog.untrusted().all(|(_, text)| text != *problem));
        if !catalog.origins().contains_key(&self.incarnation) {
            problems.push(format!(
                "{} has no records of the restored incarnation, so it may not be mounted",
                source.location()
            ));
        }
        Ok(problems)
    }

    fn read(&mut self, incarnation: &str, line: &[u8]) {
        let (Ok(event), Some(link)) = (serde_json::from_slice::<Event<'_>>(line), link_of(line)) else {
            return;
        };
        let name = &*event.event_name;
        let data = event.additional_event_data.as_ref();

        let has_succeeded_here = event.event_type != INTENT
            && event.error_code.is_none()
            && data.is_none_or(|data| data.forwarded_to.is_none());
        let is_settled = if incarnation == self.incarnation {
            data.and_then(|data| data.log_index)
                .is_some_and(|index| index <= self.end.index)
        } else {
            link.ms < self.since_ms()
        };
        if !has_succeeded_here || is_settled {
            return;
        }

        // Each node uploads on its own, so the archive may have a key's use without its creation. A stand-in's uses
        // concern keys that their own region has.
        let is_use = (name.starts_with("Kmip") || uses_keys(name))
            && data.is_none_or(|data| data.addressed_region.is_none());
        let is_deletion = DELETIONS.contains(&name);
        if !is_use && !is_deletion && !ADDITIONS.contains(&name) {
            return;
        }

        let response = parse(event.response_elements.as_deref());
        let material = added_material(&event, &response);
        for key in keys_of(&event, &response) {
            let is_missing = match (self.state.key(&key), material) {
                (None, _) => true,
                (Some(_), Some(id)) => self.lacks_material(&key, id, name),
                (Some(_), None) => false,
            };
            if !(is_missing || is_deletion) || (self.keys.len() >= KEYS_MAX && !self.keys.contains_key(&key))
            {
                continue;
            }

            let material = material.filter(|_| self.state.key(&key).is_some());
            self.keys.entry(key).or_default().add(name, material, link.ms);
        }
    }

    /// An import needs its bytes. A rotation does not, because its owner may have deleted them since.
    fn lacks_material(&self, key: &KeyName, id: MaterialId, event_name: &str) -> bool {
        self.state
            .material(key, &id)
            .is_none_or(|material| event_name == "ImportKeyMaterial" && material.wrapped.is_none())
    }

    fn missing(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (key, traces) in self
            .keys
            .iter()
            .filter(|(_, traces)| traces.deleted_ms <= traces.recovered_ms)
        {
            let arn = self
                .state
                .key_arn(key)
                .map_or_else(|| key.to_string(), |arn| arn.to_string());
            for (material, (ms, event_name)) in &traces.materials {
                let material = material.map(|id| format!("  {id}")).unwrap_or_default();
                let time = jiff::Timestamp::from_millisecond(i64::try_from(*ms).unwrap_or_default());
                lines.push(format!(
                    "{arn}{material}  ({event_name} at {:.0})",
                    time.unwrap_or_default()
                ));
            }
        }
        lines
    }
}

impl Traces {
    fn add(&mut self, event_name: &str, material: Option<MaterialId>, ms: u64) {
        if DELETIONS.contains(&event_name) {
            self.deleted_ms = self.deleted_ms.max(ms);
            return;
        }
        if event_name == RECOVERY {
            self.recovered_ms = self.recovered_ms.max(ms);
        }

        if self
            .materials
            .get(&material)
            .is_none_or(|(first_ms, _)| ms < *first_ms)
        {
            self.materials.insert(material, (ms, event_name.to_owned()));
        }
    }
}

fn uses_keys(event_name: &str) -> bool {
    let name = event_name.strip_prefix("Batch").unwrap_or(event_name);
    Operation::ALL
        .iter()
        .any(|operation| operation.uses_keys() && operation.as_str() == name)
}

fn parse(json: Option<&RawValue>) -> Value {
    json.and_then(|json| serde_json::from_str(json.get()).ok())
        .unwrap_or_default()
}

/// The material that a rotation or an import has added.
fn added_material(event: &Event<'_>, response: &Value) -> Option<MaterialId> {
    match &*event.event_name {
        "RotateKey" => parse(event.service_event_details.as_deref())["currentKeyMaterialId"]
            .as_str()?
            .parse()
            .ok(),
        "ImportKeyMaterial" => response["keyMaterialId"].as_str()?.parse().ok(),
        _ => None,
    }
}

/// The keys and KMIP objects that the event names.
fn keys_of(event: &Event<'_>, response: &Value) -> Vec<KeyName> {
    let key_name = |account: &str, id: &str| {
        Some(KeyName {
            account: account.parse().ok()?,
            key_id: id.parse::<KeyId>().ok()?,
        })
    };

    let mut keys = Vec::new();
    for resource in &event.resources {
        if matches!(&*resource.kind, "AWS::KMS::Key" | "AWS::KMS::KmipObject") {
            let id = resource.arn.rsplit('/').next().unwrap_or_default();
            keys.extend(key_name(&resource.account_id, id));
        }
    }

    // These calls name their new object only in the response.
    let new_object = match &*event.event_name {
        "KmipReKey" => {
            let account = event.resources.first().map(|resource| &*resource.account_id);
            account.zip(response["uniqueIdentifier"].as_str())
        }
        "CreateKmipObject" => response["object"]["accountId"]
            .as_str()
            .zip(response["object"]["id"].as_str()),
        _ => None,
    };
    keys.extend(new_object.and_then(|(account, id)| key_name(account, id)));
    keys
}
