//! The credential report: a CSV file with the age and last use of each user's access keys.
//!
//! The report is computed from the current state whenever it is fetched, so it is never missing or stale.

use crate::{Iam, IamOperation, ResponseValue};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kms_domain::State;
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::{AccessKey, AccessKeyStatus, IdentityId};
use kms_domain::vocabulary::{IamKind, Timestamp};
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;

const HEADER: &str = "user,arn,user_creation_time,\
    password_enabled,password_last_used,password_last_changed,password_next_rotation,mfa_active,\
    access_key_1_active,access_key_1_last_rotated,\
    access_key_1_last_used_date,access_key_1_last_used_region,access_key_1_last_used_service,\
    access_key_2_active,access_key_2_last_rotated,\
    access_key_2_last_used_date,access_key_2_last_used_region,access_key_2_last_used_service,\
    cert_1_active,cert_1_last_rotated,cert_2_active,cert_2_last_rotated";

/// The columns of credentials that do not exist. Auditing tools parse the root user's `password_last_used` as
/// a date unless it is `no_information`.
const NO_ROOT_PASSWORD: &str = "false,no_information,not_supported,not_supported,false";
const NO_PASSWORD: &str = "false,N/A,N/A,N/A,false";
const NO_ACCESS_KEY: &str = "false,N/A,N/A,N/A,N/A";
const NO_CERTIFICATES: &str = "false,N/A,false,N/A";

pub(crate) async fn generate(iam: &Iam) -> Result<ResponseValue, OperationError> {
    iam.authorize_on_account().await?;
    Ok(ResponseValue::one("State", "COMPLETE"))
}

pub(crate) async fn get(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let account = iam.account();
    let report = |authorizer: &Authorizer<'_, IamOperation>| {
        let allowed = authorizer.iam(account, |_| "*".to_owned())?;
        let state = allowed.state();

        // There is no root user, but tools expect its line to come first.
        let created = state.account(account).map(|row| time(row.creation_date));
        let created = created.as_deref().unwrap_or("N/A");
        let root = format!(
            "<root_account>,arn:aws:iam::{account}:root,{created},{NO_ROOT_PASSWORD},\
             {NO_ACCESS_KEY},{NO_ACCESS_KEY},{NO_CERTIFICATES}"
        );

        let mut lines = vec![HEADER.to_owned(), root];
        let users = state.iam_of(account, IamKind::User);
        lines.extend(users.map(|user| user_line(iam, state, user)));
        Ok(ResponseValue::one("Content", STANDARD.encode(lines.join("\n")))
            .with("ReportFormat", "text/csv")
            .with("GeneratedTime", iam.call.context.time))
    };

    iam.service.read(&iam.call, report).await
}

fn user_line(iam: &Iam, state: &State, user: &IamResource) -> String {
    let mut keys: Vec<_> = state.access_keys_of_user(user.id).collect();
    keys.sort_by_key(|key| key.creation_date);
    let [first, second] = [0, 1].map(|position| match keys.get(position) {
        Some(key) => key_columns(iam, key),
        None => NO_ACCESS_KEY.to_owned(),
    });
    let name = quoted(&user.name);
    let arn = quoted(&user.arn());
    let created = time(user.creation_date);
    format!("{name},{arn},{created},{NO_PASSWORD},{first},{second},{NO_CERTIFICATES}")
}

fn key_columns(iam: &Iam, key: &AccessKey) -> String {
    let used = match iam.service.last_use(IdentityId::AccessKey(key.id)) {
        Some(used) => format!("{},{},{}", time(used.at), used.region, quoted(&used.service)),
        None => "N/A,N/A,N/A".to_owned(),
    };
    let is_active = key.status == AccessKeyStatus::Active;
    format!("{is_active},{},{used}", time(key.creation_date))
}

/// Formats a timestamp like `2026-12-24T13:49:32+00:00`.
fn time(time: Timestamp) -> String {
    let time = jiff::Timestamp::from_millisecond(i64::try_from(time.0).unwrap_or(i64::MAX));
    let time = time.unwrap_or_default();
    time.strftime("%Y-%m-%dT%H:%M:%S+00:00").to_string()
}

/// Quotes a CSV field as in RFC 4180. Names may contain commas, and paths may also contain quotes.
fn quoted(text: &str) -> String {
    if text.contains([',', '"']) {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text.to_owned()
    }
}
