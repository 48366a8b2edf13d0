//! The fixed descriptions of the module, its slot, its token and its mechanisms.

use crate::mechanism::Scheme;
use crate::wire::Writer;

/// The id of the only slot.
pub(crate) const SLOT: u64 = 1;

/// The most sessions of one application.
pub(crate) const SESSIONS_MAX: usize = 4_096;

const MANUFACTURER: &str = "Concord KMS";

/// The version of PKCS#11. Version 0 of the protocol has none of the later functions.
const CRYPTOKI_VERSION: [u8; 2] = [2, 40];

/// The version of the library, the hardware and the firmware. PKCS#11 URIs may contain it, so it does not
/// follow releases.
const VERSION: [u8; 2] = [1, 0];

/// `CK_UNAVAILABLE_INFORMATION`.
const UNAVAILABLE: u64 = u64::MAX;

/// Returns the `CK_INFO`.
pub(crate) fn module() -> Writer {
    Writer::default()
        .raw(&CRYPTOKI_VERSION)
        .text(MANUFACTURER, 32)
        .ulongs(&[0])
        .text("kmsctl pkcs11", 32)
        .raw(&VERSION)
}

/// Returns the `CK_SLOT_INFO`.
pub(crate) fn slot() -> Writer {
    const CKF_TOKEN_PRESENT: u64 = 0x1;

    Writer::default()
        .text(MANUFACTURER, 64)
        .text(MANUFACTURER, 32)
        .ulongs(&[CKF_TOKEN_PRESENT])
        .raw(&VERSION)
        .raw(&VERSION)
}

/// Returns the `CK_TOKEN_INFO`. It does not require a login, so that programs do not ask for a PIN.
pub(crate) fn token(session_count: usize) -> Writer {
    const CKF_WRITE_PROTECTED: u64 = 0x2;
    const CKF_USER_PIN_INITIALIZED: u64 = 0x8;
    const CKF_TOKEN_INITIALIZED: u64 = 0x400;
    const PIN_BYTES_MAX_AND_MIN: [u64; 2] = [255, 0];

    Writer::default()
        .text("concord", 32)
        .text(MANUFACTURER, 32)
        .text("kmsctl", 16)
        .text("1", 16)
        .ulongs(&[CKF_WRITE_PROTECTED | CKF_USER_PIN_INITIALIZED | CKF_TOKEN_INITIALIZED])
        // The limit and the number of all sessions, and of those that may write.
        .ulongs(&[
            SESSIONS_MAX as u64,
            session_count as u64,
            SESSIONS_MAX as u64,
            UNAVAILABLE,
        ])
        .ulongs(&PIN_BYTES_MAX_AND_MIN)
        // The total and the free memory, for public and for private objects.
        .ulongs(&[UNAVAILABLE; 4])
        .raw(&VERSION)
        .raw(&VERSION)
        // The time, for a token that has a clock.
        .text("", 16)
}

/// Returns the `CK_MECHANISM_INFO`: the smallest and the largest key in bits, and the flags.
pub(crate) fn mechanism(scheme: Scheme) -> Writer {
    const CKF_SIGN: u64 = 0x800;
    const CKF_EC_F_P: u64 = 0x10_0000;
    const CKF_EC_NAMEDCURVE: u64 = 0x80_0000;
    const CKF_EC_UNCOMPRESS: u64 = 0x100_0000;

    Writer::default().ulongs(&match scheme {
        Scheme::Pkcs1 | Scheme::Pss => [2_048, 4_096, CKF_SIGN],
        Scheme::Ecdsa => [
            256,
            521,
            CKF_SIGN | CKF_EC_F_P | CKF_EC_NAMEDCURVE | CKF_EC_UNCOMPRESS,
        ],
    })
}
