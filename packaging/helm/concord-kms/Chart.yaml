apiVersion: v2
name: concord-kms
description: One region of Concord KMS, a key management service that is compatible with AWS KMS
type: application
version: 0.8.0
appVersion: "0.8.0"
kubeVersion: ">=1.27.0-0"
keywords: [kms, encryption, keys]
annotations:
  licenses: Apache-2.0
