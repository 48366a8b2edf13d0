//! `kmsctl replication link` and `unlink`. A linked replica follows its primary's aliases, policy, tags and
//! enabled state.

use std::time::Duration;

use kms_proto::admin::v1::{
    CheckApprovalRequest, DescribeReplicationRequest, KeyReplication, LinkKeyRequest,
};
use serde_json::json;

use crate::actions::approvals;
use crate::actions::wait::until;
use crate::confirm::confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{self, Column};
use crate::session::{Session, TIMEOUT};

/// The time limit for a replica to receive the primary's settings.
const LINK_TIMEOUT: Duration = Duration::from_secs(30);

const REPLICAS: &[Column] = &[
    ("LINKED IN", "/Region"),
    ("ALIASES IN USE BY OTHER KEYS", "/AliasesTaken"),
];

/// Links every copy of a key, using the context named after each copy's region. The primary is linked last,
/// because that makes it send its settings to all replicas.
pub(crate) async fn link(session: &Session, key: &str, yes: bool) -> Result<(), Failure> {
    let here = session.admin(TIMEOUT)?;
    let primary = describe_copy(&here, key).await?;
    let regions: Vec<&str> = primary.peers.iter().map(|peer| peer.region.as_str()).collect();
    if primary.role != "PRIMARY" {
        return Err(Failure::Usage(format!(
            "{key} is a replica in this region: run the command in the region of its primary, {}",
            regions.join(", ")
        )));
    }
    let replicas = regions.iter().map(|region| session.admin_of(region, TIMEOUT));
    let replicas: Vec<Connection> = replicas.collect::<Result<_, _>>()?;

    let question = format!(
        "The replicas in {} will lose their own policies and tags. They will follow the primary's policy, \
         tags, aliases and enabled state.",
        regions.join(", ")
    );
    confirm(&question, yes)?;

    let check = CheckApprovalRequest {
        link_key: Some(link_request(&primary, false)?),
        ..Default::default()
    };
    let calls = replicas
        .iter()
        .chain([&here])
        .map(|region| (region, check.clone()))
        .collect();
    Box::pin(approvals::check_all(calls)).await?;

    for region in replicas.iter().chain([&here]) {
        set_link(region, &primary, false).await?;
    }

    let revision = describe_copy(&here, key).await?.shared_revision;
    let mut rows = Vec::new();
    for (region, connection) in regions.iter().zip(&replicas) {
        let follows = async || {
            let copy = describe_copy(connection, &primary.key_id).await?;
            match copy.link.as_deref() {
                Some("LINKED") if copy.shared_revision >= revision => Ok(copy),
                _ => Err(Failure::NotYet(
                    "it has not received the primary's settings yet".to_owned(),
                )),
            }
        };
        let copy = until(&format!("the replica in {region}"), LINK_TIMEOUT, follows).await?;
        rows.push(json!({ "Region": region, "AliasesTaken": copy.aliases_taken }));
    }

    output::print(session.format(), &json!({ "Replicas": rows }), || {
        output::list(&rows, REPLICAS)
    })
}

/// Unlinks the copy in this region.
pub(crate) async fn unlink(session: &Session, key: &str) -> Result<(), Failure> {
    let here = session.admin(TIMEOUT)?;
    let copy = describe_copy(&here, key).await?;
    set_link(&here, &copy, true).await?;
    output::print(session.format(), &json!({ "Unlinked": copy.arn }), || {
        format!(
            "{} is unlinked: it keeps its current settings and is managed independently",
            copy.arn
        )
    })
}

async fn describe_copy(region: &Connection, key: &str) -> Result<KeyReplication, Failure> {
    let request = DescribeReplicationRequest {
        key_id: Some(key.to_owned()),
        ..Default::default()
    };
    let copy = region.call(request).await?.keys.pop();
    copy.ok_or_else(|| Failure::Usage(format!("{key} is not a multi-Region key in this region")))
}

fn link_request(copy: &KeyReplication, unlink: bool) -> Result<LinkKeyRequest, Failure> {
    let account = copy.arn.split(':').nth(4).ok_or(Failure::Incomplete("Arn"))?;
    let key = format!("{account}/{}", copy.key_id);
    Ok(LinkKeyRequest { key, unlink })
}

async fn set_link(region: &Connection, copy: &KeyReplication, unlink: bool) -> Result<(), Failure> {
    region.call(link_request(copy, unlink)?).await.map(drop)
}
