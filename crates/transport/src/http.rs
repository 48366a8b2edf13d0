//! The HTTP/1.1 and HTTP/2 server of the listeners that do not speak gRPC, and its limits.

mod body;
mod body_memory;
mod connection;
mod lingering;
mod listener;
mod request_body;
mod secret_buffer;

pub use body::{BodyError, BodyLimits, ReadBody};
pub(crate) use body_memory::{BodyMemory, Reservation};
pub use connection::{HandledRequest, RequestHandler};
pub use listener::HttpServer;
pub use request_body::RequestBody;
pub use secret_buffer::SecretBuffer;
