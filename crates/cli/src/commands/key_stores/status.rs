//! `kmsctl key-stores status`: shows how every node of a region sees the key stores.

use std::collections::BTreeMap;

use clap::Args;
use kms_proto::admin::v1::{KeyStoreHealth, ListRestoredHsmKeysRequest, ListRestoredHsmKeysResponse};
use kms_text::count;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::Column;
use crate::session::{Session, TIMEOUT};
use crate::sites::nodes::{none_responded, query_all_nodes};
use crate::{json as message, output, pages};

const STORE: &[Column] = &[
    ("key store", "/Id"),
    ("name", "/Name"),
    ("account", "/Account"),
    ("type", "/StoreType"),
    ("state", "/State"),
    ("error code", "/ErrorCode"),
    ("certificate expires", "/CertificateExpiresAt"),
];

const MEMBERS: &[Column] = &[
    ("NODE", "/NodeId"),
    ("MEMBER", "/Name"),
    ("STATE", "/State"),
    ("MODULE OR ADDRESS", "/Location"),
];

const RESTORED_KEYS: &[Column] = &[("KEY", "/KeyId"), ("PENDING DELETION", "/PendingDeletion")];

const AFTER_HELP: &str = "\
Needs operator credentials, and covers the key stores of all accounts. It works without quorum.

States of an HSM:
  UP        it serves requests
  STARTING  its worker is logging in and testing it
  FILLING   it is receiving the keys that it lacks
  DOWN      it is out of service; the reason follows the table
  STOPPED   the key store is not connected

For a key store that was restored from a backup, it lists the keys that connecting would put back into an HSM.";

/// Arguments of `kmsctl key-stores status`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Status {
    /// ID or name of a key store [default: all]
    #[arg(value_name = "KEY_STORE")]
    key_store: Option<String>,
}

/// One key store as the nodes see it.
#[derive(Default)]
struct StoreReport {
    /// Each node's id and view. The node with the newest state is first.
    views: Vec<(u64, KeyStoreHealth)>,
    restored_keys: Option<ListRestoredHsmKeysResponse>,
}

impl Status {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let mut responses = Vec::new();
        let mut failures = Vec::new();
        for (url, result) in query_all_nodes(session.admin(TIMEOUT)?).await {
            match result {
                Ok(response) => responses.push(response),
                Err(failure) => failures.push((url, failure)),
            }
        }
        if responses.is_empty() {
            return Err(none_responded(failures.pop().map(|(_, failure)| failure)));
        }
        for (url, _) in &failures {
            output::print_stderr(&format!("warning: the node at {url} did not respond"));
        }

        responses.sort_by_key(|node| std::cmp::Reverse(node.applied_index));
        let mut stores: BTreeMap<String, StoreReport> = BTreeMap::new();
        for node in responses {
            let views = node.health.into_iter().flat_map(|health| health.key_stores);
            for view in views.filter(|view| self.selects(view)) {
                let report = stores.entry(view.id.clone()).or_default();
                report.views.push((node.node_id, view));
            }
        }
        if let Some(wanted) = &self.key_store
            && stores.is_empty()
        {
            return Err(Failure::Usage(format!(
                "no key store has the id or name {wanted:?}"
            )));
        }
        for (id, report) in &mut stores {
            let newest = &report.views[0].1;
            if newest.restored && newest.store_type == "AWS_CLOUDHSM" {
                report.restored_keys = restored_keys(session, id).await?;
            }
        }

        let value = json!({
            "KeyStores": stores.values().map(StoreReport::to_json).collect::<Vec<_>>(),
            "Unreachable": failures.iter().map(|(url, _)| url).collect::<Vec<_>>(),
        });
        output::print(session.format(), &value, || {
            if stores.is_empty() {
                "this region has no key stores".to_owned()
            } else {
                stores
                    .values()
                    .map(StoreReport::to_text)
                    .collect::<Vec<_>>()
                    .join("\n\n")
            }
        })
    }

    fn selects(&self, store: &KeyStoreHealth) -> bool {
        let wanted = self.key_store.as_ref();
        wanted.is_none_or(|wanted| *wanted == store.id || *wanted == store.name)
    }
}

/// Returns `None` after a warning if the region cannot respond, so that the rest is still shown.
async fn restored_keys(session: &Session, id: &str) -> Result<Option<ListRestoredHsmKeysResponse>, Failure> {
    let request = ListRestoredHsmKeysRequest {
        key_store: id.to_owned(),
    };
    let response = session.admin(TIMEOUT)?.call(request).await;
    if let Err(failure) = &response {
        output::print_stderr(&format!(
            "warning: cannot list the restored keys of {id}: {failure}"
        ));
    }
    Ok(response.ok())
}

impl StoreReport {
    fn by_node(&self) -> Vec<&(u64, KeyStoreHealth)> {
        let mut views: Vec<_> = self.views.iter().collect();
        views.sort_by_key(|(node, _)| *node);
        views
    }

    fn to_json(&self) -> Value {
        let nodes = self
            .by_node()
            .into_iter()
            .map(|(node, view)| with_node(message::of(view), *node));
        let mut value = json!({ "Id": self.views[0].1.id, "Nodes": nodes.collect::<Vec<_>>() });
        if let Some(restored) = &self.restored_keys {
            value["Restored"] = message::of(restored);
        }
        value
    }

    fn to_text(&self) -> String {
        let newest = &self.views[0].1;
        let mut members = Vec::new();
        let mut notes = Vec::new();
        if newest.state == "FAILED" {
            notes.extend(newest.problem.clone());
        }

        for (node, view) in self.by_node() {
            for member in &view.members {
                members.push(with_node(message::of(member), *node));
                let problem = member.problem.iter();
                notes.extend(problem.map(|problem| format!("node {node}, {}: {problem}", member.name)));
            }
            if view.state == "CONNECTED" && view.members.iter().all(|member| member.problem.is_none()) {
                notes.extend(
                    view.problem
                        .iter()
                        .map(|problem| format!("node {node}: {problem}")),
                );
            }
            notes.extend(view.keys_near_limit.iter().map(|key| {
                format!(
                    "node {node}: key {} has performed {} of its {} encryptions",
                    key.key_id, key.encryptions, key.encryptions_max
                )
            }));
        }

        let mut parts = vec![output::record(&message::of(newest), STORE)];
        if !members.is_empty() {
            parts.push(output::list(&members, MEMBERS));
        }
        if !notes.is_empty() {
            parts.push(notes.join("\n"));
        }
        parts.extend(self.restored_keys.iter().map(restored_text));
        parts.join("\n\n")
    }
}

fn with_node(mut value: Value, node: u64) -> Value {
    value["NodeId"] = json!(node);
    value
}

fn restored_text(restored: &ListRestoredHsmKeysResponse) -> String {
    let mut text = format!(
        "This key store was restored from a backup. Connecting it copies {} into every HSM that lacks them,\n\
         even if they were deleted after the backup was made.",
        count(restored.key_count, "key")
    );
    if !restored.keys.is_empty() {
        text += "\n\n";
        text += &output::list(pages::rows(&message::of(restored), "Keys"), RESTORED_KEYS);
    }
    match restored.key_count.saturating_sub(restored.keys.len() as u64) {
        0 => text,
        more => format!("{text}\nand {more} more"),
    }
}
