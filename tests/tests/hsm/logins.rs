//! A rejected PIN is never presented again, and every other reason for not connecting is named.

use super::{SETTLED, start, wait_for};
use kms_harness::softhsm::{Code, Fault, HsmPair, PIN, worker};
use kms_harness::wait::until_true;
use kms_hsm::{Cause, Cluster, check_connection};
use std::sync::Arc;

#[tokio::test(flavor = "multi_thread")]
async fn rejected_pin_costs_one_attempt() -> anyhow::Result<()> {
    let Some(pair) = HsmPair::new() else { return Ok(()) };
    let config = pair.config(&[]);
    let error = check_connection(&config, &worker(), "wrong-password")
        .await
        .unwrap_err();
    assert_eq!(
        (error.member.as_str(), error.cause),
        ("hsm-a", Cause::PinRejected)
    );
    assert!(!format!("{error:?}").contains("wrong-password"));
    assert_eq!((pair.a.login_attempts(), pair.b.login_attempts()), (1, 0));

    // Both the first cluster and the second, which knows of a rejection, would otherwise keep logging in.
    let cluster = start(&config, &[]);
    wait_for(&cluster, &[None, None]).await?;
    pair.a.set_pin("another-password");
    pair.a.inject(Fault::LostSessions);
    wait_for(&cluster, &[Some(Cause::PinRejected), None]).await?;
    let informed = Cluster::start(&config, &worker(), PIN, Arc::new(Vec::new), &["hsm-a".to_owned()]);
    wait_for(&informed, &[Some(Cause::PinRejected), None]).await?;
    informed.stop().await;

    // The restarts of the other member take longer than a retry of this one would.
    for _ in 0..3 {
        let logins = pair.b.login_attempts();
        pair.b.inject(Fault::LostSessions);
        until_true("a new worker", SETTLED, || async {
            pair.b.login_attempts() > logins
        })
        .await?;
    }
    assert_eq!(pair.a.failed_logins(), 2);

    wait_for(&cluster, &[Some(Cause::PinRejected), None]).await?;
    let logins = pair.b.login_attempts();
    cluster.forbid_login("hsm-b");
    cluster.random(1).await?;
    pair.b.inject(Fault::LostSessions);
    wait_for(&cluster, &[Some(Cause::PinRejected); 2]).await?;
    assert_eq!(pair.b.login_attempts(), logins);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn vague_error_for_a_wrong_pin_counts_as_a_rejection() {
    let Some(pair) = HsmPair::unprepared() else { return };
    let codes = [
        (Code::FunctionFailed, "CKR_FUNCTION_FAILED"),
        (Code::GeneralError, "CKR_GENERAL_ERROR"),
        (Code::Vendor, "0x80000001"),
    ];
    for (code, name) in codes {
        pair.a.inject(Fault::VagueRejection(code));
        let error = check_connection(&pair.config(&[]), &worker(), "wrong-password")
            .await
            .unwrap_err();
        assert_eq!(error.cause, Cause::PinRejected);
        assert!(error.detail.contains(name), "{error:?}");
    }
    assert_eq!(
        (pair.a.login_attempts(), pair.b.login_attempts()),
        (codes.len(), 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn each_connection_failure_has_its_cause() -> anyhow::Result<()> {
    let Some(pair) = HsmPair::unprepared() else {
        return Ok(());
    };
    let expect = async |config: &_, worker: &_, cause, text: &str| {
        let error = check_connection(config, worker, PIN).await.unwrap_err();
        assert!(error.cause == cause && error.detail.contains(text), "{error:?}");
    };
    let (config, worker) = (pair.config(&[]), worker());
    expect(&config, &worker, Cause::NotPrepared, "kmsd hsm prepare").await;
    pair.prepare();

    let mut changed = config.clone();
    changed.members[0].module = "/missing/vendor.so".into();
    check_connection(&changed, &worker, PIN).await?;
    changed.members.truncate(1);
    expect(&changed, &worker, Cause::ModuleNotLoaded, "/missing/vendor.so").await;
    changed.members[0] = pair.a.member();
    "misspelled".clone_into(&mut changed.members[0].token_label);
    expect(&changed, &worker, Cause::Unreachable, "offers [\"hsm-a\"]").await;

    let mut broken = worker.clone();
    broken.arguments.push("--unknown".into());
    expect(&config, &broken, Cause::ModuleNotLoaded, "unexpected argument").await;
    broken.program = "/missing/kmsd".into();
    expect(&config, &broken, Cause::ModuleNotLoaded, "/missing/kmsd").await;

    let logins = (pair.a.login_attempts(), pair.b.login_attempts());
    pair.a.inject(Fault::HangAfterLogin);
    expect(&config, &worker, Cause::TimedOut, "did not respond").await;
    pair.a.inject(Fault::LastPinAttempt);
    expect(&config, &worker, Cause::PinLocked, "one more wrong PIN").await;
    pair.a.inject(Fault::LockedPin);
    expect(&config, &worker, Cause::PinLocked, "locked").await;
    assert_eq!(
        (pair.a.login_attempts(), pair.b.login_attempts()),
        (logins.0 + 1, logins.1)
    );
    pair.a.wipe_without_user();
    expect(&config, &worker, Cause::UserNotFound, "no user PIN").await;
    Ok(())
}
