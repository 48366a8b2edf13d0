//! Fuzzes the decoding and applying of proposals, as stored in the log and forwarded by followers.

use crate::Seed;
use crate::applying::apply;
use crate::world::{World, create_key, multi_region_key, plain_key, proposal as user_proposal};
use kms_domain::model::command::DeleteAlias;
use kms_domain::{Command, Guard, Proposal, State};
use kms_encoding::{decode_proposal, encode_proposal};

/// One entry per line: its name and its bytes in hexadecimal.
const GOLDEN: &str = include_str!("../../crates/encoding/tests/golden/proposals.txt");

/// Checks that a proposal has exactly one encoding and applies without a panic, including before bootstrap
/// and at the highest log index.
pub fn proposal(bytes: &[u8]) -> bool {
    let Ok(proposal) = decode_proposal(bytes) else {
        return false;
    };
    assert_eq!(encode_proposal(&proposal), bytes);
    let here = &World::get().here;
    apply(&here.state, here.index + 1, &proposal);
    apply(&here.state, u64::MAX, &proposal);
    apply(&State::default(), 0, &proposal);
    true
}

/// Parses the lines of a golden file into names and bytes.
pub(crate) fn golden(file: &str) -> impl Iterator<Item = (&str, Vec<u8>)> {
    file.lines()
        .filter_map(|line| line.split_once(' '))
        .map(|(name, hex)| {
            (
                name,
                base16ct::lower::decode_vec(hex).expect("golden files are hexadecimal"),
            )
        })
}

/// A few commands that succeed in the test state, and the golden entry of every command. Each golden entry is
/// also included without its guard, which no state satisfies.
pub fn seeds() -> Vec<Seed> {
    let mut seeds: Vec<Seed> = successful_commands()
        .map(|(name, proposal)| seed(name, &proposal))
        .into();
    for (name, bytes) in golden(GOLDEN) {
        let entry = decode_proposal(&bytes).expect("golden entries decode");
        let unguarded = Proposal {
            guard: Guard::default(),
            request: None,
            ..entry
        };
        seeds.push(Seed::new(name, bytes));
        seeds.push(seed(&format!("{name}-unguarded"), &unguarded));
    }
    seeds
}

fn successful_commands() -> [(&'static str, Proposal); 4] {
    let create = |key, material| Command::CreateKey(Box::new(create_key(key, material)));
    let payroll = DeleteAlias {
        account: plain_key(0).account,
        alias: "alias/payroll".parse().expect("an alias"),
    };
    [
        ("create-plain", create(plain_key(0x20), 0x20)),
        ("create-multi-region", create(multi_region_key(0x21), 0x21)),
        ("cancel-deletion", Command::CancelKeyDeletion(plain_key(0x7d))),
        ("delete-payroll", Command::DeleteAlias(payroll)),
    ]
    .map(|(name, command)| (name, user_proposal(command)))
}

fn seed(name: &str, proposal: &Proposal) -> Seed {
    Seed::new(name, encode_proposal(proposal))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successful_seed_commands_apply_without_error() {
        let here = &World::get().here;
        for (name, proposal) in successful_commands() {
            let (_, applied) = apply(&here.state, here.index + 1, &proposal);
            assert!(applied.result.is_ok(), "{name}: {:?}", applied.result);
        }
    }
}
