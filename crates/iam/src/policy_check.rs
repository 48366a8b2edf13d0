//! CheckCustomPolicy and CheckAccountPolicies, which AWS does not have. They list the statements that cannot
//! have their intended effect here, for `kmsctl policy check`.

use crate::documents::check_length;
use crate::{Iam, IamOperation, ResponseValue};
use kms_authz::{PolicyChecker, Resource};
use kms_domain::limits::POLICY_BYTES_MAX;
use kms_domain::model::iam::IamResource;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::{IamKind, KeyId, KeyReference};
use kms_platform::errors::{OperationError, invalid};
use kms_policy::{Finding, Kind, counted_length};
use kms_service::authorization::Authorizer;
use kms_service::validation::{KeyForms, key_reference};
use std::sync::Arc;

const HOLDER_KINDS: [IamKind; 4] = [IamKind::User, IamKind::Group, IamKind::Role, IamKind::Policy];

/// A resource that has policies.
enum Holder<'s> {
    Iam(&'s Arc<IamResource>),
    Key(&'s Key),
}

/// Checks the document in the request. With a `KeyId`, it is checked as the policy of that key.
pub(crate) async fn check_document(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let text = iam.form.required("PolicyDocument")?;
    // No larger policy can be stored, and the cost of some checks grows with the square of the size.
    check_length(counted_length(text), POLICY_BYTES_MAX)?;
    let kind = match iam.form.one_of("PolicyType", &["identity", "key", "trust"])? {
        Some("key") => Kind::Key,
        Some("trust") => Kind::Trust,
        _ => Kind::Identity,
    };
    let key = iam.form.get("KeyId");
    let key = key
        .map(|key| key_reference("keyId", key, KeyForms::Any))
        .transpose()?;
    if key.is_some() && kind != Kind::Key {
        return Err(invalid("KeyId needs the PolicyType key"));
    }

    let check = |authorizer: &Authorizer<'_, IamOperation>| {
        let allowed = authorizer.iam(iam.account(), |_| "*".to_owned())?;
        let key = key
            .as_ref()
            .map(|key| authorizer.key_to_explain(key))
            .transpose()?;
        let arn = key.map(|key| key.arn(&iam.call.context.region));
        let checker = PolicyChecker::new(allowed.state(), &iam.call.context, IamOperation::ALL);
        let findings = checker.check(text, kind, arn.as_deref()).into_iter();
        let findings: Vec<ResponseValue> = findings
            .map(|finding| render(ResponseValue::none(), finding))
            .collect();
        Ok(ResponseValue::one("Findings", findings))
    };
    iam.service.read(&iam.call, check).await
}

/// Checks the stored policies of the caller's account. `MaxItems` counts users, groups, roles, managed
/// policies and keys, so a page may have no findings and still be followed by another.
pub(crate) async fn check_account(iam: &Iam) -> Result<ResponseValue, OperationError> {
    let account = iam.account();
    let check = |authorizer: &Authorizer<'_, IamOperation>| {
        let allowed = authorizer.iam(account, |_| "*".to_owned())?;
        let state = allowed.state();
        let checker = PolicyChecker::new(state, &iam.call.context, IamOperation::ALL);

        let position = iam.position()?;
        let rows = HOLDER_KINDS
            .into_iter()
            .enumerate()
            .flat_map(|(section, kind)| position.resources_in(section, state, (account, kind)))
            .map(|(sort_key, row)| (sort_key, Holder::Iam(row)));
        let after = position.within("key").and_then(|start| start.head().parse().ok());
        let keys = state
            .keys_of(account, after)
            .map(|key| (format!("key {}", key.name.key_id), Holder::Key(key)));

        let (findings, marker) = iam.paginate(
            rows.chain(keys),
            |(sort_key, _)| sort_key.clone(),
            |(_, holder)| match holder {
                Holder::Iam(row) => check_iam_resource(&checker, row),
                // The policy of a service's key cannot be changed.
                Holder::Key(key) if key.policy.is_empty() || state.is_service_key(&key.name) => Vec::new(),
                Holder::Key(key) => check_key(&checker, iam, authorizer, key.name.key_id),
            },
        )?;
        Ok(ResponseValue::one("Findings", findings.concat()).with_marker(marker))
    };

    iam.service.read(&iam.call, check).await
}

fn check_iam_resource(checker: &PolicyChecker<'_>, row: &IamResource) -> Vec<ResponseValue> {
    let inline = row
        .inline_policies
        .iter()
        .map(|(name, text)| (name.clone(), text, Kind::Identity));
    let trust = row
        .trust
        .iter()
        .map(|text| ("trust policy".to_owned(), text, Kind::Trust));
    let versions = row
        .versions
        .iter()
        .map(|(number, version)| (format!("v{number}"), &version.document, Kind::Identity));
    let findings = inline
        .chain(trust)
        .chain(versions)
        .flat_map(|(name, text, kind)| {
            let policy = ResponseValue::one("ResourceArn", row.arn()).with("PolicyName", name);
            let findings = checker.check(text, kind, None).into_iter();
            findings.map(move |finding| render(policy.clone(), finding))
        });
    findings.collect()
}

/// Findings quote the policy, so the caller needs `kms:GetKeyPolicy` on the key.
fn check_key(
    checker: &PolicyChecker<'_>,
    iam: &Iam,
    authorizer: &Authorizer<'_, IamOperation>,
    key_id: KeyId,
) -> Vec<ResponseValue> {
    let arn = format!(
        "arn:aws:kms:{}:{}:key/{key_id}",
        iam.call.context.region,
        iam.account()
    );
    let policy = ResponseValue::one("ResourceArn", arn.as_str()).with("PolicyName", "key policy");
    let Ok(Resource::Key(resolved)) = authorizer.key_to_explain(&KeyReference::KeyId(key_id)) else {
        let message = "the policy was not checked, because the caller lacks kms:GetKeyPolicy on this key";
        return vec![policy.with("Problem", "NotChecked").with("Message", message)];
    };
    let findings = checker
        .check(&resolved.key.policy, Kind::Key, Some(&arn))
        .into_iter();
    findings.map(|finding| render(policy.clone(), finding)).collect()
}

/// Adds a finding to the members that identify its policy. Statements are counted from 1.
fn render(policy: ResponseValue, finding: Finding) -> ResponseValue {
    policy
        .with_some("Statement", finding.statement.map(|index| index + 1))
        .with_some("Sid", finding.sid.map(|sid| format!("{sid:.128}")))
        .with("Problem", finding.problem.as_str())
        .with("Message", finding.message)
}
