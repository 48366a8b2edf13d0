//! A PKCS#11 module for tests that forwards calls to SoftHSM or NSS and fails on demand.
//!
//! | Variable | Value |
//! |---|---|
//! | `FAULTY_PKCS11_MODULE` | The module to which calls are forwarded |
//! | `FAULTY_PKCS11_CONTROL` | A file that is read at every call. It holds an epoch and a fault, such as `3 slow 2000` |
//! | `FAULTY_PKCS11_PARAMETERS` | Optional. The text for `pReserved` of `C_Initialize`, from which NSS reads its settings |
//! | `FAULTY_PKCS11_LOG` | Optional. A file that gets a line for each login, injected failure and encryption of a caller's data |
//!
//! `kms_harness::softhsm` writes and reads these files. A call that hangs never returns, and lost sessions stay
//! lost until the module is loaded again, as with the least forgiving real modules.

#![allow(unsafe_code, non_snake_case)]

mod control;

use control::{Control, Fault, injected_failure, lock_token, log};
use cryptoki_sys as ck;
use cryptoki_sys::{
    CK_ATTRIBUTE, CK_BYTE, CK_FUNCTION_LIST, CK_MECHANISM, CK_OBJECT_HANDLE, CK_RV, CK_SESSION_HANDLE,
    CK_SLOT_ID, CK_ULONG, CKR_OK,
};
use std::collections::BTreeMap;
use std::ffi::{CString, c_void};
use std::io::Read;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

/// The start of the plaintext of every test encryption by `kms-hsm`.
const SELF_TEST_PREFIX: &[u8] = b"concord self-test";
const APPENDED_IV_BYTES: usize = 16;

/// The real module. It is never unloaded, so its functions stay valid.
static LIBRARY: LazyLock<libloading::Library> = LazyLock::new(|| {
    let path = std::env::var_os("FAULTY_PKCS11_MODULE").expect("FAULTY_PKCS11_MODULE is set");
    // SAFETY: the test names a PKCS#11 module, which is made to be loaded.
    unsafe { libloading::Library::new(path) }.expect("the real module loads")
});

/// The functions of the real module.
static REAL: LazyLock<CK_FUNCTION_LIST> = LazyLock::new(|| {
    // SAFETY: `C_GetFunctionList` has this signature and returns a valid list.
    unsafe {
        let get =
            LIBRARY.get::<unsafe extern "C" fn(*mut *mut CK_FUNCTION_LIST) -> CK_RV>(b"C_GetFunctionList");
        let mut list = std::ptr::null_mut();
        assert_eq!(get.expect("it is a PKCS#11 module")(&raw mut list), CKR_OK);
        *list
    }
});

/// The epoch in which this process loaded the module.
static EPOCH: LazyLock<u64> = LazyLock::new(|| Control::read().epoch);

/// The IV to append to the running encryption of each session.
fn appended_ivs() -> MutexGuard<'static, BTreeMap<CK_SESSION_HANDLE, [u8; APPENDED_IV_BYTES]>> {
    static IVS: Mutex<BTreeMap<CK_SESSION_HANDLE, [u8; APPENDED_IV_BYTES]>> = Mutex::new(BTreeMap::new());
    IVS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Calls the real module. It must be used with arguments that satisfy the PKCS#11 specification.
macro_rules! real {
    ($name:ident($($argument:expr),*)) => {
        match REAL.$name {
            // SAFETY: the arguments are those of this module's caller, who has the same obligations, or point
            // to local values that outlive the call.
            Some(function) => unsafe { function($($argument),*) },
            None => ck::CKR_FUNCTION_NOT_SUPPORTED,
        }
    };
}

/// Returns from `$name` if the test wants this call to fail. PKCS#11 requires a failed `C_Encrypt`
/// or `C_Decrypt` to end its operation, so these pass their input to have it completed and discarded.
macro_rules! fail_on_demand {
    ($name:ident $(($session:ident, $data:ident, $length:ident))?) => {
        if let Some(code) = injected_failure(stringify!($name)) {
            $(
                let mut capacity = $length + 1024;
                let mut discarded = vec![0; capacity as usize];
                let _ = real!($name($session, $data, $length, discarded.as_mut_ptr(), &raw mut capacity));
            )?
            return code;
        }
    };
}

fn hang() -> ! {
    loop {
        std::thread::park();
    }
}

/// Applies the faults that affect the whole device, and otherwise performs `call`.
fn on_device(call: impl FnOnce(Control) -> CK_RV) -> CK_RV {
    LazyLock::force(&EPOCH);
    let control = Control::read();
    match control.fault {
        Fault::Hang => hang(),
        Fault::DeviceError => ck::CKR_DEVICE_ERROR,
        _ => call(control),
    }
}

/// Also applies the faults that affect sessions.
fn in_session(call: impl FnOnce(Fault) -> CK_RV) -> CK_RV {
    on_device(|control| match control.fault {
        Fault::LostToken => ck::CKR_DEVICE_REMOVED,
        _ if control.epoch != *EPOCH => ck::CKR_SESSION_HANDLE_INVALID,
        fault => call(fault),
    })
}

/// Also applies the delay of a slow HSM. Each operation passes through here once.
fn operation(call: impl FnOnce(Fault) -> CK_RV) -> CK_RV {
    in_session(|fault| {
        if let Fault::Slow(delay) = fault {
            std::thread::sleep(delay);
        }
        call(fault)
    })
}

fn locked(call: impl FnOnce() -> CK_RV) -> CK_RV {
    let _lock = lock_token();
    call()
}

/// Like [`operation`], for one that reads or writes the token's files.
fn stored_operation(call: impl FnOnce(Fault) -> CK_RV) -> CK_RV {
    operation(|fault| locked(|| call(fault)))
}

/// Defines functions that differ from the real ones only by the faults that `$guard` applies.
macro_rules! forward {
    ($($guard:ident $name:ident($($argument:ident: $type:ty),*);)*) => {$(
        unsafe extern "C" fn $name($($argument: $type),*) -> CK_RV {
            fail_on_demand!($name);
            $guard(|_| real!($name($($argument),*)))
        }
    )*};
}

type Session = CK_SESSION_HANDLE;
type Object = CK_OBJECT_HANDLE;
type Mechanism = *mut CK_MECHANISM;
type Template = *mut CK_ATTRIBUTE;
type Buffer = *mut CK_BYTE;

forward! {
    in_session C_OpenSession(a: CK_SLOT_ID, b: ck::CK_FLAGS, c: *mut c_void, d: ck::CK_NOTIFY, e: *mut Session);
    in_session C_GetAttributeValue(a: Session, b: Object, c: Template, d: CK_ULONG);
    in_session C_Logout(a: Session);
    in_session C_FindObjects(a: Session, b: *mut Object, c: CK_ULONG, d: *mut CK_ULONG);
    in_session C_FindObjectsFinal(a: Session);
    operation C_DecryptInit(a: Session, b: Mechanism, c: Object);
    operation C_GenerateRandom(a: Session, b: Buffer, c: CK_ULONG);
    stored_operation C_FindObjectsInit(a: Session, b: Template, c: CK_ULONG);
    stored_operation C_CreateObject(a: Session, b: Template, c: CK_ULONG, d: *mut Object);
    stored_operation C_CopyObject(a: Session, b: Object, c: Template, d: CK_ULONG, e: *mut Object);
    stored_operation C_DestroyObject(a: Session, b: Object);
    stored_operation C_GenerateKey(a: Session, b: Mechanism, c: Template, d: CK_ULONG, e: *mut Object);
    operation C_WrapKey(a: Session, b: Mechanism, c: Object, d: Object, e: Buffer, f: *mut CK_ULONG);
    stored_operation C_UnwrapKey(
        a: Session, b: Mechanism, c: Object, d: Buffer, e: CK_ULONG, f: Template, g: CK_ULONG, h: *mut Object
    );
}

unsafe extern "C" fn C_Initialize(arguments: *mut c_void) -> CK_RV {
    fail_on_demand!(C_Initialize);
    // SAFETY: the worker always passes arguments, and they have this type.
    let mut arguments = unsafe { *arguments.cast::<ck::CK_C_INITIALIZE_ARGS>() };
    if let Ok(text) = std::env::var("FAULTY_PKCS11_PARAMETERS") {
        arguments.pReserved = CString::new(text)
            .expect("a variable has no NUL")
            .into_raw()
            .cast();
    }
    // NSS declares one more field after `pReserved`.
    let mut padded = [arguments, ck::CK_C_INITIALIZE_ARGS::default()];
    on_device(|_| locked(|| real!(C_Initialize(padded.as_mut_ptr().cast()))))
}

unsafe extern "C" fn C_GetMechanismInfo(
    slot: CK_SLOT_ID,
    mechanism: ck::CK_MECHANISM_TYPE,
    info: *mut ck::CK_MECHANISM_INFO,
) -> CK_RV {
    fail_on_demand!(C_GetMechanismInfo);
    on_device(|control| match (control.fault, mechanism) {
        (Fault::NoGcm, ck::CKM_AES_GCM) => ck::CKR_MECHANISM_INVALID,
        _ => real!(C_GetMechanismInfo(slot, mechanism, info)),
    })
}

unsafe extern "C" fn C_GenerateKeyPair(
    session: Session,
    mechanism: Mechanism,
    public: Template,
    public_count: CK_ULONG,
    private: Template,
    private_count: CK_ULONG,
    public_key: *mut Object,
    private_key: *mut Object,
) -> CK_RV {
    fail_on_demand!(C_GenerateKeyPair);
    // SAFETY: PKCS#11 requires the template to have this length, and `CKA_PRIVATE` to point to one byte.
    let is_public = unsafe {
        std::slice::from_raw_parts(public, public_count as usize)
            .iter()
            .any(|attribute| attribute.type_ == ck::CKA_PRIVATE && *attribute.pValue.cast::<u8>() == 0)
    };
    operation(|fault| {
        if fault == Fault::OnlyPrivateObjects && is_public {
            return ck::CKR_ATTRIBUTE_VALUE_INVALID;
        }
        real!(C_GenerateKeyPair(
            session,
            mechanism,
            public,
            public_count,
            private,
            private_count,
            public_key,
            private_key
        ))
    })
}

unsafe extern "C" fn C_GetSlotList(
    present: ck::CK_BBOOL,
    slots: *mut CK_SLOT_ID,
    count: *mut CK_ULONG,
) -> CK_RV {
    fail_on_demand!(C_GetSlotList);
    on_device(|control| {
        if control.fault != Fault::LostToken {
            return locked(|| real!(C_GetSlotList(present, slots, count)));
        }
        // SAFETY: PKCS#11 requires `count` to be valid.
        unsafe { *count = 0 };
        CKR_OK
    })
}

unsafe extern "C" fn C_GetTokenInfo(slot: CK_SLOT_ID, info: *mut ck::CK_TOKEN_INFO) -> CK_RV {
    fail_on_demand!(C_GetTokenInfo);
    on_device(|control| {
        let result = locked(|| real!(C_GetTokenInfo(slot, info)));
        let flags = match control.fault {
            Fault::LockedPin => ck::CKF_USER_PIN_LOCKED,
            Fault::LastPinAttempt => ck::CKF_USER_PIN_FINAL_TRY,
            _ => 0,
        };
        if result == CKR_OK {
            // SAFETY: the real module has just filled `info`.
            unsafe { (*info).flags |= flags };
        }
        result
    })
}

unsafe extern "C" fn C_Login(
    session: Session,
    user: ck::CK_USER_TYPE,
    pin: Buffer,
    length: CK_ULONG,
) -> CK_RV {
    fail_on_demand!(C_Login);
    operation(|fault| {
        let result = match fault {
            Fault::LockedPin => ck::CKR_PIN_LOCKED,
            _ => locked(|| real!(C_Login(session, user, pin, length))),
        };
        log(if result == CKR_OK { "login" } else { "failed login" });
        match fault {
            Fault::HangAfterLogin => hang(),
            Fault::VagueRejection(code) if result == ck::CKR_PIN_INCORRECT => code,
            _ => result,
        }
    })
}

unsafe extern "C" fn C_EncryptInit(session: Session, mechanism: Mechanism, key: Object) -> CK_RV {
    fail_on_demand!(C_EncryptInit);
    operation(|fault| {
        appended_ivs().remove(&session);
        // SAFETY: PKCS#11 requires `mechanism` to be valid.
        let mut copy = unsafe { *mechanism };
        if copy.mechanism == ck::CKM_AES_GCM && fault == Fault::NoGcm {
            return ck::CKR_MECHANISM_INVALID;
        }
        if copy.mechanism != ck::CKM_AES_GCM || !matches!(fault, Fault::IvInPlace | Fault::IvAppended) {
            return real!(C_EncryptInit(session, mechanism, key));
        }
        // SAFETY: this is the parameter type of `CKM_AES_GCM`.
        let mut parameters = unsafe { *copy.pParameter.cast::<ck::CK_GCM_PARAMS>() };
        let mut iv = [0; APPENDED_IV_BYTES];
        let random = std::fs::File::open("/dev/urandom").and_then(|mut file| file.read_exact(&mut iv));
        random.expect("the system has random bytes");
        if fault == Fault::IvAppended {
            appended_ivs().insert(session, iv);
            (parameters.pIv, parameters.ulIvLen) = (iv.as_mut_ptr(), APPENDED_IV_BYTES as CK_ULONG);
            parameters.ulIvBits = 8 * parameters.ulIvLen;
        } else if parameters.ulIvLen == 12 {
            // SAFETY: the caller's buffer is writable and has 12 bytes.
            unsafe { parameters.pIv.copy_from(iv.as_ptr(), 12) };
        } else {
            return ck::CKR_MECHANISM_PARAM_INVALID;
        }
        copy.pParameter = (&raw mut parameters).cast();
        real!(C_EncryptInit(session, &raw mut copy, key))
    })
}

unsafe extern "C" fn C_Encrypt(
    session: Session,
    data: Buffer,
    data_length: CK_ULONG,
    output: Buffer,
    output_length: *mut CK_ULONG,
) -> CK_RV {
    fail_on_demand!(C_Encrypt(session, data, data_length));
    in_session(|fault| {
        if fault == Fault::ShortOutputSize && output.is_null() {
            // SAFETY: PKCS#11 requires `output_length` to be valid.
            unsafe { *output_length = data_length };
            return CKR_OK;
        }
        // SAFETY: PKCS#11 requires `output_length` to be valid, and `data` to have `data_length` bytes.
        let (capacity, plaintext) = unsafe {
            (
                *output_length as usize,
                std::slice::from_raw_parts(data, data_length as usize),
            )
        };
        if !output.is_null() && !plaintext.starts_with(SELF_TEST_PREFIX) {
            log("encryption");
        }
        let result = real!(C_Encrypt(session, data, data_length, output, output_length));
        let (CKR_OK, Some(iv)) = (result, appended_ivs().get(&session).copied()) else {
            return result;
        };
        // SAFETY: `output_length` is valid, and the IV is written only if it fits the caller's buffer.
        unsafe {
            let written = *output_length as usize;
            *output_length += APPENDED_IV_BYTES as CK_ULONG;
            if !output.is_null() {
                if written + APPENDED_IV_BYTES > capacity {
                    return ck::CKR_BUFFER_TOO_SMALL;
                }
                output.add(written).copy_from(iv.as_ptr(), APPENDED_IV_BYTES);
            }
        }
        CKR_OK
    })
}

unsafe extern "C" fn C_Decrypt(
    session: Session,
    data: Buffer,
    data_length: CK_ULONG,
    output: Buffer,
    output_length: *mut CK_ULONG,
) -> CK_RV {
    fail_on_demand!(C_Decrypt(session, data, data_length));
    in_session(|_| real!(C_Decrypt(session, data, data_length, output, output_length)))
}

/// The entry point of every PKCS#11 module.
///
/// # Safety
/// `list` must be valid for writing, and the caller must not write to the returned list.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn C_GetFunctionList(list: *mut *mut CK_FUNCTION_LIST) -> CK_RV {
    macro_rules! replacing {
        ($($name:ident)*) => { CK_FUNCTION_LIST { $($name: Some($name),)* ..*REAL } };
    }
    static FAULTY: LazyLock<CK_FUNCTION_LIST> = LazyLock::new(|| {
        replacing! {
            C_Initialize C_GetSlotList C_GetTokenInfo C_OpenSession C_Login C_GetAttributeValue C_FindObjectsInit
            C_CreateObject C_CopyObject C_DestroyObject C_EncryptInit C_Encrypt C_DecryptInit C_Decrypt
            C_GenerateRandom C_GenerateKey C_GenerateKeyPair C_WrapKey C_UnwrapKey C_Logout C_FindObjects
            C_FindObjectsFinal C_GetMechanismInfo
        }
    });
    // SAFETY: the caller guarantees that `list` is valid, and `FAULTY` lives as long as the module.
    unsafe { *list = std::ptr::from_ref(&*FAULTY).cast_mut() };
    CKR_OK
}

/// The entry point of PKCS#11 3.0. The functions of that version are the real ones, without faults.
/// If it has none, the interface is that of [`C_GetFunctionList`].
///
/// # Safety
/// The arguments must satisfy the specification, and select the default interface.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn C_GetInterface(
    name: Buffer,
    version: *mut ck::CK_VERSION,
    interface: *mut *mut ck::CK_INTERFACE,
    flags: ck::CK_FLAGS,
) -> CK_RV {
    type Get =
        unsafe extern "C" fn(Buffer, *mut ck::CK_VERSION, *mut *mut ck::CK_INTERFACE, ck::CK_FLAGS) -> CK_RV;
    // SAFETY: the real function has this signature, and its list has at least version 3.0. Each version
    // of the list starts with the previous one. The copies are leaked, so they stay valid.
    unsafe {
        let mut list = std::ptr::null_mut();
        C_GetFunctionList(&raw mut list);
        if let Ok(get) = LIBRARY.get::<Get>(b"C_GetInterface") {
            assert_eq!(get(name, version, interface, flags), CKR_OK);
            let real = *(**interface).pFunctionList.cast::<ck::CK_FUNCTION_LIST_3_0>();
            let extended = Box::into_raw(Box::new(real)).cast::<CK_FUNCTION_LIST>();
            *extended = CK_FUNCTION_LIST {
                version: ck::CK_VERSION { major: 3, minor: 0 },
                ..*list
            };
            list = extended;
        }
        *interface = Box::into_raw(Box::new(ck::CK_INTERFACE {
            pInterfaceName: c"PKCS 11".as_ptr().cast_mut().cast(),
            pFunctionList: list.cast(),
            flags: 0,
        }));
    }
    CKR_OK
}
