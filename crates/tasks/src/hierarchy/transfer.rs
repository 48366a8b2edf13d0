//! Fetches the new root key from another member, and serves it to the others.
//!
//! Any member that has the key serves it, so the rotation does not depend on the node that generated it.

use super::Hierarchy;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kms_crypto::region::{HpkeKeyPair, TransferKey, decrypt_root_key, encrypt_root_key};
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_domain::model::key_hierarchy::RootRotation;
use kms_keyring::Keyring;
use kms_keyring::seal::manager::{conflict, refusal};
use kms_platform::errors::OperationError;
use kms_proto::internal::rotation::v1 as pb;
use kms_proto::internal::rotation::v1::rotation_internal_client::RotationInternalClient;
use kms_proto::internal::rotation::v1::rotation_internal_server::{RotationInternal, RotationInternalServer};
use kms_raft::{CallingNode, MemberStatus};
use kms_seal::Seal;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

/// The timeout for one member to respond.
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);

/// The size limit of a request, which has a public key and a MAC.
const REQUEST_BYTES_MAX: usize = 4_096;

/// Returns the rotation's `shamir` and `passphrase` seals, unless one of them is not among `seals`.
pub(super) fn shared_seals(rotation: &RootRotation, seals: &[Seal]) -> Option<Vec<Seal>> {
    let find = |name: &String| {
        let is_it = |seal: &&Seal| seal.root_key.0 == rotation.new_key && seal.name.as_str() == name;
        seals.iter().find(is_it).cloned()
    };
    rotation.shared_seals.iter().map(find).collect()
}

/// Requests the new key and its shared seals from all other members, and returns the first valid response.
pub(super) async fn fetch(
    node: &Hierarchy,
    rotation: &RootRotation,
) -> Result<(RootKey, Vec<Seal>), OperationError> {
    let transfer_key = transfer_key(&node.keyring, rotation)?;
    let pair = node.keyring.with_rng(|rng| HpkeKeyPair::generate(0, rng))?;
    let request = pb::FetchRootKeyRequest {
        public_key: pair.public().to_bytes(),
        proof: transfer_key.prove(node.raft.node_id(), pair.public()),
    };
    let mut responses = FuturesUnordered::new();
    for member in node.raft.status().members {
        if member.node_id != node.raft.node_id() {
            responses.push(request_from(node, member, request.clone()));
        }
    }
    while let Some((member, response)) = responses.next().await {
        let verify = |response| verify(rotation, &pair, &response).map_err(|error| error.to_string());
        match response.and_then(verify) {
            Ok(received) => return Ok(received),
            Err(error) => tracing::debug!(member, %error, "a member did not supply the new root key"),
        }
    }
    Err(conflict(
        "it lacks the new root key, and no member has supplied it. If the nodes have restarted, present the \
         new shares or passphrase with `kmsctl seal rotate --resume`",
    ))
}

async fn request_from(
    node: &Hierarchy,
    member: MemberStatus,
    request: pb::FetchRootKeyRequest,
) -> (u64, Result<pb::FetchRootKeyResponse, String>) {
    let call = async {
        let mut client =
            RotationInternalClient::new(node.dialler.channel_to(member.node_id, &member.address)?);
        let response = client.fetch_root_key(request).await;
        response
            .map(Response::into_inner)
            .map_err(|status| status.message().to_owned())
    };
    let response = tokio::time::timeout(FETCH_TIMEOUT, call).await;
    (
        member.node_id,
        response.unwrap_or_else(|elapsed| Err(elapsed.to_string())),
    )
}

fn verify(
    rotation: &RootRotation,
    pair: &HpkeKeyPair,
    response: &pb::FetchRootKeyResponse,
) -> Result<(RootKey, Vec<Seal>), OperationError> {
    let root = decrypt_root_key(RootKeyId(rotation.new_key), pair, &response.encrypted_key)?;
    TransferKey::unwrap(&root, &rotation.transfer_key_wrapped)?;
    let seals = kms_seal::decode_seals(&response.seals).map_err(refusal)?;
    let seals = shared_seals(rotation, &seals).ok_or_else(|| conflict("a seal is missing"))?;
    Ok((root, seals))
}

fn transfer_key(keyring: &Keyring, rotation: &RootRotation) -> Result<TransferKey, OperationError> {
    let new_key = RootKeyId(rotation.new_key);
    match (
        keyring.root_with_id(new_key),
        keyring.root_with_id(RootKeyId(rotation.old_key)),
    ) {
        (Some(new), _) => Ok(TransferKey::unwrap(&new, &rotation.transfer_key_wrapped)?),
        (None, Some(old)) => Ok(TransferKey::derive(&old, new_key)?),
        (None, None) => Err(conflict("it holds neither the old root key nor the new one")),
    }
}

/// Serves the new root key to the other members.
pub struct TransferService(Arc<Hierarchy>);

impl TransferService {
    /// Creates the gRPC service, for the Raft listener.
    pub fn server(node: Arc<Hierarchy>) -> RotationInternalServer<Self> {
        RotationInternalServer::new(Self(node)).max_decoding_message_size(REQUEST_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl RotationInternal for TransferService {
    async fn fetch_root_key(
        &self,
        request: Request<pb::FetchRootKeyRequest>,
    ) -> Result<Response<pb::FetchRootKeyResponse>, Status> {
        let node = &self.0;
        // A removed node still has its certificate and the old root key.
        let view = node
            .read()
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let caller = request
            .extensions()
            .get::<CallingNode>()
            .map(|caller| caller.node_id);
        let caller = caller.filter(|caller| node.raft.member_ids().contains(caller));
        let caller =
            caller.ok_or_else(|| Status::permission_denied("the caller is not a member of the region"))?;

        let lacking = || Status::failed_precondition("this node has no new root key");
        let rotation = view.state.root_key_rotation().ok_or_else(lacking)?;
        let new = node
            .keyring
            .root_with_id(RootKeyId(rotation.new_key))
            .ok_or_else(lacking)?;
        let internal = |error: OperationError| Status::internal(error.to_string());
        let pb::FetchRootKeyRequest { public_key, proof } = request.into_inner();
        let recipient =
            transfer_key(&node.keyring, rotation)
                .map_err(internal)?
                .verify(caller, &public_key, &proof);
        let recipient =
            recipient.map_err(|_| Status::permission_denied("the caller does not hold the root key"))?;

        let seals = node.seals.list().await.map_err(internal)?;
        let seals = shared_seals(rotation, &seals).ok_or_else(lacking)?;
        let encrypted_key = node
            .keyring
            .with_rng(|rng| encrypt_root_key(&new, &recipient, rng));
        let encrypted_key = encrypted_key.map_err(|error| internal(error.into()))?;
        tracing::info!(node = caller, root_key = %new.id(), "sending the new root key to a member");
        Ok(Response::new(pb::FetchRootKeyResponse {
            encrypted_key,
            seals: kms_seal::encode_seals(&seals),
        }))
    }
}
