//! `kmsctl access-keys revoke`: stops a leaked access key everywhere, and offers to revoke what descends from it.

mod descendant;
mod known_keys;
mod trace;

use std::collections::BTreeSet;

use clap::Args;
use futures_util::future::join_all;
use kms_proto::admin::v1::{RevokeAnyGrantRequest, SetAccessKeyStatusRequest};
use prost_types::Timestamp;
use serde_json::{Map, Value, json};

use super::blocks;
use crate::commands::audit::sites::{Sites, reason};
use crate::confirm::confirm;
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::gap::Gap;
use crate::output::report::{Report, ReportArgs};
use crate::output::{self, Column};
use crate::parse;
use crate::session::{Session, TIMEOUT};
use descendant::{Descendant, Kind};
use trace::Trace;

/// How often the search is repeated after a revocation. Until then, a descendant could create further ones.
const ROUNDS_MAX: usize = 5;

const COLUMNS: &[Column] = &[
    ("KIND", "/Kind"),
    ("ID", "/Id"),
    ("PRINCIPAL", "/Principal"),
    ("FROM", "/From"),
    ("CREATED", "/CreationDate"),
    ("STATUS", "/Status"),
    ("CALLS", "/Calls"),
    ("LAST CALL", "/LastCall"),
    ("SOURCES", "/Sources"),
    ("OPERATIONS", "/Operations"),
    ("RESOURCES", "/Resources"),
];

/// Arguments of `kmsctl access-keys revoke`.
#[derive(Args, Debug)]
#[command(after_help = "\
Blocks the access key in every region, which also ends its sessions, and disables it. Then lists the
sessions, access keys and grants that descend from it, what they did, and their other changes. If you
confirm, it blocks and disables those access keys too, and revokes the grants.

It is safe to repeat. It exits with status 5 if a descendant may still work.

Examples:
  kmsctl access-keys revoke AKIAIOSFODNN7EXAMPLE --reason INC-4211
  kmsctl access-keys revoke AKIAIOSFODNN7EXAMPLE --dry-run --since 30d --csv")]
pub(crate) struct Revoke {
    /// Access key ID, such as AKIAIOSFODNN7EXAMPLE
    access_key_id: String,
    /// Reason to write to the audit trail, such as an incident number
    #[arg(long, value_name = "TEXT", required_unless_present = "dry_run")]
    reason: Option<String>,
    /// Follow only what the key did since this time (2027-01-31T00:00:00Z) or age (30m, 12h, 7d)
    #[arg(long, value_parser = parse::time_or_age, value_name = "TIME")]
    since: Option<Timestamp>,
    /// Only list; auditors may do this
    #[arg(long)]
    dry_run: bool,
    /// Revoke the descendants without asking
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    report: ReportArgs,
}

impl Revoke {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let mut report = Report::new(session.format(), self.report, "Descendants", COLUMNS)?;
        let leak = Leak::new(&self.access_key_id, self.since)?;

        let trace = match self.reason.as_deref().filter(|_| !self.dry_run) {
            Some(reason) => Box::pin(leak.revoke(session, reason, |rows| self.ask(rows))).await?,
            None => Box::pin(leak.trace(session)).await?,
        };
        report.rows(&trace.rows())?;
        let gaps = Vec::from_iter(trace.gaps.iter().cloned());
        if self.dry_run {
            return report.finish(&gaps, Map::new());
        }
        report.end(&gaps, Map::new())?;

        let id = &self.access_key_id;
        let working = trace
            .descendants()
            .filter(|each| each.id != *id && each.may_work());
        match working.count() {
            0 if trace.is_complete() => Ok(()),
            0 => Err(Failure::PartlyDone(format!(
                "{id} is blocked, but the result is incomplete. If a site is down, repeat the command when it responds"
            ))),
            working => Err(Failure::PartlyDone(format!(
                "{id} is blocked, but {working} of its descendants may still work. Repeat the command, and confirm or \
                 add --yes"
            ))),
        }
    }

    /// Returns whether to revoke these descendants. Without a terminal, the block must still be reported.
    fn ask(&self, rows: &[Value]) -> Result<bool, Failure> {
        let question = format!(
            "{} is blocked. These descend from it:\n{}\nBlock and disable these access keys, and permanently revoke \
             these grants? Applications that use them will be rejected.",
            self.access_key_id,
            output::list(rows, COLUMNS)
        );
        match confirm(&question, self.yes) {
            Ok(()) => Ok(true),
            Err(Failure::NotConfirmed | Failure::Usage(_)) => Ok(false),
            Err(failure) => Err(failure),
        }
    }
}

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
    async fn trace(&self, session: &Session) -> Result<Trace, Failure> {
        let sites = Box::pin(Sites::find(session)).await?;
        Box::pin(Trace::follow(&sites, self)).await
    }

    /// Returns the report for the operator console.
    pub(crate) async fn report(&self, session: &Session) -> Result<Value, Failure> {
        Ok(to_json(&self.trace(session).await?))
    }

    /// Revokes for the operator console, whose operator has already decided about the descendants.
    pub(crate) async fn revoke_as_confirmed(
        &self,
        session: &Session,
        reason: &str,
        with_descendants: bool,
    ) -> Result<Value, Failure> {
        Ok(to_json(
            &Box::pin(self.revoke(session, reason, |_| Ok(with_descendants))).await?,
        ))
    }

    /// Revokes the key, and those descendants to which `decide` agrees. Fails if no site has blocked the key.
    async fn revoke(
        &self,
        session: &Session,
        reason: &str,
        decide: impl Fn(&[Value]) -> Result<bool, Failure>,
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
            if new.is_empty() || !decide(&Vec::from_iter(new.iter().map(|each| each.row())))? {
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

fn to_json(trace: &Trace) -> Value {
    json!({ "Descendants": trace.rows(), "Gaps": trace.gaps })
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
