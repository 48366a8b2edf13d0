//! Derives the method, the response type and the retry rule of each request from its declaration in proto/.

use kms_proto::admin::v1 as admin;
use kms_proto::kms::v1 as kms;
use prost::{Message, Name};

use super::Repeat;

/// gRPC's usual limit.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The only method that responds with a stream.
pub(super) const CREATE_BACKUP: Method = Method {
    is_streaming: true,
    ..Method::unary("/concord.kms.admin.v1.Admin/CreateBackup", Repeat::Reads)
};

/// The request of a method that responds with one message.
pub(crate) trait Rpc: Message {
    type Response: Name + Default;

    const METHOD: Method;
}

/// How to call a gRPC method.
#[derive(Clone, Copy)]
pub(crate) struct Method {
    pub(super) path: &'static str,
    /// The path for a call that addresses another region. Only KMS operations have one. Nodes that would ignore the
    /// addressed region reject this path.
    pub(super) addressed_path: Option<&'static str>,
    pub(super) repeat: Repeat,
    /// For a stream, the limit applies to each message.
    pub(super) response_bytes_max: usize,
    pub(super) is_streaming: bool,
}

impl Method {
    const fn unary(path: &'static str, repeat: Repeat) -> Self {
        Self {
            path,
            addressed_path: None,
            repeat,
            response_bytes_max: RESPONSE_BYTES_MAX,
            is_streaming: false,
        }
    }
}

/// The retry rule of an operation's kind. A declaration does not say whether the request id deduplicates a
/// change. If it does not, the caller must pass `Repeat::Unsafe` to `Connection::call_with`.
macro_rules! default_repeat {
    (look) => {
        Repeat::Reads
    };
    (change) => {
        Repeat::Safe
    };
}

macro_rules! addressed_path {
    ("concord.kms.v1.Kms" $name:ident) => {
        Some(concat!("/concord.kms.v1.AddressedKms/", stringify!($name)))
    };
    ($service:tt $name:ident) => {
        None
    };
}

macro_rules! rpc {
    ($service:tt $name:ident $kind:ident $request:ty => $response:ty) => {
        impl Rpc for $request {
            type Response = $response;

            const METHOD: Method = Method {
                addressed_path: addressed_path!($service $name),
                ..Method::unary(
                    concat!("/", $service, "/", stringify!($name)),
                    default_repeat!($kind),
                )
            };
        }
    };
}

macro_rules! admin_rpcs {
    ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
        $(rpc!("concord.kms.admin.v1.Admin" $name $kind admin::$request => admin::$response);)+
    };
}

macro_rules! kms_rpcs {
    (
        single { $($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+ }
        batch { $($batch_method:ident $batch:ident $item:ident $items:ident -> $results:ident;)+ }
    ) => {
        $(rpc!("concord.kms.v1.Kms" $name $kind kms::$request => kms::$response);)+
        // A batch only uses keys, so it changes nothing.
        $(rpc!("concord.kms.v1.Kms" $batch look kms::$items => kms::$results);)+
    };
}

kms_proto::every_admin_operation!(admin_rpcs);
kms_proto::every_kms_rpc!(kms_rpcs);
rpc!("concord.kms.v1.Iam" Call change kms::IamRequest => kms::IamResponse);
