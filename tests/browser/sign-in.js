// The account console's sessions: signing in with credentials, what is stored, expiry, and the page's isolation.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { policy, xmlValue } from "./harness/aws.js";
import { enterCredentials, scenario, see, settled, storedText, tabTo } from "./harness.js";

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;

await scenario(async ({ input, page, newPage, step, check, signIn, ask, aws, allowOrigin, problems }) => {
  const { account, admin, home, regions } = input.cluster;
  const url = regions[home].console;
  const heading = (where, name) => where.getByRole("heading", { name, level: 1, exact: true }).waitFor();
  const alice = await aws.createUser(
    "alice",
    policy({ Effect: "Allow", Action: "sts:AssumeRole", Resource: "*" }),
  );
  const trust = policy({ Effect: "Allow", Principal: { AWS: alice.arn }, Action: "sts:AssumeRole" });
  await aws.iam("CreateRole", { RoleName: "reader", AssumeRolePolicyDocument: JSON.stringify(trust) });
  await aws.iam("AttachRolePolicy", {
    RoleName: "reader",
    PolicyArn: "arn:aws:iam::aws:policy/ReadOnlyAccess",
  });
  const shortSession = async () => {
    const request = {
      RoleArn: `arn:aws:iam::${account}:role/reader`,
      RoleSessionName: "pasted",
      DurationSeconds: 900,
    };
    const xml = await aws.sts("AssumeRole", request, { credentials: alice });
    const [accessKeyId, secretAccessKey, sessionToken] = [
      "AccessKeyId",
      "SecretAccessKey",
      "SessionToken",
    ].map((name) => xmlValue(xml, name));
    return { accessKeyId, secretAccessKey, sessionToken };
  };

  await step("wrong credentials are explained", async () => {
    await page.goto(`${url}#/identities/users`);
    await check(page, "sign-in");
    await enterCredentials(page, { ...admin, secretAccessKey: "wrong" });
    await see(page, "The secret access key is wrong.");
    await check(page, "sign-in-error");
    await enterCredentials(page, { ...admin, accessKeyId: "AKIAAAAAAAAAAAAAAAAA" });
    await see(page, "This region does not accept the credentials.");
  });

  await step("an access key signs in by keyboard, and its secret is neither sent nor stored", async () => {
    const traffic = [];
    page.on("request", (request) =>
      traffic.push(request.url(), request.postData(), JSON.stringify(request.headers())),
    );
    const issued = page.waitForResponse((response) =>
      response.request().postData()?.includes("GetSessionToken"),
    );
    await page.reload();
    await tabTo(page, page.getByLabel("Access key ID"));
    await page.keyboard.type(admin.accessKeyId);
    await page.keyboard.press("Tab");
    await page.keyboard.type(`${admin.secretAccessKey}\n`);
    const temporarySecret = xmlValue(await (await issued).text(), "SecretAccessKey");
    await heading(page, "Users");
    await see(page, "alice");
    const stored = await storedText(page);
    assert.match(stored, /sealed key/);
    for (const secret of [admin.secretAccessKey, temporarySecret, "EXTRACTABLE KEY"]) {
      assert.ok(!stored.includes(secret), "storage holds a secret");
      assert.ok(!traffic.join().includes(secret), "a request holds a secret");
    }
    assert.equal(
      stored.match(/"signer"/g).length,
      1,
      "only the temporary credentials have stored signing keys",
    );
    assert.match(stored, /"accessKeyId":"ASIA/);
  });

  await step("after a reload, only IAM needs the secret again", async () => {
    await page.reload();
    await see(page, "Your secret access key is needed");
    await check(page, "secret-needed");
    await page.getByRole("button", { name: "Enter secret access key" }).click();
    await check(page, "secret-dialog");
    await page.keyboard.type(`${admin.secretAccessKey}\n`);
    await see(page, "alice");
  });

  await step("a lost request is retried with the same id, and an outage is reported", async () => {
    const ids = [];
    await page.route(new URL("/", url).href, (route) => {
      ids.push(route.request().headers()["amz-sdk-invocation-id"]);
      return route.abort();
    });
    await page.getByRole("link", { name: "Roles" }).click();
    await see(page, "did not respond");
    assert.deepEqual(ids, [ids[0], ids[0]]);
    await page.unrouteAll();
    await page.getByRole("button", { name: "Retry" }).click();
    await page.getByRole("link", { name: "reader", exact: true }).waitFor();
  });

  await step("the header works by keyboard, and remembers the theme", async () => {
    await tabTo(page, page.getByRole("button", { name: "Signed in as administrator" }));
    await page.keyboard.press("Enter");
    await page.getByRole("menuitem", { name: "Sign out" }).waitFor();
    await page.keyboard.press("Enter");
    await see(page, `arn:aws:iam::${account}:user/administrator`);
    await check(page, "session-details");
    await page.keyboard.press("Escape");
    await tabTo(page, page.getByRole("button", { name: "Switch theme" }));
    await page.keyboard.press("Enter");
    await page.goto(`${url}#/nowhere`);
    await page.reload();
    await heading(page, "Page not found");
    assert.equal(await page.locator("html").getAttribute("data-theme"), "dark");
    await page.getByRole("button", { name: "Switch theme" }).click();
    await check(page, "not-found");
    await page.setViewportSize({ width: 360, height: 740 });
    await page.getByRole("button", { name: "Navigation" }).click();
    await page.getByRole("link", { name: "Event history" }).click();
    await heading(page, "Event history");
    await page.setViewportSize({ width: 1280, height: 800 });
  });

  await step("a page that updates its address does not cancel a navigation", async () => {
    const address = await page.evaluate(async () => {
      const { navigate, replaceAddress } = await import(new URL("shared/router.js", location.href));
      navigate("#/keys");
      replaceAddress("#/audit?denied=1");
      return location.hash;
    });
    assert.equal(address, "#/keys");
    await heading(page, "Customer managed keys");
    await page.goBack();
    await heading(page, "Event history");
  });

  await step("the content security policy blocks markup, inline scripts and other origins", async () => {
    const elsewhere = url.replace("127.0.0.1", "localhost");
    const outcomes = await page.evaluate(async (elsewhere) => {
      const attempts = [
        () => document.body.insertAdjacentHTML("beforeend", "<b>markup</b>"),
        () => Object.assign(document.createElement("script"), { text: "alert(1)" }),
        () => window.trustedTypes.createPolicy("xml", {}),
        () => fetch(elsewhere, { mode: "no-cors" }),
      ];
      const settled = await Promise.allSettled(attempts.map(async (attempt) => attempt()));
      return settled.map(({ status }) => status);
    }, elsewhere);
    assert.deepEqual(outcomes, Array(4).fill("rejected"));
    while (problems.length < outcomes.length) await page.waitForTimeout(50);
    for (const problem of problems.splice(0)) assert.match(problem, /^policy violation/);
  });

  await step("another site cannot frame the console", async () => {
    const site = createServer((_, response) => {
      response.setHeader("content-type", "text/html").end(`<iframe src="${url}"></iframe>`);
    });
    await once(site.listen(0, "127.0.0.1"), "listening");
    const address = `http://127.0.0.1:${site.address().port}`;
    allowOrigin(address);
    const framing = await page.context().newPage();
    const failed = framing.waitForEvent("requestfailed");
    await framing.goto(address);
    assert.match((await failed).failure().errorText, /ERR_BLOCKED_BY_RESPONSE/);
    await framing.close();
    site.close();
  });

  await step("tabs share the session, and signing out ends it in all of them", async () => {
    const second = await page.context().newPage();
    await second.goto(`${url}#/audit`);
    await heading(second, "Event history");
    await second.getByRole("button", { name: "Signed in as" }).click();
    await second.getByRole("menuitem", { name: "Sign out" }).click();
    await heading(second, "Sign in");
    await second.close();
    await heading(page, "Sign in");
    assert.doesNotMatch(await storedText(page), /key|ASIA/);
  });

  await step("a role's calls are recorded under the user's name", async () => {
    await enterCredentials(page, alice, "missing");
    await see(page, "Access denied");
    await enterCredentials(page, alice, "reader");
    await page.getByRole("link", { name: "Roles" }).click();
    await settled(page);
    await page.reload();
    await page.getByRole("link", { name: "reader", exact: true }).waitFor();
    const [record] = await aws.events("EventName", "ListRoles");
    assert.equal(record.userIdentity.arn, `arn:aws:sts::${account}:assumed-role/reader/alice`);
  });

  await step("after an hour, signing in again returns to the same page and its input", async () => {
    const later = await newPage();
    await later.clock.install();
    await signIn(later, { path: "#/audit?attribute=EventName&value=CreateRole" });
    await later.getByLabel("Value").fill("unsaved");
    await settled(later);
    await later.clock.fastForward(61 * MINUTE_MS);
    await see(later, "Your session has ended");
    await later.keyboard.press("Escape");
    await check(later, "session-ended");
    assert.doesNotMatch(await storedText(later), /ASIA/);
    // The console must correct a clock that is ahead of the node's, even if that changes the date.
    await later.clock.setSystemTime(Date.now() + DAY_MS);
    await enterCredentials(later, admin);
    await later.getByRole("dialog").waitFor({ state: "detached" });
    assert.equal(await later.getByLabel("Value").inputValue(), "unsaved");
    assert.equal(later.url(), `${url}#/audit?attribute=EventName&value=CreateRole`);
    await later.context().close();
  });

  await step("pasted credentials that expire at the node lead back to the same page", async () => {
    const other = await newPage();
    const pasted = await shortSession();
    await other.goto(`${url}#/identities/roles`);
    await other.getByRole("tab", { name: "Temporary credentials" }).click();
    await check(other, "sign-in-temporary");
    const exports = `export AWS_ACCESS_KEY_ID=${pasted.accessKeyId}
      export AWS_SECRET_ACCESS_KEY="${pasted.secretAccessKey}"
      export AWS_SESSION_TOKEN=${pasted.sessionToken}`;
    await other.evaluate((text) => navigator.clipboard.writeText(text), exports);
    await other.getByLabel("Access key ID").press("Control+v");
    await other.keyboard.press("Enter");
    await see(other, "reader/pasted");
    await settled(other);
    assert.ok(!(await storedText(other)).includes(pasted.secretAccessKey));

    // The injected fault moves the node's clock, but not its Date header.
    const clockOffsetMs = 20 * MINUTE_MS;
    const codes = [];
    await other.route(new URL("/", url).href, async (route) => {
      const response = await route.fetch();
      codes.push(xmlValue(await response.text(), "Code"));
      const date = new Date(Date.now() + clockOffsetMs).toUTCString();
      await route.fulfill({ response, headers: { ...response.headers(), date } });
    });
    await ask({ clockOffsetMs });
    const ended = other.getByText("Your session has ended");
    for (let attempts = 0; attempts < 120 && !(await ended.isVisible()); attempts += 1) {
      await other.evaluate((attempt) => location.assign(`#/identities/groups?${attempt}`), attempts);
      await other.waitForTimeout(500);
    }
    assert.ok(codes.includes("ExpiredToken"), `${codes}`);
    await enterCredentials(other, alice, "reader");
    await see(other, "reader/alice");
    await heading(other, "Groups");
    await see(other, "No groups");
  });
});
