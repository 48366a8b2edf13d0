//! Example and random values for proxy stores.

use std::sync::Arc;

use kms_domain::model::proxy_store::{
    AddProxyCredential, CreateProxyStore, DeleteProxyStore, OfferKey, OfferedKey, ProxyCredential,
    ProxyStore, RemoveProxyCredential, WithdrawKey,
};
use kms_domain::{Command, Row};

use super::{NOW, account, key, other_region, wrapped};
use crate::tests::sample::sampled;

sampled! {
    ProxyStore { name, account, path_prefix, aws_region, creation_date, keys, credentials }
    OfferedKey { key_id, encrypt, decrypt }
    ProxyCredential { access_key_id, secret, creation_date }
    CreateProxyStore { name, account, path_prefix, aws_region }
    DeleteProxyStore { store }
    OfferKey { store, offer }
    WithdrawKey { store, key_id }
    AddProxyCredential { store, credential }
    RemoveProxyCredential { store, access_key_id }
}

const PATH_PREFIX: [u8; 16] = [0x5c; 16];

fn name() -> String {
    "payments".to_owned()
}

fn offer() -> OfferedKey {
    OfferedKey {
        key_id: key().key_id,
        encrypt: true,
        decrypt: true,
    }
}

fn credential() -> ProxyCredential {
    ProxyCredential {
        access_key_id: "XKSPMZXW6YTBMZXW6YTB".to_owned(),
        secret: wrapped(),
        creation_date: NOW,
    }
}

pub(super) fn proxy_store_commands() -> Vec<(&'static str, Command)> {
    let create = CreateProxyStore {
        name: name(),
        account: account(),
        path_prefix: PATH_PREFIX,
        aws_region: other_region(),
    };
    let add = AddProxyCredential {
        store: name(),
        credential: credential(),
    };
    let remove = RemoveProxyCredential {
        store: name(),
        access_key_id: credential().access_key_id,
    };
    let withdraw = WithdrawKey {
        store: name(),
        key_id: key().key_id,
    };
    vec![
        ("create-proxy-store", Command::CreateProxyStore(create)),
        (
            "delete-proxy-store",
            Command::DeleteProxyStore(DeleteProxyStore { store: name() }),
        ),
        (
            "offer-key",
            Command::OfferKey(OfferKey {
                store: name(),
                offer: offer(),
            }),
        ),
        ("withdraw-key", Command::WithdrawKey(withdraw)),
        ("add-proxy-credential", Command::AddProxyCredential(add)),
        ("remove-proxy-credential", Command::RemoveProxyCredential(remove)),
    ]
}

pub(super) fn proxy_store_row() -> (&'static str, Row) {
    let store = ProxyStore {
        name: name(),
        account: account(),
        path_prefix: PATH_PREFIX,
        aws_region: other_region(),
        creation_date: NOW,
        keys: vec![offer()],
        credentials: vec![credential()],
    };
    ("proxy-store", Row::ProxyStore(Arc::new(store)))
}
