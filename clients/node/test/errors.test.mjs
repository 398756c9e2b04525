import assert from "node:assert";
import { readFileSync } from "node:fs";
import { test } from "node:test";

test("errors keep their names if a minifier renames the classes", async () => {
  const source = readFileSync(new URL("../src/errors.mjs", import.meta.url), "utf8");
  const renamed = source.replace(/export class (\w+)/g, "export const $1 = class a");
  const errors = await import(`data:text/javascript,${encodeURIComponent(renamed)}`);
  for (const name of ["ConchError", "NotGranted", "Lost"]) assert.equal(new errors[name]("HELD", "").name, name);
  class Custom extends errors.Lost {}
  assert.equal(new Custom("HELD", "").name, "Custom");
});
