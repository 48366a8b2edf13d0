//! Request and response messages: versions, batches, the ID placeholder and size limits.

use crate::attributes::date;
use crate::ttlv::{HEADER_BYTES, Item, parse_header};
use crate::{Failure, Reason, codes, requests, tag};
use kms_domain::vocabulary::{KeyId, KmipOperation, Timestamp};
use std::collections::VecDeque;

/// The maximum size of a request message.
pub const REQUEST_BYTES_MAX: usize = 64 << 10;

/// The size of a response message from which further results are replaced by failures.
const RESPONSE_BYTES_MAX: usize = 128 << 10;
const BATCH_ITEMS_MAX: usize = 32;
const RESULT_MESSAGE_CHARS_MAX: usize = 512;

/// Values of the Batch Error Continuation Option.
const CONTINUE: u32 = 1;
const STOP: u32 = 2;

/// A protocol version 1.x, by its minor number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(pub i32);

impl Version {
    /// The supported versions, newest first.
    pub const ALL: [Self; 5] = [Self(4), Self(3), Self(2), Self(1), Self(0)];

    /// Returns the Protocol Version structure.
    pub fn to_item(self) -> Item {
        tag::PROTOCOL_VERSION.structure([
            tag::PROTOCOL_VERSION_MAJOR.integer(1),
            tag::PROTOCOL_VERSION_MINOR.integer(self.0),
        ])
    }
}

/// One operation of a message.
#[derive(Debug)]
pub struct Request {
    /// The requested operation.
    pub operation: KmipOperation,
    /// The version of the message.
    pub version: Version,
    /// The Unique Identifier or the ID placeholder, if the operation applies to an existing object.
    pub id: Option<String>,
    /// The Request Payload.
    pub payload: Item,
    /// The space that the response message has left for the fields of this request's Response Payload.
    pub response_bytes_max: usize,
}

impl Request {
    /// The id of the object, if it has the form of this service's ids.
    pub fn key_id(&self) -> Option<KeyId> {
        self.id.as_ref()?.parse().ok()
    }

    /// Rejects a change whose response would not fit. The client would otherwise take its success for a failure.
    pub(crate) fn check_response_size(&self, fields: &[Item]) -> Result<(), Failure> {
        if fields.iter().map(Item::encoded_len).sum::<usize>() > self.response_bytes_max {
            return Err(Reason::ResponseTooLarge
                .because("nothing was changed, because the response would be too large"));
        }
        Ok(())
    }

    /// Returns a message with only this request, for another region.
    pub fn to_message(&self) -> Item {
        let operation = tag::OPERATION.enumeration(codes::operation(self.operation));
        let empty = response(
            self.version,
            vec![result_item(&[operation], Ok(Vec::new()))],
            Timestamp(0),
        );
        let limit = self.response_bytes_max.min(RESPONSE_BYTES_MAX) + empty.encoded_len();
        let id = self.id.iter().map(|id| tag::UNIQUE_IDENTIFIER.text(id));
        let others = self
            .payload
            .fields()
            .unwrap_or_default()
            .iter()
            .filter(|field| field.tag != tag::UNIQUE_IDENTIFIER);
        let item = requests::item(self.operation, id.chain(others.cloned()));
        requests::message(
            self.version,
            &[tag::MAXIMUM_RESPONSE_SIZE.integer(limit as i32)],
            &[item],
        )
    }
}

/// Returns the size of the request that starts with `header`, so that a wrong one is refused before it is read.
pub fn request_length(header: [u8; HEADER_BYTES]) -> Result<usize, Failure> {
    let (tag::REQUEST_MESSAGE, 1, length) = parse_header(header) else {
        return Err(Reason::InvalidMessage.because("the message is not a KMIP request in binary TTLV"));
    };
    let length = length.saturating_add(HEADER_BYTES);
    if length > REQUEST_BYTES_MAX {
        return Err(Reason::InvalidMessage.because(format!(
            "the request has {length} bytes, but the limit is {REQUEST_BYTES_MAX}"
        )));
    }
    Ok(length)
}

/// Returns the response to a message whose version is unknown.
pub fn rejection(failure: &Failure, now: Timestamp) -> Item {
    response(Version(0), vec![result_item(&[], Err(failure))], now)
}

/// A message in progress. Call [`Batch::next_request`] and [`Batch::record`] in turn, and then [`Batch::finish`].
#[derive(Debug)]
pub struct Batch {
    version: Version,
    continues_after_failure: bool,
    response_bytes_max: usize,
    response_bytes: usize,
    waiting: VecDeque<Item>,
    /// The fields of the current item that its result repeats.
    echoed: Vec<Item>,
    placeholder: Option<String>,
    results: Vec<Item>,
    /// The failure of the whole message, until it is yielded.
    invalid: Option<Failure>,
}

impl Batch {
    /// Decodes a message. An invalid one yields a single failure.
    pub fn decode(bytes: &[u8]) -> Self {
        let mut batch = Self {
            version: Version(0),
            continues_after_failure: false,
            response_bytes_max: RESPONSE_BYTES_MAX,
            response_bytes: response(Version(0), Vec::new(), Timestamp(0)).encoded_len(),
            waiting: VecDeque::new(),
            echoed: Vec::new(),
            placeholder: None,
            results: Vec::new(),
            invalid: None,
        };
        batch.invalid = batch.read(bytes).err().map(|failure| match failure.reason {
            Reason::FeatureNotSupported => failure,
            _ => Reason::InvalidMessage.because(failure.message),
        });
        batch
    }

    fn read(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let message = Item::decode(bytes)?;
        let header = message.field(tag::REQUEST_HEADER)?;
        let version = header.field(tag::PROTOCOL_VERSION)?;
        self.version = Version::ALL
            .into_iter()
            .find(|known| known.to_item() == *version)
            .ok_or_else(|| Reason::InvalidMessage.because("this server supports only KMIP 1.0 to 1.4"))?;
        let count = message.all(tag::BATCH_ITEM).count();
        if !(1..=BATCH_ITEMS_MAX).contains(&count)
            || header.field(tag::BATCH_COUNT)?.count()? as usize != count
        {
            return Err(Reason::InvalidMessage.because(format!("the message has {count} batch items, but must have 1 to {BATCH_ITEMS_MAX} and a matching Batch Count")));
        }
        if let Some(limit @ 1..) = header.optional(tag::MAXIMUM_RESPONSE_SIZE, Item::count)? {
            self.response_bytes_max = RESPONSE_BYTES_MAX.min(limit as usize);
        }
        match header.optional(tag::BATCH_ERROR_CONTINUATION_OPTION, Item::enumeration)? {
            Some(CONTINUE) => self.continues_after_failure = true,
            Some(option) if option != STOP && count > 1 => {
                return Err(
                    Reason::FeatureNotSupported.because("a batch cannot be undone; use Stop or Continue")
                );
            }
            _ => {}
        }
        self.waiting = message.all(tag::BATCH_ITEM).cloned().collect();
        Ok(())
    }

    /// Returns the next request, or the failure to record in its place.
    pub fn next_request(&mut self) -> Option<Result<Request, Failure>> {
        if let Some(failure) = self.invalid.take() {
            return Some(Err(failure));
        }
        let item = self.waiting.pop_front()?;
        self.echoed = [tag::OPERATION, tag::UNIQUE_BATCH_ITEM_ID]
            .into_iter()
            .filter_map(|tag| item.all(tag).next().cloned())
            .collect();
        Some(self.request(&item))
    }

    fn request(&self, item: &Item) -> Result<Request, Failure> {
        use KmipOperation::{Create, DiscoverVersions, Locate, Query, Register};
        let code = item.field(tag::OPERATION)?.enumeration()?;
        let operation = *KmipOperation::ALL
            .iter()
            .find(|known| codes::operation(**known) == code)
            .ok_or_else(|| {
                Reason::OperationNotSupported.because(format!("operation {code:#04x} is not supported"))
            })?;

        for extension in item.all(tag::MESSAGE_EXTENSION) {
            if extension.field(tag::CRITICALITY_INDICATOR)?.boolean()? {
                return Err(
                    Reason::FeatureNotSupported.because("critical message extensions are not supported")
                );
            }
        }

        let mut fields = Vec::new();
        for field in item
            .optional(tag::REQUEST_PAYLOAD, Item::fields)?
            .unwrap_or_default()
        {
            // FortiGate wraps the attributes of a search in this structure.
            if operation == Locate && field.tag == tag::TEMPLATE_ATTRIBUTE {
                fields.extend_from_slice(field.fields()?);
            } else {
                fields.push(field.clone());
            }
        }
        let payload = tag::REQUEST_PAYLOAD.structure(fields);

        let id = match operation {
            Create | Register | Locate | Query | DiscoverVersions => None,
            _ => payload
                .optional(tag::UNIQUE_IDENTIFIER, Item::text)?
                .or(self.placeholder.as_deref())
                .map(str::to_owned),
        };
        let used_bytes = self.response_bytes + result_item(&self.echoed, Ok(Vec::new())).encoded_len();
        Ok(Request {
            operation,
            version: self.version,
            id,
            payload,
            response_bytes_max: self.response_bytes_max.saturating_sub(used_bytes),
        })
    }

    /// Records the fields of the current request's Response Payload, or its failure.
    pub fn record(&mut self, result: Result<Vec<Item>, Failure>) {
        use KmipOperation::{Check, Create, Import, Locate, ReKey, Register};
        let mut item = match result {
            Ok(fields) => result_item(&self.echoed, Ok(fields)),
            Err(failure) => result_item(&self.echoed, Err(&failure)),
        };
        let is_too_large = item.field(tag::RESPONSE_PAYLOAD).is_ok()
            && self.response_bytes + item.encoded_len() > self.response_bytes_max;
        if is_too_large {
            let failure =
                Reason::ResponseTooLarge.because(format!("the limit is {} bytes", self.response_bytes_max));
            item = result_item(&self.echoed, Err(&failure));
        }

        let payload = item.field(tag::RESPONSE_PAYLOAD).ok();
        let sets_placeholder =
            [Create, Register, Import, ReKey, Locate, Check]
                .into_iter()
                .any(|operation| {
                    self.echoed
                        .contains(&tag::OPERATION.enumeration(codes::operation(operation)))
                });
        // A failure or an ambiguous result clears the placeholder, so that Destroy cannot hit another object.
        if sets_placeholder {
            self.placeholder = payload
                .and_then(|payload| payload.field(tag::UNIQUE_IDENTIFIER).and_then(Item::text).ok())
                .map(str::to_owned);
        }

        if payload.is_none() && !self.continues_after_failure {
            self.waiting.clear();
        }
        self.response_bytes += item.encoded_len();
        self.results.push(item);
    }

    /// Returns the Response Message.
    pub fn finish(self, now: Timestamp) -> Item {
        response(self.version, self.results, now)
    }
}

fn result_item(echoed: &[Item], result: Result<Vec<Item>, &Failure>) -> Item {
    let mut fields = echoed.to_vec();
    fields.push(tag::RESULT_STATUS.enumeration(u32::from(result.is_err())));
    match result {
        Ok(payload) => fields.push(tag::RESPONSE_PAYLOAD.structure(payload)),
        Err(failure) => {
            // PyKMIP can decode only ASCII.
            let message: String = failure
                .message
                .chars()
                .map(|letter| if letter.is_ascii() { letter } else { '?' })
                .take(RESULT_MESSAGE_CHARS_MAX)
                .collect();
            fields.extend([
                tag::RESULT_REASON.enumeration(failure.reason as u32),
                tag::RESULT_MESSAGE.text(message),
            ]);
        }
    }
    tag::BATCH_ITEM.structure(fields)
}

fn response(version: Version, results: Vec<Item>, now: Timestamp) -> Item {
    let header = tag::RESPONSE_HEADER.structure([
        version.to_item(),
        tag::TIME_STAMP.with(date(now)),
        tag::BATCH_COUNT.integer(results.len() as i32),
    ]);
    tag::RESPONSE_MESSAGE.structure([header].into_iter().chain(results))
}
