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

resource "aws_kms_alias" "imported" {
  for_each      = aws_kms_external_key.app
  name          = "alias/imported-${each.key}"
  target_key_id = each.value.id
}

resource "aws_kms_grant" "imported" {
  for_each          = aws_kms_external_key.app
  key_id            = each.value.id
  grantee_principal = "arn:aws:iam::111122223333:user/grantee"
  operations        = ["Encrypt", "Decrypt"]
}

# Only the successor creates this key.
resource "aws_kms_external_key" "app" {
  for_each            = setintersection(var.names, ["added"])
  description         = each.key
  key_material_base64 = "Wblj06fduthWggmsT0cLVoIMOkeLbc2kVfMud77i/JY="
  enabled             = true
}
