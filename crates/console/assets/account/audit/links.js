/** @import { RecordOptions } from "../../shared/audit.js" */
import { href } from "../../shared/router.js";
import { consoleUrl, session } from "../api.js";

/** Links audit records to the account console's pages. @type {RecordOptions} */
export const RECORD_LINKS = {
  resourceHref(arn) {
    const [, , service, region = "", account, path = ""] = arn.split(":");
    if (account !== session().account) return undefined;
    const [kind, name = ""] = [path.split("/")[0], path.split("/").at(-1)];
    if (service === "kms") return kind === "key" ? consoleUrl(region, href(["keys", name])) : undefined;
    if (kind === "policy") return href(["identities", "policies", arn]);
    return /^(user|group|role)$/.test(kind ?? "") ? href(["identities", `${kind}s`, name]) : undefined;
  },
  explanationHref: (record) => href(["denied"], { event: record.eventID }),
};
