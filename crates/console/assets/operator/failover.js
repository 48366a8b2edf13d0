// The guided failover, which follows docs/runbooks/recover.md and break-glass.md.

/** @import { Child } from "../shared/dom.js" */
/** @import { Page } from "../shared/router.js" */
/** @import { Guide } from "./failover/guide.js" */
import { fill, h } from "../shared/dom.js";
import { page, steps } from "../shared/ui.js";
import { readOnlyNotice } from "./change.js";
import { evidenceStep } from "./failover/evidence.js";
import { STEPS, SUBTITLE } from "./failover/guide.js";
import { completeStatus } from "./status.js";

/** @type {Page} */
export async function failoverPage({ signal }) {
  const status = await completeStatus();
  const body = h("div", { class: "stack" });
  let current = new AbortController();
  /** @type {Guide} */
  const guide = {
    show(index, build) {
      current.abort();
      current = new AbortController();
      /** @type {Child} */
      const content = build(AbortSignal.any([signal, current.signal]));
      fill(body, steps(STEPS, index), content);
      if (!body.isConnected) return;
      // Keyboard and screen reader users continue at the top of the new step.
      body.tabIndex = -1;
      body.focus({ preventScroll: true });
      scrollTo(0, 0);
    },
    restart: async () => evidenceStep(guide, await completeStatus()),
  };
  evidenceStep(guide, status);
  return page({ title: "Failover", subtitle: SUBTITLE }, readOnlyNotice(), body);
}
