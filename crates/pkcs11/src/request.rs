//! Decodes the calls that the token supports.
//!
//! A body has the call's number, the signature of its arguments, and the arguments. p11-kit has changed the
//! encoding of mechanisms and of nested attributes without a new version, so the decoders of those accept
//! each form.

use crate::Error;
use crate::attribute::{self, Template};
use crate::wire::Reader;

/// The first argument of `C_Initialize`.
const HANDSHAKE: &[u8] = b"PRIVATE-GNOME-KEYRING-PKCS11-PROTOCOL-V-1";

/// The mechanism that stands for a null pointer, with which a program cancels an operation.
const NO_MECHANISM: u32 = u32::MAX;

/// The most attributes that one call may read. Each is repeated in the response, and a certificate has
/// kilobytes.
const ATTRIBUTES_MAX: u32 = 256;

/// A function of PKCS#11, as the protocol identifies it.
#[derive(Clone, Copy)]
pub(crate) struct Call {
    pub(crate) number: u32,
    /// The signature of the response, which the client compares with its own table.
    pub(crate) results: &'static str,
}

/// The arguments of a call. A PIN is not kept, because any is accepted.
pub(crate) enum Request<'a> {
    Initialize,
    Finalize,
    GetInfo,
    GetSlotList { capacity: usize },
    Slot(u64, SlotRequest),
    Session(u64, SessionRequest<'a>),
}

/// The further arguments of a call whose first is a slot.
pub(crate) enum SlotRequest {
    GetSlotInfo,
    GetTokenInfo,
    GetMechanismList { capacity: usize },
    GetMechanismInfo { mechanism: u64 },
    OpenSession { flags: u64 },
    CloseAllSessions,
}

/// The further arguments of a call whose first is a session.
pub(crate) enum SessionRequest<'a> {
    CloseSession,
    GetSessionInfo,
    Login {
        user: u64,
    },
    Logout,
    GetAttributeValue {
        object: u64,
        wanted: Vec<Wanted>,
    },
    FindObjectsInit(Template),
    FindObjects {
        count_max: usize,
    },
    FindObjectsFinal,
    SignInit {
        mechanism: u32,
        parameters: &'a [u8],
        key: u64,
    },
    CancelSigning,
    Sign {
        data: &'a [u8],
        capacity: usize,
    },
    SignUpdate {
        data: &'a [u8],
    },
    SignFinal {
        capacity: usize,
    },
}

/// An attribute that a program reads.
pub(crate) struct Wanted {
    pub(crate) kind: u32,
    /// The size of the program's buffer, or zero if it only asks for the value's size.
    pub(crate) capacity: usize,
}

type Decoder = for<'a> fn(&mut Reader<'a>) -> Result<Request<'a>, Error>;

/// Returns the signatures of a call's arguments and results, and its decoder.
fn look_up(number: u32) -> Option<(&'static str, &'static str, Decoder)> {
    use Request::{Session, Slot};
    use SessionRequest as OfSession;
    use SlotRequest as OfSlot;

    Some(match number {
        1 => ("ayyay", "", initialize),
        2 => ("", "", |_| Ok(Request::Finalize)),
        3 => ("", "vsusv", |_| Ok(Request::GetInfo)),
        4 => ("yfu", "au", |input| {
            // The program may ask only for slots with a token, but the token is always present.
            input.byte()?;
            let capacity = input.capacity()?;
            Ok(Request::GetSlotList { capacity })
        }),
        5 => ("u", "ssuvv", |input| {
            Ok(Slot(input.ulong()?, OfSlot::GetSlotInfo))
        }),
        6 => ("u", "ssssuuuuuuuuuuuvvs", |input| {
            Ok(Slot(input.ulong()?, OfSlot::GetTokenInfo))
        }),
        7 => ("ufu", "au", |input| {
            let (slot, capacity) = (input.ulong()?, input.capacity()?);
            Ok(Slot(slot, OfSlot::GetMechanismList { capacity }))
        }),
        8 => ("uu", "uuu", |input| {
            let (slot, mechanism) = (input.ulong()?, input.ulong()?);
            Ok(Slot(slot, OfSlot::GetMechanismInfo { mechanism }))
        }),
        10 => ("uu", "u", |input| {
            let (slot, flags) = (input.ulong()?, input.ulong()?);
            Ok(Slot(slot, OfSlot::OpenSession { flags }))
        }),
        11 => ("u", "", |input| {
            Ok(Session(input.ulong()?, OfSession::CloseSession))
        }),
        12 => ("u", "", |input| {
            Ok(Slot(input.ulong()?, OfSlot::CloseAllSessions))
        }),
        13 => ("u", "uuuu", |input| {
            Ok(Session(input.ulong()?, OfSession::GetSessionInfo))
        }),
        18 => ("uuay", "", |input| {
            let (session, user, _pin) = (input.ulong()?, input.ulong()?, input.byte_array()?);
            Ok(Session(session, OfSession::Login { user }))
        }),
        19 => ("u", "", |input| Ok(Session(input.ulong()?, OfSession::Logout))),
        24 => ("uufA", "aAu", |input| {
            let (session, object, wanted) = (input.ulong()?, input.ulong()?, wanted_attributes(input)?);
            Ok(Session(session, OfSession::GetAttributeValue { object, wanted }))
        }),
        26 => ("uaA", "", |input| {
            let (session, template) = (input.ulong()?, Template::decode(input)?);
            Ok(Session(session, OfSession::FindObjectsInit(template)))
        }),
        27 => ("ufu", "au", |input| {
            let (session, count_max) = (input.ulong()?, input.u32()? as usize);
            Ok(Session(session, OfSession::FindObjects { count_max }))
        }),
        28 => ("u", "", |input| {
            Ok(Session(input.ulong()?, OfSession::FindObjectsFinal))
        }),
        42 => ("uMu", "", sign_init),
        43 => ("uayfy", "ay", |input| {
            let (session, data, capacity) = (input.ulong()?, input.byte_array()?, input.capacity()?);
            Ok(Session(session, OfSession::Sign { data, capacity }))
        }),
        44 => ("uay", "", |input| {
            let (session, data) = (input.ulong()?, input.byte_array()?);
            Ok(Session(session, OfSession::SignUpdate { data }))
        }),
        45 => ("ufy", "ay", |input| {
            let (session, capacity) = (input.ulong()?, input.capacity()?);
            Ok(Session(session, OfSession::SignFinal { capacity }))
        }),
        _ => return None,
    })
}

/// Decodes the body of a frame.
pub(crate) fn decode(body: &[u8]) -> Result<(Call, Request<'_>), Error> {
    let mut input = Reader(body);
    let number = input.u32()?;
    let (arguments, results, decoder) = look_up(number).ok_or(Error::Unsupported)?;
    if input.bytes()? != arguments.as_bytes() {
        return Err(Error::Malformed);
    }

    let request = decoder(&mut input)?;
    if !input.0.is_empty() {
        return Err(Error::Malformed);
    }
    Ok((Call { number, results }, request))
}

/// Returns the session of a `C_Sign` or `C_SignUpdate`, of whose body only the start is known.
pub(crate) fn signing_session(start: &[u8]) -> Option<u64> {
    let mut input = Reader(start);
    let (number, _signature) = (input.u32().ok()?, input.bytes().ok()?);
    input.ulong().ok().filter(|_| matches!(number, 43 | 44))
}

fn initialize<'a>(input: &mut Reader<'a>) -> Result<Request<'a>, Error> {
    if input.byte_array()? != HANDSHAKE {
        return Err(Error::Malformed);
    }
    // These are the parameters that NSS passes to its own modules.
    input.byte()?;
    input.byte_array()?;
    Ok(Request::Initialize)
}

/// Decodes `C_SignInit`. The length of the mechanism's parameters depends on the dialect, so the key is read
/// from the end.
fn sign_init<'a>(input: &mut Reader<'a>) -> Result<Request<'a>, Error> {
    let (session, mechanism) = (input.ulong()?, input.u32()?);
    let (parameters, key) = std::mem::take(&mut input.0)
        .split_last_chunk()
        .ok_or(Error::Malformed)?;

    let request = match mechanism {
        NO_MECHANISM => SessionRequest::CancelSigning,
        _ => SessionRequest::SignInit {
            mechanism,
            parameters,
            key: u64::from_be_bytes(*key),
        },
    };
    Ok(Request::Session(session, request))
}

/// When a request describes the buffers inside an attribute that is itself a template.
#[derive(Clone, Copy)]
enum Nesting {
    /// Up to p11-kit 0.24.
    Never,
    /// In 0.25.
    Always,
    /// In 0.26, unless the program only asks for the size.
    WithBuffer,
}

/// Decodes the rest of the message as a list of buffers, in the first dialect in which it is one.
fn wanted_attributes(input: &mut Reader<'_>) -> Result<Vec<Wanted>, Error> {
    let rest = std::mem::take(&mut input.0);
    for nesting in [Nesting::Never, Nesting::Always, Nesting::WithBuffer] {
        let mut attempt = Reader(rest);
        if let Ok(wanted) = buffers(&mut attempt, nesting)
            && attempt.0.is_empty()
        {
            return Ok(wanted);
        }
    }
    Err(Error::Malformed)
}

fn buffers(input: &mut Reader<'_>, nesting: Nesting) -> Result<Vec<Wanted>, Error> {
    let count = input.u32()?;
    if count > ATTRIBUTES_MAX {
        return Err(Error::Malformed);
    }

    let mut wanted = Vec::new();
    for _ in 0..count {
        let (kind, capacity) = (input.u32()?, input.u32()? as usize);
        let has_inner_buffers = match nesting {
            Nesting::Never => false,
            Nesting::Always => attribute::is_template(kind),
            Nesting::WithBuffer => attribute::is_template(kind) && capacity > 0,
        };
        // No object has a template, so its buffers stay unused.
        if has_inner_buffers {
            buffers(input, Nesting::Never)?;
        }
        wanted.push(Wanted { kind, capacity });
    }
    Ok(wanted)
}
