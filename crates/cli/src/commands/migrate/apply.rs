//! Checks a plan against the region, and adopts its keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kms_proto::admin::v1::{AdoptKeysRequest, AdoptKeysResponse, KeyRefusal};
use kms_text::count;
use prost::Message;
use sha2::{Digest, Sha256};

use super::Progress;
use super::plan::{Plan, PlannedKey};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::Session;
use crate::sites::nodes::previous_services;
use crate::{json as message, output};

const TIMEOUT: Duration = Duration::from_secs(30);
const BATCH_KEYS_MAX: usize = 100;
/// The audit record of a batch of this size has all its policies.
const BATCH_BYTES_MAX: usize = 48 << 10;
/// The keys that the text names for each remark. The JSON has all.
const PRINTED_KEYS_MAX: usize = 5;

const UNCHECKED_IMPORT: &str = "the plan has no PublicKey, so a wrong private key would be imported for good. Allow \
                                kms:GetPublicKey on the enabled key and plan again, or add its public key in base64";

pub(super) async fn run(session: &Session, plan: &Plan, dry_run: bool) -> Result<(), Failure> {
    let admin = session.admin(TIMEOUT)?;
    let configured = previous_services(&admin).await?;
    let mut result = send(&admin, plan, true).await?;
    let is_applied = !dry_run && result.rejected.is_empty();
    if is_applied && !result.adopted_key_arns.is_empty() {
        result = send(&admin, plan, false).await?;
    }
    let adopted = BTreeSet::from_iter(&result.adopted_key_arns);
    for key in plan.wanted().filter(|key| adopted.contains(&key.arn)) {
        result
            .warnings
            .extend(warnings(key, &configured).map(|reason| remark(key, reason)));
    }
    let skipped = Vec::from_iter(
        plan.keys
            .iter()
            .filter_map(|key| Some(remark(key, key.skip.clone()?))),
    );

    let mut report = message::of(&result);
    report["Applied"] = is_applied.into();
    report["Skipped"] = skipped.iter().map(message::of).collect();
    output::print(session.format(), &report, || {
        [
            remarks("Skipped", &skipped),
            warnings_text(&result),
            remarks("Rejected", &result.rejected),
            summary(&result, is_applied),
        ]
        .concat()
    })?;
    Err(Failure::PartlyDone(
        match (result.rejected.len(), result.waiting_key_arns.len()) {
            _ if plan.wanted().next().is_none() => "the plan has no key to adopt".to_owned(),
            (0, waiting) if waiting == 0 || dry_run => return Ok(()),
            (0, waiting) => format!(
                "{} must first arrive from the primary's region. Apply that region's plan, and repeat this command. If that \
                 plan skips the primary, first remove its \"Skip\"",
                count(waiting, "replica")
            ),
            (rejected, _) => format!(
                "{} cannot be adopted. Fix the causes, or give such keys a \"Skip\" with a reason in the plan, and run `kmsctl migrate apply`",
                count(rejected, "key")
            ),
        },
    ))
}

/// Sends every key, and combines the responses. A plan always yields the same batches, so its approval stays valid.
async fn send(admin: &Connection, plan: &Plan, dry_run: bool) -> Result<AdoptKeysResponse, Failure> {
    let batches = batches_of(plan);
    let digests = Vec::from_iter(
        batches
            .iter()
            .map(|batch| Sha256::digest(batch.encode_to_vec()).to_vec()),
    );

    let mut progress = Progress::start(if dry_run { "Checked" } else { "Applied" }, plan.wanted().count());
    let mut all = AdoptKeysResponse::default();
    for batch in batches {
        let keys = batch.keys.len();
        let request = AdoptKeysRequest {
            batch_digests: digests.clone(),
            dry_run,
            ..batch
        };
        let response = admin.call(request).await?;

        all.adopted_key_arns.extend(response.adopted_key_arns);
        all.existing_key_arns.extend(response.existing_key_arns);
        all.deleted_key_arns.extend(response.deleted_key_arns);
        all.waiting_key_arns.extend(response.waiting_key_arns);
        all.rejected.extend(response.rejected);
        all.warnings.extend(response.warnings);
        all.harmless_reasons.extend(response.harmless_reasons);
        all.plan_digest = response.plan_digest;
        progress.advance(keys);
    }

    all.harmless_reasons.sort();
    all.harmless_reasons.dedup();
    Ok(all)
}

/// Divides the wanted keys, in order, into requests of a limited length and size.
fn batches_of(plan: &Plan) -> Vec<AdoptKeysRequest> {
    let mut batches: Vec<AdoptKeysRequest> = Vec::new();
    for key in plan.wanted().map(PlannedKey::to_message) {
        match batches.last_mut() {
            Some(batch)
                if batch.keys.len() < BATCH_KEYS_MAX
                    && batch.encoded_len() + key.encoded_len() <= BATCH_BYTES_MAX =>
            {
                batch.keys.push(key)
            }
            _ => batches.push(AdoptKeysRequest {
                keys: vec![key],
                ..Default::default()
            }),
        }
    }
    batches
}

/// Returns what the operator must still do for a key.
fn warnings(key: &PlannedKey, configured: &[String]) -> impl Iterator<Item = String> {
    let place = key.place();
    let lacks_source = key.key_spec == "SYMMETRIC_DEFAULT" && !configured.contains(&place);
    let lacks_public_key = key.origin == "EXTERNAL" && key.is_asymmetric() && key.public_key.is_none();
    let grants = key
        .grantees
        .iter()
        .map(|grantee| format!("the grants for {grantee} are not copied"));
    let replicas = key
        .replica_regions
        .iter()
        .map(|region| format!("the replica in {region} needs that region's plan"));
    grants
        .chain(key.note.clone())
        .chain(replicas)
        .chain(
            (key.origin == "EXTERNAL")
                .then(|| "the key is unusable until you import its material".to_owned()),
        )
        .chain(lacks_public_key.then(|| UNCHECKED_IMPORT.to_owned()))
        .chain(
            lacks_source
                .then(|| format!("old ciphertexts need [[previous_kms]] for account {place} on every node")),
        )
}

fn remark(key: &PlannedKey, reason: String) -> KeyRefusal {
    KeyRefusal {
        key: key.arn.clone(),
        reason,
    }
}

/// Formats the warnings, with one line for all the harmless ones.
fn warnings_text(result: &AdoptKeysResponse) -> String {
    let (harmless, serious): (Vec<KeyRefusal>, Vec<KeyRefusal>) = result
        .warnings
        .iter()
        .cloned()
        .partition(|warning| result.harmless_reasons.binary_search(&warning.reason).is_ok());

    let keys = BTreeSet::from_iter(harmless.iter().map(|warning| &warning.key));
    let note = if keys.is_empty() {
        String::new()
    } else {
        format!(
            "Note: the policies of {} mention AWS services or actions that do not exist here. Your own callers \
             are not affected, and --output json has the details.\n",
            count(keys.len(), "key")
        )
    };
    note + &remarks("Warning", &serious)
}

/// Formats each distinct reason with its keys.
fn remarks(label: &str, remarks: &[KeyRefusal]) -> String {
    let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for remark in remarks {
        by_reason.entry(&remark.reason).or_default().push(&remark.key);
    }
    let mut text = String::new();
    for (reason, keys) in by_reason {
        let (shown, others) = keys.split_at(keys.len().min(PRINTED_KEYS_MAX));
        text += &format!("{label}: {reason}\n  {}\n", shown.join("\n  "));
        if !others.is_empty() {
            text += &format!("  and {} more, which --output json lists\n", others.len());
        }
    }
    text
}

fn summary(result: &AdoptKeysResponse, is_applied: bool) -> String {
    let keys = count(result.adopted_key_arns.len(), "key");
    let mut text = if is_applied {
        format!("Adopted {keys}.\n")
    } else {
        format!(
            "Nothing was changed. {keys} can be adopted.\nPlan digest: {}\n",
            result.plan_digest
        )
    };
    for (label, keys) in [
        ("Adopted before, and left unchanged", &result.existing_key_arns),
        ("Adopted before, and deleted since", &result.deleted_key_arns),
        ("Waiting for a primary", &result.waiting_key_arns),
    ] {
        if !keys.is_empty() {
            text += &format!("{label}: {}.\n", count(keys.len(), "key"));
        }
    }
    text
}
