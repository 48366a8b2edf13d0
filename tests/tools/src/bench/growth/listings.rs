//! The calls whose cost could grow with the state.

use super::site::{GRANTEE, GROUP, SERIAL, SHARED_POLICY, Site};
use anyhow::ensure;
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::metrics::metrics_at;
use kms_kmip::requests::{attribute, text_attribute};
use kms_kmip::ttlv::Value;
use kms_proto::admin::v1 as admin;
use kms_proto::kms::v1;
use serde::Deserialize;

const SEARCH_ROWS_MAX: i32 = 100;
const COMPROMISED: u32 = 4;

pub(super) struct Listing {
    pub(super) name: &'static str,
    /// Whether it has to examine every row.
    pub(super) is_linear: bool,
    request: Request,
}

enum Request {
    Keys,
    /// The console's list of keys, with this text in its search box.
    Console(Option<&'static str>),
    Aliases,
    Grants,
    RetirableGrants,
    /// The IAM operation that the listing is named after, with these parameters.
    Iam(&'static [(&'static str, &'static str)]),
    Accounts,
    AccessKeys,
    Replication,
    KmipObjects,
    KmipDevices,
    AuditRecords,
    LocateByAttribute,
    LocateByState,
    Status,
    Metrics,
}

const fn flat(name: &'static str, request: Request) -> Listing {
    Listing {
        name,
        is_linear: false,
        request,
    }
}

const fn linear(name: &'static str, request: Request) -> Listing {
    Listing {
        name,
        is_linear: true,
        request,
    }
}

pub(super) const TEXT_SEARCH: Listing = linear("a text search of keys", Request::Console(Some("team 17.")));
pub(super) const POLICY_CHECK: Listing = flat("CheckAccountPolicies", Request::Iam(&[]));

pub(super) const LISTINGS: &[Listing] = &[
    flat("ListKeys", Request::Keys),
    flat("the console's list of keys", Request::Console(None)),
    TEXT_SEARCH,
    flat("ListAliases", Request::Aliases),
    flat("ListGrants", Request::Grants),
    flat("ListRetirableGrants", Request::RetirableGrants),
    POLICY_CHECK,
    flat("ListUsers", Request::Iam(&[])),
    flat("ListRoles", Request::Iam(&[])),
    flat("ListPolicies", Request::Iam(&[("Scope", "Local")])),
    flat("GetGroup", Request::Iam(&[("GroupName", GROUP)])),
    flat(
        "ListEntitiesForPolicy",
        Request::Iam(&[("PolicyArn", SHARED_POLICY)]),
    ),
    flat("GetAccountAuthorizationDetails", Request::Iam(&[])),
    flat("ListAccounts", Request::Accounts),
    flat("ListAccessKeys", Request::AccessKeys),
    flat("DescribeReplication", Request::Replication),
    flat("ListKmipObjects", Request::KmipObjects),
    flat("ListKmipDevices", Request::KmipDevices),
    flat("SearchAuditTrail", Request::AuditRecords),
    flat("Locate by a custom attribute", Request::LocateByAttribute),
    linear("Locate by a rare state", Request::LocateByState),
    flat("status", Request::Status),
    flat("/metrics", Request::Metrics),
];

/// Decodes only the marker of an IAM response, so that the client takes little of the nodes' processors.
#[derive(Deserialize)]
struct IamPage {
    #[serde(rename = "Marker")]
    marker: Option<String>,
}

/// Sends a request with the usual members for paging, and returns the response's marker.
macro_rules! next_marker {
    ($client:expr, $method:ident, $request:path, $limit:expr, $marker:expr $(, $member:ident: $value:expr)*) => {{
        let mut request = <$request>::default();
        (request.limit, request.marker) = (Some($limit), $marker);
        $(request.$member = $value.into();)*
        Box::pin($client.clone().$method(request)).await?.into_inner().next_marker
    }};
}

impl Listing {
    /// Requests one page, and returns the marker of the next.
    pub(super) async fn page(
        &self,
        site: &Site,
        rows: i32,
        marker: Option<String>,
    ) -> anyhow::Result<Option<String>> {
        let Site { kms, admin, .. } = site;
        Ok(match self.request {
            Request::Keys => next_marker!(kms, list_keys, v1::ListKeysRequest, rows, marker),
            Request::Console(text) => {
                let search = v1::KeySearch {
                    text: text.map(str::to_owned),
                    key_manager: Some("CUSTOMER".to_owned()),
                    ..Default::default()
                };
                next_marker!(kms, list_keys, v1::ListKeysRequest, rows.min(SEARCH_ROWS_MAX), marker, search: search)
            }
            Request::Aliases => next_marker!(kms, list_aliases, v1::ListAliasesRequest, rows, marker),
            Request::Grants => {
                next_marker!(kms, list_grants, v1::ListGrantsRequest, rows, marker, key_id: &site.fixture.key_id)
            }
            Request::RetirableGrants => {
                next_marker!(kms, list_retirable_grants, v1::ListRetirableGrantsRequest, rows, marker, retiring_principal: GRANTEE)
            }
            Request::Iam(parameters) => {
                let rows = rows.to_string();
                let mut parameters = parameters.to_vec();
                parameters.push(("MaxItems", &rows));
                parameters.extend(marker.as_deref().map(|marker| ("Marker", marker)));
                serde_json::from_str::<IamPage>(&site.iam.call_for_text(self.name, &parameters).await?)?
                    .marker
            }
            Request::Accounts => next_marker!(admin, list_accounts, admin::ListAccountsRequest, rows, marker),
            Request::AccessKeys => {
                next_marker!(admin, list_access_keys, admin::ListAccessKeysRequest, rows, marker, account_id: ACCOUNT.to_owned())
            }
            Request::Replication => next_marker!(
                admin,
                describe_replication,
                admin::DescribeReplicationRequest,
                rows,
                marker
            ),
            Request::KmipObjects => next_marker!(
                admin,
                list_kmip_objects,
                admin::ListKmipObjectsRequest,
                rows,
                marker
            ),
            Request::KmipDevices => next_marker!(
                admin,
                list_kmip_devices,
                admin::ListKmipDevicesRequest,
                rows,
                marker
            ),
            Request::AuditRecords => {
                next_marker!(
                    admin,
                    search_audit_trail,
                    admin::SearchAuditTrailRequest,
                    rows.cast_unsigned(),
                    marker
                )
            }
            Request::LocateByAttribute | Request::LocateByState => {
                let serial = rand::random_range(0..site.objects()).to_string();
                let (wanted, expected) = match self.request {
                    Request::LocateByState => (attribute("State", Value::Enumeration(COMPROMISED)), 0),
                    _ => (text_attribute(SERIAL, &serial), 1),
                };
                let mut client = site.kmip[rand::random_range(0..site.kmip.len())].lock().await;
                let found = client.locate(&[wanted]).await?;
                ensure!(found.len() == expected, "Locate found {} objects", found.len());
                None
            }
            Request::Status => {
                Box::pin(admin.clone().region_status(admin::RegionStatusRequest::default())).await?;
                None
            }
            Request::Metrics => {
                let port = site.cluster.port(&site.leader, Endpoint::Metrics);
                tokio::task::spawn_blocking(move || metrics_at(port)).await??;
                None
            }
        })
    }
}
