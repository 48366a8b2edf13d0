// An auditor reads the key inventory and the rehearsals. Then a site goes down, and no page guesses what it knows.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { go, openConsole } from "./harness/terminal.js";
import { scenario, see } from "./harness.js";
import { button, card, createKey, eventually, row, visit } from "./keys-actions.js";

const [HOME, OTHER] = ["us-east-1", "eu-west-1"];
const MARKUP = "<img src=x>";
const FILLER_KEYS = 50;

await scenario(async (tools) => {
  const { input, page, newPage, step, check, signIn, ask, aws } = tools;
  const auditor = await newPage();
  const used = await createKey(
    aws,
    { Description: MARKUP, Tags: [{ TagKey: "team", TagValue: "orders" }] },
    "alias/orders",
  );
  await aws.kms("Encrypt", { KeyId: used, Plaintext: "eA==" });
  const shared = await createKey(aws, { MultiRegion: true });
  await aws.kms("ReplicateKey", { KeyId: shared, ReplicaRegion: OTHER });
  await eventually(
    () => aws.kms("DescribeKey", { KeyId: shared }, { region: OTHER }),
    ({ KeyMetadata }) => KeyMetadata.KeyState === "Enabled",
  );
  await ask({ kmsctl: ["-c", OTHER, "keys", "schedule-deletion", shared] });
  await eventually(
    () => aws.kms("DescribeKey", { KeyId: shared }),
    ({ KeyMetadata }) => KeyMetadata.OutageProtection === "at risk: unusable replica",
  );

  async function exported(scope, name) {
    await button(scope, "Export").click();
    const [file] = await Promise.all([
      auditor.waitForEvent("download"),
      auditor.getByRole("menuitem", { name }).click(),
    ]);
    return readFileSync(await file.path(), "utf8");
  }

  await step("the inventory shows each key's protection, last use and dates", async () => {
    await openConsole(tools, auditor, input.auditor);
    await go(auditor, "Key inventory");
    await see(row(auditor, "alias/orders"), "team = orders");
    await see(row(auditor, "alias/orders"), "Encrypt");
    await see(row(auditor, "at risk: unusable replica"), "Never");
    await see(row(auditor, "PendingDeletion"), /Deleted .*\d/);
    await check(auditor, "operator-inventory");
  });

  await step("the rehearsals of both regions are listed and exported", async () => {
    await eventually(
      () => ask({ kmsctl: ["backup", "rehearsals"] }),
      ({ Rehearsals }) => new Set(Rehearsals.map((each) => each.Region)).size === 2,
    );
    await go(auditor, "Backups and seals");
    const rehearsals = card(auditor, "Rehearsals");
    await see(row(rehearsals, OTHER).first(), "Restored");
    assert.match(await exported(rehearsals, /CSV/), /"us-east-1","restored"/);
    await check(auditor, "operator-rehearsals");
  });

  await step("the inventory has pages, and its exports equal those of kmsctl", async () => {
    for (let made = 0; made < FILLER_KEYS; made++) await createKey(aws);
    await go(auditor, "Key inventory");
    await button(auditor, "Next").click();
    await see(auditor, "Page 2");
    assert.equal(await auditor.getByRole("table", { name: "Keys" }).locator("tbody tr").count(), 3);

    const lines = (text) => text.trim().split("\r\n").sort();
    assert.deepEqual(lines(await exported(auditor, /CSV/)), lines(await ask("csv")));
    const { Keys, Gaps } = JSON.parse(await exported(auditor, "JSON"));
    assert.deepEqual([Keys.length, Gaps], [FILLER_KEYS + 3, []]);
    assert.equal(Keys.find((key) => key.KeyId === used).Description, MARKUP);
  });

  await step("the Regions tab does not guess the state of a replica whose site is down", async () => {
    await signIn(page);
    await visit(page, `#/keys/${shared}/regions`);
    await see(row(card(page, "Comparison"), "State").first(), "Pending deletion");

    await ask({ kill: `${OTHER}/1` });
    await visit(page, "#/keys");
    await visit(page, `#/keys/${shared}/regions`);
    const state = row(card(page, "Comparison"), "State").first();
    await see(state, "Copy unavailable");
    assert.equal(await state.getByText("Enabled").count(), 1);
    await see(card(page, "Regions"), "State unknown");
  });

  await step("the deletion page does not call a key unused while a site is silent", async () => {
    await visit(page, `#/keys/${shared}/delete`);
    const finding = page.locator(".dependencies > div").filter({ hasText: `Last use in ${HOME}` });
    await see(finding, `${OTHER} did not report its uses of keys`);
    await see(finding, "Review");
  });

  await step("the auditor's pages name the silent site", async () => {
    await go(auditor, "Backups and seals");
    await see(card(auditor, "Rehearsals"), `the nodes of ${OTHER} were not searched`);
    await go(auditor, "Key inventory");
    await auditor.getByLabel("Region", { exact: true }).selectOption(OTHER);
    await button(auditor, "Show").click();
    await see(auditor, `${HOME} has listed only the protected keys of ${OTHER}`);
  });
});
