//! Fuzzes sequences of KMIP requests from two scopes against the state machine.
//!
//! Every response decodes. A client reads and changes only the objects that its scope created, and never a KMS
//! key. Names stay unique, and exactly the destroyed objects are scheduled for deletion.

use crate::Seed;
use crate::applying::apply;
use crate::fixed_rng::FixedRng;
use crate::region_keys::WRAPPING_KEY;
use crate::world::{Log, NOW, World, account_here, multi_region_key, proposal};
use kms_crypto::kmip::KmipMaterial;
use kms_domain::Command;
use kms_domain::model::command::{CreateKmipObject, NewMaterial};
use kms_domain::model::key::{Key, KeyName, WrappedMaterial};
use kms_domain::vocabulary::{Incarnation, KmipOperation, KmipScope, MaterialId};
use kms_kmip::requests::{
    attribute, cbc, create, gcm, import, item, message, name, register_key, register_opaque,
    register_opaque_key, register_secret, revocation_reason, text_attribute,
};
use kms_kmip::ttlv::{Item, Value};
use kms_kmip::{Batch, Failure, NewObject, Reason, Request, Scope, Version, request_length, tag};
use std::collections::BTreeMap;

struct Server {
    log: Log,
    /// The scope and the value of each object.
    created: BTreeMap<KeyName, (KmipScope, Vec<u8>)>,
}

impl Server {
    fn run(&mut self, request: &Request, own: &KmipScope) -> Result<Vec<Item>, Failure> {
        let rng = &mut FixedRng(self.log.index);
        let scope = Scope {
            state: &self.log.state,
            account: account_here(),
            name: own,
            now: NOW,
        };
        let value_of = |key: &KeyName| {
            let (owner, value) = &self.created[key];
            assert_eq!(owner, own, "a request reached another scope");
            value
        };
        if request.operation.creates() || request.operation == KmipOperation::ReKey {
            let new = match request.operation {
                KmipOperation::ReKey => scope.replacement(request, rng)?,
                _ => NewObject::from_request(request, own, NOW, rng)?,
            };
            new.object.replaces.as_ref().map(value_of);
            let name = multi_region_key(self.created.len() as u8);
            let retirement = new
                .object
                .replaces
                .map(|_| scope.retirement(request, name.key_id).expect("a replaceable key"));
            let wrapped = WrappedMaterial {
                wrapping_key: WRAPPING_KEY,
                bytes: [0; 48].into(),
            };
            self.commit(Command::CreateKmipObject(Box::new(CreateKmipObject {
                name,
                object: new.object.clone(),
                incarnation: Incarnation([1; 16]),
                material: NewMaterial {
                    material_id: MaterialId([1; 32]),
                    wrapped,
                },
            })))?;
            self.created
                .insert(name, (own.clone(), new.material.bytes().to_vec()));
            if let Some(command) = retirement {
                self.commit(Command::ChangeKmipObject(Box::new(command)))
                    .expect("the second step of Re-key");
            }
            Ok(new.response(name.key_id))
        } else if request.operation.is_change() {
            let (command, response) = scope.change(request)?;
            value_of(&command.key);
            self.commit(Command::ChangeKmipObject(Box::new(command)))
                .and(Ok(response))
        } else {
            let unwrap = |key: &Key| {
                assert!(key.deletion.is_none() || request.operation == KmipOperation::GetAttributes);
                Ok::<_, Failure>(KmipMaterial::copy_of(value_of(&key.name)).expect("a valid value"))
            };
            let fields = scope.read(request, unwrap, rng)?;
            for id in fields.iter().filter(|field| field.tag == tag::UNIQUE_IDENTIFIER) {
                value_of(&scope.resolve(id.text()?).expect("an object of the scope").0.name);
            }
            Ok(fields)
        }
    }

    fn commit(&mut self, command: Command) -> Result<(), Failure> {
        self.log.index += 1;
        let (state, applied) = apply(&self.log.state, self.log.index, &proposal(command));
        assert!(
            state
                .kmip_objects()
                .all(|(key, object)| key.deletion.is_some() == object.is_destroyed())
        );
        self.log.state = state;
        applied
            .result
            .map(drop)
            .map_err(|error| Reason::GeneralFailure.because(error.to_string()))
    }
}

/// Passes every structure to the functions with which `kmsctl kmip import` reads another server's responses.
fn read_as_response(message: &[u8]) {
    let mut items = Vec::from_iter(Item::decode(message));
    while let Some(item) = items.pop() {
        drop((
            kms_kmip::responses::payload(&item),
            kms_kmip::responses::value(&item),
        ));
        if let Ok(Some(adapted)) = kms_kmip::import::adapt(&item) {
            assert_eq!(kms_kmip::import::adapt(&adapted), Ok(Some(adapted)));
        }
        items.extend_from_slice(item.fields().unwrap_or_default());
    }
}

/// Runs consecutive messages, from the two scopes in turn. Returns whether all requests succeeded.
pub fn kmip_requests(mut bytes: &[u8]) -> bool {
    let mut server = Server {
        log: World::get().here.clone(),
        created: BTreeMap::new(),
    };
    let mut scopes: [KmipScope; 2] = ["one", "other"].map(|scope| scope.parse().expect("a scope"));
    let mut has_failed = false;
    while let Some((message, rest)) = bytes
        .first_chunk()
        .and_then(|header| bytes.split_at_checked(request_length(*header).ok()?))
    {
        read_as_response(message);
        let mut batch = Batch::decode(message);
        let mut has_changed = Vec::new();
        while let Some(request) = batch.next_request() {
            let is_change = request
                .as_ref()
                .is_ok_and(|request| request.operation.is_change());
            if let Ok(request) = &request
                && is_change
                && !request.operation.creates()
            {
                let forwarded = Batch::decode(&request.to_message().encode())
                    .next_request()
                    .expect("an item")
                    .expect("a valid item");
                assert_eq!(
                    (&forwarded.id, forwarded.response_bytes_max),
                    (&request.id, request.response_bytes_max)
                );
            }
            let result = request.and_then(|request| server.run(&request, &scopes[0]));
            has_failed |= result.is_err();
            let state = &server.log.state;
            for pair in state.duplicate_kmip_labels() {
                let [one, other] = pair.map(|name| {
                    state
                        .kmip_object(&name)
                        .and_then(|(_, object)| object.identifier.as_ref())
                });
                assert!(
                    one.is_some() && other.is_some() && one != other,
                    "only imported objects may share a name"
                );
            }
            has_changed.push(is_change && result.is_ok());
            batch.record(result);
        }
        let response = batch.finish(NOW);
        for (result, has_changed) in response.all(tag::BATCH_ITEM).zip(has_changed) {
            assert!(
                !has_changed || result.field(tag::RESPONSE_PAYLOAD).is_ok(),
                "a change was reported as a failure"
            );
        }
        assert_eq!(Item::decode(&response.encode()), Ok(response));
        scopes.reverse();
        bytes = rest;
    }
    bytes.is_empty() && !has_failed
}

/// The life of a key, with the other scope's objects in between.
pub fn seeds() -> Vec<Seed> {
    let first = [
        create(256, &[name("master")]),
        item(KmipOperation::Activate, []),
        item(KmipOperation::Encrypt, [cbc(), tag::DATA.bytes(b"data")]),
        item(KmipOperation::Encrypt, [gcm(), tag::DATA.bytes(b"data")]),
        item(KmipOperation::AddAttribute, [text_attribute("x-host", "a")]),
        item(KmipOperation::ModifyAttribute, [name("old")]),
        item(
            KmipOperation::DeleteAttribute,
            [tag::ATTRIBUTE_NAME.text("x-host")],
        ),
    ];
    let second = [
        item(KmipOperation::DiscoverVersions, []),
        item(KmipOperation::Query, [tag::QUERY_FUNCTION.enumeration(1)]),
        register_secret(b"password", &[name("old")]),
        register_opaque(b"opaque", &[]),
        register_opaque_key(b"passphrase"),
        item(KmipOperation::Get, []),
        item(
            KmipOperation::Locate,
            [tag::TEMPLATE_ATTRIBUTE.structure([name("old")])],
        ),
        item(
            KmipOperation::Get,
            [tag::UNIQUE_IDENTIFIER.text(multi_region_key(1).key_id.to_string())],
        ),
    ];
    let third = [
        item(
            KmipOperation::Locate,
            [tag::MAXIMUM_ITEMS.integer(16), name("old")],
        ),
        item(KmipOperation::Get, []),
        item(KmipOperation::Revoke, [revocation_reason(2)]),
        item(KmipOperation::GetAttributeList, []),
        item(KmipOperation::Destroy, []),
        item(KmipOperation::GetAttributes, []),
    ];
    let messages =
        [&first[..], &second, &third].map(|items| message(Version(4), &[], items).encode().to_vec());
    let history = [
        name("moved"),
        attribute("State", Value::Enumeration(2)),
        attribute("Initial Date", Value::DateTime(5)),
    ];
    let moved = [
        import("150", &register_key(&[1; 32], &history)),
        item(KmipOperation::Check, [tag::CRYPTOGRAPHIC_USAGE_MASK.integer(4)]),
        item(KmipOperation::ReKey, [tag::OFFSET.with(Value::Interval(60))]),
        item(KmipOperation::Locate, [name("moved")]),
        item(KmipOperation::Get, [tag::UNIQUE_IDENTIFIER.text("150")]),
    ];
    vec![
        Seed::new("lifecycle", messages.concat()),
        Seed::new(
            "import-and-rekey",
            message(Version(4), &[], &moved).encode().to_vec(),
        ),
    ]
}
