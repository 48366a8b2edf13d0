# Both kinds of custom key store, and a key in each. The provider cannot connect a key store, so the keys are
# created by a second run, once the key stores are connected.
terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

variable "settings" {
  description = "The path of the test's JSON file"
  type        = string
}

variable "suffix" {
  type    = string
  default = "first"
}

variable "keys" {
  type    = number
  default = 0
}

locals {
  settings = jsondecode(file(var.settings))
}

provider "aws" {
  region                  = local.settings.region
  skip_metadata_api_check = true
  skip_region_validation  = true
  endpoints {
    iam = local.settings.endpoint
    kms = local.settings.endpoint
    sts = local.settings.endpoint
  }
}

resource "aws_kms_custom_key_store" "hsm" {
  custom_key_store_name    = "vault-${var.suffix}"
  cloud_hsm_cluster_id     = local.settings.cluster
  trust_anchor_certificate = local.settings.trust_anchor
  key_store_password       = local.settings.password
}

resource "aws_kms_custom_key_store" "external" {
  custom_key_store_name  = "outer-${var.suffix}"
  custom_key_store_type  = "EXTERNAL_KEY_STORE"
  xks_proxy_connectivity = "PUBLIC_ENDPOINT"
  xks_proxy_uri_endpoint = local.settings.proxy
  xks_proxy_uri_path     = "/${var.suffix}/kms/xks/v1"
  xks_proxy_authentication_credential {
    access_key_id         = local.settings.access_key_id
    raw_secret_access_key = local.settings.secret
  }
}

data "aws_kms_custom_key_store" "hsm" {
  custom_key_store_id = aws_kms_custom_key_store.hsm.id
}

resource "aws_kms_key" "hsm" {
  count               = var.keys
  custom_key_store_id = data.aws_kms_custom_key_store.hsm.id
}

resource "aws_kms_key" "external" {
  count               = var.keys
  custom_key_store_id = aws_kms_custom_key_store.external.id
  xks_key_id          = "terraform"
}
