//! Compares every cell of the access table in the manual with what a receiver does.

use std::sync::Arc;

use kms_domain::vocabulary::Incarnation;
use kms_domain::{Command, Row};
use kms_proto::floor::OLDEST_SERVED_LEVEL;
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_server::ReplicationInternal;
use pb::council_request::{Question, Survey};
use tonic::{Code, Request, Response, Status};

use super::dismissal::{Council, dismiss, endpoint, lose};
use super::fixture::{TestDial, TestRegion, identity_of, key_name, material_id};
use super::heartbeats::{start_with_partners, wait_for_heartbeat};
use crate::access::Condition;
use crate::frame::Routed;
use crate::key_name::encode_key_name;
use crate::{CallingRegion, Handle, Receiver, ReceiverOptions};

const MANUAL: &str = include_str!("../../../../docs/internals/replication.md");

const DISMISSAL: &str = "Heartbeat: dismissal";

/// Returns each row's topic, and whether it is served under each of [`Condition::ALL`].
fn documented_table() -> Vec<(&'static str, Vec<bool>)> {
    let rows = MANUAL
        .lines()
        .skip_while(|line| !line.starts_with("| Topic | Unpaired |"))
        .take_while(|line| line.starts_with('|'))
        .skip(2);
    rows.map(|row| {
        let mut cells = row.trim_matches('|').split('|').map(str::trim);
        (cells.next().unwrap(), cells.map(|cell| cell == "yes").collect())
    })
    .collect()
}

/// A receiver and its caller: two sites that are council members and stand-in partners, unless a condition says otherwise.
struct World {
    here: Arc<TestRegion>,
    caller: Arc<TestRegion>,
    identity: CallingRegion,
    driver: Handle,
    receiver: Receiver,
}

impl World {
    async fn new(condition: Option<Condition>, is_dismissed: bool) -> Self {
        let council = Council::new();
        let here = Arc::clone(council.first());
        let caller = Arc::clone(council.site());
        here.pin(&caller, &[&endpoint(&caller)]);
        // A leader would act on the conditions, for example by lifting its fence.
        here.lead(false);

        if is_dismissed || condition == Some(Condition::Lost) {
            council.decide(&[0, 1], &[0], lose);
        }
        if is_dismissed || condition == Some(Condition::NotMember) {
            council.decide(&[0, 1], &[0], dismiss);
        }

        let mut identity = identity_of(&caller);
        let mut partners = vec![caller.row().name.clone()];
        let roll_back = |region: &TestRegion| {
            region
                .apply(Command::NoteDoubt(region.row().name.clone()))
                .unwrap()
        };
        match condition {
            Some(Condition::Unpaired) => identity.issuing_ca_spki_sha256[0] ^= 1,
            Some(Condition::OtherIncarnation) => here.edit_rows(|row| {
                if let Row::Peer(peer) = row {
                    Arc::make_mut(peer).incarnation = Incarnation([1; 16]);
                }
            }),
            Some(Condition::RolledBack) => drop(roll_back(&caller)),
            Some(Condition::TooOld) => {
                caller.edit_region(|region| region.feature_level = OLDEST_SERVED_LEVEL - 1)
            }
            Some(Condition::Witness) => here.edit_rows(|row| {
                if let Row::Peer(peer) = row {
                    Arc::make_mut(peer).is_witness = true;
                }
            }),
            Some(Condition::NotPartner) => partners.clear(),
            Some(Condition::RolledBackHere) => drop(roll_back(&here)),
            Some(Condition::FencedHere) => here.edit_region(|region| region.fenced = true),
            Some(Condition::Lost | Condition::NotMember) | None => {}
        }

        let dial = Arc::new(TestDial::default());
        dial.set(&endpoint(&caller), caller.serve(&here).await);
        let driver = start_with_partners(&here, &dial, partners);
        wait_for_heartbeat(&driver, &caller, |last| last.last_response_at.is_some()).await;

        let receiver = Receiver::new(ReceiverOptions {
            driver: Some(driver.clone()),
            ..here.receiver_options()
        });
        Self {
            here,
            caller,
            identity,
            driver,
            receiver,
        }
    }

    fn authenticated<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.extensions_mut().insert(self.identity.clone());
        request
    }

    fn request<T: Routed>(&self, message: T) -> Request<T> {
        self.authenticated(self.caller.route_to(&self.here).address(message))
    }

    fn empty<T: Routed + Default>(&self) -> Request<T> {
        self.request(T::default())
    }

    async fn heartbeat(&self, request: pb::GreetRequest) -> Result<pb::GreetResponse, Status> {
        let request = pb::GreetRequest {
            incarnation: self.caller.row().incarnation.0.to_vec(),
            ..request
        };
        self.receiver
            .greet(self.authenticated(request))
            .await
            .map(Response::into_inner)
    }

    async fn heartbeat_has(&self, part: fn(&pb::GreetResponse) -> bool) -> bool {
        self.heartbeat(pb::GreetRequest::default())
            .await
            .is_ok_and(|response| part(&response))
    }

    async fn answers_council(&self, question: Question) -> bool {
        let request = self.request(pb::CouncilRequest {
            question: Some(question),
            ..Default::default()
        });
        is_admitted(self.receiver.council(request).await)
    }

    /// Returns whether a topic is served, for each way in which it can be requested.
    async fn serves(&self, topic: &str) -> Vec<bool> {
        let receiver = &self.receiver;
        let key = encode_key_name(&key_name(1));
        match topic {
            DISMISSAL => vec![self.heartbeat_has(|response| response.dismissal.is_some()).await],
            "Heartbeat" => vec![self.heartbeat_has(|response| response.position.is_some()).await],
            "Heartbeat: partner state" => vec![
                self.heartbeat_has(|response| response.revocations.is_some())
                    .await,
            ],
            "Heartbeat: KMIP state" => vec![
                self.heartbeat_has(|response| !response.kmip_coverage.is_empty())
                    .await,
            ],
            "`Ship`" => vec![is_admitted(receiver.ship(self.empty()).await)],
            "`SealingKey`" => vec![is_admitted(receiver.sealing_key(self.empty()).await)],
            "`Council`" => vec![self.answers_council(Question::ResolutionsAfter(0)).await],
            "`Council`: lists of keys" => vec![
                self.answers_council(Question::Survey(Survey::default())).await,
                self.answers_council(Question::Inventory("eu-west-1".to_owned()))
                    .await,
            ],
            "`ReportStatus`" => vec![is_admitted(receiver.report_status(self.empty()).await)],
            "`CopyBlocks`" => vec![is_admitted(receiver.copy_blocks(self.empty()).await)],
            "`DeliverParcel`" => vec![is_admitted(receiver.deliver_parcel(self.empty()).await)],
            "`HoldParcel`" => vec![is_admitted(receiver.hold_parcel(self.empty()).await)],
            "`CollectParcels`" => vec![is_admitted(receiver.collect_parcels(self.empty()).await)],
            "`HandOn`" => vec![is_admitted(receiver.hand_on(self.empty()).await)],
            "`ReserveKmipChange`" => vec![is_admitted(receiver.reserve_kmip_change(self.empty()).await)],
            "`ReportLastUses`" => vec![is_admitted(receiver.report_last_uses(self.empty()).await)],
            "`SearchAudit`" => vec![is_admitted(receiver.search_audit(self.empty()).await)],
            "`FetchRevocationLists`" => {
                vec![is_admitted(receiver.fetch_revocation_lists(self.empty()).await)]
            }
            "`ListAliases`" => vec![is_admitted(receiver.list_aliases(self.empty()).await)],
            "`ListKeyRecords`, `FindKeyUses`" => vec![
                is_admitted(receiver.list_key_records(self.empty()).await),
                is_admitted(receiver.find_key_uses(self.empty()).await),
            ],
            "`FindKnownKeys`" => {
                let question = pb::FindKnownKeysRequest {
                    keys: vec![key],
                    ..Default::default()
                };
                vec![is_admitted(
                    receiver.find_known_keys(self.request(question)).await,
                )]
            }
            "`CheckMaterial`" => {
                let question = pb::CheckMaterialRequest {
                    key: Some(key),
                    material_id: material_id(1).0.to_vec(),
                    ..Default::default()
                };
                vec![is_admitted(receiver.check_material(self.request(question)).await)]
            }
            "`SearchKmip`" => {
                let question = pb::SearchKmipRequest {
                    search: Some(pb::KmipSearch::default()),
                    ..Default::default()
                };
                vec![is_admitted(receiver.search_kmip(self.request(question)).await)]
            }
            unknown => panic!("no request for {unknown}"),
        }
    }
}

/// Whether a request reached its handler, which may have rejected its empty fields.
fn is_admitted<T>(outcome: Result<T, Status>) -> bool {
    let Err(status) = outcome else {
        return true;
    };
    match status.code() {
        Code::InvalidArgument | Code::Unimplemented => true,
        Code::PermissionDenied | Code::FailedPrecondition | Code::Aborted => false,
        _ => panic!("{status}"),
    }
}

#[tokio::test]
async fn receiver_enforces_every_cell_of_the_documented_table() {
    let table = documented_table();
    assert_eq!(table.len(), 23);

    // Without any condition, everything is served.
    for condition in Condition::ALL.map(Some).into_iter().chain([None]) {
        let world = World::new(condition, false).await;
        let dismissed = World::new(condition, true).await;

        for (topic, row) in &table {
            assert_eq!(row.len(), Condition::ALL.len(), "{topic}");
            let expected = condition.is_none_or(|condition| row[condition as usize]);
            let world = if *topic == DISMISSAL { &dismissed } else { &world };
            for is_served in Box::pin(world.serves(topic)).await {
                assert_eq!(is_served, expected, "{topic} with {condition:?}");
            }
        }

        world.driver.shutdown().await;
        dismissed.driver.shutdown().await;
    }
}
