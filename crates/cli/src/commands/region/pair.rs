//! `kmsctl region pair`, `unpair`, `identity` and `peers`. An operator establishes trust between regions by
//! comparing fingerprints and pinning the peer's identity.

use std::fmt::Write as _;

use kms_proto::admin::v1::{
    CheckApprovalRequest, GetRegionIdentityRequest, GetRegionIdentityResponse, ListRegionPairsRequest,
    PairRegionRequest, PairRegionResponse, RegionGreeting, RegionIdentity, UnpairRegionRequest,
};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::narrow;
use crate::actions::approvals;
use crate::confirm::confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::floor::require_floor;
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output};

pub(super) async fn pair(
    session: &Session,
    with: &str,
    mutual: bool,
    pinned_only: bool,
    yes: bool,
) -> Result<(), Failure> {
    let here = session.admin(TIMEOUT)?;
    let there = session.admin_of(with, TIMEOUT)?;

    let their_identity = fetch_identity(&there).await?;
    let mut question = format!("This region will trust:\n{}", describe(&their_identity)?);
    let own_identity = if mutual {
        Some(fetch_identity(&here).await?)
    } else {
        None
    };
    if let Some(own_identity) = &own_identity {
        write!(
            question,
            "\n\nand that region will trust:\n{}",
            describe(own_identity)?
        )
        .expect("writing to a String cannot fail");
    }
    confirm(&question, yes)?;
    if yes {
        output::print_stderr(&question);
    }

    if let Some(own_identity) = &own_identity {
        let check = |peer: &GetRegionIdentityResponse| CheckApprovalRequest {
            pair_region: Some(pair_request(peer, pinned_only)),
            ..Default::default()
        };
        let calls = vec![(&here, check(&their_identity)), (&there, check(own_identity))];
        Box::pin(approvals::check_all(calls)).await?;
    }

    let pinned_here = pin(&here, &their_identity, pinned_only).await?;
    let mut pairs = vec![message::of(&pinned_here)["Pair"].take()];
    if let Some(own_identity) = &own_identity {
        let pinned_there = pin(&there, own_identity, pinned_only).await?;
        pairs.push(message::of(&pinned_there)["Pair"].take());
    }

    output::print(session.format(), &json!({ "Pairs": pairs }), || {
        let names: Vec<&str> = pairs
            .iter()
            .filter_map(|pair| pair["Identity"]["Name"].as_str())
            .collect();
        format!("pinned: {}", names.join(", "))
    })
}

pub(super) async fn unpair(session: &Session, region: &str, yes: bool) -> Result<(), Failure> {
    confirm(&format!("This region will stop trusting {region}."), yes)?;
    let request = UnpairRegionRequest {
        region: region.to_owned(),
    };
    session.admin(TIMEOUT)?.call(request).await?;
    output::done(session.format(), &format!("{region} is no longer a peer"))
}

pub(super) async fn identity(session: &Session) -> Result<(), Failure> {
    let response = fetch_identity(&session.admin(TIMEOUT)?).await?;
    let table = describe(&response)?;
    output::print(session.format(), &message::of(&response), || table)
}

pub(super) async fn peers(session: &Session) -> Result<(), Failure> {
    let response = session.admin(TIMEOUT)?.call(ListRegionPairsRequest {}).await?;
    output::print(session.format(), &message::of(&response), || {
        let rows: Vec<Value> = response
            .pairs
            .iter()
            .map(|pair| {
                let mut row = message::of(pair);
                let identity = pair.identity.clone().unwrap_or_default();
                row["SigningKeyFingerprint"] = json!(fingerprint(&identity.signing_public_key));
                if pair.pinned_only {
                    row["PublishedEndpoints"] = json!("ignored");
                }
                row["Heard"] = json!(pair.greeting.as_ref().map(format_last_response));
                row
            })
            .collect();

        let contacts = [
            ("REGION", "/Identity/Name"),
            ("LAST HEARD", "/Heard"),
            ("LEVEL", "/Greeting/FeatureLevel"),
            ("CLOCK (ms)", "/Greeting/ClockOffsetMs"),
            ("PROBLEM", "/Greeting/Problem"),
        ];
        let pinned = [
            ("REGION", "/Identity/Name"),
            ("INCARNATION", "/Identity/Incarnation"),
            ("SIGNING KEY", "/SigningKeyFingerprint"),
        ];
        let endpoints = [
            ("REGION", "/Identity/Name"),
            ("PUBLISHED ENDPOINTS", "/PublishedEndpoints"),
            ("PINNED ENDPOINTS", "/Endpoints"),
        ];
        format!(
            "{}\n\n{}\n\n{}",
            narrow::list(&rows, &contacts),
            output::list(&rows, &endpoints),
            output::list(&rows, &pinned)
        )
    })
}

/// Formats the time since a peer last responded to a heartbeat.
fn format_last_response(greeting: &RegionGreeting) -> String {
    let seconds = greeting.last_heard_ms / 1_000;
    match greeting.last_heard_at {
        Some(_) => format!("{seconds} s ago"),
        None => format!("no response for {seconds} s"),
    }
}

async fn fetch_identity(connection: &Connection) -> Result<GetRegionIdentityResponse, Failure> {
    connection.call(GetRegionIdentityRequest {}).await
}

fn pair_request(peer: &GetRegionIdentityResponse, pinned_only: bool) -> PairRegionRequest {
    PairRegionRequest {
        identity: peer.identity.clone(),
        endpoints: peer.endpoints.clone(),
        pinned_only,
    }
}

async fn pin(
    connection: &Connection,
    response: &GetRegionIdentityResponse,
    pinned_only: bool,
) -> Result<PairRegionResponse, Failure> {
    if pinned_only {
        require_floor(connection).await?;
    }
    connection.call(pair_request(response, pinned_only)).await
}

/// Formats an identity with the fingerprints that an operator compares.
fn describe(response: &GetRegionIdentityResponse) -> Result<String, Failure> {
    let identity = response
        .identity
        .as_ref()
        .ok_or(Failure::Incomplete("Identity"))?;
    let mut value = message::of(response);
    let RegionIdentity {
        sealing_key,
        signing_public_key,
        issuing_ca_spki_sha256,
        ..
    } = identity;
    let sealing_key = sealing_key.as_ref().ok_or(Failure::Incomplete("SealingKey"))?;
    value["SigningKey"] = json!(fingerprint(signing_public_key));
    value["SealingKey"] = json!(fingerprint(&sealing_key.public_key));
    value["IssuingCa"] = json!(hex_pairs(issuing_ca_spki_sha256));
    let lines = [
        ("region", "/Identity/Name"),
        ("cluster", "/Identity/Cluster"),
        ("incarnation", "/Identity/Incarnation"),
        ("witness", "/Identity/Witness"),
        ("endpoints", "/Endpoints"),
        ("signing key (SHA-256)", "/SigningKey"),
        ("sealing key (SHA-256)", "/SealingKey"),
        ("sealing key id", "/Identity/SealingKey/Id"),
        ("sealing key expires", "/Identity/SealingKey/NotAfter"),
        ("issuing CA (SPKI SHA-256)", "/IssuingCa"),
    ];
    Ok(output::record(&value, &lines))
}

/// SHA-256 of a public key.
fn fingerprint(public_key: &[u8]) -> String {
    hex_pairs(&Sha256::digest(public_key))
}

/// Formats bytes as colon-separated hex, such as `ab:cd`.
fn hex_pairs(bytes: &[u8]) -> String {
    bytes
        .chunks(1)
        .map(base16ct::lower::encode_string)
        .collect::<Vec<_>>()
        .join(":")
}

#[cfg(test)]
mod tests {
    use kms_proto::admin::v1::{GetRegionIdentityResponse, RegionIdentity, SealingKey};

    use super::describe;

    #[test]
    fn identity_shows_a_fingerprint_for_every_trusted_key() {
        let identity = RegionIdentity {
            name: "eu-west-1".to_owned(),
            signing_public_key: b"abc".to_vec(),
            sealing_key: Some(SealingKey {
                public_key: Vec::new(),
                ..Default::default()
            }),
            issuing_ca_spki_sha256: vec![0xAB, 1],
            ..Default::default()
        };
        let response = GetRegionIdentityResponse {
            identity: Some(identity),
            endpoints: Vec::new(),
        };
        let shown = describe(&response).unwrap();
        // The SHA-256 digests of "abc" and of the empty string (FIPS 180-4).
        assert!(shown.contains("ba:78:16:bf:8f:01:cf:ea"), "{shown}");
        assert!(shown.contains("e3:b0:c4:42:98:fc:1c:14"), "{shown}");
        assert!(shown.contains("ab:01"), "{shown}");
        assert!(describe(&GetRegionIdentityResponse::default()).is_err());
    }
}
