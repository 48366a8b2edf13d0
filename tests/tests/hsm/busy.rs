//! A temporary failure is never blamed on the PIN, the configuration or a ciphertext.

use super::{AAD, PLAINTEXT, SETTLED, round_trip, start, wait_for};
use kms_harness::softhsm::{Code, Fault, HsmPair, PIN, worker};
use kms_harness::wait::until;
use kms_hsm::{Cause, HsmError, KeySync, check_connection};

#[tokio::test(flavor = "multi_thread")]
async fn busy_hsm_fails_each_step_of_connecting_temporarily() {
    let Some(pair) = HsmPair::unprepared() else { return };
    let mut config = pair.config(&[]);
    config.members.truncate(1);
    let mut verdicts = Vec::new();
    let mut connect = async |function, code| {
        pair.a.inject(Fault::Failing(function, code));
        let error = check_connection(&config, &worker(), PIN).await.unwrap_err();
        if !error.cause.is_temporary() {
            verdicts.push((function, code, error.cause));
        }
    };
    for code in Code::ALL {
        connect("C_Login", code).await;
    }
    // This sets the token's flag for wrong PINs, which must not count against the next login.
    pair.a.heal();
    let wrong = check_connection(&config, &worker(), "wrong-password").await;
    assert_eq!(wrong.unwrap_err().cause, Cause::PinRejected);
    for function in [
        "C_Initialize",
        "C_GetSlotList",
        "C_GetTokenInfo",
        "C_OpenSession",
        "C_Login",
        "C_GenerateKey",
        "C_Encrypt",
        "C_Decrypt",
        "C_FindObjects",
    ] {
        connect(function, Code::FunctionFailed).await;
    }
    assert_eq!(verdicts, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn flaky_hsm_never_rejects_a_valid_ciphertext() -> anyhow::Result<()> {
    let Some(pair) = HsmPair::unprepared() else {
        return Ok(());
    };
    let mut config = pair.config(&[]);
    config.key_sync = KeySync::Vendor;
    config.members.truncate(1);
    let cluster = start(&config, &[]);
    wait_for(&cluster, &[None]).await?;
    let key = cluster.create_key("key").await?;
    let ciphertext = cluster.encrypt(&key, AAD, PLAINTEXT).await?;
    for code in Code::ALL {
        pair.a.inject(Fault::Flaky(code));
        for _ in 0..200 {
            match cluster.decrypt(&key, AAD, &ciphertext.iv, &ciphertext.body).await {
                Ok(plaintext) => assert_eq!(*plaintext, PLAINTEXT),
                Err(HsmError::Unavailable(_)) => {
                    until("the HSM to serve", SETTLED, || round_trip(&cluster, &key)).await?
                }
                Err(error) => panic!("{code:?}: {error}"),
            }
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_hsm_fails_key_creation_but_stays_in_service() -> anyhow::Result<()> {
    let Some(pair) = HsmPair::new() else { return Ok(()) };
    let cluster = start(&pair.config(&[]), &[]);
    wait_for(&cluster, &[None, None]).await?;
    for function in [
        "C_UnwrapKey",
        "C_GenerateKey",
        "C_WrapKey",
        "C_FindObjects",
        "C_DestroyObject",
    ] {
        pair.a.inject(Fault::Failing(function, Code::FunctionFailed));
        let result = cluster.create_key(function).await;
        assert!(matches!(result, Err(HsmError::Unavailable(_))), "{result:?}");
    }
    pair.a.heal();
    cluster.create_key("key").await?;
    assert_eq!([pair.a.key_names(), pair.b.key_names()], [["key"], ["key"]]);
    assert_eq!(pair.a.login_attempts(), 1);
    Ok(())
}
