//! Compares what `kmsctl status` says with what callers see.

use super::super::printed_status::Report;
use super::Scene;
use super::callers::Experience;
use super::episode::{Condition, Member, Phase};
use super::machines::FAILOVER_DELAY;
use crate::chaos::history::Finding;
use anyhow::{Context, ensure};
use kms_harness::wait::until;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const PROMISED_FAILOVER: &str = "a promised failover follows";
const APPLICATIONS_CONTINUE: &str = "applications continue if status says so";
const STATUS_FAILS: &str = "status fails while callers do";
const SOMETHING_TO_RECOVER: &str = "recover has something to do while callers fail";
const NO_OPERATOR: &str = "the outage of one site needs no operator";
const NO_NEEDLESS_FAILOVER: &str = "a site that serves is not failed over automatically";
const KEEPS_RUNNING: &str = "a node with a full disk keeps running";
const NEXT_FAILOVER: &str = "after OK, the next failover is on time";
pub(super) const AUDIT_HISTORY: &str = "earlier audit records are found and verify";

/// The faults last at least this long, so that any automatic step meets them.
const FAULTS_MIN: Duration = Duration::from_secs(13);

/// How long status may contradict the callers, and how late a failover may be. Several episodes share the processors.
const GRACE: Duration = Duration::from_secs(30);

/// How long status must be right without a break. With a restarting member, that is one whole cycle.
const RIGHT_FOR: Duration = Duration::from_secs(2);
const RIGHT_FOR_CYCLE: Duration = Duration::from_secs(11);

const AUDIT_LAG: Duration = Duration::from_secs(8);

impl Scene {
    /// Returns once status has agreed with the callers for a while.
    pub(super) async fn check_outage(&self) -> Result<(), Finding> {
        let right_for = if self.episode.has(Condition::Restarting) {
            RIGHT_FOR_CYCLE
        } else {
            RIGHT_FOR
        };
        sleep(FAULTS_MIN.saturating_sub(right_for)).await;

        let began = Instant::now();
        let mut right_since = began;
        loop {
            let sampled_at = Instant::now();
            match Box::pin(self.compare()).await {
                Ok(()) if sampled_at >= right_since + right_for => return Ok(()),
                Ok(()) => {}
                Err(finding) if began.elapsed() > GRACE + right_for => return Err(finding),
                Err(finding) => {
                    self.journal
                        .note(&format!("not yet: {}: {}", finding.guarantee, finding.what));
                    right_since = Instant::now();
                }
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn compare(&self) -> Result<(), Finding> {
        let (report, at_a, at_b) = tokio::join!(
            self.operator.status(),
            Box::pin(self.callers.try_site(Member::A)),
            Box::pin(self.callers.try_site(Member::B)),
        );
        let report = report.map_err(|error| Finding::broken(STATUS_FAILS, &error))?;
        self.journal.note(&format!("status: {report}"));

        self.compare_site(&report, Member::A, &at_a, &at_b)?;
        self.compare_site(&report, Member::B, &at_b, &at_a)
    }

    fn compare_site(
        &self,
        report: &Report,
        site: Member,
        own: &Experience,
        partners: &Experience,
    ) -> Result<(), Finding> {
        let region = site.region();
        let is_failing = report
            .problems
            .iter()
            .any(|problem| problem.severity == "failing");
        let says = |question, words| {
            let answer = report.answer(region, question);
            answer.is_some_and(|answer| answer.text.contains(words))
        };

        let keeps_serving = matches!(
            self.episode.condition(site),
            Some(Condition::Deaf | Condition::Mute | Condition::Full)
        );
        if keeps_serving
            && self.episode.phase == Phase::Normal
            && own.is_served_by_site
            && says("failover", "done automatically")
        {
            return Err(Finding::new(NO_NEEDLESS_FAILOVER, region));
        }

        if let Err(error) = &own.decrypt {
            let is_promised =
                says("now", "and serves its callers") || says("lose_region", "applications continue");
            if is_promised || !is_failing {
                return Err(Finding::broken(APPLICATIONS_CONTINUE, error));
            }
        }

        let Err(error) = &own.create_key else {
            return Ok(());
        };
        let claim = if says("failover", "automatic after") || says("failover", "takes over in") {
            PROMISED_FAILOVER
        } else if !own.is_served_by_site && self.should_fail_over(site) {
            NO_OPERATOR
        } else if !is_failing {
            STATUS_FAILS
        } else if report.plan.is_empty() && partners.create_key.is_ok() {
            SOMETHING_TO_RECOVER
        } else {
            return Ok(());
        };
        Err(Finding::broken(claim, error))
    }

    /// Whether the manual promises a failover. A site that has not had its failback takes over from nobody.
    fn should_fail_over(&self, site: Member) -> bool {
        let may_await_failback = matches!(self.episode.phase, Phase::FailedOver | Phase::FailingBack);
        let serves_other_protocols = self.episode.condition(site) == Some(Condition::Clock);
        let has_successor = site == Member::A || !may_await_failback;
        self.episode.only_faulty_member() == Some(site) && has_successor && !serves_other_protocols
    }

    pub(super) fn check_full_disks(&self) -> Result<(), Finding> {
        let has_exited = |member: &Member| {
            self.episode.condition(*member) == Some(Condition::Full)
                && !self.machines.node(*member).is_running()
        };
        let exited = Member::ALL.into_iter().find(has_exited);
        exited.map_or(Ok(()), |member| Err(Finding::new(KEEPS_RUNNING, member.region())))
    }

    /// Kills a site, and requires its failover at the time that status states.
    pub(super) async fn check_next_failover(&self) -> Result<(), Finding> {
        // A site that was healthy has not yet been taken over by the one that was not.
        let site = match self.episode.condition(Member::B) {
            Some(_) => Member::A,
            None => Member::B,
        };
        let outcome = Box::pin(self.fail_over_once_more(site)).await;
        outcome.map_err(|error| Finding::broken(NEXT_FAILOVER, &error))
    }

    async fn fail_over_once_more(&self, site: Member) -> anyhow::Result<()> {
        let report = self.operator.status().await?;
        let promise = format!("automatic after {} seconds", FAILOVER_DELAY.as_secs());
        for region in Member::SITES.map(Member::region) {
            let answer = report.answer(region, "failover").map(|answer| &answer.text);
            ensure!(answer == Some(&promise), "the failover of {region} is {answer:?}");
        }

        self.journal.begin_step(&format!("{} is killed", site.region()));
        let killed_at = Instant::now();
        self.machines.node(site).kill()?;
        until("a call at the partner", GRACE, || self.callers.decrypt(site)).await?;
        let created = until("CreateKey", FAILOVER_DELAY + GRACE, || {
            self.callers.create_key(site)
        })
        .await;
        if let Err(error) = created {
            return Err(error).context(format!("status: {}", self.operator.status().await?));
        }

        // The delay counts from the last heartbeat, which is up to a second older.
        let took = killed_at.elapsed();
        self.journal.note(&format!("the failover took {took:.1?}"));
        ensure!(
            took + Duration::from_secs(1) >= FAILOVER_DELAY && took <= FAILOVER_DELAY + GRACE,
            "it came after {took:.1?}"
        );
        Ok(())
    }

    /// Looks for the creation of each site's first key, and verifies the trails and the archive.
    pub(super) async fn check_audit_records(&self) -> Result<(), Finding> {
        let check = async |site: Member| {
            let (kmsctl, key) = (
                format!("kmsctl -c {}", site.region()),
                self.callers.first_key(site),
            );
            let search = format!("{kmsctl} audit search --event CreateKey --on {key} --lines");
            ensure!(
                self.operator.run(&search).await?.contains(key),
                "`{search}` finds nothing"
            );

            self.operator.run(&format!("{kmsctl} audit verify")).await?;
            self.operator
                .run(&format!("{kmsctl} audit verify --archive"))
                .await
        };

        for site in Member::SITES {
            // The newest records need a moment to be signed and archived.
            if check(site).await.is_err() {
                sleep(AUDIT_LAG).await;
                check(site)
                    .await
                    .map_err(|error| Finding::broken(AUDIT_HISTORY, &error))?;
            }
        }
        Ok(())
    }
}
