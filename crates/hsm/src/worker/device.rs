//! The token as all sessions of a worker share it: opening it and logging in.

use super::codes::{cause_of, describe, may_recover, retry};
use super::gcm::Tested;
use super::transfer::{Staged, TransferKey};
use crate::config::SESSIONS_MAX;
use crate::protocol::{Failure, Login, Open};
use crate::{Cause, lock};
use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::MechanismType;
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
        let arguments = CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK);
        retry(|| module.initialize(arguments)).map_err(|error| match cause_of(&error) {
            Cause::Refused => not_loaded(error),
            _ => error.into(),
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

        let sessions =
            (0..request.sessions.min(2 * SESSIONS_MAX)).map(|_| retry(|| module.open_rw_session(slot)));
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
        let previous = role.take();
        if previous.is_some() {
            retry(|| session.logout())?;
            // A logout invalidates the handles of private objects.
            *lock(&self.transfer_key) = None;
        }

        let (user, pin_name) = if request.officer {
            (UserType::So, "the security officer's PIN")
        } else {
            (UserType::User, "the PIN")
        };
        let had_failures = self.has_failed_logins(request.officer)?;
        // A login is not repeated here, because each attempt may count towards locking the PIN.
        match session.login_with_raw(user, &RawAuthPin::new(Box::new(request.pin.to_vec()))) {
            Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => *role = Some(user),
            Err(Error::Pkcs11(RvError::PinLocked, _)) => return Err(pin_locked()),
            Err(Error::Pkcs11(RvError::UserPinNotInitialized, _)) => {
                return Err(Failure::new(Cause::UserNotFound, "the token has no user PIN"));
            }
            Err(error) if self.is_wrong_pin(&error, request.officer, had_failures)? => {
                let detail = format!("{pin_name} was rejected ({})", describe(&error));
                return Err(Failure::new(Cause::PinRejected, detail));
            }
            Err(error) if may_recover(&error) => return Err(Failure::new(Cause::Busy, describe(&error))),
            Err(error) => return Err(Failure::new(Cause::Unreachable, describe(&error))),
        }
        Ok(())
    }

    /// Returns whether a failed login counted as a wrong PIN. If the code does not say, the token's flags do.
    fn is_wrong_pin(&self, error: &Error, officer: bool, had_failures: bool) -> Result<bool, Failure> {
        let Error::Pkcs11(code, _) = error else {
            return Ok(false);
        };
        Ok(match code {
            RvError::PinIncorrect
            | RvError::PinInvalid
            | RvError::PinLenRange
            | RvError::PinExpired
            | RvError::ArgumentsBad => true,
            // This usually means a busy HSM, so a flag that an earlier login has set proves nothing.
            RvError::FunctionFailed => !had_failures && self.has_failed_logins(officer)?,
            // SoftHSM returns the first of these when two processes log in concurrently.
            RvError::GeneralError | RvError::UnknownErrorCode(_) | RvError::VendorDefined(_) => {
                self.has_failed_logins(officer)?
            }
            _ => false,
        })
    }

    /// Returns whether the token has counted a wrong PIN since the last successful login.
    fn has_failed_logins(&self, officer: bool) -> Result<bool, Failure> {
        let token = retry(|| self.module.get_token_info(self.slot))?;
        Ok(if officer {
            token.so_pin_count_low()
        } else {
            token.user_pin_count_low()
        })
    }

    /// Returns whether the token states that it does not have a mechanism.
    pub(super) fn lacks(&self, mechanism: MechanismType) -> bool {
        let info = retry(|| self.module.get_mechanism_info(self.slot, mechanism));
        matches!(info, Err(Error::Pkcs11(RvError::MechanismInvalid, _)))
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
    let mut matching = Vec::new();
    let mut labels = Vec::new();
    let mut unreadable = None;
    for slot in retry(|| module.get_slots_with_token())? {
        match retry(|| module.get_token_info(slot)) {
            Ok(token) if token.label() == label => matching.push((slot, token)),
            Ok(token) if token.label().is_empty() => {}
            Ok(token) => labels.push(token.label().to_owned()),
            Err(error) if cause_of(&error).is_temporary() => unreadable = Some(error),
            // Another token of the same module may be broken, which must not hide this one.
            Err(_) => {}
        }
    }
    let detail = match (matching.pop(), unreadable) {
        (Some(found), _) if matching.is_empty() => return Ok(found),
        (Some(_), _) => format!("several tokens have the label {label:?}; give each its own"),
        (None, Some(error)) => return Err(error.into()),
        (None, None) => format!("no token has the label {label:?}; the module offers {labels:?}"),
    };
    Err(Failure::new(Cause::Unreachable, detail))
}

/// Reads an object's label. Returns `None` if the object no longer exists.
pub(super) fn label_of(session: &Session, object: ObjectHandle) -> Result<Option<Vec<u8>>, Failure> {
    match retry(|| session.get_attributes(object, &[AttributeType::Label])) {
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
