//! `kmsctl keys inventory`: the keys of all accounts and regions, printed one page at a time.

use std::collections::BTreeSet;

use clap::Args;
use kms_proto::admin::v1::{ListKeyInventoryRequest, ListKeyInventoryResponse};
use serde_json::Map;

use crate::connection::Connection;
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::gap::Gap;
use crate::output::Column;
use crate::output::keys::inventory_row;
use crate::output::report::{Report, ReportArgs};
use crate::session::Session;
use crate::sites::peers::Sites;

const TABLE: &[Column] = &[
    ("REGION", "/Region"),
    ("ACCOUNT", "/AccountId"),
    ("KEY ID", "/KeyId"),
    ("ALIASES", "/Aliases"),
    ("STATE", "/KeyState"),
    ("IN AN OUTAGE", "/OutageProtection"),
    ("LAST USE", "/LastUse"),
    ("EXPIRES", "/ValidTo"),
    ("DELETION", "/DeletionDate"),
    ("TAGS", "/Tags"),
];

/// The console's export has the same columns.
const CSV: &[Column] = &[
    ("Region", "/Region"),
    ("Account", "/AccountId"),
    ("Key ARN", "/KeyArn"),
    ("Aliases", "/Aliases"),
    ("Tags", "/Tags"),
    ("Description", "/Description"),
    ("State", "/KeyState"),
    ("Spec", "/KeySpec"),
    ("Usage", "/KeyUsage"),
    ("Origin", "/Origin"),
    ("In an outage", "/OutageProtection"),
    ("Created", "/CreationDate"),
    ("Last use", "/LastUse"),
    ("Last operation", "/LastOperation"),
    ("Last use is complete", "/LastUseComplete"),
    ("Expires", "/ValidTo"),
    ("Deletion", "/DeletionDate"),
];

/// Arguments of `kmsctl keys inventory`.
#[derive(Args, Debug)]
#[command(after_help = "\
It needs the role auditor or operator, and lists every region unless you select a context. While a site is
down, a stand-in lists its protected keys. The command names whatever is missing, on standard error or in
the JSON member Gaps.

Examples:
  kmsctl keys inventory --csv > keys.csv
  kmsctl -c us-east-1 keys inventory --account 111122223333")]
pub(crate) struct Inventory {
    /// Only the keys of this account
    #[arg(long, value_name = "ACCOUNT_ID")]
    account: Option<String>,
    #[command(flatten)]
    report: ReportArgs,
}

/// A listing in progress.
struct Listing<'a> {
    /// The name of each site that responds, and a connection to it.
    sites: Vec<(&'a str, &'a Connection)>,
    account: Option<String>,
    report: Report<'a>,
    gaps: BTreeSet<Gap>,
    /// The regions that the sites have named so far.
    regions: BTreeSet<String>,
}

impl Inventory {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let columns = if self.report.csv { CSV } else { TABLE };
        let report = Report::new(session.format(), self.report, "Keys", columns)?;
        let sites = Box::pin(Sites::find(session)).await?;
        let mut listing = Listing {
            report,
            sites: sites
                .responding()
                .map(|(site, nodes)| (site.name.as_str(), &nodes.connection))
                .collect(),
            account: self.account.clone(),
            gaps: BTreeSet::new(),
            regions: BTreeSet::new(),
        };

        if session.selects_context_or_node() {
            listing.list_region(&sites.selected().name).await?;
        } else {
            listing.list_cluster().await?;
        }
        listing.report.finish(&Vec::from_iter(listing.gaps), Map::new())
    }
}

impl Listing<'_> {
    async fn list_cluster(&mut self) -> Result<(), Failure> {
        // Any site knows the paired regions. Only its partners know a retired one, which a later page then names.
        self.fetch(ListKeyInventoryRequest {
            account_id: self.account.clone(),
            limit: Some(1),
            ..Default::default()
        })
        .await?;

        let mut listed = BTreeSet::new();
        while let Some(region) = self.regions.difference(&listed).next().cloned() {
            match self.list_region(&region).await {
                Ok(()) => {}
                Err(failure @ Failure::Local { .. }) => return Err(failure),
                Err(failure) => {
                    self.gaps
                        .insert(Gap::new(format!("keys of {region} are missing: {failure}")));
                }
            }
            listed.insert(region);
        }
        Ok(())
    }

    async fn list_region(&mut self, region: &str) -> Result<(), Failure> {
        self.sites.sort_by_key(|(name, _)| *name != region);

        let mut marker = None;
        loop {
            let request = ListKeyInventoryRequest {
                region: Some(region.to_owned()),
                account_id: self.account.clone(),
                limit: None,
                marker,
            };
            let page = self.fetch(request).await?;
            self.report
                .rows(&Vec::from_iter(page.keys.iter().map(inventory_row)))?;
            self.gaps.extend(page.gaps.into_iter().map(Gap::new));

            marker = page.next_marker;
            if marker.is_none() {
                return Ok(());
            }
        }
    }

    /// Asks the sites in turn, and returns the first failure if none answers. The one that does moves to the front, so
    /// that a site which is down delays only one page.
    async fn fetch(&mut self, request: ListKeyInventoryRequest) -> Result<ListKeyInventoryResponse, Failure> {
        let mut first_failure = None;
        for (index, (_, connection)) in self.sites.iter().enumerate() {
            match connection.call(request.clone()).await {
                Ok(page) => {
                    self.sites[..=index].rotate_right(1);
                    self.regions.extend(page.regions.iter().cloned());
                    return Ok(page);
                }
                // The role is the same at every site.
                Err(failure) if failure.exit_code() == ExitCode::Denied => return Err(failure),
                Err(failure) => first_failure.get_or_insert(failure),
            };
        }
        Err(first_failure.unwrap_or(Failure::Incomplete("Keys")))
    }
}
