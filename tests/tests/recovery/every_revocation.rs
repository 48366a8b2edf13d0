//! Every kind of revocation survives a failover, a failback and a restore.
//!
//! The cases and the scenarios are text files in `tests/revocations`, whose README describes their format.

mod calls;
mod cases;
mod scenario;
mod script;

use anyhow::{Context, ensure};
use kms_proto::revocations::revoking_operations;
use script::{Library, folder};
use std::collections::BTreeSet;

#[test]
fn every_declared_operation_has_a_case() -> anyhow::Result<()> {
    let library = Library::read()?;
    let mut covered = BTreeSet::new();

    for case in &library.cases {
        covered.insert(case.operation.clone());
    }

    for (operation, test) in &library.exemptions {
        let (file, name) = test.split_once(' ').context("expected a file and a test")?;
        let source = std::fs::read_to_string(folder().join("../tests").join(file)).context(test.clone())?;
        ensure!(
            source.contains(&format!("fn {name}(")),
            "{file} has no test {name}"
        );

        let is_new = covered.insert(operation.clone());
        ensure!(is_new, "{operation} is exempt, although it is already covered");
    }

    let mut declared = BTreeSet::new();
    for operation in revoking_operations() {
        declared.insert(operation.to_string());
    }

    let missing = Vec::from_iter(declared.difference(&covered));
    let undeclared = Vec::from_iter(covered.difference(&declared));
    ensure!(
        missing.is_empty() && undeclared.is_empty(),
        "tests/revocations/cases lacks {missing:?}, and has the undeclared operations {undeclared:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holds_after_a_failover_and_a_failback() -> anyhow::Result<()> {
    Box::pin(scenario::run("return")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn holds_after_a_failover_and_a_restore() -> anyhow::Result<()> {
    Box::pin(scenario::run("failover-and-restore")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn holds_after_a_restore_without_a_failover() -> anyhow::Result<()> {
    Box::pin(scenario::run("restore")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn holds_or_is_listed_after_a_restore_to_an_earlier_time() -> anyhow::Result<()> {
    Box::pin(scenario::run("earlier-restore")).await
}
