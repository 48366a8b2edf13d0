//! Serves calls whose metadata addresses a region for which this one stands in.
//!
//! The service's [`Route`] decides what runs here, as it does for the AWS API. A gRPC call is never forwarded, because
//! the other region could not verify its caller's certificate.

use http::{HeaderMap, HeaderName};
use kms_domain::vocabulary::RegionName;
use kms_domain::{KmsError, Operation};
use kms_platform::errors::{OperationError, invalid};
use kms_platform::readiness::Readiness;
use kms_service::stand_in::{Route, Routing, not_served, with_alternatives};
use kms_service::{Call, CallAction, Service};
use std::sync::Arc;

/// The metadata key of the addressed region.
static REGION: HeaderName = HeaderName::from_static("concord-region");

/// Returns the region that a call addresses, unless that is this one.
///
/// # Errors
/// If the name is invalid, or this region does not stand in for it.
pub(crate) fn addressed_region(
    service: &Service,
    headers: &HeaderMap,
) -> Result<Option<RegionName>, OperationError> {
    let mut values = headers.get_all(&REGION).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };

    let region = value
        .to_str()
        .ok()
        .and_then(|name| name.parse::<RegionName>().ok());
    let (Some(region), None) = (region, values.next()) else {
        return Err(invalid(format!(
            "{REGION} must be the name of one region, such as us-east-1"
        )));
    };

    if region == service.region {
        return Ok(None);
    }
    if !service.replication.is_partner(&region) {
        let text = format!(
            "{} does not stand in for {region}; send the call to that region",
            service.region
        );
        return Err(KmsError::UnsupportedOperation(text).into());
    }
    Ok(Some(region))
}

/// The effect of the addressed region on one KMS call.
#[derive(Default)]
pub(crate) struct Addressing {
    /// The reason why the call must not run. The audit trail records it.
    rejection: Option<OperationError>,
    stand_in: Option<Box<StandIn>>,
}

/// A call that is addressed to a stand-in partner.
struct StandIn {
    addressed: RegionName,
    operation: Operation,
    route: Route,
    routing: Arc<Routing>,
    /// The caller's error, if this region does not run the operation.
    refusal: Option<OperationError>,
}

impl Addressing {
    /// Reads the addressed region from `headers`, and prepares `call` for it.
    pub(crate) fn of(service: &Service, readiness: &Readiness, headers: &HeaderMap, call: &mut Call) -> Self {
        let addressed = match addressed_region(service, headers) {
            Ok(Some(addressed)) => addressed,
            Ok(None) => return Self::default(),
            Err(error) => return Self::rejecting(error),
        };

        let operation = call.action;
        call.context.addressed_region = Some(addressed.clone());
        let route = service.route(&call.context, operation);

        // No load balancer keeps these callers from a region that may have missed revocations.
        if route != Route::Revoke && !readiness.serves_keys() {
            return Self::rejecting(OperationError::Unavailable(format!(
                "this node cannot stand in for {addressed}: it is not ready, or {} is fenced or superseded",
                service.region
            )));
        }

        let refusal = match route {
            Route::Use => None,
            Route::Revoke | Route::Manage => service.check_manages(&call.context, operation).err(),
            Route::Forward => Some(needs_addressed_region(service, &addressed, operation)),
        };

        if refusal.is_none() {
            service.record_standing_in(readiness, &addressed);
        }

        Self {
            // A recorded timeout would mean that the change may have been made.
            rejection: refusal
                .as_ref()
                .map(|refusal| KmsError::UnsupportedOperation(refusal.to_string()).into()),
            stand_in: Some(Box::new(StandIn {
                addressed,
                operation,
                route,
                routing: Arc::clone(call.routing.insert(Arc::default())),
                refusal,
            })),
        }
    }

    fn rejecting(error: OperationError) -> Self {
        Self {
            rejection: Some(error),
            stand_in: None,
        }
    }

    /// Checks that the call may run.
    pub(crate) fn check(&mut self) -> Result<(), OperationError> {
        self.rejection.take().map_or(Ok(()), Err)
    }

    /// Returns the error to send once the real one has been audited.
    pub(crate) fn error_for_caller(self, service: &Service, error: OperationError) -> OperationError {
        let Some(call) = self.stand_in else {
            return error;
        };

        if let Some(refusal) = call.refusal {
            return refusal;
        }
        if call.route == Route::Use {
            return service.error_for_caller(Some(&call.addressed), Some(&call.routing), error);
        }
        if let OperationError::Kms(KmsError::UnsupportedOperation(_)) = error
            && let Some(primary) = call.routing.primary()
        {
            return not_served(format!(
                "{} is standing in for {}, but {primary} manages this key; send the call there",
                service.region, call.addressed
            ));
        }
        service.management_error(&call.addressed, call.operation, error)
    }
}

fn needs_addressed_region(service: &Service, addressed: &RegionName, operation: Operation) -> OperationError {
    let text = format!(
        "{} is standing in for {addressed}, but does not serve {operation} before a failover",
        service.region
    );
    not_served(with_alternatives(
        OperationError::Timeout(text),
        operation.is_change(),
    ))
}
