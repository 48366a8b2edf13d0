//! `kmsctl migrate pause` and `resume`.

use std::collections::BTreeSet;

use clap::Args;
use kms_proto::admin::v1::{PauseReadingThroughRequest, RegionStatusResponse};

use super::status::adopted_keys;
use super::{connect_to_stand_in, stand_ins};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output;
use crate::session::{Session, TIMEOUT};
use crate::sites::nodes::query_node;

/// What to pause or to resume.
#[derive(Debug, Args)]
pub(crate) struct PauseTarget {
    /// Account whose keys were adopted
    #[arg(value_name = "ACCOUNT_ID")]
    account: String,
    /// Only the adopted key with this id
    #[arg(long, value_name = "KEY_ID")]
    key: Option<String>,
    /// Only the calls that this region serves in place of a partner, such as one that is down
    #[arg(long, value_name = "REGION")]
    partner: Option<String>,
}

impl PauseTarget {
    pub(super) async fn pause(&self, session: &Session) -> Result<(), Failure> {
        self.change(session, false).await
    }

    pub(super) async fn resume(&self, session: &Session) -> Result<(), Failure> {
        self.change(session, true).await
    }

    /// Returns the regions whose callers are affected. Besides its own, a region serves those of retired regions.
    async fn regions(&self, admin: &Connection, node: &RegionStatusResponse) -> Result<Vec<String>, Failure> {
        if let Some(partner) = &self.partner {
            return Ok(vec![partner.clone()]);
        }

        let listing = adopted_keys(admin).await?;
        let partners = stand_ins(node);
        let mut regions = BTreeSet::new();
        for key in &listing.keys {
            let arn = Vec::from_iter(key.arn.split([':', '/']));
            if let [_, _, _, region, account, _, key_id] = arn[..]
                && account == self.account
                && self.key.as_deref().is_none_or(|wanted| wanted == key_id)
                && !partners.iter().any(|partner| partner.as_str() == region)
            {
                regions.insert(region.to_owned());
            }
        }

        if regions.is_empty() {
            regions.insert(node.region.clone());
        }
        Ok(Vec::from_iter(regions))
    }

    /// Changes the selected region first, because only it can reject an unknown account or key.
    async fn change(&self, session: &Session, resume: bool) -> Result<(), Failure> {
        let admin = session.admin(TIMEOUT)?;
        let node = query_node(&admin).await?;
        let regions = Box::pin(self.regions(&admin, &node)).await?;
        let send = async |admin: &Connection| -> Result<(), Failure> {
            for region in &regions {
                let request = PauseReadingThroughRequest {
                    account_id: self.account.clone(),
                    key_id: self.key.clone(),
                    region: Some(region.clone()),
                    resume,
                };
                admin.call(request).await?;
            }
            Ok(())
        };
        send(&admin).await?;

        let mut changed = vec![node.region.as_str()];
        let mut failures = Vec::new();
        if self.partner.is_none() {
            for name in stand_ins(&node) {
                let change = async {
                    let stand_in = connect_to_stand_in(session, &node, name).await?;
                    send(&stand_in).await
                };
                match Box::pin(change).await {
                    Ok(()) => changed.push(name.as_str()),
                    Err(failure) => failures.push(format!("{name}: {failure}")),
                }
            }
        }

        let target = match &self.key {
            Some(key) => format!("key {key}"),
            None => format!("account {}", self.account),
        };
        let result = format!(
            "Reading through for {target} of {} is {} in {}",
            regions.join(" and "),
            if resume { "resumed" } else { "paused" },
            changed.join(" and ")
        );
        if failures.is_empty() {
            return output::done(session.format(), &result);
        }
        Err(Failure::PartlyDone(format!(
            "{result}, but not at every stand-in, so repeat this command later. {}",
            failures.join("; ")
        )))
    }
}
