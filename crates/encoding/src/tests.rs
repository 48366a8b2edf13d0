//! Tests of the encoding with random values, malformed input, and bytes written by earlier versions.

mod examples;
mod golden;
mod hostile;
mod levels;
mod protocol_text;
mod round_trip;
mod sample;
mod sample_commands;
mod sample_grants;
mod sample_key_stores;
mod sample_kmip;
mod sample_lost_revocations;
mod sample_parcels;
mod sample_rows;
mod sample_settings;
