//! The tags that this server reads or writes (KMIP 1.4, section 9.1.3.1).

use std::fmt;

/// The three bytes that identify a field.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Tag(pub u32);

macro_rules! tags {
    ($($name:ident = $number:literal,)+) => {
        $(
            #[doc = concat!("The tag ", stringify!($number), ".")]
            pub const $name: Tag = Tag($number);
        )+

        impl fmt::Debug for Tag {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self.0 {
                    $($number => f.write_str(stringify!($name)),)+
                    number => write!(f, "{number:#08x}"),
                }
            }
        }
    };
}

tags! {
    ATTRIBUTE = 0x42_0008,
    ATTRIBUTE_INDEX = 0x42_0009,
    ATTRIBUTE_NAME = 0x42_000a,
    ATTRIBUTE_VALUE = 0x42_000b,
    AUTHENTICATED_ENCRYPTION_ADDITIONAL_DATA = 0x42_00fe,
    AUTHENTICATED_ENCRYPTION_TAG = 0x42_00ff,
    AUTHENTICATION = 0x42_000c,
    BATCH_COUNT = 0x42_000d,
    BATCH_ERROR_CONTINUATION_OPTION = 0x42_000e,
    BATCH_ITEM = 0x42_000f,
    BLOCK_CIPHER_MODE = 0x42_0011,
    COMPROMISE_OCCURRENCE_DATE = 0x42_0021,
    CREDENTIAL = 0x42_0023,
    CREDENTIAL_TYPE = 0x42_0024,
    CREDENTIAL_VALUE = 0x42_0025,
    CRITICALITY_INDICATOR = 0x42_0026,
    CRYPTOGRAPHIC_ALGORITHM = 0x42_0028,
    CRYPTOGRAPHIC_LENGTH = 0x42_002a,
    CRYPTOGRAPHIC_PARAMETERS = 0x42_002b,
    CRYPTOGRAPHIC_USAGE_MASK = 0x42_002c,
    DATA = 0x42_00c2,
    DIGEST_VALUE = 0x42_0035,
    HASHING_ALGORITHM = 0x42_0038,
    IV_COUNTER_NONCE = 0x42_003d,
    IV_LENGTH = 0x42_00cd,
    KEY_BLOCK = 0x42_0040,
    KEY_COMPRESSION_TYPE = 0x42_0041,
    KEY_FORMAT_TYPE = 0x42_0042,
    KEY_MATERIAL = 0x42_0043,
    KEY_VALUE = 0x42_0045,
    KEY_WRAP_TYPE = 0x42_00f8,
    KEY_WRAPPING_DATA = 0x42_0046,
    KEY_WRAPPING_SPECIFICATION = 0x42_0047,
    LEASE_TIME = 0x42_0049,
    LINK_TYPE = 0x42_004b,
    LINKED_OBJECT_IDENTIFIER = 0x42_004c,
    MAXIMUM_ITEMS = 0x42_004f,
    MAXIMUM_RESPONSE_SIZE = 0x42_0050,
    MESSAGE_EXTENSION = 0x42_0051,
    NAME = 0x42_0053,
    NAME_TYPE = 0x42_0054,
    NAME_VALUE = 0x42_0055,
    OBJECT_GROUP_MEMBER = 0x42_00ac,
    OBJECT_TYPE = 0x42_0057,
    OFFSET = 0x42_0058,
    OFFSET_ITEMS = 0x42_00d4,
    OPAQUE_DATA_TYPE = 0x42_0059,
    OPAQUE_DATA_VALUE = 0x42_005a,
    OPAQUE_OBJECT = 0x42_005b,
    OPERATION = 0x42_005c,
    PADDING_METHOD = 0x42_005f,
    PASSWORD = 0x42_00a1,
    PROTOCOL_VERSION = 0x42_0069,
    PROTOCOL_VERSION_MAJOR = 0x42_006a,
    PROTOCOL_VERSION_MINOR = 0x42_006b,
    QUERY_FUNCTION = 0x42_0074,
    RANDOM_IV = 0x42_00c5,
    REPLACE_EXISTING = 0x42_0124,
    REQUEST_HEADER = 0x42_0077,
    REQUEST_MESSAGE = 0x42_0078,
    REQUEST_PAYLOAD = 0x42_0079,
    RESPONSE_HEADER = 0x42_007a,
    RESPONSE_MESSAGE = 0x42_007b,
    RESPONSE_PAYLOAD = 0x42_007c,
    RESULT_MESSAGE = 0x42_007d,
    RESULT_REASON = 0x42_007e,
    RESULT_STATUS = 0x42_007f,
    REVOCATION_MESSAGE = 0x42_0080,
    REVOCATION_REASON = 0x42_0081,
    REVOCATION_REASON_CODE = 0x42_0082,
    RNG_ALGORITHM = 0x42_00da,
    SECRET_DATA = 0x42_0085,
    SECRET_DATA_TYPE = 0x42_0086,
    STORAGE_STATUS_MASK = 0x42_008e,
    SYMMETRIC_KEY = 0x42_008f,
    TAG_LENGTH = 0x42_00ce,
    TEMPLATE_ATTRIBUTE = 0x42_0091,
    TIME_STAMP = 0x42_0092,
    UNIQUE_BATCH_ITEM_ID = 0x42_0093,
    UNIQUE_IDENTIFIER = 0x42_0094,
    USAGE_LIMITS_COUNT = 0x42_0096,
    USERNAME = 0x42_0099,
    VENDOR_IDENTIFICATION = 0x42_009d,
}
