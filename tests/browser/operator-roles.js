// Viewers and auditors see only what their roles allow, and an operator removes a block with an approval.

import assert from "node:assert/strict";
import { go, openConsole } from "./harness/terminal.js";
import { scenario, see } from "./harness.js";

await scenario(async (tools) => {
  const { input, page, newPage, step, check, ask } = tools;

  for (const role of ["viewer", "auditor"]) {
    await step(`the ${role} is offered no change`, async () => {
      const tab = await newPage();
      const { terminal, link } = await openConsole(tools, tab, input.configs[role]);
      const links = await tab.getByRole("navigation", { name: "Main" }).getByRole("link").allTextContents();
      assert.equal(links.includes("Search"), role === "auditor", links.join());
      assert.equal(links.includes("Readiness"), role === "auditor", links.join());
      assert.ok(!links.includes("Failover"), links.join());
      for (const label of ["Accounts", "Blocks"]) {
        await go(tab, label);
        await see(tab.getByRole("table", { name: label }), input.cluster.account);
        assert.equal(await tab.getByRole("button", { name: /^(Disable|Block|Remove)/ }).count(), 0);
      }
      await tab.goto(link.replace(/#.*/, "#/failover"));
      await see(tab, `Your certificate has the role ${role}`);
      await tab.context().close();
      terminal.close();
    });
  }

  await step("removing a block asks for an approval", async () => {
    const { terminal } = await openConsole(tools, page, input.configs.operator);
    await go(page, "Blocks");
    await page.getByRole("button", { name: /^Remove/ }).click();
    await terminal.confirm("Remove a block");
    const line = await page.getByRole("group", { name: "command for the approver" }).textContent();
    await check(page, "operator-approval");
    const code = line.split(" ").at(-1).replaceAll("'", "");
    const { Approvals } = await ask({ kmsctl: ["approve", "--yes", code] });
    await page.getByLabel("Approval", { exact: true }).fill(`--approval ${Approvals[0].ApprovalToken}`);
    await page.getByRole("button", { name: "Continue" }).click();
    await terminal.confirm("Remove a block");
    await see(page, "No identity is blocked");
  });
});
