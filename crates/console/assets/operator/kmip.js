// The KMIP scopes and objects of one region.

/** @import { KmipObject } from "../../types/operator.js" */
/** @import { Page } from "../shared/router.js" */
/** @import { Column } from "../shared/table.js" */
import { h } from "../shared/dom.js";
import { field, select } from "../shared/forms.js";
import { href, navigate } from "../shared/router.js";
import { pagedTable } from "../shared/table.js";
import { badge, card, command, empty, page, time } from "../shared/ui.js";
import { kmsctl, read } from "./api.js";
import { withCode } from "./parts/problems.js";
import { regionToAsk, servingRegions } from "./parts/regions.js";
import { completeStatus } from "./status.js";

/** @param {string} name A name such as "SymmetricKey". */
function inWords(name) {
  return name.replace(/\B[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
}

/** @type {Column<KmipObject>[]} */
const COLUMNS = [
  {
    label: "Object",
    class: "wide",
    cell: ({ Names, Id, ImportedIdentifier }) => [
      Names.map((name) => h("div", { class: "break" }, name)),
      h("div", { class: "mono small muted" }, Id),
      ImportedIdentifier ? h("div", { class: "small muted break" }, `Imported as ${ImportedIdentifier}`) : [],
    ],
  },
  {
    label: "Scope",
    cell: ({ Scope, AccountId }) => [h("div", {}, Scope), h("div", { class: "small muted" }, AccountId)],
  },
  { label: "Type", class: "nowrap", cell: (object) => inWords(object.ObjectType) },
  {
    label: "State",
    cell: ({ State, Problems }) => [
      badge(State, State === "Active" ? "ok" : State === "Compromised" ? "danger" : "neutral"),
      Problems.map((problem) => h("div", {}, badge(inWords(problem), "warning"))),
    ],
  },
  {
    label: "Copies",
    class: "nowrap",
    cell: ({ Copies }) =>
      Object.entries(Copies).map(([region, role]) =>
        h("div", {}, `${region} `, h("span", { class: "small muted" }, role)),
      ),
  },
  { label: "Created", class: "nowrap", cell: (object) => time(object.CreationDate, { relative: true }) },
];

/** @type {Page} */
export async function kmipPage({ query }) {
  const status = await completeStatus();
  const region = regionToAsk(status, query.get("region"));
  const chosen = query.get("scope") ?? "";
  const [AccountId, Scope] = chosen ? chosen.split("/") : [];
  const first = await read(region, "KmipObjects", { AccountId, Scope });
  const names = servingRegions(status).map((serving) => serving.Region);
  const regions = select(names.sort(), {
    value: region.Region,
    onchange: () => navigate(href(["kmip"], { region: regions.value })),
  });
  const options = first.Scopes.map((scope) => [
    `${scope.AccountId}/${scope.Scope}`,
    `${scope.Scope} in ${scope.AccountId} (${scope.ObjectCount})`,
  ]);
  const scopes = select([["", "All scopes"], ...options], {
    value: chosen,
    onchange: () => navigate(href(["kmip"], { region: region.Region, scope: scopes.value })),
  });
  const list = pagedTable({
    label: "KMIP objects",
    columns: COLUMNS,
    empty: empty({
      icon: "key",
      title: "There are no KMIP objects",
      text: withCode("Connect a database or a storage system with `kmsctl kmip clients add`."),
    }),
    fetchPage: async (Marker) => {
      const found = Marker ? await read(region, "KmipObjects", { AccountId, Scope, Marker }) : first;
      return { rows: found.Objects, next: found.NextMarker };
    },
  });
  const filter = AccountId && Scope ? [Scope, "--account", AccountId] : [];
  return page(
    {
      title: "KMIP objects",
      subtitle: "The keys and secrets of databases and storage systems. Only KMIP clients can read them.",
      actions: h("div", { class: "inline-field" }, field("As seen in", regions)),
    },
    card(
      { flush: true },
      h("div", { class: "toolbar" }, field("Scope", scopes)),
      list,
      h("div", { class: "card-footer" }, command(kmsctl(region, "kmip", "list", ...filter))),
    ),
  );
}
