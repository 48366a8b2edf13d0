// A key owner and an operator follow a protected account through an outage of its region. The Rust test plays
// the load balancer in front of that region's console.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { policy } from "./harness/aws.js";
import { go, openConsole } from "./harness/terminal.js";
import { enterCredentials, scenario, see } from "./harness.js";
import {
  button,
  card,
  control,
  createKey,
  dialog,
  eventually,
  importMaterial,
  keyAction,
  openTab,
  row,
  shownKeyId,
  submit,
  visit,
} from "./keys-actions.js";

const [OWNER, STAND_IN, WITNESS] = ["us-east-1", "eu-west-1", "ap-southeast-1"];
const BANNER = `${STAND_IN} is standing in for ${OWNER}`;
const COPIED = `The key material is also stored in ${STAND_IN}`;

await scenario(async (tools) => {
  const { input, page, newPage, step, check, signIn, ask, aws } = tools;
  const operator = await newPage();
  const figure = (label) => operator.locator(".figures > div").filter({ hasText: label });
  let terminal;
  let id;
  let imported;

  async function openOriginStep(where) {
    await visit(where, "#/keys/create");
    await button(where, "Next").click();
  }

  async function signInAtStandIn() {
    await page.getByRole("button", { name: "Signed in as" }).click();
    await page.getByRole("menuitem", { name: "Sign out" }).click();
    await see(page, `served by its stand-in ${STAND_IN}`);
    await enterCredentials(page, input.cluster.admin);
  }

  await step("the wizard says where each kind of key is stored", async () => {
    await signIn(page);
    await openOriginStep(page);
    await see(page, "This account is not protected");
    await visit(page, "#/keys");

    await ask("protect");
    imported = await createKey(aws, { Origin: "EXTERNAL" });
    await importMaterial(aws, imported, randomBytes(32));
    await openOriginStep(page);
    const radio = (name) => page.getByRole("radio", { name });
    assert.ok(await radio("Ordinary key").isChecked());
    await see(page, COPIED);
    await check(page, "protected-wizard");

    await radio("Multi-Region key").check();
    await see(page, `this key needs a replica in ${STAND_IN}`);
    await radio("Ordinary key").check();
    await radio("Import it").check();
    await see(page, `The key stops while ${OWNER} is down`);
    await radio("Generate it").check();

    await button(page, "Next").click();
    await control(page, "Alias").fill("orders");
    await button(page, "Next").click();
    await button(card(page, "Permissions"), "Next").click();
    await see(card(page, "Review"), COPIED);
    await button(page, "Create key").click();
    id = await shownKeyId(page);
  });

  await step("the key's pages name its copy", async () => {
    await see(page, `Ordinary, also stored in ${STAND_IN}`);
    await visit(page, `#/keys/${id}/delete`);
    await see(page, `Deleted with this key in ${STAND_IN}`);
    await visit(page, "#/keys");
    await see(row(page, "orders"), `Also in ${STAND_IN}`);
    await eventually(
      () => aws.kms("DescribeKey", { KeyId: id }),
      ({ KeyMetadata }) => KeyMetadata.OutageProtection === "protected",
    );
  });

  await step("the witness is not shown as a serving site", async () => {
    ({ terminal } = await openConsole(tools, operator));
    await operator.getByRole("img", { name: `${WITNESS}: Voting, 1 of 1 node voting. Witness` }).waitFor();
    await see(figure("Regions serving"), "2 / 2");
    await go(operator, "Accounts");
    await see(row(operator, input.cluster.account), STAND_IN);
    assert.equal(await operator.getByRole("option", { name: WITNESS }).count(), 0);
    await go(operator, "Overview");
  });

  if (input.isLong) {
    await step("the wizard admits that it cannot check the account", async () => {
      const mayCreate = policy({ Effect: "Allow", Action: "kms:CreateKey", Resource: "*" });
      const creator = await newPage();
      await signIn(creator, { credentials: await aws.createUser("creator", mayCreate) });
      await openOriginStep(creator);
      await see(creator, "The key may be copied to other regions");
      await creator.close();
    });

    await step("a stand-in's session survives a false alarm, and is replaced afterwards", async () => {
      await ask({ route: STAND_IN });
      await signInAtStandIn();
      await see(row(page, "orders"), "Enabled");

      await ask({ route: OWNER });
      await page.getByText(BANNER).waitFor({ state: "detached" });
      await button(page, "Refresh").click();
      await button(page, "Sign in again").click();
      await enterCredentials(dialog(page), input.cluster.admin);
      await see(row(page, "orders"), "Enabled");
    });
  }

  await step("an open account console notices the stand-in", async () => {
    await ask({ kill: `${OWNER}/1` });
    await ask({ route: STAND_IN });
    await button(page, "Refresh").click();
    await see(page, BANNER);
    await see(page, "search for its whole alias");
    await check(page, "stand-in-keys");
    await visit(page, "#/audit");
    await see(page, `Only ${OWNER} can search its audit trail`);
    await visit(page, "#/keys?search=orders");
  });

  await step("a key owner signs in at the stand-in, and uses and disables the key", async () => {
    await signInAtStandIn();
    await page.getByRole("link", { name: "orders" }).click();
    await see(page, `arn:aws:kms:${OWNER}:${input.cluster.account}:key/${id}`);
    await see(page, `${STAND_IN} cannot show you this`);
    await check(page, "stand-in-key");

    await openTab(page, "Try");
    await control(card(page, "Encrypt"), "Plaintext").fill("an order");
    await button(page, "Encrypt").click();
    await card(page, "Encrypt").getByRole("group", { name: "ciphertext" }).waitFor();

    await keyAction(page, "Disable");
    await see(dialog(page), `fail in ${OWNER} and ${STAND_IN}`);
    await see(dialog(page), `Enabling the key again needs ${OWNER} or a failover`);
    await submit(page, "Disable key");
    await see(page, "This key is disabled");
  });

  await step("an imported key, which the stand-in cannot describe, is found and disabled", async () => {
    await visit(page, `#/keys?search=${imported}`);
    await page.getByRole("link", { name: imported }).click();
    await see(page, `${STAND_IN} cannot describe this key`);
    await check(page, "stand-in-imported-key");
    await button(page, "Disable key").click();
    await button(dialog(page), "Disable key").click();
    await see(page, "The key is disabled.");
    await visit(page, `#/keys/${id}/try`);
  });

  await step("the overview names the stand-in, and urges no failover", async () => {
    await see(operator, `${OWNER} is down, and ${STAND_IN} serves its callers`);
    await operator.getByRole("img", { name: /No contact.*No contact/ }).waitFor();
    await see(card(operator, OWNER), `${STAND_IN} stands in`);
    await see(figure("Regions serving"), "1 / 2");
    assert.doesNotMatch(await operator.locator("body").textContent(), /every request to/i);
    assert.equal(await operator.locator(".button.primary").count(), 0);
    await check(operator, "stand-in-overview");

    // A stand-in reports only the calls of the last minute.
    await button(page, "Refresh").click();
    await operator.getByRole("link", { name: "See when to fail over" }).first().click();
    await see(operator, "They need no failover");
    assert.equal(await operator.getByLabel("Successor").inputValue(), STAND_IN);
    assert.equal(await operator.getByRole("option", { name: WITNESS }).count(), 0);
    await check(operator, "stand-in-failover");
  });

  if (!input.isLong) return;

  await step("after a failover, the callers stay and the key can be managed", async () => {
    await button(page, "Refresh").click();
    await button(operator, "Run dry run").click();
    await button(operator, "Continue").click();
    await operator.getByLabel("Reason").fill("INC-4211");
    await button(operator, "Fail over").click();
    await terminal.confirm(`lost ${OWNER}`);
    await card(operator, `The callers of ${OWNER} need no change`).waitFor();
    assert.equal(await card(operator, "Move the callers").count(), 0);
    await check(operator, "stand-in-failover-result");

    await keyAction(page, "Enable");
    await submit(page, "Enable key");
    await see(page, "The key is enabled.");
    await openTab(page, "Key policy");
    await button(page, "Edit policy").waitFor();
    await see(page, `Ordinary, stored in ${STAND_IN}`);
    await see(page, "at risk: no second copy");
    await openTab(page, "Usage");
    await see(page, `${OWNER} did not report its uses of keys`);
  });

  await step("the successor's list names what it lacks, and the banner does not deny it", async () => {
    await visit(page, "#/keys");
    await see(row(page, "orders"), "Enabled");
    await see(page, `keys that only the site ${OWNER} has are missing`);
    assert.doesNotMatch(await page.getByRole("region", { name: "Stand-in" }).textContent(), /list|failover/);
    await check(page, "successor-keys");
  });

  await step("the account console follows the return of its region", async () => {
    await ask({ start: `${OWNER}/1` });
    await go(operator, "Failback");
    await see(card(operator, "Verify"), "Protection incomplete");
    await button(operator, `Move keys back from ${STAND_IN}`).click();
    await terminal.confirm(`move keys to ${OWNER}`);
    await see(operator, `A load balancer returns the callers to ${OWNER}`);
    await ask({ route: OWNER });
    await page.getByText(BANNER).waitFor({ state: "detached" });
    await visit(page, "#/keys");
    await see(row(page, "orders"), "Enabled");
    await see(row(page, imported), "Disabled");
  });

  await step("a lost witness needs no failover", async () => {
    await go(operator, "Overview");
    await see(figure("Regions serving"), "2 / 2");
    await check(operator, "witness-overview");

    await ask({ kill: `${WITNESS}/1` });
    await see(card(operator, WITNESS), "Region unreachable");
    await see(figure("Regions serving"), "2 / 2");
    assert.equal(await operator.getByText("Start guided failover").count(), 0);
    await check(operator, "witness-lost");
    await go(operator, "Failover");
    await see(operator, "A witness needs no failover");
  });
});
