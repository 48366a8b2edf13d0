//! Has two regions decide the same sample calls, and reports where they differ.

mod report;

use std::time::Duration;

use kms_proto::admin::v1::{
    AccessSample, EvaluateAccessSamplesRequest, EvaluateAccessSamplesResponse, ListAccessSamplesRequest,
    ListAccessSamplesResponse,
};
use serde::Deserialize;
use serde_json::Value;

use self::report::Report;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::Session;

/// The time limit of each call.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// A response can contain a policy for each action of each sample.
const RESPONSE_BYTES_MAX: usize = 128 * 1024 * 1024;

/// A region, and the region that would stand in for it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(crate) struct Outage {
    pub(crate) lost: String,
    pub(crate) to: String,
}

impl Outage {
    /// Returns the report as JSON.
    pub(crate) async fn report(
        &self,
        session: &Session,
        lost_context: &str,
        to_context: &str,
    ) -> Result<Value, Failure> {
        if self.lost == self.to {
            return Err(Failure::Usage(format!(
                "{} cannot stand in for itself",
                self.lost
            )));
        }

        let lost = session.admin_of(lost_context, TIMEOUT)?;
        let stand_in = session.admin_of(to_context, TIMEOUT)?;

        let mut report = Report::default();
        for (region, connection) in [(&self.to, &stand_in), (&self.lost, &lost)] {
            let mut marker = None;
            loop {
                let page = Box::pin(self.list(connection, marker)).await?;
                if page.region != *region {
                    return Err(Failure::Usage(format!(
                        "the context for {region} leads to {}: correct kmsctl.toml",
                        page.region
                    )));
                }

                if *region == self.to && !page.stands_in {
                    report.add_not_configured(&self.lost, &self.to);
                }
                if !page.samples.is_empty() {
                    let (before, during) = tokio::try_join!(
                        Box::pin(self.evaluate(&lost, &page.samples)),
                        Box::pin(self.evaluate(&stand_in, &page.samples)),
                    )?;
                    report.compare(&page.samples, &before, &during)?;
                }

                marker = page.next_marker;
                if marker.is_none() || report.is_full() {
                    break;
                }
            }
        }
        Ok(report.to_json(&self.lost, &self.to))
    }

    async fn list(
        &self,
        region: &Connection,
        marker: Option<String>,
    ) -> Result<ListAccessSamplesResponse, Failure> {
        let request = ListAccessSamplesRequest {
            lost: self.lost.clone(),
            stand_in: self.to.clone(),
            marker,
        };
        region.call(request).await
    }

    async fn evaluate(
        &self,
        region: &Connection,
        samples: &[AccessSample],
    ) -> Result<EvaluateAccessSamplesResponse, Failure> {
        let request = EvaluateAccessSamplesRequest {
            lost: self.lost.clone(),
            stand_in: self.to.clone(),
            samples: samples.to_vec(),
        };
        region.call_large(request, RESPONSE_BYTES_MAX).await
    }
}
