//! Frames the results of calls.

use crate::Error;
use crate::request::Call;
use crate::wire::Writer;

/// The call that a failure is sent as.
const FAILURE: Call = Call {
    number: 0,
    results: "u",
};

/// The response to one request. Responses may be sent in any order.
#[derive(Debug)]
pub struct Response {
    /// The complete frame.
    pub bytes: Vec<u8>,
    /// Why the call failed, if it did. The frame has only the error's code.
    pub error: Option<Error>,
}

impl Response {
    pub(crate) fn new(sequence: u32, call: Call, results: Result<Writer, Error>) -> Self {
        let results = match results {
            Ok(results) => results,
            Err(error) => return Self::failure(sequence, error),
        };
        let body = Writer::default()
            .u32(call.number)
            .bytes(call.results.as_bytes())
            .raw(&results.0);

        Self {
            bytes: Writer::default().u32(sequence).length(0).bytes(&body.0).0,
            error: None,
        }
    }

    pub(crate) fn failure(sequence: u32, error: Error) -> Self {
        let code = Writer::default().ulongs(&[error.code()]);
        Self {
            error: Some(error),
            ..Self::new(sequence, FAILURE, Ok(code))
        }
    }
}
