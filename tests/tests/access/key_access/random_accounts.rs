//! Fills two accounts with random users, groups, roles and policies, and the first with keys and grants.

use super::US;
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, Credentials};
use kms_harness::iam_calls::policy;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

const KEYS: usize = 3;
const USERS_PER_ACCOUNT: usize = 4;
const ROLES_PER_ACCOUNT: usize = 2;
const TEAMS: [&str; 2] = ["a", "b"];

/// Policies and grants can name the first of these sessions.
const SESSIONS: [&str; 2] = ["named", "other"];

/// The encryption contexts with which calls are tried.
pub(super) fn contexts() -> [Value; 3] {
    [json!({}), json!({"team": "a"}), json!({"team": "b", "app": "x"})]
}

/// An account, and the access key of its administrator.
pub(super) struct Account {
    pub(super) id: &'static str,
    pub(super) administrator: Credentials,
}

pub(super) struct Key {
    pub(super) arn: String,
    pub(super) alias: String,
    /// One for each of [`contexts`].
    pub(super) ciphertexts: Vec<Value>,
}

pub(super) struct Caller {
    /// The ARN of the user or role.
    pub(super) principal: String,
    /// The ARN of a role's session.
    pub(super) session: Option<String>,
    pub(super) credentials: Credentials,
}

/// The resources created from one seed.
pub(super) struct World<'a> {
    client: &'a AwsClient,
    accounts: &'a [Account; 2],
    seed: u64,
    rng: StdRng,
    pub(super) keys: Vec<Key>,
    pub(super) callers: Vec<Caller>,
    /// The ARNs that a key policy or a grant can name.
    principals: Vec<String>,
    /// The users, roles and access keys that the test must block.
    pub(super) blocked: Vec<String>,
}

impl<'a> World<'a> {
    pub(super) async fn create(
        client: &'a AwsClient,
        accounts: &'a [Account; 2],
        seed: u64,
    ) -> anyhow::Result<Self> {
        let mut world = Self {
            client,
            accounts,
            seed,
            rng: StdRng::seed_from_u64(seed),
            keys: Vec::new(),
            callers: Vec::new(),
            principals: Vec::new(),
            blocked: Vec::new(),
        };
        for number in 0..KEYS {
            Box::pin(world.create_key(number)).await?;
        }
        for account in accounts {
            Box::pin(world.fill(account)).await?;
        }
        for number in 0..KEYS {
            Box::pin(world.share_key(number)).await?;
        }
        Ok(world)
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(&mut self.rng).expect("no list is empty").clone()
    }

    async fn kms(&self, operation: &str, request: Value) -> anyhow::Result<Value> {
        let response = self
            .client
            .kms(&self.accounts[0].administrator, operation, &request)
            .await?;
        ensure!(response["__type"].is_null(), "{operation} {request}: {response}");
        Ok(response)
    }

    async fn iam(
        &self,
        account: &Account,
        action: &str,
        parameters: &[(&str, &str)],
    ) -> anyhow::Result<String> {
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("Action", action), ("Version", "2010-05-08")])
            .extend_pairs(parameters)
            .finish();
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        let response = self
            .client
            .raw(&account.administrator, "iam", &headers, &form)
            .await?;
        ensure!(
            !response.contains("<Error>"),
            "{action} {parameters:?}: {response}"
        );
        Ok(response)
    }

    async fn create_key(&mut self, number: usize) -> anyhow::Result<()> {
        let tags = json!([{"TagKey": "team", "TagValue": self.pick(&TEAMS)}]);
        let created = self.kms("CreateKey", json!({ "Tags": tags })).await?;
        let arn = created["KeyMetadata"]["Arn"]
            .as_str()
            .context("no ARN")?
            .to_owned();
        let alias = format!("alias/key-{}-{number}", self.seed);
        self.kms("CreateAlias", json!({"AliasName": alias, "TargetKeyId": arn}))
            .await?;

        let mut ciphertexts = Vec::new();
        for context in contexts() {
            let request = json!({"KeyId": arn, "Plaintext": "eA==", "EncryptionContext": context});
            ciphertexts.push(self.kms("Encrypt", request).await?["CiphertextBlob"].take());
        }
        self.keys.push(Key {
            arn,
            alias,
            ciphertexts,
        });
        Ok(())
    }

    async fn fill(&mut self, account: &Account) -> anyhow::Result<()> {
        let group = format!("group-{}", self.seed);
        self.iam(account, "CreateGroup", &[("GroupName", &group)]).await?;
        self.give_policies(account, "Group", &group).await?;

        for number in 0..USERS_PER_ACCOUNT {
            let name = format!("user-{}-{number}", self.seed);
            self.create_user(account, &name).await?;
            if self.rng.random_bool(0.5) {
                self.iam(
                    account,
                    "AddUserToGroup",
                    &[("GroupName", &group), ("UserName", &name)],
                )
                .await?;
            }
        }
        for number in 0..ROLES_PER_ACCOUNT {
            self.create_role(account, &format!("role-{}-{number}", self.seed))
                .await?;
        }

        // Delegation to an account is the usual case, so it is chosen more often than any one principal.
        self.principals
            .extend(vec![format!("arn:aws:iam::{}:root", account.id); 4]);
        Ok(())
    }

    async fn create_user(&mut self, account: &Account, name: &str) -> anyhow::Result<()> {
        let (user, team) = (("UserName", name), self.pick(&TEAMS));
        let tagged = [user, ("Tags.member.1.Key", "team"), ("Tags.member.1.Value", team)];
        self.iam(account, "CreateUser", &tagged).await?;
        self.give_policies(account, "User", name).await?;

        let created = self.iam(account, "CreateAccessKey", &[user]).await?;
        let id = element(&created, "AccessKeyId")?;
        let key = Credentials::from_keys(id, element(&created, "SecretAccessKey")?, None);
        let principal = format!("arn:aws:iam::{}:user/{name}", account.id);

        let mut all = vec![key.clone()];
        match self.rng.random_range(0..10) {
            0 => self.blocked.push(principal.clone()),
            1 => self.blocked.push(id.to_owned()),
            // The session outlives the access key.
            2 => {
                all.push(self.client.sts(Some(&key), "GetSessionToken", &[]).await?);
                self.iam(
                    account,
                    "UpdateAccessKey",
                    &[user, ("AccessKeyId", id), ("Status", "Inactive")],
                )
                .await?;
            }
            _ => {}
        }
        self.callers.extend(all.into_iter().map(|credentials| Caller {
            principal: principal.clone(),
            session: None,
            credentials,
        }));
        self.principals.push(principal);
        Ok(())
    }

    async fn create_role(&mut self, account: &Account, name: &str) -> anyhow::Result<()> {
        let allows_tags = self.rng.random_bool(0.5);
        let action = if allows_tags { "sts:*" } else { "sts:AssumeRole" };
        let trust = policy(&json!({"Effect": "Allow", "Principal": {"AWS": account.id}, "Action": action}));
        self.iam(
            account,
            "CreateRole",
            &[("RoleName", name), ("AssumeRolePolicyDocument", &trust)],
        )
        .await?;
        self.give_policies(account, "Role", name).await?;

        let principal = format!("arn:aws:iam::{}:role/{name}", account.id);
        let session_arn = |session| format!("arn:aws:sts::{}:assumed-role/{name}/{session}", account.id);
        for (session, team) in SESSIONS.into_iter().zip(TEAMS) {
            let mut parameters = vec![("RoleArn", principal.as_str()), ("RoleSessionName", session)];
            if allows_tags {
                parameters.extend([("Tags.member.1.Key", "team"), ("Tags.member.1.Value", team)]);
            }
            self.callers.push(Caller {
                principal: principal.clone(),
                session: Some(session_arn(session)),
                credentials: self
                    .client
                    .sts(Some(&account.administrator), "AssumeRole", &parameters)
                    .await?,
            });
        }
        if self.rng.random_bool(0.1) {
            self.blocked.push(principal.clone());
        }
        self.principals.extend([principal, session_arn(SESSIONS[0])]);
        Ok(())
    }

    /// Gives a user, group or role some of an inline policy, a managed policy and a boundary.
    async fn give_policies(&mut self, account: &Account, kind: &str, name: &str) -> anyhow::Result<()> {
        let member = format!("{kind}Name");
        let holder = (member.as_str(), name);
        if self.rng.random_bool(0.7) {
            let document = self.identity_policy();
            let parameters = [holder, ("PolicyName", "inline"), ("PolicyDocument", &document)];
            self.iam(account, &format!("Put{kind}Policy"), &parameters)
                .await?;
        }

        for (action, parameter) in [
            (format!("Attach{kind}Policy"), "PolicyArn"),
            (format!("Put{kind}PermissionsBoundary"), "PermissionsBoundary"),
        ] {
            if action == "PutGroupPermissionsBoundary" || !self.rng.random_bool(0.3) {
                continue;
            }
            let (policy_name, document) = (format!("{name}-{parameter}"), self.identity_policy());
            let parameters = [("PolicyName", &*policy_name), ("PolicyDocument", &document)];
            let created = self.iam(account, "CreatePolicy", &parameters).await?;
            self.iam(
                account,
                &action,
                &[holder, (parameter, element(&created, "Arn")?)],
            )
            .await?;
        }
        Ok(())
    }

    fn identity_policy(&mut self) -> String {
        let mut statements = Vec::new();
        for _ in 0..self.rng.random_range(1..=3) {
            let mut statement = self.statement();
            let key = self.rng.random_range(0..KEYS);
            let arn = self.keys[key].arn.clone();
            let (element, resource) = self.pick(&[
                ("Resource", "*"),
                ("Resource", "*"),
                ("Resource", &arn),
                ("NotResource", &arn),
            ]);
            statement[element] = resource.into();
            statements.push(statement);
        }
        policy(&statements.into())
    }

    /// A statement without a principal or resource.
    fn statement(&mut self) -> Value {
        let mut statement = json!({"Effect": self.pick(&["Allow", "Allow", "Allow", "Allow", "Deny"])});
        let (element, actions) = self.pick(&[
            ("Action", json!("kms:*")),
            ("Action", json!("kms:*")),
            ("Action", json!("kms:Decrypt")),
            (
                "Action",
                json!(["kms:Encrypt", "kms:GenerateDataKey*", "kms:CreateGrant"]),
            ),
            ("Action", json!(["kms:De*", "kms:Get*", "kms:List*"])),
            ("NotAction", json!("kms:Encrypt")),
        ]);
        statement[element] = actions;
        if self.rng.random_bool(0.5) {
            statement["Condition"] = self.condition();
        }
        statement
    }

    fn condition(&mut self) -> Value {
        let (team, account) = (
            self.pick(&TEAMS),
            self.pick(&[self.accounts[0].id, self.accounts[1].id]),
        );
        let key = self.rng.random_range(0..KEYS);
        let alias = self.keys[key].alias.clone();
        self.pick(&[
            json!({"StringEquals": {"kms:EncryptionContext:team": team}}),
            json!({"StringNotEquals": {"kms:EncryptionContext:team": team}}),
            json!({"StringEquals": {"kms:EncryptionContext:team": "${aws:PrincipalTag/team}"}}),
            json!({"ForAllValues:StringEquals": {"kms:EncryptionContextKeys": "team"}}),
            json!({"Null": {"kms:EncryptionContextKeys": "false"}}),
            json!({"StringEquals": {"kms:RequestAlias": alias}}),
            json!({"StringNotLike": {"kms:RequestAlias": "alias/key-*"}}),
            json!({"ForAnyValue:StringEquals": {"kms:ResourceAliases": alias}}),
            json!({"StringEquals": {"aws:ResourceTag/team": "${aws:PrincipalTag/team}"}}),
            json!({"StringEquals": {"aws:PrincipalTag/team": team, "kms:KeySpec": "SYMMETRIC_DEFAULT"}}),
            json!({"StringEquals": {"kms:CallerAccount": account}}),
            json!({"StringLike": {"aws:userid": "*:other"}}),
            json!({"ArnLike": {"aws:PrincipalArn": "arn:aws:iam::*:user/user-*-1"}}),
            json!({"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}),
            json!({"Bool": {"aws:SecureTransport": "true"}}),
            json!({"Null": {"aws:TokenIssueTime": "false"}}),
            json!({"DateLessThan": {"aws:CurrentTime": "2020-01-01"}}),
            json!({"StringEquals": {"aws:RequestedRegion": US, "kms:EncryptionAlgorithm": "SYMMETRIC_DEFAULT"}}),
            json!({"StringEquals": {"kms:ViaService": "s3.us-east-1.amazonaws.com"}}),
        ])
    }

    /// Gives a key grants, and usually a policy. That comes last, because it may lock the administrator out.
    async fn share_key(&mut self, number: usize) -> anyhow::Result<()> {
        let (arn, principals) = (self.keys[number].arn.clone(), self.principals.clone());
        for _ in 0..self.rng.random_range(0..=4) {
            let operations = self.pick(&[
                json!(["Decrypt"]),
                json!(["Encrypt", "Decrypt", "DescribeKey", "CreateGrant"]),
            ]);
            let constraints = self.pick(&[
                Value::Null,
                json!({"EncryptionContextEquals": {"team": "a"}}),
                json!({"EncryptionContextSubset": {"team": "b"}}),
            ]);
            let grantee = self.pick(&principals);
            let grant = json!({"KeyId": arn, "GranteePrincipal": grantee, "Operations": operations, "Constraints": constraints});
            self.kms("CreateGrant", grant).await?;
        }
        if self.rng.random_bool(0.1) {
            self.kms("DisableKey", json!({ "KeyId": arn })).await?;
        }
        if self.rng.random_bool(0.15) {
            return Ok(());
        }

        let mut statements = Vec::new();
        for _ in 0..self.rng.random_range(3..=6) {
            let mut statement = self.statement();
            // These keys are rejected in a key policy.
            while statement["Condition"].to_string().contains(":Resource") {
                statement["Condition"] = self.condition();
            }
            statement["Resource"] = "*".into();
            let named =
                json!({"AWS": [self.pick(&principals), self.pick(&principals), self.pick(&principals)]});
            match self.rng.random_range(0..8) {
                0 => statement["Principal"] = "*".into(),
                1 if statement["Effect"] == "Deny" => statement["NotPrincipal"] = named,
                _ => statement["Principal"] = named,
            }
            statements.push(statement);
        }
        let request = json!({"KeyId": arn, "Policy": policy(&statements.into()), "BypassPolicyLockoutSafetyCheck": true});
        self.kms("PutKeyPolicy", request).await.map(drop)
    }
}

fn element<'x>(xml: &'x str, name: &str) -> anyhow::Result<&'x str> {
    let (_, rest) = xml
        .split_once(&format!("<{name}>"))
        .with_context(|| format!("no {name} in {xml}"))?;
    Ok(rest.split('<').next().unwrap_or_default())
}
