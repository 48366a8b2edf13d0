//! Serves the token to programs, over the standard streams or a Unix socket.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kms_pkcs11::{Application, Frames, PROTOCOL_VERSION, Response, Step};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use super::keys::Keys;
use super::log;
use crate::failure::Failure;

/// The maximum number of programs that the socket serves concurrently. Further ones are disconnected,
/// because they would otherwise hang.
const CONNECTIONS_MAX: usize = 512;

/// The maximum number of concurrent calls from one program. Its other threads wait.
const CALLS_MAX: usize = 64;

const READ_BYTES: usize = 16 << 10;

/// The pause after a connection could not be accepted, as when the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves the program that has started this process, until it disconnects.
pub(super) async fn standard_streams(keys: &Keys) -> Result<(), Failure> {
    let opened = || -> io::Result<_> {
        let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        Ok((input.metadata()?.file_type(), OwnedFd::from(input)))
    };
    let (kind, input) = opened().map_err(Failure::local("cannot use standard input"))?;

    let result = if kind.is_socket() {
        serve_socket_pair(keys, input).await
    } else if kind.is_fifo() {
        serve_pipes(keys, input).await
    } else {
        return Err(Failure::Usage(
            "this command is for p11-kit to start: name it in a module file, or use --socket".to_owned(),
        ));
    };
    result.map_err(Failure::local("cannot serve the program"))
}

/// p11-kit passes one socket as both standard input and standard output.
async fn serve_socket_pair(keys: &Keys, socket: OwnedFd) -> io::Result<()> {
    let socket = std::os::unix::net::UnixStream::from(socket);
    socket.set_nonblocking(true)?;
    serve_stream(keys, UnixStream::from_std(socket)?).await
}

/// A program between p11-kit and this process, such as `ssh` or `sudo`, may pass pipes instead.
async fn serve_pipes(keys: &Keys, input: OwnedFd) -> io::Result<()> {
    let output = pipe::Sender::from_owned_fd(io::stdout().as_fd().try_clone_to_owned()?)?;
    serve(keys, pipe::Receiver::from_owned_fd(input)?, output).await
}

/// Serves every program that connects to the socket at `path`, until SIGTERM or SIGINT.
pub(super) async fn socket(keys: Rc<Keys>, path: &Path, mode: u32) -> Result<(), Failure> {
    let watch = |kind| signal(kind).map_err(Failure::local("cannot handle signals"));
    let (mut terminate, mut interrupt) = (watch(SignalKind::terminate())?, watch(SignalKind::interrupt())?);
    let (listener, _file) = kms_kubernetes_plugin::socket::listen(path, mode)
        .await
        .map_err(Failure::local(format!("cannot listen on {}", path.display())))?;
    log(&format!("listening on {}", path.display()));

    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = connections.join_next() => continue,
            _ = terminate.recv() => return Ok(()),
            _ = interrupt.recv() => return Ok(()),
        };

        match accepted {
            Ok(_) if connections.len() >= CONNECTIONS_MAX => {
                log(&format!(
                    "refused a program, because {CONNECTIONS_MAX} are connected"
                ));
            }
            Ok((stream, _)) => {
                let keys = Rc::clone(&keys);
                connections.spawn_local(async move {
                    if let Err(error) = serve_stream(&keys, stream).await {
                        log(&format!("disconnected a program: {error}"));
                    }
                });
            }
            Err(error) => {
                log(&format!("cannot accept a connection: {error}"));
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve_stream(keys: &Keys, mut stream: UnixStream) -> io::Result<()> {
    let (input, output) = stream.split();
    serve(keys, input, output).await
}

/// Serves one program. It may end at any time, even during a call.
async fn serve(
    keys: &Keys,
    input: impl AsyncRead + Unpin,
    output: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    match exchange(keys, input, output).await {
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe | ErrorKind::ConnectionReset
            ) =>
        {
            Ok(())
        }
        result => result,
    }
}

/// Answers each request as soon as its result is known. All threads of a program share one connection, so
/// they would otherwise wait for each other's signatures.
async fn exchange(
    keys: &Keys,
    mut input: impl AsyncRead + Unpin,
    mut output: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let _offered_version = input.read_u8().await?;
    output.write_u8(PROTOCOL_VERSION).await?;

    let application = RefCell::new(Application::default());
    let mut frames = Frames::default();
    let mut calls = FuturesUnordered::new();
    let mut buffer = vec![0; READ_BYTES];
    loop {
        while calls.len() < CALLS_MAX
            && let Some(frame) = frames.pop().map_err(io::Error::other)?
        {
            let step = application.borrow_mut().handle(&keys.token.borrow(), &frame);
            calls.push(complete(keys, &application, step));
        }

        tokio::select! {
            biased;
            Some(response) = calls.next() => {
                if let Some(error) = response.error.filter(|error| error.concerns_user()) {
                    log(&format!("error: {error}"));
                }
                output.write_all(&response.bytes).await?;
            }
            read = input.read(&mut buffer), if calls.len() < CALLS_MAX => match read? {
                0 => return Ok(()),
                length => frames.push(&buffer[..length]),
            },
        }
    }
}

async fn complete(keys: &Keys, application: &RefCell<Application>, step: Step) -> Response {
    match step {
        Step::Respond(response) => response,
        // The boxes keep the far more frequent responses small.
        Step::Sign(signing) => Box::pin(keys.sign(signing)).await,
        Step::Search(search) => {
            let failure = Box::pin(keys.fetch(&search.missing_keys)).await;
            application
                .borrow_mut()
                .finish_search(&keys.token.borrow(), search, failure)
        }
    }
}
