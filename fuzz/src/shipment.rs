//! Fuzzes shipments and receipts, which replicate keys, accounts and access keys between regions.

use crate::Seed;
use crate::applying::apply;
use crate::no_crypto::NoCrypto;
use crate::region_keys::PEER_KEYS;
use crate::world::{World, proposal};
use kms_domain::messages::{AnyReceipt, AnyShipment, any_outcome, any_receipt, receive_record};
use kms_raft::{decode_receipt, decode_sealed_shipment, encode_receipt, encode_sealed_shipment};
use std::sync::Arc;

/// Processes the input as a shipment or receipt without cryptographic checks, as if a compromised region had
/// sent it. Checks that it has exactly one encoding and causes no panic, and that the resulting rows and
/// receipt round-trip.
pub fn shipment(bytes: &[u8]) -> bool {
    let shipment = decode_sealed_shipment(bytes);
    if let Ok(shipment) = &shipment {
        assert_eq!(encode_sealed_shipment(shipment), bytes);
        check_shipment(shipment);
    }
    let receipt = decode_receipt(bytes);
    if let Ok(receipt) = &receipt {
        assert_eq!(encode_receipt(receipt), bytes);
        check_receipt(receipt);
    }
    shipment.is_ok() || receipt.is_ok()
}

fn check_shipment(shipment: &AnyShipment<Arc<[u8]>>) {
    let here = &World::get().here;
    let sender = here
        .state
        .peer(&PEER_KEYS.owner.region)
        .expect("the regions are paired");
    let (state, outcome) = match receive_record(&here.state, sender, shipment, &NoCrypto) {
        Err(outcome) => (here.state.clone(), outcome),
        Ok(command) => {
            let (state, applied) = apply(&here.state, here.index + 1, &proposal(command));
            let reply = applied.result.expect("applying a shipment never fails");
            let outcome = any_outcome(reply).expect("the reply is a shipment outcome");
            (state, outcome)
        }
    };
    let answer = any_receipt(&state, shipment, outcome).expect("the outcome matches the shipment's type");
    assert_eq!(decode_receipt(&encode_receipt(&answer)), Ok(answer));
}

fn check_receipt(receipt: &AnyReceipt) {
    let here = &World::get().here;
    let note = proposal(receipt.clone().into_command());
    apply(&here.state, here.index + 1, &note);
}

/// The shipments and receipts that the test regions exchanged: new replicas, a handover, and accounts with
/// access keys.
pub fn seeds() -> Vec<Seed> {
    let world = World::get();
    let shipments = world.shipments.iter().map(encode_sealed_shipment);
    let receipts = world.receipts.iter().map(encode_receipt);
    let numbered = |name: &str, number: usize, bytes| Seed::new(format!("{name}-{number}"), bytes);
    let shipments = shipments
        .enumerate()
        .map(|(number, bytes)| numbered("shipment", number, bytes));
    let receipts = receipts
        .enumerate()
        .map(|(number, bytes)| numbered("receipt", number, bytes));
    shipments.chain(receipts).collect()
}
