import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { screenshot, signIn, startDev, startWithKey, until } from "./harness.mjs";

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

test("a user signs in with the temporary credentials of a role, and loses the session with the role", async (t) => {
  const dir = await mkdtemp(join(tmpdir(), "shardstream-keys-"));
  const keys = join(dir, "keys.yaml");
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  await writeFile(join(dir, "jwks.json"), JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }));
  const issuers = [{ url: "people", audience: "console", "jwks-file": "jwks.json" }];
  const viewer = {
    role: "viewer",
    issuer: "people",
    subjects: ["*"],
    "confirm-wide": true,
    streams: ["orders"],
  };
  await writeFile(keys, JSON.stringify({ issuers, identities: [viewer] }));
  const server = await startDev(
    t,
    "--credentials",
    keys,
    "--auth=sigv4",
    "--stream=orders",
    "--stream=payroll",
  );
  t.after(() => rm(dir, { recursive: true }));
  const page = await server.open("#/", { expectedStatuses: [401] });

  const signed = [
    { alg: "EdDSA" },
    { iss: "people", aud: "console", sub: "1", exp: Date.now() / 1000 + 3600 },
  ]
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".");
  const body = new URLSearchParams({
    Action: "AssumeRoleWithWebIdentity",
    Version: "2011-06-15",
    RoleArn: "arn:aws:iam::000000000000:role/viewer",
    RoleSessionName: "night-shift",
    WebIdentityToken: `${signed}.${sign(null, Buffer.from(signed), privateKey).toString("base64url")}`,
  });
  const answer = await (await fetch(new URL("/", page.url()), { method: "POST", body })).text();
  const member = (name) => answer.match(`<${name}>(.*?)<`)?.[1] ?? assert.fail(answer);
  await page.getByLabel("Access key").fill(member("AccessKeyId"));
  await page.getByText("My key is temporary").click();
  await page.getByLabel("Session token").fill(member("SessionToken"));
  await page.getByLabel("Secret key").fill(member("SecretAccessKey"));
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "orders" }).first().waitFor();
  await page.getByText("viewer/night-shift").waitFor();
  assert.equal(await page.getByText("payroll").count(), 0);

  await writeFile(keys, JSON.stringify({ issuers, identities: [] }));
  await page.getByLabel("Secret key").waitFor();
});

test("a session stays ended when its access key comes back", async (t) => {
  const server = await startWithKey(t, {});
  const page = await server.open("#/", { expectedStatuses: [401] });
  await signIn(page);
  const proofName = "X-Console-Proof";
  const headers = { [proofName]: await page.evaluate((name) => localStorage.getItem(name), proofName) };
  const original = await readFile(server.credentialsFile, "utf8");
  await writeFile(server.credentialsFile, original.replace("AKID", "OTHER"));
  await page.getByLabel("Secret key").waitFor();
  await writeFile(server.credentialsFile, original);
  await until(async () =>
    (await page.request.get(`${server.endpoint}/_shardstream/api/session`, { headers })).ok(),
  );
  await page.reload();
  await page.getByText(/^(Secret key|Sign out)$/).waitFor();
  assert.equal(await page.getByText("Sign out").count(), 0);
});

test("lists do not claim to be empty to a key that may not see their entries", async (t) => {
  const actions = ["PutRecord", "GetShardIterator", "GetRecords"];
  const server = await startWithKey(t, { streams: ["orders"], actions }, "--stream=orders");
  const page = await server.open("#/", { expectedStatuses: [401, 403] });
  await signIn(page);
  for (const [path, noun] of [
    ["", "streams"],
    ["consumers", "consumers"],
    ["mappings", "mappings"],
  ]) {
    await page.evaluate((hash) => location.assign(hash), `#/${path}`);
    await page.getByRole("heading", { name: `No ${noun} that your access key may see` }).waitFor();
  }
});
