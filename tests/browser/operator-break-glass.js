// One of two regions is cut off. Two operators fail over without a majority, each in their own console, and
// then resolve the split brain and recover the change that was rolled back.

import assert from "node:assert/strict";
import { cardOf, go, openConsole, until } from "./harness/terminal.js";
import { scenario, see } from "./harness.js";

const [LOST, SUCCESSOR] = ["us-east-1", "eu-west-1"];

/** Leads through the guide up to its form for the reason. */
async function planFailover(page) {
  await go(page, "Failover");
  await see(cardOf(page, "Evidence"), /eu-west-1: \d+ (s|min) ago/);
  await see(page, "Some regions cannot reach each other");
  await page.getByRole("checkbox", { name: LOST }).check();
  await see(page, "No majority remains");
  await page.getByRole("button", { name: "Run dry run" }).click();
  await see(page, `1 key would fail over from ${LOST}`);
  await page.getByRole("button", { name: "Continue" }).click();
  await page.getByLabel("Reason").fill("INC-4212");
}

async function approveAsSecond(page, terminal, approval) {
  await page.getByRole("radio", { name: "I am the second operator" }).check();
  await page.getByLabel("Approval", { exact: true }).fill(approval);
  await page.getByRole("button", { name: "Approve failover" }).click();
  await terminal.confirm("WITHOUT A MAJORITY, as the second operator", `lost ${LOST}`);
}

await scenario(async (tools) => {
  const { input, page, newPage, step, check, ask } = tools;
  const kmsctl = (...words) => ask({ kmsctl: words });
  const { terminal } = await openConsole(tools, page);
  /** Repeats a change that fails until the regions have reconnected, or until a key has moved. */
  const repeatUntilDone = (name, ...texts) =>
    until(
      () => `${name} to succeed:\n${terminal.screen()}`,
      async () => {
        await page.getByRole("button", { name }).and(page.locator(":not(.busy)")).click();
        await terminal.confirm(...texts);
        return (await terminal.expect(/Done|Failed/))[0] === "Done";
      },
    );
  let approval;

  await step("the replication page shows the key that is behind", async () => {
    await page.getByRole("img", { name: /No contact/ }).waitFor();
    await go(page, "Replication");
    await see(cardOf(page, "Blocked rotations and lagging keys"), input.key);
    await see(cardOf(page, "Links"), "Last failure");
    await check(page, "operator-replication-cut-off");
  });

  await step("the first operator confirms the approval in the terminal", async () => {
    await planFailover(page);
    await check(page, "operator-break-glass");
    await page.getByRole("button", { name: "Approve failover" }).click();
    await terminal.confirm("WITHOUT A MAJORITY, as the first operator", "split brain");
    await see(page, "Nothing has changed yet");
    approval = await page.getByRole("group", { name: "approval" }).textContent();
    await check(page, "operator-break-glass-approval");
  });

  await step("the same operator cannot be the second", async () => {
    const tab = await newPage();
    await tab.goto(await terminal.newLink());
    await planFailover(tab);
    await approveAsSecond(tab, terminal, approval);
    await see(tab.getByRole("alert"), "a second operator must run the command");
    await check(tab, "operator-break-glass-refused");
    await tab.context().close();
    assert.equal((await kmsctl("-c", SUCCESSOR, "disaster", "status")).Losses.Resolution, 0);
  });

  await step("the second operator completes the failover, and the first sees it", async () => {
    const other = await newPage();
    const second = await openConsole(tools, other, input.secondConfig);
    await planFailover(other);
    await approveAsSecond(other, second.terminal, approval);
    for (const each of [other, page]) await see(each, "The failover is complete");
    await other.context().close();
    second.terminal.close();
  });

  await step("the failback resolves the split brain and applies the rolled-back change", async () => {
    await ask({ repair: LOST });
    await go(page, "Failback");
    await see(page, "Both act as primary");
    await check(page, "operator-split-brain");
    await repeatUntilDone(
      `Keep the decisions of ${SUCCESSOR}`,
      "Resolve the split brain",
      `context ${LOST}`,
      `keep ${SUCCESSOR}`,
    );
    await see(page.getByRole("table", { name: "Rolled-back changes" }), "automatic rotation every 100 days");
    // Only the key's primary can apply the change.
    assert.equal(await page.getByRole("button", { name: /^Apply/ }).count(), 0);
    await check(page, "operator-rolled-back");
    await page.getByRole("button", { name: /^Move keys back/ }).click();
    await terminal.confirm("Fail back");
    await see(page, `1 key moved to ${LOST}`);
    await page.getByRole("button", { name: /^Apply the changes/ }).waitFor();
    await page.getByRole("button", { name: /^Discard the changes/ }).click();
    await terminal.decline("Discard rolled-back changes", input.key.slice(0, 20));
    await repeatUntilDone("Apply all again", "Apply rolled-back changes again", `context ${LOST}`);
    await see(page, "No rolled-back changes to review");
    await see(page, `You can point the applications at ${LOST} again`);
    assert.equal((await kmsctl("-c", LOST, "rotation", "status", input.key)).RotationPeriodInDays, 100);
  });
});
