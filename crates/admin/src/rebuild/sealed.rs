//! The calls of a recovery on a sealed node, which has no state against which their rules could be checked.

use super::job::Job;
use super::{Outcome, Rebuilder};
use crate::access::{Refusal, Rule, rules};
use crate::dispatch::progress_token;
use http::HeaderMap;
use kms_domain::State;
use kms_platform::clock::Clock;
use kms_platform::errors::OperationError;
use kms_platform::identity::Operator;
use kms_proto::admin::v1;
use std::sync::Arc;

impl Rebuilder {
    /// Serves RebuildNode on a sealed node.
    ///
    /// # Errors
    /// As the call.
    pub async fn rebuild_sealed(
        self: Arc<Self>,
        caller: &Operator,
        headers: &HeaderMap,
        request: v1::RebuildNodeRequest,
    ) -> Result<v1::RebuildNodeResponse, Box<Refusal>> {
        let approved_by = self.check_sealed(&rules::RebuildNode, caller, headers, &request)?;
        let outcome: Outcome = async {
            let job = Job::new(&self, request, None, (&caller.name, approved_by))?;
            Arc::clone(&self).run(job, progress_token(headers)).await
        }
        .await;
        Ok(outcome?)
    }

    /// Serves CheckApproval on a sealed node.
    ///
    /// # Errors
    /// As the call.
    pub fn check_approval_sealed(
        &self,
        caller: &Operator,
        headers: &HeaderMap,
        request: &v1::CheckApprovalRequest,
    ) -> Result<v1::CheckApprovalResponse, Box<Refusal>> {
        self.check_sealed(&rules::CheckApproval, caller, headers, request)?;
        Ok(v1::CheckApprovalResponse {})
    }

    /// Serves Approve on a sealed node.
    ///
    /// # Errors
    /// As the call.
    pub fn approve_sealed(
        &self,
        caller: &Operator,
        request: &v1::ApproveRequest,
    ) -> Result<v1::ApproveResponse, OperationError> {
        let now = Clock::new(&self.config.data_dir).own();
        self.signer()?.approve(&caller.name, request, now)
    }

    fn check_sealed<Q>(
        &self,
        rule: &Rule<Q>,
        caller: &Operator,
        headers: &HeaderMap,
        request: &Q,
    ) -> Result<Option<String>, Box<Refusal>> {
        let now = Clock::new(&self.config.data_dir).own();
        let node = (&self.config, &State::default(), now);
        rule.check_in(node, || self.signer(), caller, request, headers)
    }
}
