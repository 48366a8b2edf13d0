// The JSON that `kmsctl console` returns. Messages of admin.proto list only the members that the pages use.
// Absent members are omitted, and times are in RFC 3339.

export interface Settings {
  CanConfirm: boolean;
  Role: "viewer" | "auditor" | "operator";
  PreferredContext: string | null;
  ConfigArgument: string | null;
}

export type Severity = "ok" | "warning" | "failing";

/** The report of `kmsctl status`, with each region's layout. */
export interface Status {
  Time: string;
  Regions: Region[];
  Problems: Problem[];
  Plan: PlannedStep[];
  /** The contexts that have not responded or timed out yet. */
  Pending: string[];
}

export interface PlannedStep {
  Cluster: string | null;
  Region: string;
  Action: string;
  Decision: string | null;
  Description: string;
}

export interface Problem {
  Code: string;
  Severity: Severity;
  Cluster: string | null;
  Region: string;
  Summary: string;
  Effect: string;
  Advice: string;
  CommandsIntro: string;
  Commands: string[];
  Runbook: string;
}

export interface Answer {
  Question: "now" | "lose_node" | "lose_region" | "failover" | "lose_disks" | "restart";
  Outcome: "safe" | "partial" | "unsafe" | "unknown";
  Text: string;
}

export interface Region {
  Cluster: string | null;
  Region: string;
  Severity: Severity;
  Reachability: "reachable" | "unreachable" | "denied" | "no_credentials" | "no_context";
  Witness: boolean;
  Answers: Answer[];
  /** Set only while the region is down. */
  StandIn: { Region: string; Serving: boolean } | null;
  HttpEndpoints: { Context: string; Url: string; Problem: string | null }[];
  NodesReachable: number;
  NodesQueried: number;
  Quorum: boolean | null;
  Disk: "ok" | "low" | "full" | null;
  Audit: "ok" | "low" | "damaged" | "failing" | null;
  Fenced: boolean | null;
  SplitBrain: boolean | null;
  ReplicationLagMs: number | null;
  Backup: "ok" | "old" | "missing" | "not_configured" | null;
  BackupAgeS: number | null;
  BackupLagMs: number | null;
  BackupRequired: boolean | null;
  RestoreProofAgeS: number | null;
  SealProviders: string[];
  Approvals: boolean | null;
  UnprotectedKeys: Record<string, number> | null;
  AuditRetentionS: number | null;
  AuditArchived: boolean | null;
  CertificateExpiresInS: number | null;
  Builds: { Version: string; Commit: string | null }[];
  /** The codes of the region's problems. The page adds them. */
  Codes: string[];
  Layout: {
    Context: string | null;
    Up: boolean;
    /** Whether the region is running, but needs an upgrade. */
    BelowFloor: boolean;
    FailedOver: boolean;
    UncheckedNodeIds: number[];
    BestNodeId: number | null;
    Nodes: NodeStatus[];
    Failures: { Endpoint: string; Reason: string }[];
    Links: Link[];
  };
}

/** One region's view of a peer. */
export interface Link {
  Region: string;
  State: "up" | "unknown" | "faulty" | "below_floor" | "silent";
  LastHeardMs?: number;
  Problem?: string;
  CouncilMember: boolean;
  Lost: boolean;
  SplitBrain: boolean;
  LagMs?: number;
  PrimaryKeys?: number;
  HomeAccounts?: number;
}

export interface NodeStatus {
  NodeId: number;
  Role: "leader" | "follower" | "learner" | "sealed" | "not a member";
  Behind?: number;
  Note: string | null;
  Term: number;
  AppliedIndex: number;
  Members: { NodeId: number; RaftAddress: string; Voter: boolean }[];
  FeatureLevel: number;
  NewestFeatureLevel: number;
  KeyCount: number;
  UptimeS: number;
  SoftwareVersion: string;
  SoftwareCommit: string;
  NotServingReason?: string;
  ClockOffsetMs?: number;
  Health?: {
    DiskFreeBytes?: number;
    BackupIntervalS?: number;
    Certificates: { Listener: string; ExpiresAt?: string }[];
    CouncilResolution: number;
    LossResolution: number;
    BreakGlass: boolean;
    KeysWithRolledBackChanges?: number;
    DisputedResources?: number;
    MergedChanges?: number;
    LostRevocations?: number;
    StandInPartners: Record<string, boolean>;
    /** The partners of each account, separated by commas. */
    ProtectedAccounts: Record<string, string>;
  };
  KeyHierarchy?: {
    RootKeyId: string;
    WrappingKeyPeriodDays?: number;
    NextWrappingKeyRotation?: string;
    RootKeyRotation?: { StartedAt?: string };
  };
  Seals?: { Sealed: boolean; Seals: Seal[] };
}

export interface RolledBack {
  Key: string;
  PrimaryRegion: string;
  Undone: string;
  RotationPeriodDays?: number;
  ReplicaRegions: string[];
}

export interface LostRevocation {
  Id: number;
  Action: string;
  CanGrant: boolean;
  Obstacle?: string;
  Accepted: boolean;
}

export interface MergedChange {
  Arn: string;
  Change: string;
  ReturningRegion: string;
  Since: string;
  MissingSeconds: number;
  InactiveAccessKeyId?: string;
}

export interface Dispute {
  Arn: string;
  Setting: string;
  ReturningRegion: string;
  ManagingRegion: string;
  Enforced: boolean;
  CurrentValue?: string;
  ReturnedValue?: string;
}

export interface Seal {
  Name: string;
  Provider: string;
  RootKeyId: string;
  Automatic: boolean;
  Detail: string;
  Tested: boolean;
  Problem?: string;
}

export interface KeyReplication {
  KeyId: string;
  Arn: string;
  RotationPending: boolean;
  RotationBlockedBy: string[];
  Peers: { Region: string; DirtySince?: string; LastFailure?: string }[];
}

/** The multi-Region keys that match a condition. `Keys` has only the first few hundred of `Count`. */
export interface FoundKeys {
  Peers: { Region: string; OutboxDepth: number; OldestDirtySince?: string; LastFailure?: string }[];
  Keys: KeyReplication[];
  Count: number;
  Examined: number;
  /** Whether the region has more keys than were examined. */
  Truncated: boolean;
}

export interface FailoverPlan {
  Lost: string[];
  Successor: string;
  AlthoughItAnswers: boolean;
  BreakGlass: boolean;
}

export interface Failover {
  Resolution: number;
  Successors: { Region: string; Keys: number }[];
  Waiting: number;
  Keys: { Key: string; Region?: string }[];
  Approval?: string;
}

export interface Failback {
  Moving: number;
  Moved: number;
  Unfinished: number;
  Refused: { Key: string; Reason: string }[];
  MovedAccounts: number;
  UnfinishedAccounts: number;
  AccountsProblem?: string;
}

interface Resolution {
  Resolution: number;
  Reason: string;
  Operator: string;
  Time?: string;
}

export interface Council extends Resolution {
  Members: { Region: string; LastHeardMs?: number; Problem?: string }[];
  VotesNeeded: number;
  Unfinished?: string;
}

export interface Losses extends Resolution {
  Regions: { Region: string; Resolution: number; Returned: boolean }[];
  Waiting: number;
  Silent: string[];
}

export interface Identity {
  Status: string;
  CreationDate?: string;
  HomeRegion: string;
  UnacknowledgedBy: { Region: string; Refusal?: string }[];
}

export interface Account extends Identity {
  AccountId: string;
  Name: string;
  Unprotected?: boolean;
}

export interface AccessKey extends Identity {
  AccessKeyId: string;
  Principal: string;
}

export interface Block {
  Who: string;
  Reason: string;
  Operator: string;
  Since?: string;
}

export interface AuditFilter {
  AccountId?: string;
  UserName?: string;
  AccessKeyId?: string;
  Resource?: string;
  EventName?: string;
  RequestId?: string;
  ReadOnly?: boolean;
  Failed?: boolean;
  ErrorCode?: string;
  From?: string;
  To?: string;
}

/** The sum of some audit records. */
export interface Activity {
  Calls: number;
  Failed: number;
  Operations: Record<string, number>;
  Resources: string[];
  Sources: string[];
  Sites: string[];
  FirstCall: string | null;
  LastCall: string | null;
}

export interface CallerActivity extends Activity {
  Who: string;
}

export interface FoundRecords {
  Records: string[];
  Callers: CallerActivity[];
  Gaps: string[];
  Truncated: boolean;
}

export interface Descendant extends Activity {
  Kind: "access key" | "grant" | "change" | "session";
  Id: string;
  Principal: string;
  From: string | null;
  CreationDate: string | null;
  Status: string;
}

export interface LeakReport {
  Descendants: Descendant[];
  Gaps: string[];
}

export interface Verification {
  Trails: {
    Trail: string;
    Lines: string;
    From: string;
    To: string;
    SignedUpTo: number;
    UnsignedCalls: number;
  }[];
  Findings: string[];
  Losses: string[];
  AcknowledgedLosses: string[];
}

type Nothing = Record<string, never>;
type Keys = "All" | { One: string };

/** The input and the output of each read. */
export interface Reads {
  Replication: [Nothing, FoundKeys];
  Council: [Nothing, Council];
  Losses: [Nothing, Losses];
  PreviewFailover: [FailoverPlan, Failover];
  PreviewFailback: [{ Region: string }, FoundKeys & { Accounts: number }];
  RolledBackChanges: [Nothing, { Keys: RolledBack[]; Count: number }];
  Disputes: [Nothing, { Disputes: Dispute[]; Count: number }];
  LostRevocations: [Nothing, { Revocations: LostRevocation[]; Count: number }];
  MergedChanges: [Nothing, { MergedChanges: MergedChange[]; Count: number }];
  WrappingKeys: [Nothing, { WrappingKeys: { Id: string; State: string; ReferenceCount: number }[] }];
  Rehearsals: [{ Limit: number }, { Rehearsals: Rehearsal[]; Gaps: string[]; Truncated: boolean }];
  Inventory: [
    { Region: string; AccountId?: string; Limit: number; Marker?: string },
    { Keys: InventoryKey[]; NextMarker?: string; Gaps: string[]; Regions: string[] },
  ];
  Accounts: [{ Marker?: string }, { Accounts: Account[]; NextMarker?: string }];
  AccessKeys: [{ AccountId?: string; Marker?: string }, { AccessKeys: AccessKey[]; NextMarker?: string }];
  Readiness: [{ Regions: { Lost: string; To: string }; ToContext: string }, Readiness];
  KeyAccess: [{ Key?: string; Principal?: string; Actions: string[] }, KeyAccessReport];
  KmipObjects: [
    { AccountId?: string; Scope?: string; Marker?: string },
    {
      Objects: KmipObject[];
      Scopes: { AccountId: string; Scope: string; ObjectCount: number }[];
      NextMarker?: string;
    },
  ];
  Blocks: [Nothing, { Blocks: Block[] }];
  SearchAudit: [{ Filter: AuditFilter; AllRegions: boolean; Limit?: number }, FoundRecords];
  TraceAccessKey: [{ AccessKeyId: string; Since?: string }, LeakReport];
  VerifyAudit: [{ Witness?: string; Without: [string, number][] }, Verification];
}

/** The input and the output of each change. */
export interface Changes {
  FailOver: [{ Plan: FailoverPlan; Reason: string; ExpectedResolution: number; Approval?: string }, Failover];
  FailBack: [{ Region: string }, Failback];
  SettleSplitBrain: [{ Keep: string }, { Resolution: number }];
  AdoptRolledBackChanges: [Keys, { Left: unknown[] }];
  DiscardRolledBackChanges: [Keys, { Left: unknown[] }];
  SettleDispute: [{ Arn: string; Setting: string; Adopt: boolean }, Nothing];
  SettleLostRevocation: [{ Id: number; Apply: boolean }, { Left: unknown[] }];
  SetAccountStatus: [{ AccountId: string; Enabled: boolean }, Account];
  SetAccessKeyStatus: [{ AccessKeyId: string; Enabled: boolean }, AccessKey];
  RevokeAccessKey: [
    { AccessKeyId: string; Since?: string; Reason: string; WithDescendants: boolean },
    LeakReport,
  ];
  Block: [{ Who: string; Reason: string; ThisRegion: boolean }, { PeersWithoutCopy: string[] }];
  Unblock: [{ Who: string }, Nothing];
}

/** The report of `kmsctl policy access`. */
export interface KeyAccessReport {
  Access: KeyAccess[];
  Sites: string[];
  Gaps: string[];
}

export interface KeyAccess {
  KeyArn: string;
  Principal: string;
  PrincipalType: string;
  Kinds: string[];
  Actions: string[];
  AllowedBy: string[];
  GrantId: string | null;
  Conditions: string[];
  Sites: string[];
}

/** The report of `kmsctl disaster readiness`. */
export interface Readiness {
  Lost: string;
  To: string;
  Samples: number;
  Truncated: boolean;
  Findings: ReadinessFinding[];
}

export interface ReadinessFinding {
  Effect: "fails" | "gains_access";
  Summary: string;
  Advice: string;
  AccountId?: string;
  Commands: { Region: string; Arguments: string[] }[];
  Affected: {
    Key: string;
    Alias: string | null;
    Principal: string | null;
    Actions: string[];
    Example: Record<string, string>;
    LastUsedAt: string | null;
  }[];
}

export interface Failure {
  Code?: string;
  Message: string;
  RequestId?: string;
  ExitCode?: number;
  /** Present if a second operator must approve the change. */
  RequestCodes?: string[];
}

export interface Progress {
  Id: number;
  Stage: "waiting" | "running" | "declined" | "expired" | "done" | "failed";
  Description: { Title: string; Facts: [string, string][]; Effect: string };
  Result?: unknown;
  Error?: Failure;
}

export interface InventoryKey {
  KeyArn: string;
  Region: string;
  AccountId: string;
  KeyId: string;
  Aliases: string[];
  Tags: Record<string, string>;
  Description: string;
  KeyState: string;
  KeySpec: string;
  KeyUsage: string;
  Origin: string;
  OutageProtection?: string;
  CreationDate: string;
  /** The time, "never" or "unknown". */
  LastUse: string;
  LastUsedAt?: string;
  LastOperation?: string;
  LastUseComplete: boolean;
  ValidTo?: string;
  DeletionDate?: string;
}

export interface Rehearsal {
  Time: string;
  Region: string;
  Outcome: "restored" | "failed";
  Keys: number | null;
  LogIndex: number | null;
  Backup: string;
  BackupTime: string;
  DurationMs: number;
  Problem: string | null;
  EventId: string;
}

export interface KmipObject {
  Id: string;
  ImportedIdentifier?: string;
  AccountId: string;
  Scope: string;
  Names: string[];
  ObjectType: string;
  State: string;
  CreationDate: string;
  Copies: Record<string, string>;
  Problems: string[];
}
