// Generated from proto/kms/v1/kms.proto by `scripts/lint-console --write`. Do not edit.
// Blobs are base64, and times are seconds since 1970.

export interface Operations {
  CreateKey: { input: CreateKeyRequest; output: CreateKeyResponse };
  DescribeKey: { input: DescribeKeyRequest; output: DescribeKeyResponse };
  ListKeys: { input: ListKeysRequest; output: ListKeysResponse };
  EnableKey: { input: EnableKeyRequest; output: EnableKeyResponse };
  DisableKey: { input: DisableKeyRequest; output: DisableKeyResponse };
  UpdateKeyDescription: { input: UpdateKeyDescriptionRequest; output: UpdateKeyDescriptionResponse };
  ScheduleKeyDeletion: { input: ScheduleKeyDeletionRequest; output: ScheduleKeyDeletionResponse };
  CancelKeyDeletion: { input: CancelKeyDeletionRequest; output: CancelKeyDeletionResponse };
  Encrypt: { input: EncryptRequest; output: EncryptResponse };
  Decrypt: { input: DecryptRequest; output: DecryptResponse };
  ReEncrypt: { input: ReEncryptRequest; output: ReEncryptResponse };
  GenerateDataKey: { input: GenerateDataKeyRequest; output: GenerateDataKeyResponse };
  GenerateDataKeyWithoutPlaintext: { input: GenerateDataKeyWithoutPlaintextRequest; output: GenerateDataKeyWithoutPlaintextResponse };
  GenerateDataKeyPair: { input: GenerateDataKeyPairRequest; output: GenerateDataKeyPairResponse };
  GenerateDataKeyPairWithoutPlaintext: { input: GenerateDataKeyPairWithoutPlaintextRequest; output: GenerateDataKeyPairWithoutPlaintextResponse };
  GenerateRandom: { input: GenerateRandomRequest; output: GenerateRandomResponse };
  Sign: { input: SignRequest; output: SignResponse };
  Verify: { input: VerifyRequest; output: VerifyResponse };
  GenerateMac: { input: GenerateMacRequest; output: GenerateMacResponse };
  VerifyMac: { input: VerifyMacRequest; output: VerifyMacResponse };
  DeriveSharedSecret: { input: DeriveSharedSecretRequest; output: DeriveSharedSecretResponse };
  Encapsulate: { input: EncapsulateRequest; output: EncapsulateResponse };
  Decapsulate: { input: DecapsulateRequest; output: DecapsulateResponse };
  GetPublicKey: { input: GetPublicKeyRequest; output: GetPublicKeyResponse };
  GetKeyLastUsage: { input: GetKeyLastUsageRequest; output: GetKeyLastUsageResponse };
  GetParametersForImport: { input: GetParametersForImportRequest; output: GetParametersForImportResponse };
  ImportKeyMaterial: { input: ImportKeyMaterialRequest; output: ImportKeyMaterialResponse };
  DeleteImportedKeyMaterial: { input: DeleteImportedKeyMaterialRequest; output: DeleteImportedKeyMaterialResponse };
  GetKeyPolicy: { input: GetKeyPolicyRequest; output: GetKeyPolicyResponse };
  PutKeyPolicy: { input: PutKeyPolicyRequest; output: PutKeyPolicyResponse };
  ListKeyPolicies: { input: ListKeyPoliciesRequest; output: ListKeyPoliciesResponse };
  CreateGrant: { input: CreateGrantRequest; output: CreateGrantResponse };
  ListGrants: { input: ListGrantsRequest; output: ListGrantsResponse };
  ListRetirableGrants: { input: ListRetirableGrantsRequest; output: ListGrantsResponse };
  RetireGrant: { input: RetireGrantRequest; output: RetireGrantResponse };
  RevokeGrant: { input: RevokeGrantRequest; output: RevokeGrantResponse };
  CreateAlias: { input: CreateAliasRequest; output: CreateAliasResponse };
  UpdateAlias: { input: UpdateAliasRequest; output: UpdateAliasResponse };
  DeleteAlias: { input: DeleteAliasRequest; output: DeleteAliasResponse };
  ListAliases: { input: ListAliasesRequest; output: ListAliasesResponse };
  TagResource: { input: TagResourceRequest; output: TagResourceResponse };
  UntagResource: { input: UntagResourceRequest; output: UntagResourceResponse };
  ListResourceTags: { input: ListResourceTagsRequest; output: ListResourceTagsResponse };
  EnableKeyRotation: { input: EnableKeyRotationRequest; output: EnableKeyRotationResponse };
  DisableKeyRotation: { input: DisableKeyRotationRequest; output: DisableKeyRotationResponse };
  GetKeyRotationStatus: { input: GetKeyRotationStatusRequest; output: GetKeyRotationStatusResponse };
  RotateKeyOnDemand: { input: RotateKeyOnDemandRequest; output: RotateKeyOnDemandResponse };
  ListKeyRotations: { input: ListKeyRotationsRequest; output: ListKeyRotationsResponse };
  ReplicateKey: { input: ReplicateKeyRequest; output: ReplicateKeyResponse };
  UpdatePrimaryRegion: { input: UpdatePrimaryRegionRequest; output: UpdatePrimaryRegionResponse };
  CreateCustomKeyStore: { input: CreateCustomKeyStoreRequest; output: CreateCustomKeyStoreResponse };
  DescribeCustomKeyStores: { input: DescribeCustomKeyStoresRequest; output: DescribeCustomKeyStoresResponse };
  UpdateCustomKeyStore: { input: UpdateCustomKeyStoreRequest; output: UpdateCustomKeyStoreResponse };
  DeleteCustomKeyStore: { input: DeleteCustomKeyStoreRequest; output: DeleteCustomKeyStoreResponse };
  ConnectCustomKeyStore: { input: ConnectCustomKeyStoreRequest; output: ConnectCustomKeyStoreResponse };
  DisconnectCustomKeyStore: { input: DisconnectCustomKeyStoreRequest; output: DisconnectCustomKeyStoreResponse };
  BatchEncrypt: { input: BatchEncryptRequest; output: BatchEncryptResponse };
  BatchDecrypt: { input: BatchDecryptRequest; output: BatchDecryptResponse };
  BatchReEncrypt: { input: BatchReEncryptRequest; output: BatchReEncryptResponse };
  BatchGenerateDataKey: { input: BatchGenerateDataKeyRequest; output: BatchGenerateDataKeyResponse };
}

export interface Tag {
  TagKey: string;
  TagValue: string;
}

export interface MultiRegionKey {
  Arn: string;
  Region: string;
}

export interface MultiRegionConfiguration {
  MultiRegionKeyType: string;
  PrimaryKey?: MultiRegionKey;
  ReplicaKeys: MultiRegionKey[];
}

export interface XksKeyConfiguration {
  Id: string;
}

export interface KeyMetadata {
  AWSAccountId: string;
  KeyId: string;
  Arn: string;
  CreationDate?: number;
  Enabled: boolean;
  Description: string;
  KeyUsage: string;
  KeyState: string;
  DeletionDate?: number;
  ValidTo?: number;
  Origin: string;
  CustomKeyStoreId?: string;
  CloudHsmClusterId?: string;
  ExpirationModel?: string;
  KeyManager: string;
  CustomerMasterKeySpec?: string;
  KeySpec: string;
  EncryptionAlgorithms?: string[];
  SigningAlgorithms?: string[];
  KeyAgreementAlgorithms?: string[];
  EncapsulationAlgorithms?: string[];
  MultiRegion?: boolean;
  MultiRegionConfiguration?: MultiRegionConfiguration;
  PendingDeletionWindowInDays?: number;
  MacAlgorithms?: string[];
  XksKeyConfiguration?: XksKeyConfiguration;
  CurrentKeyMaterialId?: string;
  OutageProtection?: string;
  PartnerCopies?: PartnerCopies;
  DescribedBy?: string;
}

export interface PartnerCopies {
  Regions: string[];
}

export interface CreateKeyRequest {
  Policy?: string;
  Description?: string;
  KeyUsage?: string;
  CustomerMasterKeySpec?: string;
  KeySpec?: string;
  Origin?: string;
  CustomKeyStoreId?: string;
  BypassPolicyLockoutSafetyCheck?: boolean;
  Tags?: Tag[];
  MultiRegion?: boolean;
  XksKeyId?: string;
}

export interface CreateKeyResponse {
  KeyMetadata: KeyMetadata;
}

export interface DescribeKeyRequest {
  KeyId: string;
  GrantTokens?: string[];
}

export interface DescribeKeyResponse {
  KeyMetadata: KeyMetadata;
}

export interface ListKeysRequest {
  Limit?: number;
  Marker?: string;
  ResourceOwners?: string[];
  Search?: KeySearch;
}

export interface KeySearch {
  Text?: string;
  KeyState?: string;
  KeySpec?: string;
  KeyUsage?: string;
  KeyManager?: string;
  TagKey?: string;
  TagValue?: string;
  SortBy?: string;
  Descending?: boolean;
}

export interface KeyDetails {
  KeyMetadata?: KeyMetadata;
  Aliases?: string[];
}

export interface KeyListEntry {
  KeyId: string;
  KeyArn: string;
  Details?: KeyDetails;
}

export interface ListKeysResponse {
  Keys: KeyListEntry[];
  NextMarker?: string;
  Truncated: boolean;
  Total?: number;
  AliasesHidden?: boolean;
  NewKeyCopies: PartnerCopies;
  Gaps?: string[];
}

export interface EnableKeyRequest {
  KeyId: string;
}

export interface EnableKeyResponse {
}

export interface DisableKeyRequest {
  KeyId: string;
}

export interface DisableKeyResponse {
}

export interface UpdateKeyDescriptionRequest {
  KeyId: string;
  Description: string;
}

export interface UpdateKeyDescriptionResponse {
}

export interface ScheduleKeyDeletionRequest {
  KeyId: string;
  PendingWindowInDays?: number;
}

export interface ScheduleKeyDeletionResponse {
  KeyId: string;
  DeletionDate?: number;
  KeyState: string;
  PendingWindowInDays: number;
}

export interface CancelKeyDeletionRequest {
  KeyId: string;
}

export interface CancelKeyDeletionResponse {
  KeyId: string;
}

export interface RecipientInfo {
  KeyEncryptionAlgorithm?: string;
  AttestationDocument?: string;
}

export interface EncryptRequest {
  KeyId: string;
  Plaintext: string;
  EncryptionContext?: Record<string, string>;
  GrantTokens?: string[];
  EncryptionAlgorithm?: string;
  DryRun?: boolean;
}

export interface EncryptResponse {
  CiphertextBlob: string;
  KeyId: string;
  EncryptionAlgorithm: string;
}

export interface DecryptRequest {
  CiphertextBlob?: string;
  EncryptionContext?: Record<string, string>;
  GrantTokens?: string[];
  KeyId?: string;
  EncryptionAlgorithm?: string;
  Recipient?: RecipientInfo;
  DryRun?: boolean;
  DryRunModifiers?: string[];
}

export interface DecryptResponse {
  KeyId: string;
  Plaintext: string;
  EncryptionAlgorithm: string;
  CiphertextForRecipient?: string;
  KeyMaterialId?: string;
}

export interface ReEncryptRequest {
  CiphertextBlob?: string;
  SourceEncryptionContext?: Record<string, string>;
  SourceKeyId?: string;
  DestinationKeyId: string;
  DestinationEncryptionContext?: Record<string, string>;
  SourceEncryptionAlgorithm?: string;
  DestinationEncryptionAlgorithm?: string;
  GrantTokens?: string[];
  DryRun?: boolean;
  DryRunModifiers?: string[];
}

export interface ReEncryptResponse {
  CiphertextBlob: string;
  SourceKeyId: string;
  KeyId: string;
  SourceEncryptionAlgorithm: string;
  DestinationEncryptionAlgorithm: string;
  SourceKeyMaterialId?: string;
  DestinationKeyMaterialId?: string;
}

export interface GenerateDataKeyRequest {
  KeyId: string;
  EncryptionContext?: Record<string, string>;
  NumberOfBytes?: number;
  KeySpec?: string;
  GrantTokens?: string[];
  Recipient?: RecipientInfo;
  DryRun?: boolean;
}

export interface GenerateDataKeyResponse {
  CiphertextBlob: string;
  Plaintext: string;
  KeyId: string;
  CiphertextForRecipient?: string;
  KeyMaterialId: string;
}

export interface GenerateDataKeyWithoutPlaintextRequest {
  KeyId: string;
  EncryptionContext?: Record<string, string>;
  KeySpec?: string;
  NumberOfBytes?: number;
  GrantTokens?: string[];
  DryRun?: boolean;
}

export interface GenerateDataKeyWithoutPlaintextResponse {
  CiphertextBlob: string;
  KeyId: string;
  KeyMaterialId: string;
}

export interface GenerateDataKeyPairRequest {
  EncryptionContext?: Record<string, string>;
  KeyId: string;
  KeyPairSpec: string;
  GrantTokens?: string[];
  Recipient?: RecipientInfo;
  DryRun?: boolean;
}

export interface GenerateDataKeyPairResponse {
  PrivateKeyCiphertextBlob: string;
  PrivateKeyPlaintext: string;
  PublicKey: string;
  KeyId: string;
  KeyPairSpec: string;
  CiphertextForRecipient?: string;
  KeyMaterialId: string;
}

export interface GenerateDataKeyPairWithoutPlaintextRequest {
  EncryptionContext?: Record<string, string>;
  KeyId: string;
  KeyPairSpec: string;
  GrantTokens?: string[];
  DryRun?: boolean;
}

export interface GenerateDataKeyPairWithoutPlaintextResponse {
  PrivateKeyCiphertextBlob: string;
  PublicKey: string;
  KeyId: string;
  KeyPairSpec: string;
  KeyMaterialId: string;
}

export interface GenerateRandomRequest {
  NumberOfBytes?: number;
  CustomKeyStoreId?: string;
  Recipient?: RecipientInfo;
}

export interface GenerateRandomResponse {
  Plaintext: string;
  CiphertextForRecipient?: string;
}

export interface SignRequest {
  KeyId: string;
  Message: string;
  MessageType?: string;
  GrantTokens?: string[];
  SigningAlgorithm: string;
  DryRun?: boolean;
}

export interface SignResponse {
  KeyId: string;
  Signature: string;
  SigningAlgorithm: string;
}

export interface VerifyRequest {
  KeyId: string;
  Message: string;
  MessageType?: string;
  Signature: string;
  SigningAlgorithm: string;
  GrantTokens?: string[];
  DryRun?: boolean;
}

export interface VerifyResponse {
  KeyId: string;
  SignatureValid: boolean;
  SigningAlgorithm: string;
}

export interface GenerateMacRequest {
  Message: string;
  KeyId: string;
  MacAlgorithm: string;
  GrantTokens?: string[];
  DryRun?: boolean;
}

export interface GenerateMacResponse {
  Mac: string;
  MacAlgorithm: string;
  KeyId: string;
}

export interface VerifyMacRequest {
  Message: string;
  KeyId: string;
  MacAlgorithm: string;
  Mac: string;
  GrantTokens?: string[];
  DryRun?: boolean;
}

export interface VerifyMacResponse {
  KeyId: string;
  MacValid: boolean;
  MacAlgorithm: string;
}

export interface DeriveSharedSecretRequest {
  KeyId: string;
  KeyAgreementAlgorithm: string;
  PublicKey: string;
  GrantTokens?: string[];
  DryRun?: boolean;
  Recipient?: RecipientInfo;
}

export interface DeriveSharedSecretResponse {
  KeyId: string;
  SharedSecret: string;
  CiphertextForRecipient?: string;
  KeyAgreementAlgorithm: string;
  KeyOrigin: string;
}

export interface EncapsulateRequest {
  KeyId: string;
  EncapsulationAlgorithm: string;
  GrantTokens?: string[];
  DryRun?: boolean;
}

export interface EncapsulateResponse {
  KeyId: string;
  SharedSecret: string;
  SharedSecretCiphertextBlob: string;
  EncapsulationAlgorithm: string;
}

export interface DecapsulateRequest {
  KeyId: string;
  SharedSecretCiphertextBlob: string;
  EncapsulationAlgorithm: string;
  GrantTokens?: string[];
  DryRun?: boolean;
}

export interface DecapsulateResponse {
  KeyId: string;
  SharedSecret: string;
  EncapsulationAlgorithm: string;
}

export interface GetPublicKeyRequest {
  KeyId: string;
  GrantTokens?: string[];
}

export interface GetPublicKeyResponse {
  KeyId: string;
  PublicKey: string;
  CustomerMasterKeySpec?: string;
  KeySpec: string;
  KeyUsage: string;
  EncryptionAlgorithms?: string[];
  SigningAlgorithms?: string[];
  KeyAgreementAlgorithms?: string[];
  EncapsulationAlgorithms?: string[];
}

export interface KeyLastUsageData {
  Operation?: string;
  Timestamp?: number;
  CloudTrailEventId?: string;
  KmsRequestId?: string;
}

export interface GetKeyLastUsageRequest {
  KeyId: string;
}

export interface GetKeyLastUsageResponse {
  KeyId: string;
  KeyLastUsage: KeyLastUsageData;
  TrackingStartDate?: number;
  KeyCreationDate?: number;
  Gaps?: string[];
}

export interface GetParametersForImportRequest {
  KeyId: string;
  WrappingAlgorithm: string;
  WrappingKeySpec: string;
}

export interface GetParametersForImportResponse {
  KeyId: string;
  ImportToken: string;
  PublicKey: string;
  ParametersValidTo?: number;
}

export interface ImportKeyMaterialRequest {
  KeyId: string;
  ImportToken: string;
  EncryptedKeyMaterial: string;
  ValidTo?: number;
  ExpirationModel?: string;
  ImportType?: string;
  KeyMaterialDescription?: string;
  KeyMaterialId?: string;
}

export interface ImportKeyMaterialResponse {
  KeyId: string;
  KeyMaterialId?: string;
}

export interface DeleteImportedKeyMaterialRequest {
  KeyId: string;
  KeyMaterialId?: string;
}

export interface DeleteImportedKeyMaterialResponse {
  KeyId: string;
  KeyMaterialId?: string;
}

export interface GetKeyPolicyRequest {
  KeyId: string;
  PolicyName?: string;
}

export interface GetKeyPolicyResponse {
  Policy: string;
  PolicyName: string;
}

export interface PutKeyPolicyRequest {
  KeyId: string;
  PolicyName?: string;
  Policy: string;
  BypassPolicyLockoutSafetyCheck?: boolean;
}

export interface PutKeyPolicyResponse {
}

export interface ListKeyPoliciesRequest {
  KeyId: string;
  Limit?: number;
  Marker?: string;
}

export interface ListKeyPoliciesResponse {
  PolicyNames?: string[];
  NextMarker?: string;
  Truncated: boolean;
}

export interface CreateAliasRequest {
  AliasName: string;
  TargetKeyId: string;
}

export interface CreateAliasResponse {
}

export interface UpdateAliasRequest {
  AliasName: string;
  TargetKeyId: string;
}

export interface UpdateAliasResponse {
}

export interface DeleteAliasRequest {
  AliasName: string;
}

export interface DeleteAliasResponse {
}

export interface ListAliasesRequest {
  KeyId?: string;
  Limit?: number;
  Marker?: string;
}

export interface AliasListEntry {
  AliasName: string;
  AliasArn: string;
  TargetKeyId?: string;
  CreationDate?: number;
  LastUpdatedDate?: number;
}

export interface ListAliasesResponse {
  Aliases: AliasListEntry[];
  NextMarker?: string;
  Truncated: boolean;
  Gaps?: string[];
}

export interface GrantConstraints {
  EncryptionContextSubset?: Record<string, string>;
  EncryptionContextEquals?: Record<string, string>;
  SourceArn?: string;
}

export interface CreateGrantRequest {
  KeyId: string;
  GranteePrincipal: string;
  RetiringPrincipal?: string;
  Operations: string[];
  Constraints?: GrantConstraints;
  GrantTokens?: string[];
  Name?: string;
  DryRun?: boolean;
  GranteeServicePrincipal?: string;
  RetiringServicePrincipal?: string;
}

export interface CreateGrantResponse {
  GrantToken: string;
  GrantId: string;
}

export interface ListGrantsRequest {
  Limit?: number;
  Marker?: string;
  KeyId: string;
  GrantId?: string;
  GranteePrincipal?: string;
  GranteeServicePrincipal?: string;
}

export interface GrantListEntry {
  KeyId: string;
  GrantId: string;
  Name?: string;
  CreationDate?: number;
  GranteePrincipal: string;
  RetiringPrincipal?: string;
  IssuingAccount: string;
  Operations: string[];
  Constraints?: GrantConstraints;
}

export interface ListGrantsResponse {
  Grants: GrantListEntry[];
  NextMarker?: string;
  Truncated: boolean;
  Gaps?: string[];
}

export interface ListRetirableGrantsRequest {
  Limit?: number;
  Marker?: string;
  RetiringPrincipal: string;
  RetiringServicePrincipal?: string;
}

export interface RetireGrantRequest {
  GrantToken?: string;
  KeyId?: string;
  GrantId?: string;
  DryRun?: boolean;
}

export interface RetireGrantResponse {
}

export interface RevokeGrantRequest {
  KeyId: string;
  GrantId: string;
  DryRun?: boolean;
}

export interface RevokeGrantResponse {
}

export interface TagResourceRequest {
  KeyId: string;
  Tags: Tag[];
}

export interface TagResourceResponse {
}

export interface UntagResourceRequest {
  KeyId: string;
  TagKeys: string[];
}

export interface UntagResourceResponse {
}

export interface ListResourceTagsRequest {
  KeyId: string;
  Limit?: number;
  Marker?: string;
}

export interface ListResourceTagsResponse {
  Tags: Tag[];
  NextMarker?: string;
  Truncated: boolean;
}

export interface EnableKeyRotationRequest {
  KeyId: string;
  RotationPeriodInDays?: number;
}

export interface EnableKeyRotationResponse {
}

export interface DisableKeyRotationRequest {
  KeyId: string;
}

export interface DisableKeyRotationResponse {
}

export interface GetKeyRotationStatusRequest {
  KeyId: string;
}

export interface GetKeyRotationStatusResponse {
  KeyRotationEnabled: boolean;
  KeyId: string;
  RotationPeriodInDays?: number;
  NextRotationDate?: number;
  OnDemandRotationStartDate?: number;
}

export interface RotateKeyOnDemandRequest {
  KeyId: string;
}

export interface RotateKeyOnDemandResponse {
  KeyId: string;
}

export interface ListKeyRotationsRequest {
  KeyId: string;
  IncludeKeyMaterial?: string;
  Limit?: number;
  Marker?: string;
}

export interface RotationsListEntry {
  KeyId: string;
  KeyMaterialId?: string;
  KeyMaterialDescription?: string;
  ImportState?: string;
  KeyMaterialState?: string;
  ExpirationModel?: string;
  ValidTo?: number;
  RotationDate?: number;
  RotationType?: string;
}

export interface ListKeyRotationsResponse {
  Rotations: RotationsListEntry[];
  NextMarker?: string;
  Truncated: boolean;
}

export interface ReplicateKeyRequest {
  KeyId: string;
  ReplicaRegion: string;
  Policy?: string;
  BypassPolicyLockoutSafetyCheck?: boolean;
  Description?: string;
  Tags?: Tag[];
}

export interface ReplicateKeyResponse {
  ReplicaKeyMetadata: KeyMetadata;
  ReplicaPolicy: string;
  ReplicaTags?: Tag[];
}

export interface UpdatePrimaryRegionRequest {
  KeyId: string;
  PrimaryRegion: string;
}

export interface UpdatePrimaryRegionResponse {
}

export interface XksProxyAuthenticationCredential {
  AccessKeyId: string;
  RawSecretAccessKey: string;
}

export interface CreateCustomKeyStoreRequest {
  CustomKeyStoreName: string;
  CloudHsmClusterId?: string;
  TrustAnchorCertificate?: string;
  KeyStorePassword?: string;
  CustomKeyStoreType?: string;
  XksProxyUriEndpoint?: string;
  XksProxyUriPath?: string;
  XksProxyVpcEndpointServiceName?: string;
  XksProxyVpcEndpointServiceOwner?: string;
  XksProxyAuthenticationCredential?: XksProxyAuthenticationCredential;
  XksProxyConnectivity?: string;
}

export interface CreateCustomKeyStoreResponse {
  CustomKeyStoreId: string;
}

export interface DescribeCustomKeyStoresRequest {
  CustomKeyStoreId?: string;
  CustomKeyStoreName?: string;
  Limit?: number;
  Marker?: string;
}

export interface XksProxyConfiguration {
  Connectivity: string;
  AccessKeyId: string;
  UriEndpoint: string;
  UriPath: string;
  VpcEndpointServiceName?: string;
  VpcEndpointServiceOwner?: string;
}

export interface CustomKeyStoresListEntry {
  CustomKeyStoreId: string;
  CustomKeyStoreName: string;
  CloudHsmClusterId?: string;
  TrustAnchorCertificate?: string;
  ConnectionState: string;
  ConnectionErrorCode?: string;
  CreationDate?: number;
  CustomKeyStoreType: string;
  XksProxyConfiguration?: XksProxyConfiguration;
}

export interface DescribeCustomKeyStoresResponse {
  CustomKeyStores: CustomKeyStoresListEntry[];
  NextMarker?: string;
  Truncated: boolean;
}

export interface UpdateCustomKeyStoreRequest {
  CustomKeyStoreId: string;
  NewCustomKeyStoreName?: string;
  KeyStorePassword?: string;
  CloudHsmClusterId?: string;
  XksProxyUriEndpoint?: string;
  XksProxyUriPath?: string;
  XksProxyVpcEndpointServiceName?: string;
  XksProxyVpcEndpointServiceOwner?: string;
  XksProxyAuthenticationCredential?: XksProxyAuthenticationCredential;
  XksProxyConnectivity?: string;
}

export interface UpdateCustomKeyStoreResponse {
}

export interface DeleteCustomKeyStoreRequest {
  CustomKeyStoreId: string;
}

export interface DeleteCustomKeyStoreResponse {
}

export interface ConnectCustomKeyStoreRequest {
  CustomKeyStoreId: string;
}

export interface ConnectCustomKeyStoreResponse {
}

export interface DisconnectCustomKeyStoreRequest {
  CustomKeyStoreId: string;
}

export interface DisconnectCustomKeyStoreResponse {
}

export interface BatchEncryptRequest {
  KeyId: string;
  Items: BatchEncryptItem[];
  EncryptionContext?: Record<string, string>;
  GrantTokens?: string[];
  EncryptionAlgorithm?: string;
  DryRun?: boolean;
}

export interface BatchEncryptItem {
  Plaintext: string;
  EncryptionContext?: Record<string, string>;
}

export interface BatchEncryptResult {
  CiphertextBlob?: string;
  ErrorCode?: string;
  ErrorMessage?: string;
}

export interface BatchEncryptResponse {
  Results: BatchEncryptResult[];
  KeyId?: string;
}

export interface BatchDecryptRequest {
  KeyId?: string;
  Items: BatchDecryptItem[];
  EncryptionContext?: Record<string, string>;
  GrantTokens?: string[];
  EncryptionAlgorithm?: string;
  DryRun?: boolean;
  Recipient?: RecipientInfo;
}

export interface BatchDecryptItem {
  CiphertextBlob: string;
  EncryptionContext?: Record<string, string>;
}

export interface BatchDecryptResult {
  Plaintext?: string;
  KeyId?: string;
  ErrorCode?: string;
  ErrorMessage?: string;
}

export interface BatchDecryptResponse {
  Results: BatchDecryptResult[];
}

export interface BatchReEncryptRequest {
  DestinationKeyId: string;
  Items: BatchReEncryptItem[];
  SourceKeyId?: string;
  SourceEncryptionContext?: Record<string, string>;
  DestinationEncryptionContext?: Record<string, string>;
  SourceEncryptionAlgorithm?: string;
  DestinationEncryptionAlgorithm?: string;
  GrantTokens?: string[];
  DryRun?: boolean;
}

export interface BatchReEncryptItem {
  CiphertextBlob: string;
  SourceEncryptionContext?: Record<string, string>;
  DestinationEncryptionContext?: Record<string, string>;
}

export interface BatchReEncryptResult {
  CiphertextBlob?: string;
  SourceKeyId?: string;
  ErrorCode?: string;
  ErrorMessage?: string;
}

export interface BatchReEncryptResponse {
  Results: BatchReEncryptResult[];
  KeyId?: string;
}

export interface BatchGenerateDataKeyRequest {
  KeyId: string;
  Items: BatchGenerateDataKeyItem[];
  EncryptionContext?: Record<string, string>;
  NumberOfBytes?: number;
  KeySpec?: string;
  GrantTokens?: string[];
  DryRun?: boolean;
  Recipient?: RecipientInfo;
}

export interface BatchGenerateDataKeyItem {
  EncryptionContext?: Record<string, string>;
}

export interface BatchGenerateDataKeyResult {
  CiphertextBlob?: string;
  Plaintext?: string;
  ErrorCode?: string;
  ErrorMessage?: string;
}

export interface BatchGenerateDataKeyResponse {
  Results: BatchGenerateDataKeyResult[];
  KeyId?: string;
}
