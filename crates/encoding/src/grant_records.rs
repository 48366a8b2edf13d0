//! The encoding of the rows, shipments and receipts that replicate the grants of protected keys.

use kms_domain::model::grant::{EndedGrants, PausedGrants};
use kms_domain::model::multi_region::{GrantOutcome, GrantReceipt, GrantRecord, GrantShipment};
use kms_proto::internal::state::v1 as pb;
use pb::grant_outcome::Outcome;
use pb::grant_record::Record;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages};

messages! {
    EndedGrants => EndedGrantsRow { key, first, last };
    PausedGrants => PausedGrantsRow { peer };
    GrantShipment => GrantShipment { from, from_incarnation, to, generation, record };
    GrantReceipt => GrantReceipt { from, from_incarnation, key, first, last, outcome };
}

impl Wire for GrantRecord {
    type Message = pb::GrantRecord;
    message_in_message!();

    fn to_message(&self) -> pb::GrantRecord {
        let record = match self {
            Self::Live(grant) => Record::Live(grant.to_message()),
            Self::Ended(range) => Record::Ended(range.to_message()),
        };
        pb::GrantRecord { record: Some(record) }
    }

    fn from_message(message: pb::GrantRecord, name: &'static str) -> Result<Self, DecodeError> {
        Ok(match message.record.ok_or(DecodeError::Missing(name))? {
            Record::Live(grant) => Self::Live(Wire::from_message(grant, name)?),
            Record::Ended(range) => Self::Ended(Wire::from_message(range, name)?),
        })
    }
}

impl Wire for GrantOutcome {
    type Message = pb::GrantOutcome;
    message_in_message!();

    fn to_message(&self) -> pb::GrantOutcome {
        let outcome = match self {
            Self::Adopted { copy } => Outcome::AdoptedByCopy(copy.to_message()),
            Self::Refused { reason } => Outcome::RefusedReason(reason.clone()),
        };
        pb::GrantOutcome {
            outcome: Some(outcome),
        }
    }

    fn from_message(message: pb::GrantOutcome, name: &'static str) -> Result<Self, DecodeError> {
        Ok(match message.outcome.ok_or(DecodeError::Missing(name))? {
            Outcome::AdoptedByCopy(copy) => Self::Adopted {
                copy: Wire::from_message(copy, name)?,
            },
            Outcome::RefusedReason(reason) => Self::Refused { reason },
        })
    }
}
