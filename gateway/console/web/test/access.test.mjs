import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { screenshot, startDev } from "./harness.mjs";

test("a user signs in, sees only the key's streams, and loses the session with the secret", async (t) => {
  const dir = await mkdtemp(join(tmpdir(), "shardstream-keys-"));
  const keys = join(dir, "keys.yaml");
  const setSecret = (secret) => {
    const key = {
      "access-key": "AKID",
      "secret-key": secret,
      "session-token": "token",
      user: "alice",
      streams: ["orders"],
    };
    return writeFile(keys, JSON.stringify({ keys: [key] }), { mode: 0o600 });
  };
  await setSecret("first-s3cret");
  const flags = ["--tls", "--auth=sigv4", "--auth-region=eu-west-1", "--stream=orders", "--stream=payroll"];
  const server = await startDev(t, "--credentials", keys, ...flags);
  t.after(() => rm(dir, { recursive: true }));
  const page = await server.open("#/", { expectedStatuses: [401] });
  const sent = [];
  page.on("request", (request) => sent.push(request.url(), request.headers(), request.postData()));
  async function enterKey() {
    await page.getByLabel("Access key").fill("AKID");
    await page.getByText("My key is temporary").click();
    await page.getByLabel("Session token").fill("token");
  }
  async function submitSecret(secret) {
    await page.getByLabel("Secret key").fill(secret);
    await page.keyboard.press("Enter");
  }

  await enterKey();
  await submitSecret("wrong");
  await page.getByText("The secret key is wrong").waitFor();
  await screenshot(page, "sign-in");
  await submitSecret("first-s3cret");
  await page.getByRole("link", { name: "orders" }).first().waitFor();
  assert.equal(await page.getByText("payroll").count(), 0);
  await screenshot(page, "signed-in");
  const stored = await page.context().storageState();
  assert.ok(stored.cookies[0].httpOnly && stored.cookies[0].secure);
  assert.doesNotMatch(JSON.stringify([sent, stored]), /s3cret/);

  await setSecret("second-s3cret");
  await enterKey();
  await submitSecret("second-s3cret");
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByLabel("Secret key").waitFor();
  assert.deepEqual(await page.context().cookies(), []);
});
