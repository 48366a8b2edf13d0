//! Stops a leaked access key at every site, and finds and revokes what descends from it.

mod descendant;
mod known_keys;
mod trace;

pub(crate) use descendant::Descendant;
pub(crate) use trace::Trace;

use std::collections::BTreeSet;

use futures_util::future::join_all;
use kms_proto::admin::v1::{RevokeAnyGrantRequest, SetAccessKeyStatusRequest};
use prost_types::Timestamp;

use self::descendant::Kind;
use super::blocks;
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::gap::Gap;
use crate::session::{Session, TIMEOUT};
use crate::sites::peers::Sites;
use crate::sites::reason;

/// How often the search is repeated after a revocation. Until then, a descendant could create further ones.
const ROUNDS_MAX: usize = 5;

/// A leaked access key, and the time from which it may have been misused.
pub(crate) struct Leak<'a> {
    id: &'a str,
    since: Option<Timestamp>,
}

impl<'a> Leak<'a> {
    pub(crate) fn new(id: &'a str, since: Option<Timestamp>) -> Result<Self, Failure> {
        if id.len() == 20 && id.starts_with("AKIA") && id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Ok(Self { id, since });
        }
        // The text may be a secret, so the error does not quote it.
        Err(Failure::Usage(
            "expected the ID of a user's access key, which starts with AKIA. For a session, find its role or user with \
             `kmsctl audit search --access-key`, and block that with `kmsctl blocks add`"
                .to_owned(),
        ))
    }

    /// Finds the descendants, and changes nothing.
    pub(crate) async fn trace(&self, session: &Session) -> Result<Trace, Failure> {
        let sites = Box::pin(Sites::find(session)).await?;
        Box::pin(Trace::follow(&sites, self)).await
    }

    /// Revokes the key, and those descendants to which `decide` agrees. Fails if no site has blocked the key.
    pub(crate) async fn revoke(
        &self,
        session: &Session,
        reason: &str,
        decide: impl Fn(&[&Descendant]) -> Result<bool, Failure>,
    ) -> Result<Trace, Failure> {
        // Finding the other sites takes seconds if one of them hangs, and the first block must not wait for that.
        match blocks::add(&session.admin(TIMEOUT)?, self.id, reason, true).await {
            Err(failure) if matches!(failure.exit_code(), ExitCode::Denied | ExitCode::Usage) => {
                return Err(failure);
            }
            _ => {}
        }
        let sites = Box::pin(Sites::find(session)).await?;
        let mut revoker = Revoker {
            sites: &sites,
            reason,
            problems: BTreeSet::new(),
        };
        Box::pin(revoker.block(self.id)).await?;

        let mut trace = Box::pin(Trace::follow(&sites, self)).await?;
        if let Some(leaked) = trace.descendants().find(|each| each.id == self.id) {
            Box::pin(revoker.disable(leaked)).await;
        }

        let mut tried = BTreeSet::from([self.id.to_owned()]);
        for _ in 0..ROUNDS_MAX {
            let new = trace
                .descendants()
                .filter(|each| each.needs_revoking() && !tried.contains(&each.id));
            let new = Vec::from_iter(new);
            if new.is_empty() || !decide(&new)? {
                break;
            }

            for descendant in new {
                tried.insert(descendant.id.clone());
                Box::pin(revoker.revoke(descendant)).await;
            }
            trace = Box::pin(Trace::follow(&sites, self)).await?;
        }

        trace.gaps.extend(revoker.problems);
        Ok(trace)
    }
}

/// Makes revocations at every site that responds, and continues after a failure.
struct Revoker<'a> {
    sites: &'a Sites,
    reason: &'a str,
    problems: BTreeSet<Gap>,
}

impl Revoker<'_> {
    async fn revoke(&mut self, descendant: &Descendant) {
        let id = &descendant.id;
        if descendant.kind == Kind::Grant {
            return self.revoke_grant(descendant).await;
        }
        if let Err(failure) = self.block(id).await {
            self.problems
                .insert(Gap::new(format!("{id} is not blocked: {}", reason(&failure))));
        }
        self.disable(descendant).await;
    }

    /// Fails if no site has confirmed the block.
    async fn block(&mut self, id: &str) -> Result<(), Failure> {
        let sites = Vec::from_iter(self.sites.responding().filter(|(site, _)| !site.is_witness));
        let calls = sites
            .iter()
            .map(|(_, nodes)| blocks::add(&nodes.connection, id, self.reason, true));
        let outcomes = join_all(calls).await;

        // A stand-in partner gets the block before it serves again.
        let mut covered = BTreeSet::new();
        let mut last_failure = Failure::Unconfirmed("only a witness responds".to_owned());
        for ((site, _), outcome) in sites.iter().zip(outcomes) {
            match outcome {
                Ok(response) => covered.extend(response.partners.into_iter().chain([site.name.clone()])),
                Err(failure) => last_failure = failure,
            }
        }
        if covered.is_empty() {
            return Err(last_failure);
        }

        for site in self
            .sites
            .all()
            .filter(|site| !site.is_witness && !covered.contains(&site.name))
        {
            self.problems.insert(Gap::new(format!(
                "{} has not confirmed the block of {id}",
                site.name
            )));
        }
        Ok(())
    }

    /// Disables an access key in its home region, so that it stays unusable if someone removes the block.
    async fn disable(&mut self, key: &Descendant) {
        let Some(home) = &key.active_home else { return };
        let request = SetAccessKeyStatusRequest {
            access_key_id: key.id.clone(),
            enabled: false,
        };
        let outcome = match self.sites.responding().find(|(site, _)| site.name == *home) {
            Some((_, nodes)) => nodes
                .connection
                .call(request)
                .await
                .map_err(|failure| reason(&failure)),
            None => Err(format!("its home region {home} does not respond")),
        };
        if let Err(problem) = outcome {
            self.problems
                .insert(Gap::new(format!("{} is not disabled: {problem}", key.id)));
        }
    }

    async fn revoke_grant(&mut self, grant: &Descendant) {
        let holders = self
            .sites
            .responding()
            .filter(|(site, _)| grant.holders.contains(&site.name));
        for (site, nodes) in holders {
            let request = RevokeAnyGrantRequest {
                key_arn: grant.key_arn.clone().unwrap_or_default(),
                grant_id: grant.id.clone(),
                reason: self.reason.to_owned(),
            };
            // The revocation at one site also reaches the other copies of a protected key.
            if let Err(failure) = nodes.connection.call(request).await
                && failure.exit_code() != ExitCode::NotFound
            {
                let (id, problem) = (&grant.id, reason(&failure));
                self.problems.insert(Gap::new(format!(
                    "the grant {id} is not revoked in {}: {problem}",
                    site.name
                )));
            }
        }
    }
}
