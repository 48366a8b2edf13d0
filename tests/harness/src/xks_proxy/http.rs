//! The test proxy's connections, with the faults of TLS and HTTP. It writes HTTP by hand, because a library
//! would refuse to send most of them.

use super::{Fault, Shared, api};
use anyhow::Context;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// A POST request.
pub(super) struct Request {
    pub(super) path: String,
    /// The names are in lower case.
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Vec<u8>,
}

pub(super) async fn serve(mut socket: TcpStream, shared: Arc<Shared>) -> anyhow::Result<()> {
    socket.set_nodelay(true)?;
    let first_fault = shared.state().fault.clone();
    match first_fault {
        Fault::HangBeforeTls => return drain(socket).await,
        Fault::NoTls => {
            socket.write_all(response(400, "", "").as_bytes()).await?;
            return drain(socket).await;
        }
        _ => {}
    }
    let faulty_tls = |fault: &Fault| {
        shared
            .faulty_tls
            .iter()
            .find(|(kind, _)| kind == fault)
            .map(|(_, tls)| tls)
    };
    let acceptor = TlsAcceptor::from(Arc::clone(faulty_tls(&first_fault).unwrap_or(&shared.tls)));
    let mut stream = match acceptor.accept(socket).into_fallible().await {
        Ok(stream) => BufReader::new(stream),
        // Closing a socket with unread data would reset it, and the client could miss the TLS alert.
        Err((_, socket)) => return drain(socket).await,
    };
    let mut is_kept = false;
    loop {
        let request = read_request(&mut stream).await?;
        let fault = shared.state().fault.clone();
        let affects_handshake =
            faulty_tls(&fault).is_some() || matches!(fault, Fault::HangBeforeTls | Fault::NoTls);
        if affects_handshake && fault != first_fault {
            return Ok(());
        }
        let (status, body) = api::respond(&shared, &request, &fault);
        let valid = response(status, "", &body.to_string());
        let sent = match &fault {
            Fault::Hang => return drain(stream).await,
            Fault::Close => return Ok(()),
            Fault::CloseKept if is_kept => return Ok(()),
            Fault::NotHttp => "220 ready\r\n\r\n".to_owned(),
            Fault::Respond(status, body) => response(*status, "", body),
            Fault::Redirect(status, url) => {
                response(*status, &format!("location: {url}\r\n"), &body.to_string())
            }
            Fault::Oversized => response(status, "", &format!("{body}{}", " ".repeat(1 << 20))),
            Fault::Truncate => {
                stream.write_all(&valid.as_bytes()[..valid.len() - 1]).await?;
                return Ok(stream.shutdown().await?);
            }
            Fault::Drip => {
                for byte in valid.bytes() {
                    stream.write_all(&[byte]).await?;
                    stream.flush().await?;
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                continue;
            }
            _ => valid,
        };
        stream.write_all(sent.as_bytes()).await?;
        stream.flush().await?;
        is_kept = true;
    }
}

async fn read_request(stream: &mut (impl AsyncBufRead + Unpin)) -> anyhow::Result<Request> {
    let mut lines = (&mut *stream).lines();
    let first = lines
        .next_line()
        .await?
        .context("the client closed the connection")?;
    let path = first
        .strip_prefix("POST ")
        .and_then(|rest| rest.strip_suffix(" HTTP/1.1"));
    let path = path.context("not a POST request")?.to_owned();
    let mut headers = BTreeMap::new();
    while let Some((name, value)) = lines.next_line().await?.unwrap_or_default().split_once(':') {
        headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
    }
    let mut body = vec![0; headers.get("content-length").context("no length")?.parse()?];
    stream.read_exact(&mut body).await?;
    Ok(Request { path, headers, body })
}

fn response(status: u16, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status} Status\r\n{headers}content-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}"
    )
}

/// Discards input until the client closes the connection.
async fn drain(mut stream: impl AsyncRead + Unpin) -> anyhow::Result<()> {
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    Ok(())
}
