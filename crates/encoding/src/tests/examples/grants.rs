//! Example values for the replication of grants.

use std::sync::Arc;

use kms_domain::model::grant::{EndedGrants, PauseGrants, PausedGrants};
use kms_domain::model::multi_region::{GrantOutcome, GrantReceipt, GrantRecord, GrantShipment, RecordId};
use kms_domain::model::rows::OutboxRow;
use kms_domain::vocabulary::{GrantId, Incarnation};
use kms_domain::{Command, Row};

use super::iam::grant;
use super::{NOW, key, other_region, region};

const FIRST: GrantId = GrantId([0x92; 32]);
const LAST: GrantId = GrantId([0x93; 32]);

fn range() -> EndedGrants {
    EndedGrants {
        key: key(),
        first: FIRST,
        last: LAST,
    }
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let accept = |record| {
        Command::AcceptGrant(Box::new(GrantShipment {
            from: other_region(),
            from_incarnation: Incarnation([0x94; 16]),
            to: region(),
            generation: 2,
            record,
        }))
    };
    let receipt = GrantReceipt {
        from: other_region(),
        from_incarnation: Incarnation([0x94; 16]),
        key: key(),
        first: FIRST,
        last: Some(LAST),
        outcome: GrantOutcome::Adopted {
            copy: Incarnation([0x95; 16]),
        },
    };
    let pause = PauseGrants {
        peer: other_region(),
        pauses: true,
    };

    vec![
        ("accept-live-grant", accept(GrantRecord::Live(Box::new(grant())))),
        ("accept-ended-grants", accept(GrantRecord::Ended(range()))),
        (
            "record-grant-receipt",
            Command::RecordGrantReceipt(Box::new(receipt)),
        ),
        ("pause-grants", Command::PauseGrants(pause)),
    ]
}

pub(super) fn rows() -> Vec<(&'static str, Row)> {
    let outbox = |record| {
        Row::Outbox(Arc::new(OutboxRow {
            peer: other_region(),
            record,
            since: NOW,
            refusal: None,
        }))
    };
    let paused = PausedGrants { peer: other_region() };

    vec![
        ("ended-grants", Row::EndedGrants(Arc::new(range()))),
        ("paused-grants", Row::PausedGrants(Arc::new(paused))),
        ("outbox-grant", outbox(RecordId::Grant(key(), FIRST))),
        ("outbox-ended-grants", outbox(RecordId::EndedGrants(key(), FIRST))),
        (
            "outbox-remaining-grants",
            outbox(RecordId::RemainingGrants(key(), FIRST)),
        ),
    ]
}
