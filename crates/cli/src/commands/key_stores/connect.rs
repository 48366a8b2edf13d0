//! `kmsctl key-stores connect`.

use std::time::Duration;

use clap::Args;
use kms_proto::admin::v1::ListRestoredHsmKeysRequest;
use kms_proto::kms::v1::{ConnectCustomKeyStoreRequest, CustomKeyStoresListEntry};
use kms_text::count;

use super::print;
use crate::actions::key_stores::describe;
use crate::actions::wait::until;
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};

/// How long to wait for the outcome. The service abandons an attempt after 60 seconds.
const WAIT: Duration = Duration::from_secs(90);

/// Maximum number of restored keys that the confirmation prompt lists.
const KEYS_SHOWN_MAX: usize = 50;

/// Arguments of `kmsctl key-stores connect`.
#[derive(Args, Debug)]
#[command(after_help = "\
Exits with status 5 if the attempt fails. Disconnect the key store before trying again.

An HSM key store that was restored from a backup needs confirmation, because connecting puts its keys back
into every HSM that lacks them.")]
pub(crate) struct Connect {
    /// ID or name of the key store
    key_store: String,
    /// Return while the key store is still CONNECTING
    #[arg(long)]
    no_wait: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl Connect {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let connection = session.kms()?;
        let store = describe(&connection, &self.key_store).await?;
        let id = &store.custom_key_store_id;

        if store.restored_key_count() > 0 && store.connection_state == "DISCONNECTED" && !self.yes {
            confirm(&restore_warning(session, &store).await, false)?;
        }
        // The AWS API does not say whether a key store was restored.
        let uses_aws_api = session.context()?.1.certificate.is_none();
        if uses_aws_api && store.cloud_hsm_cluster_id.is_some() && store.connection_state == "DISCONNECTED" {
            confirm(
                "If the key store came from a backup, connecting puts back the keys that were deleted since.",
                self.yes,
            )?;
        }

        let request = ConnectCustomKeyStoreRequest {
            custom_key_store_id: id.clone(),
        };
        connection.call(request).await?;

        let check = async || match describe(&connection, id).await? {
            store if self.no_wait || store.connection_state != "CONNECTING" => Ok(store),
            _ => Err(Failure::NotYet("it is still CONNECTING".to_owned())),
        };
        let store = until(&format!("key store {id}"), WAIT, check).await?;
        match store.connection_state.as_str() {
            "CONNECTED" | "CONNECTING" => print(session, &store),
            _ => Err(Failure::KeyStoreNotConnected(failure_text(&store))),
        }
    }
}

async fn restore_warning(session: &Session, store: &CustomKeyStoresListEntry) -> String {
    let id = &store.custom_key_store_id;
    let mut text = format!(
        "Key store {id} was restored from a backup with {}. Connecting puts them back into every HSM that lacks \
         them, even if they were deleted after the backup was made.\n",
        count(store.restored_key_count(), "key")
    );
    // Without operator credentials, the caller gets only the number.
    let keys = restored_keys(session, id).await.unwrap_or_default();
    text.extend(keys.into_iter().take(KEYS_SHOWN_MAX));
    text + &format!("An operator can list all of them with `kmsctl key-stores status {id}`.")
}

/// Returns one line for each restored key.
async fn restored_keys(session: &Session, id: &str) -> Result<Vec<String>, Failure> {
    let request = ListRestoredHsmKeysRequest {
        key_store: id.to_owned(),
    };
    let keys = session.admin(TIMEOUT)?.call(request).await?.keys;
    let lines = keys.iter().map(|key| {
        let note = if key.pending_deletion {
            " (pending deletion)"
        } else {
            ""
        };
        format!("  {}{note}\n", key.key_id)
    });
    Ok(lines.collect())
}

fn failure_text(store: &CustomKeyStoresListEntry) -> String {
    let mut text = format!(
        "key store {} is {}",
        store.custom_key_store_id, store.connection_state
    );
    for part in [&store.connection_error_code, &store.connection_error_detail]
        .into_iter()
        .flatten()
    {
        text += &format!(": {part}");
    }
    text
}
