//! `kmsctl key-stores orphans`: lists the objects in a key store's HSMs that belong to no key.

use std::time::Duration;

use clap::Args;
use kms_proto::admin::v1::{ListOrphanedObjectsRequest, ListOrphanedObjectsResponse};

use crate::failure::Failure;
use crate::output::Column;
use crate::session::Session;
use crate::{json as message, output, pages};

/// The default time limit. Searching an HSM is slow.
const TIMEOUT: Duration = Duration::from_secs(120);

const COLUMNS: &[Column] = &[("LABEL", "/Label"), ("HSMS", "/Members"), ("REASON", "/Reason")];

const AFTER_HELP: &str = "\
Needs operator credentials and a connected key store. Nothing is removed.

Reasons:
  NO_KEY           CreateKey was interrupted or is still running, or the key is newer than a restored backup
  DELETED_KEY      the key was deleted, and the nodes are about to remove the object
  OTHER_KEY_STORE  the object belongs to a key store of another region, or to a deleted one";

/// Arguments of `kmsctl key-stores orphans`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Orphans {
    /// ID or name of the key store
    #[arg(value_name = "KEY_STORE")]
    key_store: String,
}

impl Orphans {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let request = ListOrphanedObjectsRequest {
            key_store: self.key_store.clone(),
        };
        let response = session.admin(TIMEOUT)?.call(request).await?;
        for problem in &response.not_searched {
            output::print_stderr(&format!("warning: the list is incomplete: {problem}"));
        }
        output::print(session.format(), &message::of(&response), || table(&response))
    }
}

fn table(response: &ListOrphanedObjectsResponse) -> String {
    if response.objects.is_empty() {
        return "no orphaned objects were found".to_owned();
    }
    let table = output::list(pages::rows(&message::of(response), "Objects"), COLUMNS);
    match response
        .object_count
        .saturating_sub(response.objects.len() as u64)
    {
        0 => table,
        more => format!("{table}\nand {more} more"),
    }
}
