// Generates crates/console/types/kms.d.ts, the messages of AWS JSON, from proto/kms/v1/kms.proto.
// With --check, it fails if that file is out of date instead.

import { readFileSync, writeFileSync } from "node:fs";

const PROTO = new URL("../../proto/kms/v1/kms.proto", import.meta.url);
const TYPES = new URL("../../crates/console/types/kms.d.ts", import.meta.url);

/** Fields from this number up are extensions that only gRPC has. */
const EXTENSIONS_FROM = 1000;
const FIELD = /^(optional |repeated )?(map<string, string>|[\w.]+) (\w+) = (\d+)(?: \[(.*)\])?$/;
const SCALARS = {
  string: "string",
  bytes: "string",
  bool: "boolean",
  int32: "number",
  "google.protobuf.Timestamp": "number",
  "map<string, string>": "Record<string, string>",
};

function member(message, declaration) {
  const field = FIELD.exec(declaration);
  if (!field) throw new Error(`cannot read "${declaration}" in ${message}`);
  const [, label, type, name, number, options = ""] = field;
  if (Number(number) >= EXTENSIONS_FROM) return "";
  const jsonName = /json_name = "(\w+)"/.exec(options)?.[1];
  const key = jsonName ?? name.replace(/(?:^|_)(.)/g, (_, letter) => letter.toUpperCase());
  const isList = label === "repeated ";
  const isScalar = /^[a-z0-9]+$/.test(type);
  // A message field can be absent, except the one that a response exists to return.
  const isResult = message.endsWith("Response") && !(type in SCALARS);
  const isPresent = isList ? options.includes("(always) = true") : !label && (isScalar || isResult);
  return `  ${key}${isPresent ? "" : "?"}: ${SCALARS[type] ?? type}${isList ? "[]" : ""};\n`;
}

function generate(proto) {
  const source = proto.replace(/\/\/.*/g, "");
  let text = "// Generated from proto/kms/v1/kms.proto by `scripts/lint-console --write`. Do not edit.\n";
  text += "// Blobs are base64, and times are seconds since 1970.\n\nexport interface Operations {\n";
  const service = /^service Kms \{(.*?)^\}/ms.exec(source)[1];
  for (const [, name, input, output] of service.matchAll(/rpc (\w+)\((\w+)\)\s+returns \((\w+)\)/g)) {
    text += `  ${name}: { input: ${input}; output: ${output} };\n`;
  }
  text += "}\n";
  for (const [, name, body] of source.matchAll(/^message (?!Iam)(\w+) \{([^}]*)\}/gm)) {
    const declarations = body.split(";").map((field) => field.trim().replace(/\s+/g, " "));
    const fields = declarations.filter((field) => field && !field.startsWith("reserved "));
    text += `\nexport interface ${name} {\n${fields.map((field) => member(name, field)).join("")}}\n`;
  }
  return text;
}

const text = generate(readFileSync(PROTO, "utf8"));
if (!process.argv.includes("--check")) writeFileSync(TYPES, text);
else if (readFileSync(TYPES, "utf8") !== text) {
  console.error("crates/console/types/kms.d.ts differs from proto/. Run: scripts/lint-console --write");
  process.exitCode = 1;
}
