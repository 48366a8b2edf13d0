//! `kmsctl promote`: UpdatePrimaryRegion, the planned move of the primary role.

use clap::Args;
use kms_proto::kms::v1::{KeyMetadata, UpdatePrimaryRegionRequest};

use crate::commands::multi_region::wait::{OtherRegion, Wait};
use crate::failure::Failure;
use crate::output;
use crate::session::Session;

/// Arguments of `kmsctl promote`.
#[derive(Args, Debug)]
#[command(after_help = "\
Run this in the region of the current primary. Encrypt and Decrypt keep working during the move.
If the primary's region is down, use `kmsctl recover` instead.

Example:
  kmsctl -c us-east-1 promote KEY eu-west-1 --wait")]
pub(crate) struct Promote {
    /// Key ID or key ARN of a multi-Region primary key
    key: String,
    /// Region of the replica that becomes the primary
    region: String,
    #[command(flatten)]
    wait: Wait,
}

impl Promote {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let connection = session.kms()?;
        let request = UpdatePrimaryRegionRequest {
            key_id: self.key.clone(),
            primary_region: self.region.clone(),
        };
        connection.call(request).await?;

        let what = format!("the move of the primary to {}", self.region);
        let settled = |key: &KeyMetadata| key.key_state == "Enabled" && primary_region(key) == self.region;
        let waiting = self.wait.for_key(&connection, &self.key, settled, &what);
        let other = OtherRegion {
            name: &self.region,
            key: &self.key,
            consequence: "The move resumes automatically when the region is reachable. Until then the key is \
                         Updating: Encrypt and Decrypt work, but its configuration cannot be changed",
        };
        self.wait.for_region(&other, session, waiting).await?;

        let sentence = if self.wait.is_requested() {
            format!("the primary of {} is now in {}", self.key, self.region)
        } else {
            format!("the primary of {} is moving to {}", self.key, self.region)
        };
        output::done(session.format(), &sentence)
    }
}

/// Returns the region of the key's primary, or an empty string for a single-Region key.
fn primary_region(key: &KeyMetadata) -> &str {
    key.multi_region_configuration
        .as_ref()
        .and_then(|configuration| configuration.primary_key.as_ref())
        .map_or("", |primary| &primary.region)
}
