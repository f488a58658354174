// Signature Version 4. The browser's own SubtleCrypto is missing on pages without HTTPS.

import { hmac } from "@noble/hashes/hmac.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, randomBytes, utf8ToBytes } from "@noble/hashes/utils.js";

export interface Key {
  accessKey: string;
  secretKey: string;
  sessionToken: string;
}

const algorithm = "AWS4-HMAC-SHA256";

export const hashHex = (text: string) => bytesToHex(sha256(utf8ToBytes(text)));
export const randomHex = (bytes: number) => bytesToHex(randomBytes(bytes));

/** Returns the header fields that sign a POST without a query. */
export function signPost(
  url: URL,
  body: string,
  key: Key,
  region: string,
  now: Date,
): Record<string, string> {
  const time = now.toISOString().replace(/[-:]|\.\d+/g, "");
  // The names must be sorted. The first two fields let the gateway recognise a replay.
  const fields = {
    "amz-sdk-invocation-id": [4, 2, 2, 2, 6].map(randomHex).join("-"),
    "amz-sdk-request": "attempt=1",
    host: url.host,
    "x-amz-date": time,
    ...(key.sessionToken && { "x-amz-security-token": key.sessionToken }),
  };
  const names = Object.keys(fields).join(";");
  const lines = Object.entries(fields).map(([name, value]) => `${name}:${value}`);
  const canonical = ["POST", url.pathname, "", ...lines, "", names, hashHex(body)].join("\n");
  const scope = [time.slice(0, 8), region, "kinesis", "aws4_request"];
  const toSign = [algorithm, time, scope.join("/"), hashHex(canonical)].join("\n");

  let digest: Uint8Array = utf8ToBytes(`AWS4${key.secretKey}`);
  for (const part of [...scope, toSign]) digest = hmac(sha256, digest, utf8ToBytes(part));
  const credential = [key.accessKey, ...scope].join("/");
  return {
    ...fields,
    authorization: `${algorithm} Credential=${credential}, SignedHeaders=${names}, Signature=${bytesToHex(digest)}`,
  };
}
