//! ListAccessSamples and EvaluateAccessSamples, from which `kmsctl disaster readiness` builds its report.
//!
//! A **sample** is a hypothetical call that is addressed to the lost region. Each of the two regions lists
//! samples that exercise its own keys, grants and policies. Both evaluate every sample with the code that
//! decides real calls, and `kmsctl` reports where they disagree.

mod causes;
mod conditions;
mod evaluation;
mod listing;
mod policies;

use crate::call::AdminCall;
use crate::identities::parse_field;
use kms_authz::ConfiguredServices;
use kms_domain::vocabulary::{RegionName, Timestamp};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use std::sync::Arc;

/// The most samples in one request or response.
const PAGE_SAMPLES_MAX: usize = 500;

/// A hypothetical outage, as one of its two regions sees it.
struct Outage<'a> {
    state: &'a State,
    own: RegionName,
    lost: RegionName,
    stand_in: RegionName,
    /// Whether this node accepts guest sessions from the lost region.
    accepts_guests: bool,
    services: ConfiguredServices,
    now: Timestamp,
}

impl Outage<'_> {
    fn is_stand_in(&self) -> bool {
        self.own == self.stand_in
    }

    fn other_region(&self) -> &RegionName {
        if self.is_stand_in() {
            &self.lost
        } else {
            &self.stand_in
        }
    }
}

impl AdminCall {
    pub(crate) async fn list_access_samples(
        &self,
        request: v1::ListAccessSamplesRequest,
    ) -> Result<v1::ListAccessSamplesResponse, OperationError> {
        let marker = request.marker;
        let page = self
            .examine(&request.lost, &request.stand_in, move |outage| {
                outage.list(marker.as_deref())
            })
            .await?;
        let mut listed = self.config.stand_in.iter().flat_map(|section| &section.regions);
        Ok(v1::ListAccessSamplesResponse {
            region: self.config.region.to_string(),
            stands_in: listed.any(|region| region.as_str() == request.lost),
            samples: page.samples,
            next_marker: page.next_marker,
        })
    }

    pub(crate) async fn evaluate_access_samples(
        &self,
        request: v1::EvaluateAccessSamplesRequest,
    ) -> Result<v1::EvaluateAccessSamplesResponse, OperationError> {
        let samples = request.samples;
        if samples.len() > PAGE_SAMPLES_MAX {
            return Err(
                KmsError::Validation(format!("samples: at most {PAGE_SAMPLES_MAX} are allowed")).into(),
            );
        }
        self.examine(&request.lost, &request.stand_in, move |outage| {
            outage.evaluate_all(&samples)
        })
        .await
    }

    /// Runs `work` on a linearizable view, as a scan.
    async fn examine<T>(
        &self,
        lost: &str,
        stand_in: &str,
        work: impl FnOnce(&Outage<'_>) -> Result<T, OperationError>,
    ) -> Result<T, OperationError> {
        let lost: RegionName = parse_field("lost", lost)?;
        let stand_in: RegionName = parse_field("stand_in", stand_in)?;
        let own = self.config.region.clone();
        if (own == lost) == (own == stand_in) {
            let text = format!("exactly one of {lost} and {stand_in} must be this region, {own}");
            return Err(KmsError::Validation(text).into());
        }

        let section = self.config.stand_in.as_ref();
        let accepts_guests = section.is_some_and(|section| section.guest_regions().contains(&lost));
        let services = Arc::new(self.config.services.clone());
        let now = self.clock.now();

        self.scan(|state| {
            state.check_fence()?;
            let outage = Outage {
                state,
                own,
                lost,
                stand_in,
                accepts_guests,
                services,
                now,
            };

            let other = outage.other_region();
            if outage.state.peer(other).is_none() {
                return Err(
                    KmsError::Validation(format!("{} is not paired with {other}", outage.own)).into(),
                );
            }
            work(&outage)
        })
        .await
    }
}
