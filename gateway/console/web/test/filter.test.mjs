import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { build } from "vite";
import { startDev } from "./harness.mjs";

const file = (path) => fileURLToPath(new URL(path, import.meta.url));

// The cases run in the browser, because an older Node can't keep the digits of large numbers.
test("the tail's filter has the verdicts of the search", async (t) => {
  const lib = { entry: file("../src/tail/filter.ts"), name: "tail", formats: ["iife"] };
  const [{ output }] = await build({ configFile: false, logLevel: "error", build: { lib, write: false } });
  const page = await (await startDev(t)).open();
  await page.evaluate(`${output[0].code}; globalThis.tail = tail`);
  const wrong = await page.evaluate(
    (cases) => {
      const row = { key: "user-7" };
      return cases.split("\n").filter((line) => {
        const [kind, want, ...words] = line.split(" ");
        if (kind === "data") row.text = new TextDecoder().decode(new TextEncoder().encode(line.slice(5)));
        if (["", "#", "data"].includes(kind)) return false;
        const filter = tail.compileFilter({ path: "", [kind.replace("where", "path")]: words.join(" ") });
        return want !== (filter.pathError ? "invalid" : filter.matches(row) ? "yes" : "no");
      });
    },
    readFileSync(file("../../search/testdata/filters.txt"), "utf8"),
  );
  assert.deepEqual(wrong, []);
});
