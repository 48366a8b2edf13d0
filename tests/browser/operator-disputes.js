// A returned region had replaced two policies, revoked one access key and created another. The Failback page shows
// all of that, and settles it.

import assert from "node:assert/strict";
import { cardOf, go, openConsole } from "./harness/terminal.js";
import { scenario, see } from "./harness.js";

const [LOST, SUCCESSOR] = ["us-east-1", "eu-west-1"];

await scenario(async (tools) => {
  const { input, page, step, check, ask } = tools;
  const { terminal } = await openConsole(tools, page);
  const kmsctl = (...words) => ask({ kmsctl: words });
  const dispute = (name) => page.getByRole("group", { name: `inline-policy:${name} of ${input.user}` });
  const policy = async (name) =>
    JSON.stringify(
      await kmsctl("-c", SUCCESSOR, "iam", "GetUserPolicy", "UserName=app", `PolicyName=${name}`),
    );

  await step("each disputed policy is shown as a difference", async () => {
    await go(page, "Failback");
    await see(page, "2 disputed settings");
    await see(dispute("first").locator(".added"), '"Deny"');
    await see(dispute("first").locator(".removed"), '"Allow"');
    await see(cardOf(page, "Verify"), "Settings disputed");
    await check(page, "operator-disputes");
  });

  await step("the revocation and the new access key are reported, and that key can be enabled", async () => {
    const row = (id) =>
      page.getByRole("table", { name: "Applied automatically" }).getByRole("row").filter({ hasText: id });
    await see(row(input.revoked), `disabled (made in ${LOST})`);
    await see(row(input.created), "arrived inactive");
    assert.equal(await row(input.revoked).getByRole("button").count(), 0);

    const enable = row(input.created).getByRole("button", { name: /^Enable/ });
    await enable.click();
    await terminal.confirm("Enable an access key", input.created);
    await enable.waitFor({ state: "detached" });
    const { AccessKeys } = await kmsctl("-c", SUCCESSOR, "access-keys", "list");
    assert.equal(AccessKeys.find((key) => key.AccessKeyId === input.created).Status, "Active");
  });

  await step("a button settles one in the region that manages it", async () => {
    await dispute("first").getByRole("button", { name: "Take the returned value" }).click();
    await terminal.confirm("Take the returned value", `context ${SUCCESSOR}`, "inline-policy:first");
    await see(page, "1 disputed setting");
    assert.match(await policy("first"), /Deny/);
  });

  await step("the command works in the returned region too", async () => {
    await kmsctl("-c", LOST, "disaster", "discard", input.user, "--setting=inline-policy:second", "--yes");
    assert.match(await policy("second"), /Allow/);
    await see(cardOf(page, "Verify"), `You can point the applications at ${LOST} again`);
    await dispute("second").waitFor({ state: "detached" });
    await see(page, "2 changes applied automatically");
    assert.equal(await page.getByText("No rolled-back changes to review").count(), 0);
  });
});
