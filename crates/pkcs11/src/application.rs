//! The sessions of one program, and what each of its calls does.

use std::collections::BTreeMap;

use crate::attribute::Template;
use crate::description::{self, SESSIONS_MAX, SLOT};
use crate::key::KeyType;
use crate::mechanism::{self, Signer};
use crate::request::{self, Call, Request, SessionRequest, SlotRequest};
use crate::wire::Writer;
use crate::{Error, Frame, KeyIndex, Response, Token};

const CKF_RW_SESSION: u64 = 0x2;
const CKF_SERIAL_SESSION: u64 = 0x4;

const CKU_USER: u64 = 1;
const CKU_CONTEXT_SPECIFIC: u64 = 2;

/// The work that a request requires of the token's process, which may handle further requests meanwhile.
pub enum Step {
    /// Send the response.
    Respond(Response),
    /// Give the token the missing public keys, and then call [`Application::finish_search`].
    Search(Search),
    /// Call Concord's Sign, and then [`Signing::finish`].
    Sign(Signing),
}

/// A search that may match keys whose public keys the token lacks.
pub struct Search {
    /// Those keys.
    pub missing_keys: Vec<KeyIndex>,
    origin: Origin,
    session: u64,
    template: Template,
}

/// A digest that is ready to be signed.
pub struct Signing {
    /// The key to sign with.
    pub key: KeyIndex,
    /// The `SigningAlgorithm`.
    pub algorithm: String,
    /// The `Message`, whose type is `DIGEST`.
    pub digest: Vec<u8>,
    origin: Origin,
    key_type: KeyType,
}

impl Signing {
    /// Returns the response for Concord's signature, or for its failure.
    pub fn finish(self, signature: Result<Vec<u8>, Error>) -> Response {
        let signature =
            signature.and_then(|signature| mechanism::convert_signature(&signature, self.key_type));
        self.origin
            .response(signature.map(|signature| Writer::default().byte(1).bytes(&signature)))
    }
}

/// The request fields that a response repeats.
#[derive(Clone, Copy)]
struct Origin {
    sequence: u32,
    call: Call,
}

impl Origin {
    fn response(self, results: Result<Writer, Error>) -> Response {
        Response::new(self.sequence, self.call, results)
    }

    fn respond(self, results: Writer) -> Step {
        Step::Respond(self.response(Ok(results)))
    }
}

/// The state of one connection, which PKCS#11 calls an application.
#[derive(Default)]
pub struct Application {
    sessions: BTreeMap<u64, Session>,
    last_session: u64,
    /// A login allows nothing more, but programs check that it has changed the state of their sessions.
    is_logged_in: bool,
}

#[derive(Default)]
struct Session {
    /// Such a session cannot write either, but OpenSSH opens no other kind.
    is_read_write: bool,
    /// The handles that the current search has not returned yet.
    found: Option<Vec<u64>>,
    signature: Option<Signature>,
}

/// The signing operation of a session.
struct Signature {
    key: KeyIndex,
    key_type: KeyType,
    signer: Signer,
}

impl Application {
    /// Handles one request.
    pub fn handle(&mut self, token: &Token, frame: &Frame) -> Step {
        self.try_handle(token, frame)
            .unwrap_or_else(|error| Step::Respond(Response::failure(frame.sequence, error)))
    }

    /// Completes a search. `failure` is the reason why one of its keys is still missing, if any is.
    ///
    /// One unusable key must not stop the programs that use another, so the search fails only if it finds
    /// nothing.
    pub fn finish_search(&mut self, token: &Token, search: Search, failure: Option<Error>) -> Response {
        let found = token.find(&search.template);
        let results = match (self.sessions.get_mut(&search.session), failure) {
            (None, _) => Err(Error::UnknownSession),
            (_, Some(failure)) if found.is_empty() => Err(failure),
            (Some(session), _) => {
                session.found = Some(found);
                Ok(Writer::default())
            }
        };
        search.origin.response(results)
    }

    fn try_handle(&mut self, token: &Token, frame: &Frame) -> Result<Step, Error> {
        if frame.is_oversized {
            // Like every failure, this ends the operation, which would otherwise sign only a part of the
            // data.
            let handle = request::signing_session(&frame.body);
            if let Some(session) = handle.and_then(|handle| self.sessions.get_mut(&handle)) {
                session.signature = None;
            }
            return Err(Error::Oversized);
        }

        let (call, request) = request::decode(&frame.body)?;
        let origin = Origin {
            sequence: frame.sequence,
            call,
        };
        let results = match request {
            Request::Initialize | Request::Finalize => self.close_all_sessions(),
            Request::GetInfo => description::module(),
            Request::GetSlotList { capacity } => Writer::default().list(&[SLOT], capacity),
            Request::Slot(SLOT, request) => self.handle_for_slot(request)?,
            Request::Slot(..) => return Err(Error::UnknownSlot),
            Request::Session(handle, request) => {
                return self.handle_for_session(token, origin, handle, request);
            }
        };
        Ok(origin.respond(results))
    }

    fn handle_for_slot(&mut self, request: SlotRequest) -> Result<Writer, Error> {
        Ok(match request {
            SlotRequest::GetSlotInfo => description::slot(),
            SlotRequest::GetTokenInfo => description::token(self.sessions.len()),
            SlotRequest::GetMechanismList { capacity } => {
                Writer::default().list(&mechanism::numbers(), capacity)
            }
            SlotRequest::GetMechanismInfo { mechanism } => {
                description::mechanism(mechanism::scheme_of(mechanism).ok_or(Error::UnknownMechanism)?)
            }
            SlotRequest::OpenSession { flags } => Writer::default().ulongs(&[self.open_session(flags)?]),
            SlotRequest::CloseAllSessions => self.close_all_sessions(),
        })
    }

    fn handle_for_session(
        &mut self,
        token: &Token,
        origin: Origin,
        handle: u64,
        request: SessionRequest<'_>,
    ) -> Result<Step, Error> {
        let session = self.sessions.get_mut(&handle).ok_or(Error::UnknownSession)?;
        let mut results = Writer::default();

        match request {
            SessionRequest::CloseSession => {
                self.sessions.remove(&handle);
                self.is_logged_in &= !self.sessions.is_empty();
            }
            SessionRequest::GetSessionInfo => results = session.describe(self.is_logged_in),
            SessionRequest::Login { user } => self.log_in(user)?,
            SessionRequest::Logout if self.is_logged_in => self.is_logged_in = false,
            SessionRequest::Logout => return Err(Error::NotLoggedIn),

            SessionRequest::GetAttributeValue { object, wanted } => {
                results = token.object(object).ok_or(Error::UnknownObject)?.read(&wanted);
            }
            SessionRequest::FindObjectsInit(_) if session.found.is_some() => {
                return Err(Error::OperationActive);
            }
            SessionRequest::FindObjectsInit(template) => {
                return Ok(Step::Search(Search {
                    missing_keys: token.missing_keys(&template),
                    origin,
                    session: handle,
                    template,
                }));
            }
            SessionRequest::FindObjects { count_max } => {
                let found = session.found.as_mut().ok_or(Error::NoOperation)?;
                let handles: Vec<u64> = found.drain(..count_max.min(found.len())).collect();
                results = results.list(&handles, count_max);
            }
            SessionRequest::FindObjectsFinal => drop(session.found.take().ok_or(Error::NoOperation)?),

            SessionRequest::SignInit {
                mechanism,
                parameters,
                key,
            } => {
                session.begin_signature(token, mechanism, parameters, key)?;
            }
            SessionRequest::CancelSigning => session.signature = None,
            SessionRequest::SignUpdate { data } => session.signature = Some(session.take_signature(data)?),
            SessionRequest::Sign { data, capacity } => return session.sign(origin, data, capacity),
            SessionRequest::SignFinal { capacity } => return session.sign(origin, &[], capacity),
        }
        Ok(origin.respond(results))
    }

    fn open_session(&mut self, flags: u64) -> Result<u64, Error> {
        if self.sessions.len() >= SESSIONS_MAX {
            return Err(Error::TooManySessions);
        }
        let session = Session {
            is_read_write: flags & CKF_RW_SESSION != 0,
            ..Session::default()
        };

        self.last_session += 1;
        self.sessions.insert(self.last_session, session);
        Ok(self.last_session)
    }

    fn close_all_sessions(&mut self) -> Writer {
        self.sessions.clear();
        self.is_logged_in = false;
        Writer::default()
    }

    fn log_in(&mut self, user: u64) -> Result<(), Error> {
        match user {
            CKU_USER if self.is_logged_in => return Err(Error::LoggedIn),
            CKU_USER => self.is_logged_in = true,
            CKU_CONTEXT_SPECIFIC => {}
            _ => return Err(Error::NoOfficer),
        }
        Ok(())
    }
}

impl Session {
    /// Returns the `CK_SESSION_INFO`.
    fn describe(&self, is_logged_in: bool) -> Writer {
        // The states are numbered from CKS_RO_PUBLIC_SESSION to CKS_RW_USER_FUNCTIONS.
        let state = 2 * u64::from(self.is_read_write) + u64::from(is_logged_in);
        let flags = CKF_SERIAL_SESSION | if self.is_read_write { CKF_RW_SESSION } else { 0 };
        let device_error = 0;
        Writer::default().ulongs(&[SLOT, state, flags, device_error])
    }

    fn begin_signature(
        &mut self,
        token: &Token,
        mechanism: u32,
        parameters: &[u8],
        handle: u64,
    ) -> Result<(), Error> {
        if self.signature.is_some() {
            return Err(Error::OperationActive);
        }
        let (key, key_type) = token.private_key(handle).ok_or(Error::NotPrivateKey)?;
        let signer = Signer::new(mechanism, parameters, key_type)?;
        self.signature = Some(Signature {
            key,
            key_type,
            signer,
        });
        Ok(())
    }

    /// Removes the signing operation and adds `data` to it. A failure therefore ends the operation, as
    /// PKCS#11 requires.
    fn take_signature(&mut self, data: &[u8]) -> Result<Signature, Error> {
        let mut signature = self.signature.take().ok_or(Error::NoOperation)?;
        signature.signer.update(data)?;
        Ok(signature)
    }

    fn sign(&mut self, origin: Origin, data: &[u8], capacity: usize) -> Result<Step, Error> {
        // Most programs first ask for the size. That needs no call to Concord, and leaves the operation as it
        // is.
        let size = self
            .signature
            .as_ref()
            .ok_or(Error::NoOperation)?
            .key_type
            .signature_bytes();
        if capacity < size {
            return Ok(origin.respond(Writer::default().byte(0).length(size)));
        }

        let Signature {
            key,
            key_type,
            signer,
        } = self.take_signature(data)?;
        let (algorithm, digest) = signer.finish()?;
        Ok(Step::Sign(Signing {
            key,
            algorithm,
            digest,
            origin,
            key_type,
        }))
    }
}
