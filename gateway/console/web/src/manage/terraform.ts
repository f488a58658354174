// Writes resources for Terraform's AWS provider, formatted like `terraform fmt`.
import type { StreamSettings } from "./model";

const defaultRecordKiB = 1024;

function escapeCharacter(character: string): string {
  const hex = character.codePointAt(0)!.toString(16);
  return hex.length > 4 ? "\\U" + hex.padStart(8, "0") : "\\u" + hex.padStart(4, "0");
}

/** Escapes the brace of a template, because HCL's own escape "$${" is ambiguous after another "$". */
function quote(text: string): string {
  const escaped = text
    .replace(/["\\]/g, "\\$&")
    .replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]|(?<=[$%])\{/gu, escapeCharacter);
  return `"${escaped}"`;
}

function identifier(name: string): string {
  return name.replace(/[^\w-]/g, "_").replace(/^(?![A-Za-z_])/, "_");
}

type Attribute = [name: string, expression: string | number];

function aligned(attributes: Attribute[]): string[] {
  const width = Math.max(...attributes.map(([name]) => name.length));
  return attributes.map(([name, expression]) => `${name.padEnd(width)} = ${expression}`);
}

function block(head: string, body: string[]): string[] {
  return [`${head} {`, ...body.map((line) => line && `  ${line}`), "}"];
}

function resource(type: string, name: string, body: string[]): string {
  return block(`resource "${type}" "${identifier(name)}"`, body).join("\n");
}

/** Reports whether AWS's operations, and so the provider, can set a retention period. */
export const isAWSRetention = (hours: number) => hours >= 24 && hours <= 8760;

export function streamResource(stream: StreamSettings): string {
  const attributes: Attribute[] = [["name", quote(stream.name)]];
  if (stream.mode === "PROVISIONED") attributes.push(["shard_count", stream.shards]);
  const setsRetention = isAWSRetention(stream.retentionHours);
  if (setsRetention) attributes.push(["retention_period", stream.retentionHours]);
  if (stream.maxRecordKiB && stream.maxRecordKiB !== defaultRecordKiB) {
    attributes.push(["max_record_size_in_kib", stream.maxRecordKiB]);
  }
  if (stream.encryptionKey) {
    attributes.push(["encryption_type", quote("KMS")], ["kms_key_id", quote(stream.encryptionKey)]);
  }
  if (stream.shardMetrics?.length) {
    attributes.push(["shard_level_metrics", `[${stream.shardMetrics.map(quote).join(", ")}]`]);
  }
  const body = [
    ...aligned(attributes),
    "",
    ...block("stream_mode_details", [`stream_mode = ${quote(stream.mode)}`]),
  ];
  if (!setsRetention) {
    const why = "# Without this, Terraform resets the retention period to 24 hours.";
    body.push("", why, ...block("lifecycle", ["ignore_changes = [retention_period]"]));
  }
  const tags = Object.entries(stream.tags ?? {}).map(([key, value]): Attribute => [quote(key), quote(value)]);
  if (tags.length > 0) body.push("", ...block("tags =", aligned(tags)));
  if (!stream.tags)
    body.push("", "# The console could not read the tags. Add them, or Terraform removes them.");
  return resource("aws_kinesis_stream", stream.name, body);
}

export function consumerResource(name: string, streamARN: string): string {
  return resource(
    "aws_kinesis_stream_consumer",
    name,
    aligned([
      ["name", quote(name)],
      ["stream_arn", quote(streamARN)],
    ]),
  );
}

export function policyResource(name: string, streamARN: string, policy: string): string {
  return resource(
    "aws_kinesis_resource_policy",
    name,
    aligned([
      ["resource_arn", quote(streamARN)],
      ["policy", quote(policy.replace(/\s*\n\s*/g, " "))],
    ]),
  );
}
