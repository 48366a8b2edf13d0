//! The list of all named rules.

use crate::multi_region::keys::handover::HandoverRule;
use crate::multi_region::keys::receipts::ReceiptRule;
use crate::multi_region::keys::record_rules::RecordRule;
use crate::named_rules::RuleTable;
use crate::recovery::abandonment::{NoticeReceiptRule, NoticeRule};
use crate::recovery::claims::claim_rules::ClaimRule;
use crate::recovery::claims::claimant::ClaimantRule;
use crate::recovery::claims::receipts::ClaimReceiptRule;
use crate::recovery::failover::FailoverRule;

/// The named rules of every decision about a multi-Region key. A test checks that each rule is reached.
pub const RULE_TABLES: &[RuleTable] = &[
    RecordRule::TABLE,
    HandoverRule::TABLE,
    ReceiptRule::TABLE,
    FailoverRule::TABLE,
    ClaimRule::TABLE,
    ClaimReceiptRule::TABLE,
    ClaimantRule::TABLE,
    NoticeRule::TABLE,
    NoticeReceiptRule::TABLE,
];
