//! Makes a listener close before its connections when the process is killed.
//!
//! Linux releases the sockets of a dead process from the highest descriptor to the lowest. A listener normally has a
//! lower descriptor than its connections, so it outlives them and accepts a caller's retry. A balancer cannot tell the
//! new connection from a working one, and the caller loses another of its three attempts.

use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Resource, getrlimit};
use std::os::fd::RawFd;
use tokio::net::TcpSocket;

/// The end of the range that listeners take. The kernel's table grows to the highest descriptor, so a larger value would
/// waste memory. Connections above it close before the listeners.
const DESCRIPTORS_MAX: u64 = 65_536;

/// The number of descriptors in that range.
const LISTENERS_MAX: u64 = 32;

/// Gives a socket that is not yet bound one of the last descriptors. If none is free, the socket keeps its descriptor.
pub(super) fn with_high_descriptor(socket: TcpSocket) -> TcpSocket {
    let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let lowest = allowed.min(DESCRIPTORS_MAX).saturating_sub(LISTENERS_MAX);

    match fcntl_dupfd_cloexec(&socket, RawFd::try_from(lowest).unwrap_or_default()) {
        Ok(copy) => TcpSocket::from_std_stream(copy.into()),
        Err(_) => socket,
    }
}

#[cfg(test)]
mod tests {
    use crate::admission::{Capacity, Listener};
    use kms_platform::config::Limits;
    use std::os::fd::AsRawFd;
    use tokio::net::TcpStream;

    #[tokio::test]
    async fn listener_has_a_higher_descriptor_than_its_connections() {
        let address = ([127, 0, 0, 1], 0).into();
        let bound = Listener::bind("test", address, Capacity::new(10, 0), &Limits::default());
        let listener = bound.unwrap().tcp;

        let mut connections = Vec::new();
        for _ in 0..10 {
            let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let (accepted, _) = listener.accept().await.unwrap();
            assert!(accepted.as_raw_fd() < listener.as_raw_fd());
            connections.push((client, accepted));
        }
    }
}
