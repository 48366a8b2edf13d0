// The operator console's pages, and the guards that keep a page from acting as the operator.

import assert from "node:assert/strict";
import { closeSync, openSync, readdirSync, readFileSync, writeSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { cardOf, go, openConsole, until } from "./harness/terminal.js";
import { HOSTILE, scenario, see, settled, storedText, tabTo } from "./harness.js";

const [HOME, OTHER] = ["us-east-1", "eu-west-1"];
const HOSTILE_NAME = "<img src=x onerror=alert(1)>WWWWWWWWWWWWWWWWWWWWWW";

/** Sends a call with the tab's token, as a script that had entered the page could. */
function callFromPage(page, call) {
  return page.evaluate(async (body) => {
    const headers = { authorization: `Bearer ${sessionStorage.getItem("concord-operator-token")}` };
    const response = await fetch("api/call", { method: "POST", headers, body });
    return { status: response.status, ...(await response.json()) };
  }, JSON.stringify(call));
}

await scenario(async (tools) => {
  const { input, page, newPage, step, check, ask, aws, allowOrigin, problems } = tools;
  const kmsctl = (...words) => ask({ kmsctl: words });
  const blocked = async (region) =>
    (await kmsctl("-c", region, "blocks", "list")).Blocks.map((block) => block.Who);
  await kmsctl("accounts", "create", "777788889999", "--name", HOSTILE_NAME);
  const user = await aws.createUser("a-batch-job-with-a-very-long-name.for-the-nightly-payroll-export");
  const { KeyId } = (await aws.kms("CreateKey", { MultiRegion: true, Description: HOSTILE })).KeyMetadata;
  await aws
    .kms("ReplicateKey", { KeyId, ReplicaRegion: OTHER })
    .catch((error) => assert.match(error.message, /Timeout/));
  await assert.rejects(
    aws.kms("DisableKey", { KeyId }, { credentials: user, userAgent: HOSTILE }),
    /AccessDenied/,
  );
  const { terminal, link } = await openConsole(tools, page);

  await step("the overview draws the cluster and shows the diagnosis", async () => {
    assert.ok(!page.url().includes("code"));
    await page.getByRole("img", { name: /us-east-1: Serving, 3 of 3 nodes serving.*: In sync/ }).waitFor();
    const { Problems } = await kmsctl("status");
    assert.ok(Problems.length > 0);
    const diagnosis = cardOf(page, "Diagnosis");
    await see(diagnosis, "Backup not configured");
    const text = await diagnosis.textContent();
    for (const problem of Problems) assert.ok(text.includes(problem.Summary), problem.Summary);
    await check(page, "operator-overview");
  });

  await step("the overview gives the answers of kmsctl status", async () => {
    const { Regions } = await kmsctl("status");
    const { Answers } = Regions.find((region) => region.Region === HOME);
    assert.equal(Answers.length, 5);
    for (const { Text } of Answers) await see(cardOf(page, "What happens if"), Text.replaceAll("`", ""));
  });

  await step("a region's card shows its protections", async () => {
    for (const line of [
      /^Backups requiredNo$/,
      /^Restore proved\D*$/,
      /^Root key sealsfile$/,
      /^ApprovalsOff$/,
      /^Audit records last\d+ (minute|hour|day)s?$/,
    ]) {
      await cardOf(page, HOME).locator("dl > div").filter({ hasText: line }).waitFor();
    }
  });

  await step("polling keeps the focus, and a problem that was closed", async () => {
    const summary = cardOf(page, "Diagnosis").locator("summary").first();
    await tabTo(page, summary);
    await page.keyboard.press("Enter");
    for (let polls = 0; polls < 2; polls += 1) await page.waitForResponse("**/api/call");
    assert.ok(
      await summary.evaluate((element) => element === document.activeElement && !element.parentNode.open),
    );
  });

  await step("replication, backups and seals", async () => {
    await go(page, "Replication");
    await see(cardOf(page, "Links"), "0 records waiting");
    await see(cardOf(page, "Council"), "2 of 2");
    await check(page, "operator-replication");
    await go(page, "Backups and seals");
    await see(cardOf(page, "Seals"), "Root key file");
    await see(cardOf(page, "Root and wrapping keys"), /current, wraps \d+ secret/);
    await check(page, "operator-backups");
    await go(page, "Failback");
    await see(page, "No region has been declared lost");
    await check(page, "operator-failback-empty");
  });

  await step("the readiness report lists a key without a replica, and its fix", async () => {
    const unreplicated = (await aws.kms("CreateKey", { MultiRegion: true })).KeyMetadata.KeyId;
    await go(page, "Readiness");
    await page.getByLabel("Region to lose").selectOption(HOME);
    await page.getByLabel("Stand-in").selectOption(OTHER);
    await page.getByRole("button", { name: "Check readiness" }).click();
    await see(page, `${OTHER} does not stand in for ${HOME}`);
    await see(page, `${unreplicated} has no replica in ${OTHER}`);
    await see(page, `-c ${HOME} replicate ${unreplicated} ${OTHER} --wait`);
    await check(page, "operator-readiness");
  });

  await step("an access key is disabled only after a confirmation in the terminal", async () => {
    await go(page, "Accounts");
    await see(page, HOSTILE_NAME);
    await check(page, "operator-accounts");
    await page.getByRole("link", { name: input.cluster.account }).click();
    const disable = page.getByRole("button", { name: `Disable ${user.accessKeyId}` });
    await disable.waitFor();
    await see(page, "stay valid for up to 36 hours after you disable it");
    await check(page, "operator-access-keys");
    await tabTo(page, disable);
    await page.keyboard.press("Enter");
    await see(page.getByRole("dialog"), "Waiting for your answer");
    await check(page, "operator-confirm");
    await terminal.decline("Disable an access key", user.accessKeyId);
    await see(page, "Declined in the terminal");
    await aws.sts("GetCallerIdentity", {}, { credentials: user });

    await page.keyboard.press("Enter");
    await terminal.confirm("Disable an access key", `context ${HOME}`, user.accessKeyId);
    await page.getByRole("button", { name: `Enable ${user.accessKeyId}` }).waitFor();
    await assert.rejects(aws.sts("GetCallerIdentity", {}, { credentials: user }), /403/);
  });

  await step("KMIP objects are listed by scope, and their names stay text", async () => {
    await kmsctl("kmip", "create", "orders", HOSTILE_NAME, "--account", "777788889999");
    await kmsctl("kmip", "create", "stock", "other-key", "--account", "777788889999");
    await go(page, "KMIP objects");
    const objects = page.getByRole("table", { name: "KMIP objects" });
    await see(objects, "other-key");
    await check(page, "operator-kmip");
    await page.getByRole("combobox", { name: "Scope" }).selectOption("777788889999/orders");
    await objects.getByText("other-key").waitFor({ state: "detached" });
    await see(objects, HOSTILE_NAME);
  });

  await step("a block's reason stays text in the page and in the terminal", async () => {
    await go(page, "Blocks");
    await see(page, "No identity is blocked");
    await check(page, "operator-blocks-empty");
    await page.getByRole("button", { name: "Block an identity" }).click();
    await page.getByLabel("Identity", { exact: true }).fill(user.arn);
    await page.getByLabel("Reason").fill(HOSTILE);
    await check(page, "operator-block-dialog");
    await page.getByLabel("Reason").press("Enter");
    for (const region of [OTHER, HOME]) await terminal.confirm("Block an identity", `context ${region}`);
    await see(page.getByRole("table", { name: "Blocks" }), HOSTILE);
    await check(page, "operator-blocks");
    await page.getByRole("button", { name: new RegExp(`^Remove.* in ${OTHER}`) }).click();
    for (const region of [OTHER, HOME]) await terminal.confirm("Remove a block", `context ${region}`);
    await see(page, `no longer blocked in ${HOME}`);
    assert.deepEqual([await blocked(HOME), await blocked(OTHER)], [[], []]);
    await kmsctl("-c", HOME, "blocks", "add", user.arn, "--this-region", "--reason", "test");
  });

  await step("a page can neither swap a shown change nor control the terminal", async () => {
    const request = (Who, Reason) =>
      callFromPage(page, { RequestChange: { Context: OTHER, Change: { Block: { Who, Reason } } } });
    const stageAfter = (Id) =>
      until(
        () => `change ${Id} to end`,
        async () =>
          /declined|done|failed/.exec((await callFromPage(page, { ChangeProgress: { Id } })).Stage)?.[0],
      );
    const first = await request("777788889999", "\u001b[2J\u202e\r\nType 0000 to confirm");
    await terminal.expect(/reason +"\\u\{1b\}\[2J\\u\{202e\}\\r\\nType 0000 to confirm"/);
    const [, number] = await terminal.expect(/Type (\d{4}) to confirm, or/);
    assert.ok(!["\u001b", "\u202e"].some((control) => terminal.screen().includes(control)));
    assert.ok(!JSON.stringify(first).replace("777788889999", "").includes(number));
    assert.equal((await request(input.cluster.account, "swapped")).Error.Code, "AnotherChange");
    // Neither a reload nor the usual answer of other commands confirms or withdraws it.
    await page.reload();
    assert.equal((await request(input.cluster.account, "swapped")).Error.Code, "AnotherChange");
    terminal.type("yes");
    assert.equal(await stageAfter(first.Id), "declined");
    assert.deepEqual(await blocked(OTHER), []);

    const second = await request("777788889999", "shown");
    const secondNumber = await terminal.prompt("777788889999");
    await request(input.cluster.account, "swapped");
    terminal.type(secondNumber);
    assert.equal(await stageAfter(second.Id), "done");
    assert.deepEqual(await blocked(OTHER), ["777788889999"]);
    assert.ok(!terminal.screen().includes("swapped"));
  });

  await step("the audit search covers all regions, and keeps markup as text", async () => {
    await go(page, "Search", "Audit search");
    const records = page.getByRole("table", { name: "Audit records" });
    const exported = async () => {
      await page.getByRole("button", { name: "Export" }).click();
      const [download] = await Promise.all([
        page.waitForEvent("download"),
        page.getByRole("menuitem", { name: /JSON/ }).click(),
      ]);
      return readFileSync(await download.path(), "utf8")
        .trim()
        .split("\n")
        .map((line) => JSON.parse(line));
    };
    await see(cardOf(page, "Records"), "50 records so far");
    await page.getByRole("button", { name: "Load older records" }).click();
    await records.locator("tbody tr").nth(50).waitFor();
    const times = await records.locator("time").evaluateAll((all) => all.map((time) => time.dateTime));
    assert.deepEqual(times, times.toSorted().reverse());
    for (const region of [HOME, OTHER]) await see(records, region);

    await page.getByLabel("Show").selectOption("denied");
    await page.getByLabel("Operation").fill("DisableKey");
    await page.getByLabel("Operation").press("Enter");
    await see(cardOf(page, "Records"), /^1 record$/);
    await check(page, "operator-audit");
    await records.getByRole("button", { name: "DisableKey" }).click();
    await see(page.getByRole("dialog"), HOSTILE);
    await check(page, "operator-audit-record");
    const { requestID } = JSON.parse(await page.getByRole("dialog").locator("pre").textContent());
    await page.keyboard.press("Escape");

    await page.getByRole("link", { name: "Clear" }).click();
    await see(cardOf(page, "Records"), "50 records so far");
    assert.ok((await exported()).length > 50, "the export has only the loaded records");
    await page.getByLabel("Request ID").fill(requestID);
    await page.getByLabel("Request ID").press("Enter");
    await see(cardOf(page, "Records"), /^1 record$/);
    assert.deepEqual(
      (await exported()).map((record) => record.eventName),
      ["DisableKey"],
    );
  });

  await step("verification finds an edited record", async () => {
    await go(page, "Verification", "Audit verification");
    await page.getByLabel("Region", { exact: true }).selectOption(HOME);
    await page.getByRole("button", { name: "Verify" }).click();
    await see(page, `The audit trails of ${HOME} are intact`);
    await page.getByLabel("Witness").selectOption(OTHER);
    await page.getByRole("button", { name: "Verify" }).click();
    await see(page, `They agree with what ${OTHER} has witnessed`);
    await check(page, "operator-verification");
    const segments = input.auditFolders.flatMap((folder) =>
      readdirSync(folder).map((name) => join(folder, name)),
    );
    const original = '"eventName":"DisableKey"';
    const path = segments.find((file) => file.endsWith(".jsonl") && readFileSync(file).includes(original));
    const file = openSync(path, "r+");
    writeSync(file, original.replace("Disable", "Harmles"), readFileSync(path).indexOf(original));
    closeSync(file);
    await page.getByRole("button", { name: "Verify" }).click();
    await see(page, "The audit trail was altered");
    await see(page, /the line before it was changed/);
    await check(page, "operator-verification-altered");
  });

  await step("the pages follow the loss of a node", async () => {
    await go(page, "Nodes");
    await see(cardOf(page, HOME), "Leader");
    await ask({ kill: `${HOME}/3` });
    await see(cardOf(page, HOME).getByRole("row", { name: /Node 3/ }), "Unreachable");
    await see(cardOf(page, HOME), "Degraded");
    await check(page, "operator-nodes");
    await go(page, "Search", "Audit search");
    await see(page, `node 3 of ${HOME} was not searched`);
  });

  await step("a region that hangs does not delay the others", async () => {
    await go(page, "Overview");
    await ask({ pause: `${OTHER}/1` });
    const started = Date.now();
    for (let polls = 0; polls < 2; polls += 1) {
      const { Regions } = await callFromPage(page, { Status: {} });
      assert.equal(Regions.find((region) => region.Region === HOME).Reachability, "reachable");
    }
    assert.ok(Date.now() - started < input.console.timeoutMs, "the status waited for the region that hangs");
    await ask({ resume: `${OTHER}/1` });
  });

  await step("a used link is refused, and Enter prints a new one", async () => {
    const other = await newPage();
    await other.goto(link);
    await see(other, "This link no longer works");
    await check(other, "operator-used-link");
    await other.goto(await terminal.newLink());
    await other.getByRole("heading", { name: "Overview" }).waitFor();
    // The token belongs to the tab.
    const tab = await other.context().newPage();
    await tab.goto(new URL("/#/accounts", link).href);
    await see(tab, "Open a link from your terminal");
    assert.doesNotMatch(await storedText(tab), /[0-9a-f]{32}/);
    await other.context().close();
  });

  await step("another site cannot frame the console", async () => {
    const markup = `<iframe src="${new URL("/", link)}"></iframe>`;
    const site = createServer((_, response) => response.setHeader("content-type", "text/html").end(markup));
    await new Promise((resolve) => site.listen(0, "127.0.0.1", resolve));
    const address = `http://127.0.0.1:${site.address().port}/`;
    allowOrigin(address);
    const framing = await newPage();
    const [refused] = await Promise.all([framing.waitForEvent("requestfailed"), framing.goto(address)]);
    assert.match(refused.failure().errorText, /BLOCKED_BY_RESPONSE/);
    await framing.context().close();
    site.close();
    problems.splice(0, Infinity, ...problems.filter((problem) => !problem.includes("frame-ancestors")));
  });

  await step("without a terminal, the console is read-only", async () => {
    const readOnly = await newPage();
    const address = await ask({ linkWithoutTerminal: true });
    allowOrigin(address);
    await readOnly.goto(address);
    await go(readOnly, "Blocks");
    await see(readOnly, "This console is read-only");
    await readOnly.getByRole("button", { name: new RegExp(`^Remove.* in ${HOME}`) }).click();
    await see(readOnly, "there is no terminal to confirm it in");
    await check(readOnly, "operator-read-only");
    assert.deepEqual(await blocked(HOME), [user.arn]);
    await readOnly.context().close();
  });

  await step("the page shows that kmsctl has stopped", async () => {
    await settled(page);
    terminal.close();
    await see(page, "kmsctl console does not respond");
    await check(page, "operator-disconnected");
  });
});
