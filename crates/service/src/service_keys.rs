//! The AWS managed keys of the services that act for callers.

use crate::authorization::Authorizer;
use crate::change::AuthorizedChange;
use crate::{Call, CallAction, Service};
use kms_authz::Authorized;
use kms_crypto::KeyMaterial;
use kms_domain::model::command::{CreateKey, CreateServiceKey, NewMaterial};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{AccountId, AliasName, KeyId, KeyOrigin, KeySpec, KeyUsage, MaterialId};
use kms_domain::{Command, KmsError};
use kms_platform::errors::OperationError;

/// Creates a service's key and its alias `alias/aws/SERVICE`, unless the account already has that alias.
pub async fn ensure_service_key<A: CallAction>(
    service: &Service,
    call: &Call<A>,
    name: &str,
    account: AccountId,
) -> Result<(), OperationError> {
    let alias: AliasName = format!("alias/aws/{name}")
        .parse()
        .map_err(|_| KmsError::Internal("cannot build an alias from the service's name".into()))?;
    let exists =
        |authorizer: &Authorizer<'_, A>| Ok(authorizer.caller()?.state().alias(account, &alias).is_some());
    let has_alias = service.read(call, exists).await?;
    if has_alias {
        return Ok(());
    }

    let spec = KeySpec::SymmetricDefault;
    let material = service.keyring.with_rng(|rng| KeyMaterial::generate(spec, rng))?;
    let material_id = MaterialId(service.keyring.random_bytes());
    let key_id = KeyId::uuid(uuid::Uuid::new_v4().into_bytes());
    let key = KeyName { account, key_id };

    let decide = |allowed: &Authorized| {
        let origin = KeyOrigin::AwsKms;
        let wrapped = service
            .keyring
            .wrap_material(allowed.state(), key, material_id, origin, &material)?;
        let wrapping_key = wrapped.wrapping_key;
        let command = CreateServiceKey {
            key: CreateKey {
                name: key,
                spec,
                usage: KeyUsage::EncryptDecrypt,
                origin,
                description: format!(
                    "Default key that protects what {name} stores when no other key is defined"
                ),
                policy: service_key_policy(name, service.region.as_str(), account),
                tags: Default::default(),
                multi_region: None,
                material: Some(NewMaterial { material_id, wrapped }),
            },
            alias: alias.clone(),
        };
        Ok(
            AuthorizedChange::new(allowed, Command::CreateServiceKey(Box::new(command)))
                .wrapped_under(wrapping_key),
        )
    };

    let parameters = [
        ("Alias".to_owned(), alias.to_string()),
        ("Account".to_owned(), account.to_string()),
    ];
    service
        .change_iam(call, &parameters.into(), |authorizer| authorizer.caller(), decide)
        .await?;

    service.replication.await_partners(Some(key), call.deadline).await;
    service.await_backup(key, call.deadline).await;
    Ok(())
}

/// Returns the policy of a service's key. Every principal of the account may use the key through the service,
/// IAM policies may allow reading its metadata, and no principal may manage it.
fn service_key_policy(name: &str, region: &str, account: AccountId) -> String {
    let uses = r#""kms:Encrypt","kms:Decrypt","kms:ReEncrypt*","kms:GenerateDataKey*","kms:DescribeKey""#;
    format!(
        r#"{{"Version":"2012-10-17","Id":"auto-{name}","Statement":[{{"Sid":"Allow access through {name} for all principals in the account that are authorized to use it","Effect":"Allow","Principal":{{"AWS":"*"}},"Action":[{uses}],"Resource":"*","Condition":{{"StringEquals":{{"kms:CallerAccount":"{account}","kms:ViaService":"{name}.{region}.amazonaws.com"}}}}}},{{"Sid":"Allow direct access to key metadata to the account","Effect":"Allow","Principal":{{"AWS":"arn:aws:iam::{account}:root"}},"Action":["kms:Describe*","kms:Get*","kms:List*"],"Resource":"*"}}]}}"#
    )
}

#[cfg(test)]
mod tests {
    use super::service_key_policy;
    use kms_authz::key_policy::read_policy;
    use kms_policy::Kind;

    #[test]
    fn service_key_policy_is_a_valid_key_policy() {
        let policy = service_key_policy("s3", "us-east-1", "111122223333".parse().unwrap());
        assert!(read_policy(&policy, Kind::Key).is_ok(), "{policy}");
    }
}
