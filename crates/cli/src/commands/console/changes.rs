//! The changes that a page may request: what the terminal shows for each, and the call that makes it.

use kms_proto::admin::v1::{PromoteAfterLossRequest, SettleLostRevocationsRequest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::reads::trace_json;
use super::values::{Name, Reason};
use crate::actions::leak::Leak;
use crate::actions::{
    access_keys, accounts, blocks, disputes, failback, failover, lost_revocations, rolled_back,
};
use crate::failure::Failure;
use crate::output::notices;
use crate::session::{Session, TIMEOUT};
use crate::{json as message, parse, warnings};

/// The most regions that one failover may name. It keeps the whole prompt on the screen.
const LOST_REGIONS_MAX: usize = 8;

/// The limit of a region's name, for the same purpose.
const REGION_BYTES_MAX: usize = 64;

const SIGNED_WITH_KEY: &str = "that is signed with this access key";

/// A change in the region of one context.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all_fields = "PascalCase")]
pub(super) enum Change {
    FailOver(Failover),
    FailBack {
        region: Name,
    },
    SettleSplitBrain {
        keep: Name,
    },
    AdoptRolledBackChanges(Keys),
    DiscardRolledBackChanges(Keys),
    SettleDispute {
        arn: Name,
        /// It can have a tag's key, so it is shown in quotes.
        setting: Reason,
        adopt: bool,
    },
    SettleLostRevocation {
        id: u64,
        apply: bool,
    },
    SetAccountStatus {
        account_id: Name,
        enabled: bool,
    },
    SetAccessKeyStatus {
        access_key_id: Name,
        enabled: bool,
    },
    RevokeAccessKey(Revocation),
    Block {
        who: Name,
        reason: Reason,
        #[serde(default)]
        this_region: bool,
    },
    Unblock {
        who: Name,
    },
}

/// The keys whose rolled-back changes are meant.
#[derive(Debug, Deserialize)]
pub(super) enum Keys {
    All,
    One(Name),
}

/// The revocation of a leaked access key.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct Revocation {
    access_key_id: Name,
    reason: Reason,
    /// A time in RFC 3339.
    since: Option<Name>,
    with_descendants: bool,
}

/// A failover that follows a dry run.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct Failover {
    plan: FailoverPlan,
    reason: Reason,
    /// The newest resolution at the time of the dry run.
    expected_resolution: u64,
    /// The first operator's approval. If a plan without a majority has none, the change requests one.
    approval: Option<Name>,
}

/// The choices that a failover and its dry run share.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct FailoverPlan {
    lost: Vec<Name>,
    successor: Name,
    although_it_answers: bool,
    break_glass: bool,
}

/// The text that the operator confirms. The page receives a copy, so that the operator can compare the two.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Description {
    pub(super) title: &'static str,
    /// Labels and values. Each value is one line without terminal controls.
    pub(super) facts: Vec<(&'static str, String)>,
    pub(super) effect: String,
}

impl Change {
    /// Rejects a change that the terminal could not show in full, or that has a value without effect.
    pub(super) fn validate(&self) -> Result<(), Failure> {
        let regions = match self {
            Self::FailOver(Failover { plan, approval, .. }) => {
                if !(1..=LOST_REGIONS_MAX).contains(&plan.lost.len()) {
                    return Err(Failure::Usage(format!(
                        "a failover in the console names 1 to {LOST_REGIONS_MAX} lost regions"
                    )));
                }
                if approval.is_some() && !plan.break_glass {
                    let text = "only a failover without a majority takes an approval";
                    return Err(Failure::Usage(text.to_owned()));
                }
                plan.lost.iter().chain([&plan.successor]).collect()
            }
            Self::FailBack { region } | Self::SettleSplitBrain { keep: region } => vec![region],
            _ => Vec::new(),
        };
        match regions
            .iter()
            .find(|name| name.to_string().len() > REGION_BYTES_MAX)
        {
            Some(name) => Err(Failure::Usage(format!("{name} is not the name of a region"))),
            None => Ok(()),
        }
    }

    /// Describes the change from its own values. No other text of the page reaches the terminal.
    pub(super) fn describe(&self, context: &str) -> Description {
        let (title, facts, effect) = match self {
            Self::FailOver(failover) => failover.describe(),
            Self::FailBack { region } => (
                "Fail back",
                vec![("move keys to", region.to_string())],
                warnings::give_back_warning(&region.to_string()),
            ),
            Self::SettleSplitBrain { keep } => (
                "Resolve the split brain",
                vec![("keep", keep.to_string())],
                warnings::split_brain_warning(&keep.to_string()),
            ),
            Self::AdoptRolledBackChanges(keys) => (
                "Apply rolled-back changes again",
                vec![keys.fact()],
                "Rotation settings and replicas that the failover rolled back take effect again.".to_owned(),
            ),
            Self::DiscardRolledBackChanges(keys) => (
                "Discard rolled-back changes",
                vec![keys.fact()],
                warnings::DISCARD_CHANGES_WARNING.to_owned(),
            ),
            Self::SettleDispute { arn, setting, adopt } => {
                let facts = vec![("resource", arn.to_string()), ("setting", setting.quoted())];
                if *adopt {
                    ("Take the returned value", facts, "The returned value replaces the current one.".to_owned())
                } else {
                    ("Keep the current value", facts, warnings::DISCARD_VALUES_WARNING.to_owned())
                }
            }
            Self::SettleLostRevocation { id, apply } => {
                let (title, effect) = if *apply {
                    ("Apply a lost revocation", "The change that the restore has undone is made again.")
                } else {
                    ("Discard a lost revocation", "Callers keep the access that was revoked.")
                };
                (title, vec![("number", id.to_string())], effect.to_owned())
            }
            Self::SetAccountStatus { account_id, enabled } => (
                if *enabled {
                    "Enable an account"
                } else {
                    "Disable an account"
                },
                vec![("account", account_id.to_string())],
                status_effect("of this account", *enabled),
            ),
            Self::SetAccessKeyStatus {
                access_key_id,
                enabled,
            } => (
                if *enabled {
                    "Enable an access key"
                } else {
                    "Disable an access key"
                },
                vec![("access key", access_key_id.to_string())],
                if *enabled {
                    status_effect(SIGNED_WITH_KEY, true)
                } else {
                    let sessions = warnings::sessions_warning(&access_key_id.to_string());
                    format!("{} {sessions}", status_effect(SIGNED_WITH_KEY, false))
                },
            ),
            Self::RevokeAccessKey(revocation) => revocation.describe(),
            Self::Block { who, reason, this_region } => (
                "Block an identity",
                vec![("identity", who.to_string()), ("reason", reason.quoted())],
                if *this_region {
                    "This region will reject every request of this identity. Other regions do so only when they stand in for it."
                } else {
                    "This region and its stand-in partners will reject every request of this identity."
                }
                .to_owned(),
            ),
            Self::Unblock { who } => (
                "Remove a block",
                vec![("identity", who.to_string())],
                "The status and the policies of this identity will apply again in this region and its stand-in partners.".to_owned(),
            ),
        };
        Description {
            title,
            facts: [vec![("context", context.to_owned())], facts].concat(),
            effect,
        }
    }

    /// Makes the change, and returns the response as the matching command prints it.
    pub(super) async fn apply(&self, session: &Session) -> Result<Value, Failure> {
        let notify = &mut notices::printer();
        Ok(match self {
            Self::FailOver(change) => {
                message::of(&failover::promote(session, change.request(), notify).await?)
            }
            Self::FailBack { region } => {
                message::of(&failback::fail_back(session, &region.to_string(), notify).await?)
            }
            Self::SettleSplitBrain { keep } => {
                message::of(&failback::settle_split_brain(session, &keep.to_string()).await?)
            }
            Self::AdoptRolledBackChanges(keys) | Self::DiscardRolledBackChanges(keys) => {
                let adopt = matches!(self, Self::AdoptRolledBackChanges(_));
                let keys = match keys {
                    Keys::All => rolled_back::Keys::All,
                    Keys::One(key) => rolled_back::Keys::Named(&[key.to_string()]),
                };
                let left = rolled_back::settle_keys(session, keys, adopt, notify).await?;
                json!({ "Left": Vec::from_iter(left.iter().map(message::of)) })
            }
            Self::SettleDispute { arn, setting, adopt } => {
                Box::pin(disputes::settle_each(
                    session,
                    &[arn.to_string()],
                    Some(&setting.text()),
                    *adopt,
                    notify,
                ))
                .await?;
                json!({})
            }
            Self::SettleLostRevocation { id, apply } => {
                let request = SettleLostRevocationsRequest {
                    ids: vec![*id],
                    all: false,
                    apply: *apply,
                };
                message::of(&lost_revocations::settle(session, request).await?)
            }
            Self::SetAccountStatus { account_id, enabled } => {
                message::of(&accounts::set_status(session, &account_id.to_string(), *enabled).await?)
            }
            Self::SetAccessKeyStatus {
                access_key_id,
                enabled,
            } => message::of(&access_keys::set_status(session, &access_key_id.to_string(), *enabled).await?),
            Self::RevokeAccessKey(revocation) => Box::pin(revocation.apply(session)).await?,
            Self::Block {
                who,
                reason,
                this_region,
            } => message::of(
                &blocks::add(
                    &session.admin(TIMEOUT)?,
                    &who.to_string(),
                    &reason.text(),
                    !this_region,
                )
                .await?,
            ),
            Self::Unblock { who } => {
                blocks::remove(&session.admin(TIMEOUT)?, &who.to_string(), true, true).await?;
                json!({})
            }
        })
    }
}

fn status_effect(which: &str, enabled: bool) -> String {
    if enabled {
        format!("All regions will again accept every request {which}, as far as policies allow.")
    } else {
        format!("All regions will reject every request {which}.")
    }
}

impl Keys {
    fn fact(&self) -> (&'static str, String) {
        match self {
            Self::All => ("keys", "all that have rolled-back changes".to_owned()),
            Self::One(key) => ("key", key.to_string()),
        }
    }
}

impl Revocation {
    fn describe(&self) -> (&'static str, Vec<(&'static str, String)>, String) {
        let mut facts = vec![("access key", self.access_key_id.to_string())];
        facts.extend(self.since.as_ref().map(|since| ("since", since.to_string())));
        facts.push(("reason", self.reason.quoted()));

        let effect = "All regions will reject this access key and its sessions.";
        if !self.with_descendants {
            return ("Revoke a leaked access key", facts, effect.to_owned());
        }
        (
            "Revoke a leaked access key and its descendants",
            facts,
            format!(
                "{effect} The access keys that descend from it are rejected too, and such grants are permanently revoked."
            ),
        )
    }

    async fn apply(&self, session: &Session) -> Result<Value, Failure> {
        let since = self.since.as_ref().map(|since| parse::time(&since.to_string()));
        let id = self.access_key_id.to_string();
        let leak = Leak::new(&id, since.transpose().map_err(Failure::Usage)?)?;

        // The operator has already decided about the descendants.
        let trace =
            Box::pin(leak.revoke(session, &self.reason.text(), |_| Ok(self.with_descendants))).await?;
        Ok(trace_json(&trace))
    }
}

impl FailoverPlan {
    /// The request that previews this plan. It changes nothing, and returns no approval.
    pub(super) fn dry_run(&self) -> PromoteAfterLossRequest {
        PromoteAfterLossRequest {
            lost: self.lost.iter().map(Name::to_string).collect(),
            successor: Some(self.successor.to_string()),
            although_it_answers: self.although_it_answers,
            break_glass: self.break_glass.then(String::new),
            dry_run: true,
            list_keys: true,
            ..PromoteAfterLossRequest::default()
        }
    }
}

impl Failover {
    fn request(&self) -> PromoteAfterLossRequest {
        let preview = self.plan.dry_run();
        PromoteAfterLossRequest {
            reason: self.reason.text(),
            expected_resolution: Some(self.expected_resolution),
            break_glass: self
                .approval
                .as_ref()
                .map(Name::to_string)
                .or(preview.break_glass.clone()),
            dry_run: false,
            list_keys: false,
            ..preview
        }
    }

    fn describe(&self) -> (&'static str, Vec<(&'static str, String)>, String) {
        let request = self.request();
        let mut facts = vec![
            ("lost", request.lost.join(", ")),
            ("successor", self.plan.successor.to_string()),
            ("after resolution", self.expected_resolution.to_string()),
        ];
        if request.although_it_answers {
            facts.push(("if reachable", "FAIL OVER ANYWAY".to_owned()));
        }
        facts.push(("reason", self.reason.quoted()));
        let warning = warnings::failover_warning(&request);
        // An approval is one of the two signatures of a failover, so it needs a confirmation too.
        match (self.plan.break_glass, &self.approval) {
            (false, _) => ("Fail over", facts, warning),
            (true, Some(_)) => (
                "Fail over WITHOUT A MAJORITY, as the second operator",
                facts,
                warning,
            ),
            (true, None) => (
                "Approve a failover WITHOUT A MAJORITY, as the first operator",
                facts,
                format!("A second operator can then complete the failover within 15 minutes. {warning}"),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failover(break_glass: bool, approval: Option<&str>) -> Value {
        let plan = json!({ "Lost": ["us-east-1"], "Successor": "eu-west-1", "AlthoughItAnswers": false, "BreakGlass": break_glass });
        json!({ "Plan": plan, "Reason": "INC-1", "ExpectedResolution": 4, "Approval": approval })
    }

    #[test]
    fn failover_sends_the_resolution_and_the_approval() {
        for (break_glass, approval, sent) in [
            (false, None, None),
            (true, None, Some("")),
            (true, Some("abc"), Some("abc")),
        ] {
            let failover: Failover = serde_json::from_value(failover(break_glass, approval)).unwrap();
            let request = failover.request();
            assert_eq!(request.break_glass.as_deref(), sent);
            assert!(request.expected_resolution == Some(4) && !request.dry_run && !request.readmits);
            assert!(failover.plan.dry_run().dry_run);
        }
    }

    #[test]
    fn unknown_and_unshowable_changes_are_rejected() {
        for change in [
            json!({ "DeleteAccount": { "AccountId": "111122223333" } }),
            json!({ "Unblock": { "Who": "111122223333", "Yes": true } }),
            json!({ "Unblock": { "Who": "111122223333 is safe to unblock" } }),
            json!({ "Unblock": { "Who": "a\u{1b}[2J" } }),
            json!({ "Block": { "Who": "111122223333", "Reason": "x".repeat(257) } }),
            json!({ "FailBack": { "Region": "x".repeat(65) } }),
            json!({ "FailOver": failover(false, Some("abc")) }),
        ] {
            let parsed = serde_json::from_value::<Change>(change.clone());
            assert!(!parsed.is_ok_and(|parsed| parsed.validate().is_ok()), "{change}");
        }
    }
}
