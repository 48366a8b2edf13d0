// Kills one of three regions, and completes the guided failover and failback with the keyboard alone.

import assert from "node:assert/strict";
import { cardOf, openConsole, until } from "./harness/terminal.js";
import { scenario, see, tabTo } from "./harness.js";

const [LOST, SUCCESSOR, THIRD] = ["us-east-1", "eu-west-1", "ap-southeast-1"];

await scenario(async (tools) => {
  const { input, page, step, check, ask, aws } = tools;
  const { terminal } = await openConsole(tools, page);
  const press = async (role, name) => {
    await tabTo(page, page.getByRole(role, { name, exact: true }).first());
    await page.keyboard.press("Enter");
  };
  const primaryOf = async (KeyId, region) =>
    (await aws.kms("DescribeKey", { KeyId }, { region })).KeyMetadata.MultiRegionConfiguration.PrimaryKey
      .Region;
  const [shared, remote] = input.keys;

  await step("the guide refuses to fail over a region that is up", async () => {
    await page.getByRole("img", { name: /(: In sync.*){3}/ }).waitFor();
    await check(page, "operator-overview-three-regions");
    await press("link", "Failover");
    await see(page, "No region is lost");
    await tabTo(page, page.getByRole("checkbox", { name: LOST }));
    await page.keyboard.press("Space");
    await press("button", "Run dry run");
    await see(page.getByRole("alert"), `${LOST} is reachable`);
    await check(page, "operator-failover-refused");
    await press("link", "Overview");
  });

  await step("the overview shows the lost region", async () => {
    await ask({ kill: `${LOST}/1` });
    await see(cardOf(page, LOST), "Unreachable");
    await see(cardOf(page, "Recovery plan"), `Fail over from ${LOST}`);
    await page.getByRole("img", { name: /No contact.*No contact/ }).waitFor();
    await check(page, "operator-overview-lost");
    const runbook = page.getByRole("link", { name: "docs/runbooks/recover.md" }).first();
    assert.match(await runbook.evaluate(async (link) => (await fetch(link.href)).text()), /kmsctl recover/);
    await press("link", "Replication");
    await see(cardOf(page, "Council"), "Cannot vote");
    await check(page, "operator-replication-lost");
    await press("link", "Overview");
  });

  await step("the dry run lists the keys and changes nothing", async () => {
    await press("link", "Start guided failover");
    await see(page, `${LOST} is down`);
    await see(page, "A majority remains");
    await tabTo(page, page.getByLabel("Successor"));
    await page.keyboard.type(SUCCESSOR);
    await check(page, "operator-failover-evidence");
    await press("button", "Run dry run");
    await see(page, `2 keys would fail over from ${LOST}`);
    await see(page.getByRole("row", { name: shared }), SUCCESSOR);
    await see(page.getByRole("row", { name: remote }), THIRD);
    await check(page, "operator-failover-dry-run");
    await press("button", "Continue");
    await tabTo(page, page.getByLabel("Reason"));
    await page.keyboard.type("INC-4211");
    await check(page, "operator-failover-confirm");
  });

  await step("the failover needs the terminal's confirmation", async () => {
    await page.keyboard.press("Enter");
    await terminal.decline("Fail over", `lost ${LOST}`);
    await see(page.getByRole("alert"), "Declined in the terminal");
    assert.equal(await primaryOf(shared, SUCCESSOR), LOST);
    await press("button", "Fail over");
    await terminal.confirm(`context ${SUCCESSOR}`, `lost ${LOST}`, "after resolution 1", '"INC-4211"');
    await see(page, "The failover is complete");
    await see(cardOf(page, "Resolution 2"), "INC-4211");
    await check(page, "operator-failover-result");
    assert.deepEqual(
      [await primaryOf(shared, SUCCESSOR), await primaryOf(remote, THIRD)],
      [SUCCESSOR, THIRD],
    );
  });

  await step("the failback waits for the region, and moves the keys back", async () => {
    await press("link", "Open guided failback");
    await see(page, `Waiting for ${LOST} to start`);
    await check(page, "operator-failback-waiting");
    await ask({ start: `${LOST}/1` });
    await see(cardOf(page, `Start ${LOST}`), `${LOST} has returned`);
    await see(page, "No rolled-back changes to review");
    await see(page.getByRole("table", { name: `Keys in ${SUCCESSOR}` }), shared);
    await see(page.getByRole("table", { name: `Keys in ${THIRD}` }), remote);
    await check(page, "operator-failback");
    for (const [index, region] of [SUCCESSOR, THIRD].entries()) {
      await press("button", `Move keys back from ${region}`);
      await terminal.confirm("Fail back", `context ${region}`, `move keys to ${LOST}`);
      await page.getByText(`1 key moved to ${LOST}`).nth(index).waitFor();
    }
    await see(page, `You can point the applications at ${LOST} again`);
    await check(page, "operator-failback-done");
    for (const key of input.keys) {
      await until(
        () => `${key} to be primary in ${LOST}`,
        async () => (await primaryOf(key, LOST)) === LOST,
      );
    }
  });
});
