//! The calls that admit KMIP clients: those with a certificate from the KMIP CA, and devices with their own.

use super::active_account;
use crate::call::AdminCall;
use crate::identities::{Page, parse_field};
use kms_authz::Authorized;
use kms_domain::model::iam::IamResource;
use kms_domain::model::kmip::KmipDevice;
use kms_domain::model::setting::Setting;
use kms_domain::vocabulary::{AccountId, IamId, IamKind, KmipScope};
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_platform::tls::Fingerprint;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;
use serde_json::json;

impl AdminCall {
    pub(crate) async fn add_kmip_client(
        &self,
        request: v1::AddKmipClientRequest,
    ) -> Result<v1::AddKmipClientResponse, OperationError> {
        let account: AccountId = parse_field("account_id", &request.account_id)?;
        let scope: KmipScope = parse_field("scope", &request.scope)?;
        let name = &request.user_name;
        let changed = self
            .change(&request, |allowed| {
                Ok(put(
                    allowed,
                    self.kmip_user(allowed.state(), account, &scope, name),
                ))
            })
            .await?;
        let user = changed
            .state()
            .iam_named(account, IamKind::User, name)
            .ok_or_else(|| KmsError::NotFound(format!("account {account} has no user named {name}")))?;
        Ok(v1::AddKmipClientResponse {
            user_arn: user.arn(),
            uri: format!(
                "spiffe://{}/account/{account}/kmip/{scope}/user/{}",
                self.config.cluster, user.id
            ),
        })
    }

    /// Returns a new or existing user with a policy for the scope. It keeps an existing policy, so that replacing a
    /// certificate does not undo an administrator's restrictions.
    fn kmip_user(&self, state: &State, account: AccountId, scope: &KmipScope, name: &str) -> IamResource {
        let resource = format!("arn:aws:kms:*:{account}:kmip/{scope}/*");
        let statement = json!({ "Effect": "Allow", "Action": "kms:Kmip*", "Resource": resource });
        let policy = json!({ "Version": "2012-10-17", "Statement": [statement] });
        let id = IamId::from_random(IamKind::User, self.keyring.random_bytes());
        let mut user = match state.iam_named(account, IamKind::User, name) {
            Some(user) if user.name == name => IamResource::clone(user),
            _ => IamResource::new(id, account, name, self.clock.now(), self.config.region.clone()),
        };
        user.inline_policies
            .entry(format!("kmip-{scope}"))
            .or_insert_with(|| policy.to_string().into());
        user
    }

    pub(crate) async fn add_kmip_device(
        &self,
        request: v1::AddKmipDeviceRequest,
    ) -> Result<v1::AddKmipDeviceResponse, OperationError> {
        let device = KmipDevice {
            fingerprint: fingerprint(&request.fingerprint)?,
            scope: parse_field("scope", &request.scope)?,
        };
        let decide = |allowed: &Authorized| {
            let state = allowed.state();
            let mut user = self.kmip_user(
                state,
                active_account(state, request.account_id.as_deref())?,
                &device.scope,
                &request.user_name,
            );
            match state.kmip_devices(device.fingerprint).next() {
                None => user.kmip_devices.push(device.clone()),
                Some((holder, held)) if holder.id == user.id && *held == device => {}
                Some((holder, held)) => {
                    return Err(KmsError::AlreadyExists(format!(
                        "the certificate is enrolled for {} in scope {}; remove it first",
                        holder.arn(),
                        held.scope
                    ))
                    .into());
                }
            }

            user.close_disputes(&Setting::Device(device.fingerprint, device.scope.clone()));
            Ok(put(allowed, user))
        };
        let changed = self.change(&request, decide).await?;
        Ok(v1::AddKmipDeviceResponse {
            device: changed
                .state()
                .kmip_devices(device.fingerprint)
                .next()
                .map(describe),
        })
    }

    pub(crate) async fn remove_kmip_device(
        &self,
        request: v1::RemoveKmipDeviceRequest,
    ) -> Result<v1::RemoveKmipDeviceResponse, OperationError> {
        let removed = fingerprint(&request.fingerprint)?;
        let decide = |allowed: &Authorized| {
            let (user, _) = allowed
                .state()
                .kmip_devices(removed)
                .max_by_key(|(user, _)| user.home == self.config.region)
                .ok_or_else(|| KmsError::NotFound("no enrolled device has this fingerprint".into()))?;
            let mut user = user.clone();
            user.kmip_devices.retain(|device| device.fingerprint != removed);
            Ok(put(allowed, user))
        };
        self.change(&request, decide)
            .await
            .and(Ok(v1::RemoveKmipDeviceResponse {}))
    }

    pub(crate) async fn list_kmip_devices(
        &self,
        request: v1::ListKmipDevicesRequest,
    ) -> Result<v1::ListKmipDevicesResponse, OperationError> {
        let position = |(user, device): &(&IamResource, &KmipDevice)| {
            format!("{}{}", Fingerprint(device.fingerprint), user.id)
        };
        let list = |state: &State| {
            let rows_after = |after: Option<String>| {
                let after = after.unwrap_or_default();
                let first = after
                    .get(..Fingerprint([0; 32]).to_string().len())
                    .and_then(|text| fingerprint(text).ok());
                state
                    .kmip_devices_from(first.unwrap_or_default())
                    .skip_while(move |row| position(row) <= after)
            };
            Page::of(
                rows_after,
                position,
                describe,
                request.limit,
                request.marker.as_deref(),
            )
        };
        let page = self.scan(list).await?;
        Ok(v1::ListKmipDevicesResponse {
            devices: page.entries,
            truncated: page.next_marker.is_some(),
            next_marker: page.next_marker,
        })
    }
}

fn put(allowed: &Authorized, user: IamResource) -> AuthorizedChange {
    AuthorizedChange::new(allowed, Command::PutIamResource(Box::new(user)))
}

fn fingerprint(text: &str) -> Result<[u8; 32], KmsError> {
    text.parse()
        .map(|Fingerprint(bytes)| bytes)
        .map_err(|problem| KmsError::Validation(format!("fingerprint: {problem}")))
}

fn describe((user, device): (&IamResource, &KmipDevice)) -> v1::KmipDevice {
    v1::KmipDevice {
        fingerprint: Fingerprint(device.fingerprint).to_string(),
        scope: device.scope.to_string(),
        user_arn: user.arn(),
    }
}
