//! Fuzzes the decoders of rows (stored in snapshots and the image), and of the leader's replies and errors.

use crate::Seed;
use crate::proposal::golden;
use crate::world::{NOW, World, plain_key, proposal};
use kms_domain::model::command::Pulse;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Command, KmsError, Reply, Row, State};
use kms_encoding::{
    decode_error, decode_reply, decode_row, encode_error, encode_reply, encode_row, encode_row_key,
};

/// One row per line: its name and its bytes in hexadecimal.
const GOLDEN: &str = include_str!("../../crates/encoding/tests/golden/rows.txt");

/// Checks that a row, reply or error has exactly one encoding, and that a state containing the row survives
/// pulses up to the maximum time.
pub fn row(bytes: &[u8]) -> bool {
    let row = decode_row(bytes);
    if let Ok(row) = &row {
        assert_eq!(encode_row(row), bytes);
        let again = decode_row(bytes).map(|row| encode_row_key(&row.key()));
        assert_eq!(again, Ok(encode_row_key(&row.key())));
        check_pulses_with(row);
    }
    let reply = decode_reply(bytes);
    if let Ok(reply) = &reply {
        assert_eq!(encode_reply(reply), bytes);
    }
    let error = decode_error(bytes);
    if let Ok(error) = &error {
        assert_eq!(encode_error(error), bytes);
        assert!(!error.exception().is_empty());
    }
    row.is_ok() || reply.is_ok() || error.is_ok()
}

/// Inserts the row into an unrelated state, as corruption that escaped every checksum would, and applies
/// pulses. The state may be inconsistent, but its rows must still round-trip.
fn check_pulses_with(row: &Row) {
    let here = &World::get().here;
    let others = here.state.rows().filter(|other| other.key() != row.key());
    let mut state = State::from_rows(others.chain([row.clone()]));
    for (index, now) in (here.index + 1..).zip([NOW, NOW.plus_days(30), Timestamp(u64::MAX)]) {
        state.wants_pulse(now);
        let readings = vec![(1, now)];
        state.apply(index, &proposal(Command::Pulse(Pulse { readings })));
        for row in state.rows() {
            assert_eq!(decode_row(&encode_row(&row)), Ok(row));
        }
    }
}

/// The golden row of every type, a reply and an error.
pub fn seeds() -> Vec<Seed> {
    let key_id = plain_key(0x7c).key_id;
    let error = KmsError::Validation("a digest has 32 bytes".to_owned());
    let mut seeds: Vec<Seed> = golden(GOLDEN)
        .map(|(name, bytes)| Seed::new(name, bytes))
        .collect();
    seeds.push(Seed::new("reply", encode_reply(&Reply::KeyCreated { key_id })));
    seeds.push(Seed::new("refusal", encode_error(&error)));
    seeds
}
