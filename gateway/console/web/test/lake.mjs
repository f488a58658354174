// Uses the console with Apache's Iceberg catalog and MinIO. `make test-outside ONLY=lake` installs them in the folder
// SHARDSTREAM_LAKE, and runs this file in a network of its own, because the catalog listens on all interfaces.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { putRecords } from "./clients.mjs";
import { freePorts, run, startDev, until } from "./harness.mjs";

const tools = process.env.SHARDSTREAM_LAKE;
const [accessKey, secretKey] = ["lake", "lake-secret"];

/** Returns a new folder, and the URLs of an S3 server and of a catalog. All end with the test. */
async function startLake(t) {
  const dir = await mkdtemp(join(tmpdir(), "shardstream-lake-"));
  const stops = [];
  t.after(async () => {
    await Promise.all(stops.map((stop) => stop()));
    await rm(dir, { recursive: true });
  });
  async function serve([command, ...words], env, readyURL) {
    const child = spawn(command, words, {
      env: { PATH: process.env.PATH, HOME: dir, ...env },
      stdio: "ignore",
    });
    const ended = once(child, "close");
    stops.push(() => child.kill("SIGKILL") && ended);
    await until(() =>
      fetch(readyURL).then(
        ({ ok }) => ok,
        () => false,
      ),
    );
  }
  const port = await freePorts(2);
  const [s3, catalog] = [port, port + 1].map((port) => `http://127.0.0.1:${port}`);
  for (const bucket of ["lake", "warehouse"]) await mkdir(join(dir, "s3", bucket), { recursive: true });
  await serve(
    [join(tools, "minio/bin/minio"), "server", "--quiet", "--address", `127.0.0.1:${port}`, join(dir, "s3")],
    { MINIO_ROOT_USER: accessKey, MINIO_ROOT_PASSWORD: secretKey, MINIO_BROWSER: "off", MINIO_UPDATE: "off" },
    `${s3}/minio/health/cluster`,
  );
  await serve(
    [
      "java",
      "-XX:TieredStopAtLevel=1",
      "-XX:+UseSerialGC",
      `-Djava.io.tmpdir=${dir}`,
      "-jar",
      join(tools, "iceberg-open-api-1.10.1.jar"),
    ],
    {
      AWS_ACCESS_KEY_ID: accessKey,
      AWS_SECRET_ACCESS_KEY: secretKey,
      AWS_REGION: "us-east-1",
      AWS_EC2_METADATA_DISABLED: "true",
      CATALOG_REST_PORT: port + 1,
      CATALOG_URI: `jdbc:sqlite:${join(dir, "catalog.db")}`,
      CATALOG_CLIENTS: 1,
      CATALOG_WAREHOUSE: "s3://warehouse/",
      CATALOG_IO__IMPL: "org.apache.iceberg.aws.s3.S3FileIO",
      CATALOG_S3_ENDPOINT: s3,
      CATALOG_S3_PATH__STYLE__ACCESS: "true",
    },
    `${catalog}/v1/config`,
  );
  return { dir, s3, catalog };
}

test("dropped values need attention, and a schema update from the page adds their columns", async (t) => {
  const { dir, s3, catalog } = await startLake(t);
  await mkdir(join(dir, "web"));
  const saveSchema = (fields) =>
    writeFile(
      join(dir, "web/click.json"),
      JSON.stringify({ properties: { at: { type: "string", format: "date-time" }, ...fields } }),
    );
  await saveSchema({});
  const account = "000000000000";
  const role = {
    arn: `arn:aws:iam::${account}:role/shardstream`,
    endpoint: s3,
    catalog: { url: catalog },
    "access-key": accessKey,
    "secret-key": secretKey,
    buckets: ["lake", "warehouse"],
  };
  const roles = join(dir, "roles.yaml");
  await writeFile(roles, JSON.stringify({ roles: [role] }), { mode: 0o600 });
  const server = await startDev(t, "--stream=clicks:1", "--schemas", dir, "--delivery-roles", roles);
  const table = [
    "--table=web.clicks",
    "--schema=web/click",
    "--partition-column=at",
    "--bucket=lake",
    "--freshness=1s",
  ];
  await run("channel", "create", "rows", "clicks", ...table, "--endpoint", server.endpoint);
  const click = JSON.stringify({ at: new Date().toISOString(), campaign: "spring", ms: 7 });
  const putClicks = () => putRecords(server, "clicks", Array(20).fill(["k", click]));
  await putClicks();

  const page = await server.open("#/");
  const problems = page.getByRole("region", { name: "Needs attention" });
  await problems.getByRole("link", { name: "rows of stream clicks has dropped 40 values" }).waitFor();
  await page.getByRole("link", { name: "Channels" }).click();
  await page.getByRole("row", { name: "has dropped 40 values" }).getByRole("link", { name: "rows" }).click();

  await saveSchema({ campaign: { type: "string" }, ms: { type: "integer" } });
  await page.getByRole("button", { name: "Update the schema of rows" }).click();
  await page.getByRole("button", { name: "Update", exact: true }).click();
  await page.getByText("The channel uses version 2 of its schema.").waitFor();
  await page.getByRole("button", { name: "Done" }).click();
  await putClicks();
  const metadata = await until(async () => {
    const { metadata } = await (await fetch(`${catalog}/v1/namespaces/web/tables/clicks`)).json();
    return metadata.snapshots.some(({ summary }) => summary["total-records"] === "40") && metadata;
  });
  const schema = metadata.schemas.find((schema) => schema["schema-id"] === metadata["current-schema-id"]);
  const columns = schema.fields.map(({ name }) => name);
  assert.ok(
    ["at", "campaign", "ms"].every((name) => columns.includes(name)),
    columns.join(),
  );
  await page.getByText("No records are waiting.").waitFor();
});
