# Users, groups, roles and policies, and a key with a key policy.
variable "actions" {
  type    = list(string)
  default = ["kms:Encrypt", "kms:Decrypt", "kms:DescribeKey"]
}

resource "aws_iam_user" "app" {
  name                 = "tf-app"
  path                 = "/services/"
  tags                 = { team = "payroll" }
  permissions_boundary = aws_iam_policy.crypto.arn
}
resource "aws_iam_access_key" "app" { user = aws_iam_user.app.name }
resource "aws_iam_group" "writers" { name = "tf-writers" }
resource "aws_iam_user_group_membership" "app" {
  user   = aws_iam_user.app.name
  groups = [aws_iam_group.writers.name]
}
data "aws_iam_policy_document" "crypto" {
  statement {
    actions   = var.actions
    resources = ["*"]
  }
}
resource "aws_iam_policy" "crypto" {
  name        = "tf-crypto"
  policy      = data.aws_iam_policy_document.crypto.json
  description = "for applications"
}
resource "aws_iam_group_policy_attachment" "writers" {
  group      = aws_iam_group.writers.name
  policy_arn = aws_iam_policy.crypto.arn
}
resource "aws_iam_user_policy" "own" {
  name   = "own"
  user   = aws_iam_user.app.name
  policy = data.aws_iam_policy_document.crypto.json
}
resource "aws_iam_role" "job" {
  name = "tf-job"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { AWS = aws_iam_user.app.arn } }]
  })
}
resource "aws_iam_openid_connect_provider" "cluster" {
  url            = "https://kubernetes.example"
  client_id_list = ["sts.amazonaws.com"]
}
resource "aws_iam_role_policy_attachment" "job" {
  role       = aws_iam_role.job.name
  policy_arn = aws_iam_policy.crypto.arn
}
resource "aws_kms_key" "guarded" {
  deletion_window_in_days = 7
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      { Sid = "all", Effect = "Allow", Action = "kms:*", Resource = "*", Principal = { AWS = "arn:aws:iam::${data.aws_caller_identity.me.account_id}:root" } },
      { Sid = "app", Effect = "Allow", Action = "kms:Encrypt", Resource = "*", Principal = { AWS = aws_iam_user.app.arn } },
    ]
  })
}
resource "aws_kms_grant" "app" {
  key_id            = aws_kms_key.guarded.key_id
  grantee_principal = aws_iam_role.job.arn
  operations        = ["Encrypt", "Decrypt"]
  constraints { encryption_context_equals = { Department = "Finance" } }
}
