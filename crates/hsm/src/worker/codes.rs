//! Classifies the return codes of PKCS#11, and repeats calls that fail temporarily.

use crate::Cause;
use crate::protocol::Failure;
use cryptoki::error::{Error, RvError};
use std::time::Duration;

const ATTEMPTS_MAX: u32 = 5;

/// The first pause for a busy HSM. It doubles, and the total stays far below the default `timeout_ms`.
const PAUSE_MIN: Duration = Duration::from_millis(2);

/// Classifies an error. Only [`Cause::Refused`] can concern the request instead of the HSM.
pub(super) const fn cause_of(error: &Error) -> Cause {
    let Error::Pkcs11(code, _) = error else {
        return Cause::Refused;
    };
    match code {
        // AWS CloudHSM reports throttling as `CKR_FUNCTION_FAILED`.
        RvError::FunctionFailed
        | RvError::FunctionCanceled
        | RvError::HostMemory
        | RvError::DeviceMemory
        | RvError::SessionCount => Cause::Busy,
        // Its Client SDK 3 uses this code. After a failed `C_FindObjectsFinal`, it lasts forever.
        RvError::OperationActive => Cause::SessionStuck,
        RvError::DeviceError
        | RvError::DeviceRemoved
        | RvError::TokenNotPresent
        | RvError::TokenNotRecognized
        | RvError::SlotIdInvalid
        | RvError::SessionClosed
        | RvError::SessionHandleInvalid
        | RvError::OperationNotInitialized
        | RvError::UserNotLoggedIn
        | RvError::CryptokiNotInitialized
        | RvError::FipsSelfTestFailed => Cause::Unreachable,
        _ => Cause::Refused,
    }
}

/// Returns whether the same call may succeed next time. That includes the codes that name no reason: SoftHSM
/// returns `CKR_GENERAL_ERROR` both for a wrong GCM tag and for a conflict with another process.
pub(super) const fn may_recover(error: &Error) -> bool {
    let Error::Pkcs11(code, _) = error else {
        return false;
    };
    cause_of(error).is_temporary()
        || matches!(
            code,
            RvError::GeneralError | RvError::DeviceError | RvError::VendorDefined(_)
        )
}

/// Repeats a call a few times while it [may recover](may_recover). Repeating whole requests would not do,
/// because one that lists thousands of keys would never get through a throttled HSM.
pub(super) fn retry<T>(mut call: impl FnMut() -> Result<T, Error>) -> Result<T, Error> {
    let mut pause = PAUSE_MIN;
    for _ in 1..ATTEMPTS_MAX {
        match call() {
            Err(error) if cause_of(&error).is_temporary() => {
                std::thread::sleep(pause);
                pause *= 2;
            }
            // A pause would let invalid ciphertexts occupy the sessions.
            Err(error) if may_recover(&error) => {}
            result => return result,
        }
    }
    call()
}

/// Describes an error with the names of the PKCS#11 specification, which vendors' manuals use too.
pub(super) fn describe(error: &Error) -> String {
    match error {
        Error::Pkcs11(RvError::VendorDefined(code) | RvError::UnknownErrorCode(code), function) => {
            format!("C_{function:?} returned {code:#x}")
        }
        Error::Pkcs11(code, function) => {
            let mut name = "CKR".to_owned();
            for character in format!("{code:?}").chars() {
                name.extend(character.is_ascii_uppercase().then_some('_'));
                name.push(character.to_ascii_uppercase());
            }
            format!("C_{function:?} returned {name}")
        }
        Error::LibraryLoading(error) => error.to_string(),
        other => other.to_string(),
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::new(cause_of(&error), describe(&error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cryptoki::context::Function;

    #[test]
    fn errors_have_the_names_of_the_specification() {
        let error = Error::Pkcs11(RvError::SessionHandleInvalid, Function::EncryptInit);
        assert_eq!(
            describe(&error),
            "C_EncryptInit returned CKR_SESSION_HANDLE_INVALID"
        );
        let error = Error::Pkcs11(RvError::VendorDefined(0x8000_0001), Function::Login);
        assert_eq!(describe(&error), "C_Login returned 0x80000001");
    }
}
