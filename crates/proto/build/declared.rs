//! Generates macros that list the operations, message shapes and secret messages declared in proto/.
//!
//! Another crate passes in a macro of its own, which is invoked with one row per item.

use std::fmt::Write;

use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor,
    ServiceDescriptor, Value,
};
use tonic_prost_build::Config;

/// The first field number of Concord's extensions. Fields from AWS's service model have lower numbers.
const OWN_FIELDS_FROM: u32 = 1_000;

/// The prefix of the operations that run another operation for each of many items.
const BATCH: &str = "Batch";

/// Fields left out of audit records although they are not marked secret: tokens, pagination markers, and the
/// bulky samples of the readiness report.
const UNAUDITED: [&str; 8] = [
    "approval",
    "approval_token",
    "request_code",
    "grant_token",
    "grant_tokens",
    "marker",
    "next_marker",
    "samples",
];

/// Derives `Serialize` on the public API messages for audit records. It uses CloudTrail's field names and
/// omits bytes, secrets and tokens.
pub(crate) fn derive_audit_serialize(config: &mut Config, pool: &DescriptorPool) {
    for message in pool.all_messages().filter(is_public) {
        config.type_attribute(format!(".{}", message.full_name()), "#[derive(serde::Serialize)]");
        for field in message.fields() {
            config.field_attribute(format!(".{}", field.full_name()), serde_attribute(&field));
        }
    }
}

/// Whether a message belongs to the KMS API or the admin API.
fn is_public(message: &MessageDescriptor) -> bool {
    ["concord.kms.v1", "concord.kms.admin.v1"].contains(&message.package_name()) && !message.is_map_entry()
}

/// Returns the serde attribute that renames or skips a field in audit records.
fn serde_attribute(field: &FieldDescriptor) -> String {
    let is_secret = is_set(&field.options(), "debug_redact") || UNAUDITED.contains(&field.name());
    if is_secret || field.kind() == Kind::Bytes {
        return "#[serde(skip)]".to_owned();
    }
    let absent = if field.is_map() {
        "BTreeMap::is_empty"
    } else if field.is_list() {
        "Vec::is_empty"
    } else if field.supports_presence() {
        "Option::is_none"
    } else if field.kind() == Kind::String {
        "String::is_empty"
    } else {
        ""
    };
    let absent = match absent {
        "" => String::new(),
        "BTreeMap::is_empty" => ", skip_serializing_if = \"std::collections::BTreeMap::is_empty\"".to_owned(),
        absent => format!(", skip_serializing_if = \"{absent}\""),
    };
    let is_time =
        matches!(field.kind(), Kind::Message(message) if message.full_name() == "google.protobuf.Timestamp");
    let is_admin_text =
        field.kind() == Kind::String && field.parent_message().package_name() == "concord.kms.admin.v1";
    let written = match field.name() {
        _ if is_time => ", serialize_with = \"crate::audit_serde::time\"",
        "break_glass" if is_admin_text => ", serialize_with = \"crate::audit_serde::code\"",
        "who" | "access_key_id" if is_admin_text => ", serialize_with = \"crate::audit_serde::identity\"",
        _ => "",
    };
    let name = field.json_name();
    format!("#[serde(rename = \"{name}\"{absent}{written})]")
}

/// The messages with a field that is marked `debug_redact`, in order of name.
pub(crate) fn secret_messages(pool: &DescriptorPool) -> Vec<MessageDescriptor> {
    let has_secret = |message: &MessageDescriptor| {
        let mut fields = message.fields();
        fields.any(|field| is_set(&field.options(), "debug_redact"))
    };
    pool.all_messages().filter(has_secret).collect()
}

/// Generates the Rust source of the macros.
pub(crate) fn macros(pool: &DescriptorPool, secret: &[MessageDescriptor]) -> String {
    let mut source = String::new();
    let service = |name: &str| {
        let found = pool.get_service_by_name(name);
        found.unwrap_or_else(|| panic!("proto/ has no {name}"))
    };

    let kms = service("concord.kms.v1.Kms");
    let single = operations(&kms);
    let batch = batches(&kms);
    let doc =
        "one row per operation: method, name, kind (`change`, or `look` if read-only) and message types";
    push_macro(&mut source, "every_kms_operation", doc, &single);
    let admin = operations(&service("concord.kms.admin.v1.Admin"));
    push_macro(&mut source, "every_admin_operation", doc, &admin);

    let doc = "one row per batch operation: method, name, the operation of its items, and message types";
    push_macro(&mut source, "every_batch_operation", doc, &batch);
    let doc = "the rows of `every_kms_operation` and of `every_batch_operation`, in two blocks";
    let rows = format!("single {{\n{single}}} batch {{\n{batch}}}\n");
    push_macro(&mut source, "every_kms_rpc", doc, &rows);

    let messages = pool.all_messages();
    let shapes = messages
        .filter(|message| message.package_name() == "concord.kms.v1" && message.parent_message().is_none());
    let rows: String = shapes.map(|message| shape(&message)).collect();
    let doc = "one row per message of the KMS API: its fields and their names in AWS JSON";
    push_macro(&mut source, "every_kms_shape", doc, &rows);

    let rows: String = secret.iter().map(secret_message).collect();
    push_macro(
        &mut source,
        "every_secret_message",
        "one row per message that contains a secret",
        &rows,
    );

    let messages = pool.all_messages().filter(is_public);
    let rows: String = messages.map(|message| secret_fields(&message)).collect();
    let doc = "one row per message of the public APIs: the fields that are or contain a secret";
    push_macro(&mut source, "every_secret_field", doc, &rows);
    source
}

fn push_macro(source: &mut String, name: &str, doc: &str, rows: &str) {
    *source += &format!(
        "/// Invokes `$adapter` with {doc}.\n#[macro_export]\nmacro_rules! {name} {{\n\
         ($adapter:ident) => {{ $adapter! {{\n{rows}}} }};\n}}\n"
    );
}

/// Generates one row per operation, such as `create_key CreateKey change CreateKeyRequest ->
/// CreateKeyResponse;`. Read-only operations have `look` instead of `change`.
fn operations(service: &ServiceDescriptor) -> String {
    let mut rows = String::new();
    for method in service.methods() {
        // Streaming operations are implemented by hand.
        if method.is_server_streaming() || method.name().starts_with(BATCH) {
            continue;
        }
        let kind = if is_read_only(&method) { "look" } else { "change" };
        let name = method.name();
        let _ = writeln!(
            rows,
            "{} {name} {kind} {} -> {};",
            snake_case(name),
            method.input().name(),
            method.output().name()
        );
    }
    rows
}

fn is_read_only(method: &MethodDescriptor) -> bool {
    let options = method.options();
    let level = options.get_field_by_name("idempotency_level");
    matches!(level.as_deref(), Some(Value::EnumNumber(1)))
}

/// Generates a slice with the `access` option of every KMS and admin operation that has side effects.
pub(crate) fn access_effects(pool: &DescriptorPool) -> Result<String, String> {
    let mut rows = String::new();
    for api in ["concord.kms.v1.Kms", "concord.kms.admin.v1.Admin"] {
        let service = pool
            .get_service_by_name(api)
            .ok_or_else(|| format!("proto/ has no {api}"))?;
        for method in service.methods().filter(|method| !is_read_only(method)) {
            let name = method.name();
            let options = method.options();
            let option = options
                .extensions()
                .find(|(extension, _)| extension.name() == "access");
            let Some(effect) = option.and_then(|(_, value)| value.as_str()) else {
                return Err(format!(
                    "{api}.{name} must declare whether it can take access away: see `option (access)` in kms.proto"
                ));
            };

            let _ = writeln!(rows, "(\"{name}\", AccessEffect::{}),", capitalized(effect));
        }
    }
    Ok(format!("&[\n{rows}]\n"))
}

/// Generates one row per batch operation, such as `batch_encrypt BatchEncrypt Encrypt BatchEncryptRequest ->
/// BatchEncryptResponse;`.
fn batches(service: &ServiceDescriptor) -> String {
    let mut rows = String::new();
    for method in service.methods() {
        let name = method.name();
        if let Some(single) = name.strip_prefix(BATCH) {
            let _ = writeln!(
                rows,
                "{} {name} {single} {} -> {};",
                snake_case(name),
                method.input().name(),
                method.output().name()
            );
        }
    }
    rows
}

/// Generates a row that maps a message's fields to AWS JSON members: `Tag { tag_key: "TagKey", ... }`.
fn shape(message: &MessageDescriptor) -> String {
    let mut row = format!("{} {{", message.name());
    for field in message.fields() {
        let own = field.number() >= OWN_FIELDS_FROM;
        let member = if own {
            "-".to_owned()
        } else {
            capitalized(field.json_name())
        };
        let always = if is_set(&field.options(), "concord.kms.v1.always") {
            " always"
        } else {
            ""
        };
        let _ = write!(row, " {}: \"{member}\"{always},", field.name());
    }
    row + " }\n"
}

/// Generates a row such as `kms::EncryptRequest,`.
fn secret_message(message: &MessageDescriptor) -> String {
    format!("{},\n", rust_name(message))
}

/// Generates a row such as `kms::DecryptResponse { plaintext }`.
fn secret_fields(message: &MessageDescriptor) -> String {
    let fields = message.fields().filter(contains_secret);
    let names: Vec<String> = fields.map(|field| field.name().to_owned()).collect();
    format!("{} {{ {} }}\n", rust_name(message), names.join(" "))
}

fn contains_secret(field: &FieldDescriptor) -> bool {
    match field.kind() {
        Kind::Message(message) => message.fields().any(|field| contains_secret(&field)),
        _ => is_set(&field.options(), "debug_redact"),
    }
}

fn rust_name(message: &MessageDescriptor) -> String {
    let api = if message.package_name() == "concord.kms.v1" {
        "kms"
    } else {
        "admin"
    };
    format!("{api}::{}", message.name())
}

/// Whether a boolean option is true. `name` is a built-in option or the full name of an extension.
fn is_set(options: &DynamicMessage, name: &str) -> bool {
    let ours = options
        .extensions()
        .find(|(extension, _)| extension.full_name() == name);
    let ours = ours.and_then(|(_, value)| value.as_bool());
    let built_in = || options.get_field_by_name(name)?.as_bool();
    ours.or_else(built_in).unwrap_or(false)
}

fn capitalized(name: &str) -> String {
    let mut letters = name.chars();
    let first = letters.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(letters).collect()
}

fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}
