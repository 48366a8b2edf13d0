//! Misbehaving HSMs under load.

use super::{AAD, PLAINTEXT, SETTLED, round_trip, start, wait_for};
use kms_harness::softhsm::{Fault, HsmPair, PIN, worker};
use kms_harness::wait::until_true;
use kms_hsm::{Cause, GcmIv, HsmError, check_connection};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn no_call_fails_while_one_hsm_has_any_fault() -> anyhow::Result<()> {
    let Some(pair) = HsmPair::new() else { return Ok(()) };
    let cluster = Arc::new(start(&pair.config(&[]), &[]));
    wait_for(&cluster, &[None, None]).await?;
    let key = cluster.create_key("key").await?;
    let done = Arc::new(AtomicBool::new(false));
    let mut callers = JoinSet::new();
    for _ in 0..4 {
        let (cluster, key, done) = (Arc::clone(&cluster), key.clone(), Arc::clone(&done));
        callers.spawn(async move {
            while !done.load(Ordering::SeqCst) {
                round_trip(&cluster, &key).await?;
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            anyhow::Ok(())
        });
    }
    for (fault, cause) in [
        (Fault::Hang, Some(Cause::TimedOut)),
        (Fault::Slow(Duration::from_millis(1200)), Some(Cause::TimedOut)),
        (Fault::DeviceError, Some(Cause::Unreachable)),
        (Fault::LostToken, Some(Cause::Unreachable)),
        (Fault::LockedPin, Some(Cause::PinLocked)),
        (Fault::IvInPlace, Some(Cause::IvMismatch)),
        (Fault::IvAppended, Some(Cause::IvMismatch)),
        (Fault::LostSessions, None),
    ] {
        let logins = pair.a.login_attempts();
        pair.a.inject(fault);
        wait_for(&cluster, &[cause, None]).await?;
        pair.a.heal();
        until_true("a new worker", SETTLED, || async {
            pair.a.login_attempts() > logins
        })
        .await?;
        wait_for(&cluster, &[None, None]).await?;
        let served = pair.a.encryptions();
        if let Some(ended) = callers.try_join_next() {
            panic!("a call failed during {fault:?}: {ended:?}");
        }
        until_true("hsm-a to serve again", SETTLED, || async {
            pair.a.encryptions() > served
        })
        .await?;
    }
    done.store(true, Ordering::SeqCst);
    callers
        .join_all()
        .await
        .into_iter()
        .collect::<anyhow::Result<()>>()?;
    assert_eq!(pair.a.failed_logins(), 0, "a locked PIN is never presented");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn hung_hsms_fail_calls_and_fill_only_their_queue() -> anyhow::Result<()> {
    let Some(pair) = HsmPair::new() else { return Ok(()) };
    let mut config = pair.config(&[]);
    config.queued_calls_max = 20;
    let cluster = Arc::new(start(&config, &[]));
    wait_for(&cluster, &[None, None]).await?;
    let key = cluster.create_key("key").await?;
    pair.a.inject(Fault::Hang);
    pair.b.inject(Fault::Hang);
    let calls: JoinSet<_> = (0..30)
        .map(|_| {
            let (cluster, key) = (Arc::clone(&cluster), key.clone());
            async move { cluster.encrypt(&key, AAD, PLAINTEXT).await }
        })
        .collect();
    let results = tokio::time::timeout(SETTLED, calls.join_all()).await?;
    let busy = results
        .iter()
        .filter(|result| matches!(result, Err(HsmError::Busy)));
    let unavailable = results
        .iter()
        .filter(|result| matches!(result, Err(HsmError::Unavailable(_))));
    assert_eq!((busy.count(), unavailable.count()), (10, 20), "{results:?}");
    wait_for(&cluster, &[Some(Cause::TimedOut); 2]).await?;
    let message = cluster.random(1).await.unwrap_err().to_string();
    assert!(
        message.contains("HSM hsm-a: it did not respond") && message.contains("HSM hsm-b"),
        "{message}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_matching_gcm_iv_setting_encrypts() -> anyhow::Result<()> {
    let Some(pair) = HsmPair::new() else { return Ok(()) };
    let modes = [
        (GcmIv::Caller, Fault::LostSessions, 12),
        (GcmIv::InPlace, Fault::IvInPlace, 12),
        (GcmIv::Appended, Fault::IvAppended, 16),
    ];
    let mut config = pair.config(&[]);
    for (behaviour, fault, iv_bytes) in modes {
        pair.a.inject(fault);
        pair.b.inject(fault);
        config.gcm_iv = behaviour;
        check_connection(&config, &worker(), PIN).await?;
        let cluster = start(&config, &[]);
        wait_for(&cluster, &[None, None]).await?;
        let key = cluster.create_key(&format!("{behaviour:?}")).await?;
        round_trip(&cluster, &key).await?;
        assert_eq!(cluster.encrypt(&key, AAD, PLAINTEXT).await?.iv.len(), iv_bytes);

        let encryptions = pair.a.encryptions() + pair.b.encryptions();
        for (setting, _, _) in modes.into_iter().filter(|(setting, _, _)| *setting != behaviour) {
            config.gcm_iv = setting;
            let error = check_connection(&config, &worker(), PIN).await.unwrap_err();
            assert_eq!(
                error.cause,
                Cause::IvMismatch,
                "{behaviour:?} as {setting:?}: {error}"
            );
            let refused = start(&config, &[]).encrypt(&key, AAD, PLAINTEXT).await;
            assert!(matches!(refused, Err(HsmError::Unavailable(_))), "{refused:?}");
        }
        assert_eq!(pair.a.encryptions() + pair.b.encryptions(), encryptions);
    }
    Ok(())
}
