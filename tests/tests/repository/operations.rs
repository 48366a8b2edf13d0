//! Compares the reference page on operations with the gRPC API and the AWS service model.

use super::markdown::{assert_lists_exactly, code_spans, sections};
use kms_domain::Operation;
use prost::Message;
use prost_types::FileDescriptorSet;
use std::collections::BTreeSet;

const PAGE: &str = "docs/reference/operations.md";

/// Returns the methods of `concord.kms.v1.Kms`, as clients find them by reflection.
fn api_methods() -> BTreeSet<String> {
    let files = FileDescriptorSet::decode(kms_proto::kms::FILE_DESCRIPTOR_SET).unwrap();
    let file = files.file.iter().find(|file| file.package() == "concord.kms.v1");
    let services = &file.unwrap().service;
    let kms = services.iter().find(|service| service.name() == "Kms").unwrap();
    kms.method.iter().map(|method| method.name().to_owned()).collect()
}

/// Returns the code spans in one section of the page.
fn listed_under(heading: &str) -> Vec<String> {
    let page = super::files::read(PAGE).unwrap();
    let section = sections(&page)
        .into_iter()
        .find(|section| section.heading == heading);
    let text = section.expect("the page has no such heading").lines.join("\n");
    code_spans(&text).map(str::to_owned).collect()
}

#[test]
fn supported_operations_match_the_api() {
    assert_lists_exactly(PAGE, listed_under("Supported operations"), &api_methods());
}

#[test]
fn api_has_the_operations_of_the_service_model_and_the_batches() {
    let model: BTreeSet<String> = Operation::ALL.iter().map(ToString::to_string).collect();
    let batches = ["Encrypt", "Decrypt", "ReEncrypt", "GenerateDataKey"].map(|name| format!("Batch{name}"));
    assert_eq!(api_methods(), &model | &BTreeSet::from(batches));
    let counts = format!("all {} operations", model.len());
    for page in [PAGE, "README.md"] {
        assert!(
            super::files::read(page).unwrap().contains(&counts),
            "{page} must say {counts:?}"
        );
    }
}
