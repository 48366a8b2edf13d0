//! `kmsctl migrate pause` and `resume`.

use clap::Args;
use kms_proto::admin::v1::PauseReadingThroughRequest;

use super::{connect_to_stand_in, region_status, stand_ins};
use crate::failure::Failure;
use crate::output;
use crate::session::{Session, TIMEOUT};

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

    /// Changes the selected region first, because only it can reject an unknown account or key.
    async fn change(&self, session: &Session, resume: bool) -> Result<(), Failure> {
        let admin = session.admin(TIMEOUT)?;
        let node = region_status(&admin).await?;
        let region = self.partner.as_ref().unwrap_or(&node.region);
        let request = PauseReadingThroughRequest {
            account_id: self.account.clone(),
            key_id: self.key.clone(),
            region: Some(region.clone()),
            resume,
        };
        admin.call(request.clone()).await?;

        let mut changed = vec![node.region.as_str()];
        let mut failures = Vec::new();
        if *region == node.region {
            for name in stand_ins(&node) {
                let change = async {
                    let stand_in = connect_to_stand_in(session, &node, name).await?;
                    stand_in.call(request.clone()).await
                };
                match Box::pin(change).await {
                    Ok(_) => changed.push(name.as_str()),
                    Err(failure) => failures.push(format!("{name}: {failure}")),
                }
            }
        }

        let target = match &self.key {
            Some(key) => format!("key {key}"),
            None => format!("account {}", self.account),
        };
        let result = format!(
            "Reading through for {target} of {region} is {} in {}",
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
