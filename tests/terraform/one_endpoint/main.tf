# The provider for iam.tf alone. `one` is an HTTP endpoint.
terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

variable "one" {
  type = string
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

data "aws_caller_identity" "me" {}
