//! Checks that every field and enum value in a log entry or row has a feature level. Each line of
//! tests/golden/levels.txt has a level and a name.

use std::collections::BTreeMap;

use kms_domain::Proposal;
use kms_domain::feature_level::{FEATURE_LEVEL, NEWEST_RELEASED_LEVEL};
use kms_proto::floor::OLDEST_SERVED_LEVEL;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};
use sha2::{Digest, Sha256};

use super::sample::Source;
use crate::{encode_proposal, feature_level_of};

const PACKAGE: &str = "concord.kms.internal.state.v1.";
const SAMPLES: u64 = 1_000;

/// Digest of the lines up to `NEWEST_RELEASED_LEVEL`, sorted by name. Only a release may change it.
const RELEASED_LINES_SHA256: &str = "7137b3170136dc6809c5b0890f41049655d4e1243bf20037fd2d605d62fe6630";

/// The names of all fields and enum values in state.proto, without the package prefix.
fn declared(pool: &DescriptorPool) -> Vec<String> {
    let own = |name: &str| name.strip_prefix(PACKAGE).map(str::to_owned);
    let fields = pool
        .all_messages()
        .flat_map(|message| message.fields().collect::<Vec<_>>())
        .filter_map(|field| own(field.full_name()));
    let values = pool
        .all_enums()
        .flat_map(|numbers| numbers.values().collect::<Vec<_>>())
        .filter_map(|value| own(value.full_name()));
    fields.chain(values).collect()
}

fn pool() -> DescriptorPool {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto");
    let mut compiler = protox::Compiler::new([root]).unwrap();
    compiler.open_file("kms/internal/v1/state.proto").unwrap();
    compiler.descriptor_pool()
}

fn levels() -> BTreeMap<String, u32> {
    let lines = include_str!("../../tests/golden/levels.txt").lines();
    lines
        .map(|line| line.split_once(' ').unwrap())
        .map(|(level, name)| (name.to_owned(), level.parse().unwrap()))
        .collect()
}

#[test]
fn every_declared_field_and_value_has_a_level() {
    let (levels, declared) = (levels(), declared(&pool()));
    let unreleased = NEWEST_RELEASED_LEVEL + 1;
    let missing: Vec<&String> = declared
        .iter()
        .filter(|name| !levels.contains_key(*name))
        .collect();
    assert!(
        missing.is_empty(),
        "released nodes stop when they read an unknown field or value. Add these to tests/golden/levels.txt \
         with level {unreleased}, and do not write them in a region below that level: {missing:#?}"
    );
    for (name, &level) in &levels {
        assert!(
            declared.contains(name),
            "{name} is in tests/golden/levels.txt but not in state.proto. It may be removed from both only if \
             its level, {level}, is unreleased"
        );
        assert!(
            (1..=FEATURE_LEVEL).contains(&level),
            "{name} has level {level}, but FEATURE_LEVEL is {FEATURE_LEVEL}"
        );
    }
}

#[test]
fn fields_and_values_of_released_levels_are_unchanged() {
    let released: String = levels()
        .iter()
        .filter(|(_, level)| **level <= NEWEST_RELEASED_LEVEL)
        .map(|(name, level)| format!("{level} {name}\n"))
        .collect();
    assert_eq!(
        base16ct::lower::encode_string(&Sha256::digest(released)),
        RELEASED_LINES_SHA256,
        "a line of a released level was added to, changed in or removed from tests/golden/levels.txt. New \
         fields and values belong to level {}",
        NEWEST_RELEASED_LEVEL + 1
    );
}

/// The highest feature level of any field or enum value in a message.
fn newest(message: &DynamicMessage, levels: &BTreeMap<String, u32>) -> u32 {
    let level_of = |name: &str| name.strip_prefix(PACKAGE).map_or(0, |name| levels[name]);
    let mut newest = 0;
    for (field, value) in message.fields() {
        newest = newest.max(level_of(field.full_name()));
        for value in value.as_list().unwrap_or(std::slice::from_ref(value)) {
            if let Some(message) = value.as_message() {
                newest = newest.max(self::newest(message, levels));
            }
            if let (Some(number), Some(numbers)) = (value.as_enum_number(), field.kind().as_enum()) {
                newest = newest.max(level_of(numbers.get_value(number).unwrap().full_name()));
            }
        }
    }
    newest
}

#[test]
fn proposal_level_covers_every_field_it_contains() {
    let (levels, pool) = (levels(), pool());
    let descriptor: MessageDescriptor = pool.get_message_by_name(&format!("{PACKAGE}Proposal")).unwrap();
    for seed in 0..SAMPLES {
        let proposal: Proposal = Source(seed).draw();
        let message =
            DynamicMessage::decode(descriptor.clone(), encode_proposal(&proposal).as_slice()).unwrap();
        // Every node that receives a proposal can read the fields of the floor.
        let needed = feature_level_of(&proposal).max(OLDEST_SERVED_LEVEL);
        assert!(
            newest(&message, &levels) <= needed,
            "seed {seed}: {:?}",
            proposal.command
        );
    }
}
