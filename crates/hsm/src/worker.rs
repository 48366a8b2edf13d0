//! The process that loads one vendor's module and performs its client's requests.
//!
//! The calling thread only reads requests, so it notices the end of its input even while every PKCS#11 call
//! hangs. Each session has a thread of its own.

mod codes;
mod device;
mod gcm;
mod keys;
mod rsa;
mod transfer;

use crate::protocol::{self, Failure, LENGTH_BYTES, Operation, Request, Response};
use crate::{Cause, GcmIv, OaepHash, lock};
use codes::retry;
use cryptoki::session::Session;
use device::Device;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// More requests than a client ever has outstanding.
const QUEUED_REQUESTS_MAX: usize = 256;

/// How long running operations may continue after the input has ended. Some tokens are damaged if a write is
/// interrupted.
pub(crate) const EXIT_GRACE: Duration = Duration::from_secs(1);

/// Performs the requests from `input` until it ends, which also happens when the client dies.
///
/// The caller must then end the process without running exit handlers, because threads may still be inside
/// the vendor's module.
///
/// # Errors
/// Fails if the input is not a sequence of frames, or if no thread can be started.
pub fn serve(mut input: impl Read, output: impl Write + Send + 'static) -> io::Result<()> {
    let (sender, requests) = mpsc::sync_channel(QUEUED_REQUESTS_MAX);
    let queue = Arc::new(Queue {
        requests: Mutex::new(requests),
        output: Mutex::new(Box::new(output)),
        unanswered: AtomicUsize::new(0),
    });
    let opener = Arc::clone(&queue);
    thread::Builder::new().spawn(move || open(&opener))?;
    while let Some(request) = read_request(&mut input)? {
        queue.unanswered.fetch_add(1, Ordering::SeqCst);
        if sender.try_send(request).is_err() {
            return Err(io::Error::other("the client sent too many requests at once"));
        }
    }
    let deadline = Instant::now() + EXIT_GRACE;
    while queue.unanswered.load(Ordering::SeqCst) > 0 && Instant::now() < deadline {
        thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

fn read_request(input: &mut impl Read) -> io::Result<Option<Request>> {
    let mut length = [0; LENGTH_BYTES];
    let read = input.read_exact(&mut length).and_then(|()| {
        let mut message = protocol::buffer_for(length)?;
        input.read_exact(&mut message)?;
        protocol::decode(message)
    });
    match read {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        read => read.map(Some),
    }
}

struct Queue {
    requests: Mutex<mpsc::Receiver<Request>>,
    output: Mutex<Box<dyn Write + Send>>,
    unanswered: AtomicUsize,
}

impl Queue {
    fn next(&self) -> Option<Request> {
        lock(&self.requests).recv().ok()
    }

    fn respond(&self, id: u64, result: Result<Response, Failure>) {
        let encode = |result: Result<Response, Failure>| {
            let mut response = result.unwrap_or_else(|failure| Response {
                failure: Some(failure),
                ..Response::default()
            });
            response.id = id;
            protocol::encode(&response)
        };
        let too_long = |error: io::Error| encode(Err(Failure::new(Cause::Refused, error.to_string())));
        if let Ok(frame) = encode(result).or_else(too_long) {
            // A failed write means that the client is gone, which the reading thread notices too.
            let _ = lock(&self.output).write_all(&frame);
        }
        self.unanswered.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Performs the first request, and starts a thread for each session.
fn open(queue: &Arc<Queue>) {
    let Some(Request { id, operation }) = queue.next() else {
        return;
    };
    let opened = match operation {
        Some(Operation::Open(open)) => Device::open(&open),
        _ => Err(out_of_order()),
    };

    let started = match opened {
        Ok((device, sessions)) => start_threads(queue, device, sessions),
        Err(failure) => Err(failure),
    };
    queue.respond(id, started);
}

/// Starts a thread for each session, which performs requests from the queue.
fn start_threads(queue: &Arc<Queue>, device: Device, sessions: Vec<Session>) -> Result<Response, Failure> {
    let device = Arc::new(device);
    for session in sessions {
        let queue = Arc::clone(queue);
        let device = Arc::clone(&device);
        let spawned = thread::Builder::new().spawn(move || {
            while let Some(Request { id, operation }) = queue.next() {
                let operation = operation.ok_or_else(out_of_order);
                queue.respond(id, operation.and_then(|it| perform(&device, &session, it)));
            }
        });
        let describe = |error| format!("the worker cannot start a thread: {error}");
        spawned.map_err(|error| Failure::new(Cause::ModuleNotLoaded, describe(error)))?;
    }
    Ok(Response::default())
}

fn perform(device: &Device, session: &Session, operation: Operation) -> Result<Response, Failure> {
    let done = |()| Response::default();
    match operation {
        Operation::Open(_) => Err(out_of_order()),
        Operation::Login(login) => device.login(session, &login).map(done),
        Operation::SelfTest(iv) => {
            let iv = GcmIv::try_from(iv).map_err(|_| out_of_order())?;
            device.self_test(session, iv).map(done)
        }
        Operation::CheckHealth(()) => device.check_health(session).map(done),
        Operation::Encrypt(request) => device.encrypt(session, &request),
        Operation::Decrypt(request) => device.decrypt(session, &request),
        Operation::Random(bytes) => Ok(Response::with_data(retry(|| session.generate_random_vec(bytes))?)),
        Operation::LoadKey(key) => device.load_key(session, &key).map(done),
        Operation::StoreNewKey(key) => device.store_new_key(session, &key).map(Response::from),
        Operation::GenerateWrappedKey(()) => device.generate_wrapped_key(session).map(Response::with_data),
        Operation::DestroyKey(name) => device.destroy_key(session, &name).map(done),
        Operation::ListKeys(()) => Ok(Response {
            names: keys::list(session)?,
            ..Response::default()
        }),
        Operation::FindTransferKey(()) => Ok(Response {
            trusted: device.transfer_key(session)?.trusted,
            ..Response::default()
        }),
        Operation::TestTransferKey(wrapped) => device.test_transfer_key(session, &wrapped).map(done),
        Operation::GenerateTransferKey(()) => device.generate_transfer_key(session).map(done),
        Operation::GenerateImportKey(()) => device.generate_import_key(session),
        Operation::SetRecipient(key) => device.set_recipient(session, key).map(done),
        Operation::ExportTransferKey(hash) => {
            let hash = OaepHash::try_from(hash).map_err(|_| out_of_order())?;
            device.export_transfer_key(session, hash).map(Response::with_data)
        }
        Operation::ImportTransferKey(wrapped) => device.import_transfer_key(session, &wrapped).map(done),
        Operation::CommitTransferKey(()) => device.commit_transfer_key(session).map(done),
        Operation::FindRsaKeys(label) => rsa::find(session, &label),
        Operation::GenerateRsaKey(label) => rsa::generate(session, &label),
        Operation::RsaDecrypt(ciphertext) => rsa::decrypt(session, &ciphertext).map(Response::with_data),
    }
}

fn out_of_order() -> Failure {
    Failure::new(Cause::Refused, "the worker did not expect this request")
}
