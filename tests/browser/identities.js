// Users, groups, roles, policies and access keys from their creation to their deletion, by keyboard.

import assert from "node:assert/strict";
import { policy, xmlValue } from "./harness/aws.js";
import { HOSTILE, scenario, see } from "./harness.js";
import {
  assertNotStored,
  button,
  card,
  control,
  createKey,
  dialog,
  press,
  row,
  shownSettings,
  submitByKeyboard,
  typeInto,
  visit,
} from "./keys-actions.js";

await scenario(async ({ input, page, newPage, step, check, signIn, aws }) => {
  const PolicyArn = `arn:aws:iam::${input.cluster.account}:policy/readers`;
  const allow = (Action) => JSON.stringify(policy({ Effect: "Allow", Action, Resource: "*" }));
  const admin = xmlValue(await aws.sts("GetCallerIdentity"), "Arn");
  const checked = new Set();
  let credentials;
  const asUser = (operation) => aws.kms(operation, {}, { credentials });

  /** Opens a dialog, fills in its fields, checks its accessibility and submits it. */
  async function act(label, fields = {}, submit = label, scope = page) {
    await press(button(scope, label));
    const title = await dialog(page).getByRole("heading").textContent();
    for (const [name, text] of Object.entries(fields)) await typeInto(control(dialog(page), name), text);
    if (!checked.has(title)) await check(page, `iam-${title.toLowerCase().replaceAll(" ", "-")}`);
    checked.add(title);
    await submitByKeyboard(page, submit);
  }
  const confirm = (text) => ({ "Type .* to confirm": text });
  await signIn(page, { path: "#/identities/policies" });

  await step("creates a policy, a group, a user and an access key", async () => {
    await act("Create policy", {
      Name: "readers",
      Description: HOSTILE,
      "Policy document": allow("kms:ListKeys"),
    });
    await see(card(page, "Summary"), HOSTILE);
    await visit(page, "#/identities/groups");
    await act("Create group", { Name: "staff" });
    await act("Attach policy", { Policy: "readers" });
    await visit(page, "#/identities/users");
    await act("Create user", { Name: "zoe" });
    await act("Add to group", { Group: "staff" }, "Add");
    await act(
      "Add inline policy",
      { Name: "own", "Policy document": allow("kms:ListAliases") },
      "Save policy",
    );
    await press(button(page, "Create access key"));
    await press(button(dialog(page), "Create access key"));
    ({ credentials } = await shownSettings(page));
    await check(page, "iam-new-access-key");
    await submitByKeyboard(page, "Close");
    await see(page, credentials.accessKeyId);
    assert.ok(!(await page.content()).includes(credentials.secretAccessKey));
    await assertNotStored(page, credentials.secretAccessKey);
    await asUser("ListKeys");
    await asUser("ListAliases");
    await check(page, "iam-user");
  });

  await step("warns that sessions outlive their access key", async () => {
    for (const label of ["Deactivate", "Delete"]) {
      await press(button(card(page, "Access keys"), label));
      await see(dialog(page), "stay valid for up to 36 hours");
      await see(dialog(page), `kmsctl blocks add ${credentials.accessKeyId}`);
      await submitByKeyboard(page, "Cancel");
    }
    await press(button(page, "Delete user"));
    await see(dialog(page), `kmsctl blocks add ${admin.replace(/[^/]+$/, "zoe")}`);
    await submitByKeyboard(page, "Cancel");
  });

  await step("changes a user's access", async () => {
    await act("Deactivate", {}, "Deactivate access key");
    await assert.rejects(asUser("ListKeys"), /UnrecognizedClient/);
    await act("Activate", {}, "Activate access key");
    await act("Edit", { "Policy document": allow("kms:Sign") }, "Save policy");
    await assert.rejects(asUser("ListAliases"), /AccessDenied/);
    await act("Remove");
    await assert.rejects(asUser("ListKeys"), /AccessDenied/);
    const spare = xmlValue(await aws.iam("CreateAccessKey", { UserName: "zoe" }), "AccessKeyId");
    await visit(page, "#/identities/users/zoe");
    await act("Delete", confirm("delete"), "Delete access key", row(page, spare));
    assert.ok(!(await aws.iam("ListAccessKeys", { UserName: "zoe" })).includes(spare));
    await visit(page, "#/identities/groups/staff");
    await act("Add user", { User: "zoe" }, "Add");
  });

  await step("edits a policy that has five versions, and keeps them after an error", async () => {
    for (let version = 2; version <= 5; version++)
      await aws.iam("CreatePolicyVersion", { PolicyArn, PolicyDocument: allow("kms:Sign") });
    await visit(page, `#/identities/policies/${encodeURIComponent(PolicyArn)}`);
    await press(button(page, "Edit policy"));
    await typeInto(control(page, "Policy document"), "{}");
    await press(button(page, "Save policy"));
    await see(page, "Invalid policy");
    await aws.iam("GetPolicyVersion", { PolicyArn, VersionId: "v2" });
    await typeInto(control(page, "Policy document"), allow(["kms:ListAliases", "kms:Decypt"]));
    await press(button(page, "Check policy"));
    await see(page.locator(".finding"), /kms:Decypt/i);
    await check(page, "iam-edit-policy");
    await submitByKeyboard(page, "Save policy");
    await asUser("ListAliases");
    await press(button(page, "Delete policy"));
    await see(page, "readers is in use");
    await submitByKeyboard(page, "Close");
  });

  await step("creates a role and changes who may assume it", async () => {
    await visit(page, "#/identities/roles");
    await act("Create role", { Name: "jobs" });
    const iam = `arn:aws:iam::${input.cluster.account}`;
    const trust = policy({
      Effect: "Allow",
      Principal: { AWS: `${iam}:user/zoe` },
      Action: "sts:AssumeRole",
    });
    await act("Edit trust policy", { "Trust policy": JSON.stringify(trust) }, "Save policy");
    await aws.sts("AssumeRole", { RoleArn: `${iam}:role/jobs`, RoleSessionName: "zoe" }, { credentials });
    await act("Attach policy", { Policy: "AdministratorAccess" });
    await act("Detach", {}, "Detach policy");
    await see(page, "No policies");
  });

  await step("overwrites no policy that someone else has changed meanwhile", async () => {
    const grant = { Effect: "Allow", Action: "kms:ListAliases", Resource: "*" };
    const assume = { Effect: "Allow", Principal: { AWS: admin }, Action: "sts:AssumeRole" };
    const [RoleName, PolicyName] = ["jobs", "shared"];
    const version = async () => xmlValue(await aws.iam("GetPolicy", { PolicyArn }), "DefaultVersionId");
    const inline = {
      address: "roles/jobs",
      label: "Edit",
      statement: grant,
      put: (PolicyDocument) => aws.iam("PutRolePolicy", { RoleName, PolicyName, PolicyDocument }),
      get: () => aws.iam("GetRolePolicy", { RoleName, PolicyName }),
    };
    const trust = {
      address: "roles/jobs",
      label: "Edit trust policy",
      statement: assume,
      put: (PolicyDocument) => aws.iam("UpdateAssumeRolePolicy", { RoleName, PolicyDocument }),
      get: () => aws.iam("GetRole", { RoleName }),
    };
    const managed = {
      address: `policies/${encodeURIComponent(PolicyArn)}`,
      label: "Edit policy",
      statement: grant,
      put: (PolicyDocument) =>
        aws.iam("CreatePolicyVersion", { PolicyArn, PolicyDocument, SetAsDefault: true }),
      get: async () => aws.iam("GetPolicyVersion", { PolicyArn, VersionId: await version() }),
    };
    await aws.iam("DeletePolicyVersion", { PolicyArn, VersionId: "v3" });
    const editor = dialog(page).locator("textarea");

    await visit(page, "#/identities/roles/jobs");
    await press(button(page, "Add inline policy"));
    await typeInto(control(dialog(page), "Name"), PolicyName);
    await inline.put(JSON.stringify(policy(grant)));
    await press(button(page, "Save policy"));
    await see(page, "already has a policy named shared");
    await submitByKeyboard(page, "Cancel");

    for (const { address, label, statement, put, get } of [inline, trust, managed]) {
      await visit(page, `#/identities/${address}`);
      await press(button(page, label));
      await typeInto(editor, JSON.stringify(policy({ Sid: "Mine", ...statement })));
      const deny = {
        Sid: "Revoked",
        ...statement,
        Effect: "Deny",
        ...(statement === grant && { Action: "kms:Sign" }),
      };
      await put(JSON.stringify(policy({ Sid: "Kept", ...statement }, deny)));
      await press(button(page, "Save policy"));
      await see(dialog(page), "changed while you were editing");
      await see(dialog(page).locator(".added"), "Revoked");
      assert.match(await get(), /Revoked/);
      if (label === "Edit") await check(page, "iam-policy-conflict");
      await press(button(page, "Start again from the current policy"));
      await editor.fill((await editor.inputValue()).replace("Kept", "Mine"));
      await submitByKeyboard(page, "Save policy");
      assert.match(await get(), /Mine.*Revoked/);
    }
  });

  await step("sorts and filters the users", async () => {
    await visit(page, "#/identities/users");
    await press(button(page, "Name"));
    await see(page.locator("tbody tr").first(), "zoe");
    await check(page, "iam-users");
    await typeInto(page.getByRole("searchbox"), "ZO");
    await see(page, "1 user");
  });

  await step("removes nothing from a user that the caller may not delete", async () => {
    const rights = JSON.parse(allow(["iam:Get*", "iam:List*", "iam:DeleteAccessKey"]));
    const other = await newPage();
    await signIn(other, {
      credentials: await aws.createUser("helpdesk", rights),
      path: "#/identities/users/zoe",
    });
    await button(other, "Delete user").click();
    await other.getByLabel(/to confirm/).fill("zoe");
    await button(dialog(other), "Delete user").click();
    await see(dialog(other), "Access denied");
    await asUser("ListAliases");
    await other.close();
    await visit(page, `#/identities/users/${admin.split("/").at(-1)}`);
    await press(button(page, "Delete user"));
    await see(dialog(page), "You are signed in as");
  });

  await step("adds an application to a key policy that does not defer to IAM", async () => {
    const own = policy({ Effect: "Allow", Principal: { AWS: admin }, Action: "kms:*", Resource: "*" });
    const KeyId = await createKey(aws, { Policy: JSON.stringify(own) });
    await visit(page, `#/keys/${KeyId}/application`);
    await typeInto(control(page, "Name of the application's user"), "zoe");
    await page.getByRole("radio", { name: "Encrypt only" }).check();
    await press(button(page, "Give access"));
    await see(page, "This name is taken");
    await typeInto(control(page, "Name of the application's user"), "writer");
    await press(button(page, "Give access"));
    await see(page, "does not allow these actions yet");
    await check(page, "application-denied");
    await act("Add the user to the key policy", {}, "Save policy");
    await see(page, "The policies allow writer");
    const writer = await shownSettings(page);
    const { CiphertextBlob } = await aws.kms("Encrypt", { KeyId, Plaintext: "aGk=" }, writer);
    await assert.rejects(aws.kms("Decrypt", { CiphertextBlob }, writer), /AccessDenied/);
  });

  await step("names the policies that a deletion affects, and repairs them afterwards", async () => {
    const { arn } = await aws.createUser("leaver");
    const use = (AWS) => ({ Effect: "Allow", Principal: { AWS }, Action: "kms:*", Resource: "*" });
    const KeyId = await createKey(aws, { Policy: JSON.stringify(policy(use([admin, arn]), use(arn))) });
    const trust = policy({ Effect: "Allow", Principal: { AWS: [admin, arn] }, Action: "sts:AssumeRole" });
    await aws.iam("CreateRole", { RoleName: "deploy", AssumeRolePolicyDocument: JSON.stringify(trust) });
    await visit(page, "#/identities/users/leaver");
    await press(button(page, "Delete user"));
    for (const name of [KeyId, "deploy"]) await dialog(page).getByRole("link", { name }).waitFor();
    await see(dialog(page), "Checked 2 key policies in us-east-1");
    assert.equal(await dialog(page).getByRole("link").count(), 2);
    await check(page, "iam-delete-named-user");
    await typeInto(page.getByLabel(/to confirm/), "leaver");
    await submitByKeyboard(page, "Delete user");

    await visit(page, `#/keys/${KeyId}`);
    await press(button(page, "Edit policy"));
    await press(button(page, "Remove deleted principals"));
    await act("Review changes", {}, "Save policy");
    assert.deepEqual(JSON.parse((await aws.kms("GetKeyPolicy", { KeyId })).Policy), policy(use([admin])));

    await visit(page, "#/identities/roles/deploy");
    await press(button(page, "Edit trust policy"));
    await press(button(page, "Remove deleted principals"));
    await submitByKeyboard(page, "Save policy");
    assert.doesNotMatch(await aws.iam("GetRole", { RoleName: "deploy" }), /AIDA/);
  });

  await step("deletes each identity with what it holds", async () => {
    for (const [kind, name] of Object.entries({ User: "zoe", Group: "staff", Role: "jobs" })) {
      await visit(page, `#/identities/${kind.toLowerCase()}s/${name}`);
      await act(`Delete ${kind.toLowerCase()}`, confirm(name));
      await assert.rejects(aws.iam(`Get${kind}`, { [`${kind}Name`]: name }), /NoSuchEntity/);
    }
    await visit(page, `#/identities/policies/${encodeURIComponent(PolicyArn)}`);
    await act("Delete policy", confirm("readers"));
    await assert.rejects(aws.iam("GetPolicy", { PolicyArn }), /NoSuchEntity/);
  });
});
