// Runs `kmsctl console` on a pseudo-terminal, and plays the operator who reads it and types there.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";

const WAIT_MS_MAX = 120_000;
const LINK = /http:\/\/127\.0\.0\.1:\d+\/#code=[0-9a-f]{32}/;
const PROMPT = /The console requests: .*?Type (\d{4}) to confirm/s;

const quote = (word) => `'${word.replaceAll("'", "'\\''")}'`;

/** Calls `attempt` until it returns something, and returns that. */
export async function until(what, attempt) {
  const deadline = Date.now() + WAIT_MS_MAX;
  for (;;) {
    const result = await attempt();
    if (result) return result;
    assert.ok(Date.now() < deadline, `timed out waiting for ${what()}`);
    await sleep(100);
  }
}

/**
 * Starts the console that `input.console` describes, and opens its link in `page`. The console exits with
 * this process, because its terminal then reaches the end of its input.
 */
export async function openConsole({ input, allowOrigin }, page, config = input.console.config) {
  const line = input.console.command.map(quote).join(" ");
  const child = spawn("script", ["--quiet", "--command", `exec ${line}`, "/dev/null"], {
    env: { ...process.env, SHELL: "/bin/sh", KMSCTL_CONFIG: config },
    stdio: ["pipe", "pipe", "inherit"],
  });
  let screen = "";
  let seen = 0;
  child.stdout.setEncoding("utf8").on("data", (text) => {
    screen += text;
  });
  const terminal = {
    /** Everything that the terminal has shown. */
    screen: () => screen,
    type: (text) => child.stdin.write(`${text}\n`),
    /** Waits for `pattern` after the previous match. */
    async expect(pattern) {
      const match = await until(
        () => `${pattern} in the terminal:\n${screen}`,
        () => pattern.exec(screen.slice(seen)),
      );
      seen += match.index + match[0].length;
      return match;
    },
    /** Waits for the next prompt, checks that it contains `texts`, and returns its number. */
    async prompt(...texts) {
      const [shown, number] = await terminal.expect(PROMPT);
      for (const text of texts)
        assert.ok(shown.replace(/\s+/g, " ").includes(text), `${text} is not in:\n${shown}`);
      return number;
    },
    confirm: async (...texts) => terminal.type(await terminal.prompt(...texts)),
    async decline(...texts) {
      await terminal.prompt(...texts);
      terminal.type("");
      await terminal.expect(/Declined/);
    },
    async newLink() {
      terminal.type("");
      return (await terminal.expect(LINK))[0];
    },
    /** Ends the input, as Ctrl-D does. */
    close: () => child.stdin.end(),
  };
  const [link] = await terminal.expect(LINK);
  allowOrigin(link);
  await page.goto(link);
  await page.getByRole("heading", { name: "Overview" }).waitFor();
  return { terminal, link };
}

/** Follows a link of the navigation, and waits for its page. */
export async function go(page, label, heading = label) {
  await page
    .getByRole("navigation", { name: "Main" })
    .getByRole("link", { name: label, exact: true })
    .click();
  await page.getByRole("heading", { name: heading, exact: true, level: 1 }).waitFor();
}

/** Returns the card with this heading. */
export function cardOf(page, name) {
  return page.getByRole("region", { name, exact: true });
}
