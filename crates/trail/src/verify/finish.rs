//! The checks that need all lines: missing signatures, missing beginnings, and the heads that other trails
//! have recorded.

use super::{Finding, Report, TrailProgress, Verifier, trail_name};
use crate::former_nodes::Absence;

impl Verifier {
    /// Runs the checks that need all lines, and returns the report.
    pub fn finish(mut self) -> Report {
        self.end_file();
        self.check_both_ends();

        let mut report = Report::default();
        let mismatches = self.compare_with_seen();
        for (finding, absence) in mismatches.into_iter().chain(self.absent_since_restore()) {
            match absence {
                Absence::Unexplained => self.findings.push(finding),
                Absence::Lost => report.losses.push(finding),
                Absence::Acknowledged => report.acknowledged_losses.push(finding),
                Absence::Expired => {}
            }
        }

        self.findings.sort();
        let trails = self.trails.into_iter();
        Report {
            trails: trails.map(|(trail, reading)| (trail, reading.report)).collect(),
            findings: self.findings,
            ..report
        }
    }

    /// Reports each trail whose last calls lack a signature, or whose first lines are missing.
    fn check_both_ends(&mut self) {
        for (trail, reading) in &mut self.trails {
            reading.report.unsigned = reading.unsigned.len();
            if self.trusted.is_some()
                && let Some((sequence, problem)) = reading.first_unsigned()
            {
                self.findings.push(Finding {
                    trail: trail.clone(),
                    sequence,
                    problem: problem.to_owned(),
                });
            }

            let first = reading.report.first;
            if first > 1 && !reading.records_deletion_before_first() && self.parts.is_none() {
                self.findings.push(Finding {
                    trail: trail.clone(),
                    sequence: first,
                    problem: format!(
                        "lines 1 to {} are missing, and the trail has no record of their deletion",
                        first - 1
                    ),
                });
            }
        }
    }

    /// Compares each trail with the heads that others have recorded, and reports the first mismatch.
    fn compare_with_seen(&self) -> Vec<(Finding, Absence)> {
        let mut found = Vec::new();
        for (trail, heads) in &self.seen {
            let reading = self.trails.get(trail);
            // The trails of other regions are verified in those regions.
            if !self.trails.keys().any(|(known, _)| *known == trail.0) {
                continue;
            }

            let last = reading.map_or(0, |reading| reading.report.last);
            found.extend(heads.iter().find_map(|((sequence, digest), witness)| {
                if self.parts.is_some() {
                    reading?.digest(*sequence)?;
                }

                let witness = || trail_name(witness);
                let problem = match reading {
                    None => format!(
                        "the whole trail is missing, but {} has recorded this line",
                        witness()
                    ),
                    Some(_) if *sequence > last => {
                        format!(
                            "the trail ends at line {last}, but {} has recorded this line",
                            witness()
                        )
                    }
                    Some(reading) if *sequence < reading.report.first => return None,
                    Some(reading) if reading.digest(*sequence) == Some(digest) => return None,
                    Some(_) => format!("{} has recorded a different digest for this line", witness()),
                };

                let finding = Finding {
                    trail: trail.clone(),
                    sequence: *sequence,
                    problem,
                };
                let absence = if *sequence > last {
                    self.former.absence(trail, last)
                } else {
                    Absence::Unexplained
                };
                Some((finding, absence))
            }));
        }
        found
    }

    /// Finds the members from before a restore whose trails are gone and that no other trail refers to.
    fn absent_since_restore(&self) -> Vec<(Finding, Absence)> {
        if self.parts.is_some() {
            return Vec::new();
        }

        let nodes = self.former.restored.iter();
        let absent = nodes.filter(|node| !self.trails.contains_key(*node) && !self.seen.contains_key(*node));
        let findings = absent.map(|node| {
            let finding = Finding {
                trail: node.clone(),
                sequence: 1,
                problem: "the whole trail is missing since the region was restored".to_owned(),
            };
            (finding, self.former.absence(node, 0))
        });
        findings.collect()
    }
}

impl TrailProgress {
    /// Whether the trail has recorded the deletion of the lines before the first one that was read.
    fn records_deletion_before_first(&self) -> bool {
        let first = self.report.first;
        let deletion = self.removed.range(first.saturating_sub(1)..).next();
        deletion.is_some_and(|(through, digest)| *through >= first || *digest == self.before_first)
    }
}
