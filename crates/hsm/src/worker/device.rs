//! The token as all sessions of a worker share it: opening it, logging in, and classifying its errors.

use super::gcm::Tested;
use super::transfer::{Staged, TransferKey};
use crate::config::SESSIONS_MAX;
use crate::protocol::{Failure, Login, Open};
use crate::{Cause, lock};
use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use cryptoki::object::{Attribute, AttributeType, ObjectHandle};
use cryptoki::session::{Session, UserType};
use cryptoki::slot::{Slot, TokenInfo};
use cryptoki::types::RawAuthPin;
use rand::TryRng;
use std::collections::HashMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::{Mutex, OnceLock};

pub(super) struct Device {
    module: Pkcs11,
    slot: Slot,
    /// The role that is logged in. A login applies to all sessions of the process.
    role: Mutex<Option<UserType>>,
    /// Set once the self-test has passed.
    pub(super) tested: OnceLock<Tested>,
    /// The handles of keys that have passed a test encryption, by name. A lookup can take many milliseconds.
    pub(super) handles: Mutex<HashMap<String, ObjectHandle>>,
    /// Held while a key is looked up and then stored or destroyed, so that no two sessions store it.
    pub(super) changing_keys: Mutex<()>,
    pub(super) transfer_key: Mutex<Option<TransferKey>>,
    pub(super) staged: Mutex<Staged>,
}

impl Device {
    /// Loads the module and opens sessions. Fails if the token's flags show that a login is futile or risky.
    pub(super) fn open(request: &Open) -> Result<(Self, Vec<Session>), Failure> {
        let path = Path::new(OsStr::from_bytes(&request.module));
        let not_loaded = |error: Error| {
            let detail = format!("cannot load the module {}: {}", path.display(), describe(&error));
            Failure::new(Cause::ModuleNotLoaded, detail)
        };
        let module = Pkcs11::new(path).map_err(not_loaded)?;
        // The module must stay loaded until the process ends, because it may have started threads.
        std::mem::forget(module.clone());
        let initialized = module.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK));
        initialized.map_err(|error| match is_device_error(&error) {
            true => Failure::from(error),
            false => not_loaded(error),
        })?;
        let (slot, token) = find_token(&module, &request.token_label)?;
        if token.user_pin_locked() {
            return Err(pin_locked());
        }
        // Logins whose outcome never arrived are repeated, and must not be able to lock the PIN.
        if token.user_pin_final_try() {
            let detail = "one more wrong PIN would lock it; log in once with the vendor's tools";
            return Err(Failure::new(Cause::PinLocked, detail));
        }
        let sessions = (0..request.sessions.min(2 * SESSIONS_MAX)).map(|_| module.open_rw_session(slot));
        let sessions = sessions.collect::<Result<_, _>>()?;
        let device = Self {
            module,
            slot,
            role: Mutex::default(),
            tested: OnceLock::new(),
            handles: Mutex::default(),
            changing_keys: Mutex::default(),
            transfer_key: Mutex::default(),
            staged: Mutex::default(),
        };
        Ok((device, sessions))
    }

    pub(super) fn login(&self, session: &Session, request: &Login) -> Result<(), Failure> {
        let mut role = lock(&self.role);
        if role.take().is_some() {
            session.logout()?;
            // A logout invalidates the handles of private objects.
            *lock(&self.transfer_key) = None;
        }
        let (user, pin_name) = match request.officer {
            true => (UserType::So, "the security officer's PIN"),
            false => (UserType::User, "the PIN"),
        };
        match session.login_with_raw(user, &RawAuthPin::new(Box::new(request.pin.to_vec()))) {
            Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => *role = Some(user),
            Err(Error::Pkcs11(RvError::PinLocked, _)) => return Err(pin_locked()),
            Err(Error::Pkcs11(RvError::UserPinNotInitialized, _)) => {
                return Err(Failure::new(Cause::UserNotFound, "the token has no user PIN"));
            }
            Err(error) if self.may_be_wrong_pin(&error, request.officer) => {
                let detail = format!("{pin_name} was rejected ({})", describe(&error));
                return Err(Failure::new(Cause::PinRejected, detail));
            }
            Err(error) => return Err(Failure::new(Cause::Unreachable, describe(&error))),
        }
        Ok(())
    }

    /// Returns whether a failed login may have counted as a wrong PIN, so that repeating it could lock the PIN.
    fn may_be_wrong_pin(&self, error: &Error, officer: bool) -> bool {
        let Error::Pkcs11(code, _) = error else {
            return false;
        };
        match code {
            RvError::PinIncorrect
            | RvError::PinInvalid
            | RvError::PinLenRange
            | RvError::PinExpired
            | RvError::ArgumentsBad
            | RvError::FunctionFailed
            | RvError::UnknownErrorCode(_)
            | RvError::VendorDefined(_) => true,
            // SoftHSM returns this when two processes log in at once, so the token's flags decide.
            RvError::GeneralError => {
                (self.module.get_token_info(self.slot)).is_ok_and(|token| match officer {
                    true => token.so_pin_count_low(),
                    false => token.user_pin_count_low(),
                })
            }
            _ => false,
        }
    }

    pub(super) fn is_officer(&self) -> bool {
        matches!(*lock(&self.role), Some(UserType::So))
    }
}

fn pin_locked() -> Failure {
    Failure::new(
        Cause::PinLocked,
        "the PIN is locked; unlock it with the vendor's tools",
    )
}

fn find_token(module: &Pkcs11, label: &str) -> Result<(Slot, TokenInfo), Failure> {
    // Another token of the same module may be broken, which must not hide this one.
    let with_info = |slot| Some((slot, module.get_token_info(slot).ok()?));
    let slots = module.get_slots_with_token()?.into_iter();
    let (mut matching, others): (Vec<_>, Vec<_>) = slots
        .filter_map(with_info)
        .partition(|(_, token)| token.label() == label);
    let detail = match matching.pop() {
        Some(found) if matching.is_empty() => return Ok(found),
        Some(_) => format!("several tokens have the label {label:?}; give each its own"),
        None => {
            let labels = others.iter().map(|(_, token)| token.label());
            let labels: Vec<&str> = labels.filter(|label| !label.is_empty()).collect();
            format!("no token has the label {label:?}; the module offers {labels:?}")
        }
    };
    Err(Failure::new(Cause::Unreachable, detail))
}

/// Returns whether an error certainly concerns the session or the device instead of the request.
///
/// `CKR_GENERAL_ERROR` does not qualify, because some tokens return it for a wrong GCM tag.
pub(super) const fn is_device_error(error: &Error) -> bool {
    matches!(
        error,
        Error::Pkcs11(
            RvError::DeviceError
                | RvError::DeviceRemoved
                | RvError::TokenNotPresent
                | RvError::TokenNotRecognized
                | RvError::SlotIdInvalid
                | RvError::SessionClosed
                | RvError::SessionCount
                | RvError::SessionHandleInvalid
                | RvError::OperationActive
                | RvError::UserNotLoggedIn
                | RvError::CryptokiNotInitialized
                | RvError::FipsSelfTestFailed,
            _
        )
    )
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
        let cause = match is_device_error(&error) {
            true => Cause::Unreachable,
            false => Cause::Refused,
        };
        Self::new(cause, describe(&error))
    }
}

/// Reads an object's label. Returns `None` if the object no longer exists.
pub(super) fn label_of(session: &Session, object: ObjectHandle) -> Result<Option<Vec<u8>>, Failure> {
    match session.get_attributes(object, &[AttributeType::Label]) {
        Ok(attributes) => Ok(attributes.into_iter().find_map(|attribute| match attribute {
            Attribute::Label(label) => Some(label),
            _ => None,
        })),
        Err(Error::Pkcs11(RvError::ObjectHandleInvalid, _)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns random bytes from the operating system.
pub(super) fn random<const BYTES: usize>() -> Result<[u8; BYTES], Failure> {
    let mut bytes = [0; BYTES];
    let filled = rand::rngs::SysRng.try_fill_bytes(&mut bytes);
    filled.map_err(|error| Failure::new(Cause::Unreachable, format!("no random bytes: {error}")))?;
    Ok(bytes)
}

/// Returns a new `CKA_ID`. Some HSMs require a different one for every object.
pub(super) fn new_id() -> Result<Attribute, Failure> {
    Ok(Attribute::Id(random::<16>()?.to_vec()))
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
