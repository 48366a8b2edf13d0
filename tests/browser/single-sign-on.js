// Single sign-on against oidc-provider, a certified implementation of OpenID Connect.

import assert from "node:assert/strict";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { policy } from "./harness/aws.js";
import { scenario, see, storedText, tool } from "./harness.js";

const CLIENT_ID = "concord-console";

/** Starts the provider. Its login page has a link that signs in as carol, and one that refuses. */
async function startProvider({ issuer, certificate, key }, consoleUrl) {
  const { default: Provider } = await import(tool.resolve("oidc-provider"));
  const signingKey = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
  const provider = new Provider(issuer, {
    clients: [{ client_id: CLIENT_ID, token_endpoint_auth_method: "none", redirect_uris: [consoleUrl] }],
    clientBasedCORS: (_, origin) => origin === new URL(consoleUrl).origin,
    claims: { openid: ["sub"], email: ["email"], profile: ["name"] },
    conformIdTokenClaims: false,
    cookies: { keys: [randomUUID()] },
    features: { devInteractions: { enabled: false } },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.com` }) }),
    jwks: { keys: [signingKey] },
    ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
  });
  const protocol = provider.callback();
  const interact = async (request, response) => {
    if (request.url.endsWith("/refuse")) {
      const refusal = { error: "access_denied", error_description: "not today" };
      return provider.interactionFinished(request, response, refusal);
    }
    if (!request.url.endsWith("/carol")) {
      const links = ["carol", "refuse"].map((name) => `<a href="${request.url}/${name}">${name}</a>`);
      return response.setHeader("content-type", "text/html").end(links.join(" "));
    }
    const grant = new provider.Grant({ accountId: "carol", clientId: CLIENT_ID });
    grant.addOIDCScope("openid profile email");
    const result = { login: { accountId: "carol" }, consent: { grantId: await grant.save() } };
    return provider.interactionFinished(request, response, result);
  };
  const server = createServer(
    { cert: readFileSync(certificate), key: readFileSync(key) },
    (request, response) =>
      request.url.startsWith("/interaction/") ? interact(request, response) : protocol(request, response),
  );
  await once(server.listen(new URL(issuer).port, "127.0.0.1"), "listening");
}

await scenario(async ({ input, page, step, check, aws }) => {
  const { account, home, regions } = input.cluster;
  const url = regions[home].console;
  const { issuer } = input.provider;
  const { host } = new URL(issuer);
  await startProvider(input.provider, url);
  await aws.iam("CreateOpenIDConnectProvider", { Url: issuer, "ClientIDList.member.1": CLIENT_ID });
  for (const [RoleName, person] of Object.entries({ developers: "dave", auditors: "carol" })) {
    const trust = policy({
      Effect: "Allow",
      Principal: { Federated: `arn:aws:iam::${account}:oidc-provider/${host}` },
      Action: "sts:AssumeRoleWithWebIdentity",
      Condition: { StringEquals: { [`${host}:aud`]: CLIENT_ID, [`${host}:sub`]: person } },
    });
    await aws.iam("CreateRole", { RoleName, AssumeRolePolicyDocument: JSON.stringify(trust) });
    await aws.iam("AttachRolePolicy", { RoleName, PolicyArn: "arn:aws:iam::aws:policy/SecurityAudit" });
  }
  const leaveAs = async (role) => {
    await page.getByLabel("Sign in as").selectOption(`arn:aws:iam::${account}:role/${role}`);
    await page.getByRole("button", { name: "Continue with Example ID" }).click();
  };
  const signOut = async () => {
    await page.getByRole("button", { name: "Signed in as" }).click();
    await page.getByRole("menuitem", { name: "Sign out" }).click();
  };
  const requested = [];
  page.on("request", (request) => requested.push(request.url()));

  await step("the provider's refusal is shown", async () => {
    await page.goto(`${url}#/identities/roles`);
    await check(page, "single-sign-on");
    await leaveAs("auditors");
    await page.getByRole("link", { name: "refuse" }).click();
    await see(page, "The provider refused: not today");
    const sent = new URL(requested.find((address) => address.startsWith(`${issuer}/auth?`))).searchParams;
    assert.equal(sent.get("code_challenge_method"), "S256");
  });

  await step("a role that does not trust the person is refused", async () => {
    await leaveAs("developers");
    await page.getByRole("link", { name: "carol" }).click();
    await see(page, "role/developers does not allow carol");
    await check(page, "single-sign-on-refused");
  });

  await step("signing in returns to the linked page, and calls are recorded under the person", async () => {
    await leaveAs("auditors");
    await page.getByRole("link", { name: "developers", exact: true }).waitFor();
    assert.equal(page.url(), `${url}#/identities/roles`);
    const [record] = await aws.events("EventName", "ListRoles");
    assert.equal(record.userIdentity.arn, `arn:aws:sts::${account}:assumed-role/auditors/carol@example.com`);
    assert.doesNotMatch(await storedText(page), /verifier|eyJhbGci|EXTRACTABLE/);
  });

  await step("a used code is refused", async () => {
    const callback = requested.findLast((address) => address.startsWith(`${url}?code=`));
    await signOut();
    await page.getByRole("heading", { name: "Sign in" }).waitFor();
    await page.goto(callback);
    await see(page, "This sign-in was already used");
    assert.doesNotMatch(await storedText(page), /ASIA/);
  });

  await step("a token for another nonce is refused", async () => {
    await page.route(`${issuer}/auth?*`, (route) => {
      const changed = new URL(route.request().url());
      changed.searchParams.set("nonce", "another");
      return route.continue({ url: changed.href });
    });
    await leaveAs("auditors");
    await see(page, "The provider's token belongs to another sign-in.");
    assert.doesNotMatch(await storedText(page), /ASIA/);
  });
});
