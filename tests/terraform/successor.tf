# A key, an alias and a grant for each name. Nothing in them mentions a second region.
terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

provider "aws" {
  region                  = "us-east-1"
  skip_metadata_api_check = true
}

variable "names" {
  type = set(string)
}

resource "aws_kms_key" "app" {
  for_each    = var.names
  description = each.key
  tags        = { app = each.key }
}

resource "aws_kms_alias" "app" {
  for_each      = var.names
  name          = "alias/${each.key}"
  target_key_id = aws_kms_key.app[each.key].key_id
}

resource "aws_kms_grant" "app" {
  for_each          = var.names
  key_id            = aws_kms_key.app[each.key].key_id
  grantee_principal = "arn:aws:iam::111122223333:user/grantee"
  operations        = ["Encrypt", "Decrypt"]
}
