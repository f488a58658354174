// Runs all test files in one process, so that they share a browser.

import { readdirSync } from "node:fs";
import { describe } from "node:test";
import "./harness.mjs";

for (const file of readdirSync(new URL(".", import.meta.url))) {
  if (/\.test\.m?js$/.test(file)) describe(file, () => import(`./${file}`));
}
