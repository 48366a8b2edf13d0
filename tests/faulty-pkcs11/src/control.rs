//! The files through which a test controls and observes the module.

use cryptoki_sys::CK_RV;
use std::fs::{File, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Fault {
    #[default]
    None,
    Hang,
    Slow(Duration),
    DeviceError,
    LostToken,
    LockedPin,
    LastPinAttempt,
    HangAfterLogin,
    VagueRejection(CK_RV),
    IvInPlace,
    IvAppended,
    OnlyPrivateObjects,
    NoGcm,
    ShortOutputSize,
}

/// The contents of the control file.
#[derive(Clone, Copy, Default)]
pub(crate) struct Control {
    /// Sessions are lost when this number changes.
    pub(crate) epoch: u64,
    pub(crate) fault: Fault,
}

fn control_file() -> Option<PathBuf> {
    std::env::var_os("FAULTY_PKCS11_CONTROL").map(PathBuf::from)
}

impl Control {
    /// Reads the control file. A missing or invalid one breaks the device, so that no test passes by mistake.
    pub(crate) fn read() -> Self {
        let text = control_file().and_then(|path| std::fs::read_to_string(path).ok());
        text.as_deref().and_then(Self::parse).unwrap_or(Self {
            epoch: 0,
            fault: Fault::DeviceError,
        })
    }

    fn parse(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace();
        let epoch = words.next()?.parse().ok()?;
        let fault = match words.next()? {
            "none" | "fail" => Fault::None,
            "hang" => Fault::Hang,
            "slow" => Fault::Slow(Duration::from_micros(words.next()?.parse().ok()?)),
            "device-error" => Fault::DeviceError,
            "lost-token" => Fault::LostToken,
            "locked-pin" => Fault::LockedPin,
            "last-pin-attempt" => Fault::LastPinAttempt,
            "hang-after-login" => Fault::HangAfterLogin,
            "vague-rejection" => Fault::VagueRejection(words.next()?.parse().ok()?),
            "iv-in-place" => Fault::IvInPlace,
            "iv-appended" => Fault::IvAppended,
            "only-private-objects" => Fault::OnlyPrivateObjects,
            "no-gcm" => Fault::NoGcm,
            "short-output-size" => Fault::ShortOutputSize,
            _ => return None,
        };
        Some(Self { epoch, fault })
    }
}

/// Returns the code with which this call must fail under the fault `fail PREFIX CODE PERCENT`.
pub(crate) fn injected_failure(function: &str) -> Option<CK_RV> {
    let text = std::fs::read_to_string(control_file()?).ok()?;
    let words: Vec<&str> = text.split_whitespace().collect();
    let [_, "fail", prefix, code, percent] = words[..] else {
        return None;
    };
    let percent: u64 = percent.parse().expect("the percentage is a number");
    if !function.starts_with(prefix) || RandomState::new().hash_one(()) % 100 >= percent {
        return None;
    }
    log("injected failure");
    Some(code.parse().expect("the code is a number"))
}

/// Appends a line to the log, if the test has requested one.
pub(crate) fn log(line: &str) {
    if let Some(path) = std::env::var_os("FAULTY_PKCS11_LOG") {
        let file = OpenOptions::new().create(true).append(true).open(path);
        let written = file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()));
        written.expect("the log can be written");
    }
}

/// Excludes other processes from the token's files until the result is dropped. SoftHSM rewrites them in
/// place, whereas the operations of a real HSM are atomic.
pub(crate) fn lock_token() -> Option<File> {
    let file = File::create(control_file()?.with_extension("lock")).ok()?;
    file.lock().ok()?;
    Some(file)
}
