import { createRequire } from "node:module";
import { join } from "node:path";

/** Resolves the packages of tests/browser/package.json, which are installed outside the source tree. */
export const tool = createRequire(join(process.env.CONCORD_BROWSER_MODULES, "..", "index.js"));
