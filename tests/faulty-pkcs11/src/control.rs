//! The files through which a test controls and observes the module.

use std::fs::{File, OpenOptions};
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
    VagueRejection,
    IvInPlace,
    IvAppended,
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
            "none" => Fault::None,
            "hang" => Fault::Hang,
            "slow" => Fault::Slow(Duration::from_micros(words.next()?.parse().ok()?)),
            "device-error" => Fault::DeviceError,
            "lost-token" => Fault::LostToken,
            "locked-pin" => Fault::LockedPin,
            "last-pin-attempt" => Fault::LastPinAttempt,
            "hang-after-login" => Fault::HangAfterLogin,
            "vague-rejection" => Fault::VagueRejection,
            "iv-in-place" => Fault::IvInPlace,
            "iv-appended" => Fault::IvAppended,
            _ => return None,
        };
        Some(Self { epoch, fault })
    }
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
