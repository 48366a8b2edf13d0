# Every KMS resource and data source that this service supports. `one` and `two` are two regions' HTTP endpoints.
terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

variable "one" {
  type = string
}

variable "two" {
  type = string
}

variable "description" {
  type    = string
  default = "application data"
}

provider "aws" {
  region                  = "us-east-1"
  skip_metadata_api_check = true
  skip_region_validation  = true
  endpoints {
    iam = var.one
    kms = var.one
    sts = var.one
  }
}

provider "aws" {
  alias                   = "two"
  region                  = "eu-west-1"
  skip_metadata_api_check = true
  skip_region_validation  = true
  endpoints {
    iam = var.two
    kms = var.two
    sts = var.two
  }
}

data "aws_caller_identity" "me" {}

locals {
  policy = jsonencode({
    Version = "2012-10-17"
    Id      = "mine"
    Statement = [{
      Sid       = "administrators"
      Effect    = "Allow"
      Principal = { AWS = "arn:aws:iam::${data.aws_caller_identity.me.account_id}:root" }
      Action    = "kms:*"
      Resource  = "*"
    }]
  })
}

resource "aws_kms_key" "app" {
  description             = var.description
  enable_key_rotation     = true
  rotation_period_in_days = 180
  deletion_window_in_days = 7
  policy                  = local.policy
  tags                    = { team = "payments" }
}

resource "aws_kms_alias" "app" {
  name          = "alias/app"
  target_key_id = aws_kms_key.app.key_id
}

resource "aws_kms_key" "signer" {
  customer_master_key_spec = "ECC_NIST_P256"
  key_usage                = "SIGN_VERIFY"
  deletion_window_in_days  = 7
}

resource "aws_kms_key_policy" "signer" {
  key_id = aws_kms_key.signer.id
  policy = local.policy
}

resource "aws_kms_key" "macs" {
  customer_master_key_spec = "HMAC_256"
  key_usage                = "GENERATE_VERIFY_MAC"
  is_enabled               = false
  deletion_window_in_days  = 7
}

resource "aws_kms_key" "global" {
  multi_region            = true
  deletion_window_in_days = 7
}

resource "aws_kms_replica_key" "global" {
  provider                = aws.two
  primary_key_arn         = aws_kms_key.global.arn
  deletion_window_in_days = 7
}

resource "aws_kms_external_key" "own" {
  multi_region            = true
  key_material_base64     = "Wblj06fduthWggmsT0cLVoIMOkeLbc2kVfMud77i/JY="
  enabled                 = true
  deletion_window_in_days = 7
}

resource "aws_kms_replica_external_key" "own" {
  provider                = aws.two
  primary_key_arn         = aws_kms_external_key.own.arn
  key_material_base64     = "Wblj06fduthWggmsT0cLVoIMOkeLbc2kVfMud77i/JY="
  enabled                 = true
  deletion_window_in_days = 7
}

resource "aws_kms_ciphertext" "password" {
  key_id    = aws_kms_key.app.key_id
  plaintext = "correct horse"
  context   = { purpose = "terraform" }
}

data "aws_kms_secrets" "password" {
  secret {
    name    = "password"
    payload = aws_kms_ciphertext.password.ciphertext_blob
    context = { purpose = "terraform" }
  }
}

data "aws_kms_key" "app" {
  key_id = aws_kms_alias.app.name
}

data "aws_kms_alias" "app" {
  name = aws_kms_alias.app.name
}

data "aws_kms_public_key" "signer" {
  key_id = aws_kms_key.signer.arn
}

output "opened" {
  value     = data.aws_kms_secrets.password.plaintext["password"] == "correct horse"
  sensitive = true
}
