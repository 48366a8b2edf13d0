// The Public key tab.

/** @import { Tab } from "../key.js" */
import { fromBase64, toHex } from "../../../shared/format.js";
import { button, card, codeBlock, command, copyable, download } from "../../../shared/ui.js";
import { call } from "../calls.js";
import { chips, wideFact } from "../parts.js";

/** @type {Tab} */
export async function publicKeyTab(key) {
  const request = call("GetPublicKey", { KeyId: key.KeyId });
  const found = await request.send();
  const der = fromBase64(found.PublicKey);
  const lines = found.PublicKey.match(/.{1,64}/g) ?? [];
  const pem = ["-----BEGIN PUBLIC KEY-----", ...lines, "-----END PUBLIC KEY-----"].join("\n");
  const fingerprint = toHex(new Uint8Array(await crypto.subtle.digest("SHA-256", der)));
  const algorithms = [
    found.EncryptionAlgorithms,
    found.SigningAlgorithms,
    found.KeyAgreementAlgorithms,
    found.EncapsulationAlgorithms,
  ].flatMap((list) => list ?? []);
  return card(
    {
      title: "Public key",
      description:
        "You can share the public key. Its use outside Concord is not audited or restricted by policies.",
      actions: [
        button("Download PEM", () => download(`${key.id}.pem`, `${pem}\n`, "application/x-pem-file"), {
          icon: "download",
        }),
        button("Download DER", () => download(`${key.id}.der`, der, "application/octet-stream"), {
          icon: "download",
        }),
      ],
    },
    codeBlock(pem, { label: "public key" }),
    wideFact("Algorithms", chips(algorithms)),
    wideFact("SHA-256 fingerprint of the DER form", copyable(fingerprint, "fingerprint")),
    command(request.command),
  );
}
