//! `kmsctl whoami`: the identities of the selected context, each checked with a call.

use std::collections::BTreeMap;
use std::path::Path;

use kms_setup::certificates::Certificate;
use serde_json::json;

use crate::actions::iam;
use crate::failure::{Failure, usage};
use crate::output;
use crate::session::{Session, TIMEOUT};
use crate::sites::nodes::query_node;

pub(super) async fn run(session: &Session) -> Result<(), Failure> {
    let (name, context) = session.context()?;
    let uri = |path: &Path| {
        Certificate::read(path)
            .map(|certificate| certificate.uri)
            .map_err(usage)
    };
    let admin = context.admin_certificate.as_deref().map(uri).transpose()?;
    let caller = context.certificate.as_deref().map(uri).transpose()?;
    let mut value = json!({ "Context": name, "Admin": admin, "Caller": caller });

    let mut checked = Ok(());
    if context.certificate.is_some() {
        checked = iam::call(
            session,
            "ListUsers",
            [("MaxItems".to_owned(), "1".to_owned())].into(),
        )
        .await
        .map(drop);
    } else if admin.is_none() || session.kms().is_ok() {
        match iam::call(session, "GetCallerIdentity", BTreeMap::new()).await {
            Ok(response) => {
                value["Caller"] =
                    response["GetCallerIdentityResponse"]["GetCallerIdentityResult"]["Arn"].clone();
            }
            Err(failure) => checked = Err(failure),
        }
    }
    if admin.is_some() {
        checked = query_node(&session.admin(TIMEOUT)?).await.and(checked);
    }

    let lines = [
        ("context", "/Context"),
        ("admin API", "/Admin"),
        ("key commands", "/Caller"),
    ];
    output::print(session.format(), &value, || output::record(&value, &lines)).and(checked)
}
