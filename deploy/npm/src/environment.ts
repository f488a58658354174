// The variables that lead AWS's SDKs to a node. deploy/python/src/shardstream/_environment.py has the same rules.

import { devNull } from "node:os";
import { guardOption } from "./guard";

export type Environment = Record<string, string | undefined>;

/** A made-up account, which hides the user's files and the machine's role. */
export const account = {
  AWS_ACCESS_KEY_ID: "test",
  AWS_SECRET_ACCESS_KEY: "test",
  AWS_REGION: "us-east-1",
  AWS_DEFAULT_REGION: "us-east-1",
  AWS_CONFIG_FILE: devNull,
  AWS_SHARED_CREDENTIALS_FILE: devNull,
  AWS_EC2_METADATA_DISABLED: "true",
};

// These variables choose another endpoint or other credentials. Others, such as AWS_MAX_ATTEMPTS, stay.
const removed = new RegExp(
  "^(SHARDSTREAM_|AWS_(ENDPOINT_URL|(DEFAULT_)?PROFILE$|(SESSION|SECURITY|BEARER)_TOKEN|CREDENTIAL_|ROLE_(ARN|SESSION)" +
    "|WEB_IDENTITY_|CONTAINER_|USE_(FIPS|DUALSTACK)_))",
);

// The node serves a part of these services too.
const sideServices = ["cloudwatch", "dynamodb", "lambda", "sts"] as const;
export type SideService = (typeof sideServices)[number];

// The URL of this machine, or of a container by its name. Any other host could be AWS, also a private address.
const mockUrl = new RegExp(
  String.raw`^https?://(127(\.\d+){3}|0\.0\.0\.0|\[::1\]|[a-z][\w-]*|([\w-]+\.)*localhost(\.localstack\.cloud)?` +
    String.raw`|host\.docker\.internal)(:\d+)?(/|$)`,
  "i",
);

/** Returns the services whose calls go to the node even if the user has a mock of them. */
export function ownServices(mocked: readonly SideService[]): string[] {
  if (![...mocked].every((service) => sideServices.includes(service))) {
    throw new Error(`mocked is ${JSON.stringify(mocked)}: want a list with some of ${sideServices.join(", ")}`);
  }
  return ["kinesis", ...sideServices.filter((service) => !mocked.includes(service))];
}

/** Returns a copy of process.env that leads to the node, and to the user's mocks of services that are not in own. */
export function forClients(endpoint: string, operator: string, certificate: string | undefined, own: string[]): Environment {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !removed.test(name)));
  const hosts = new Set([new URL(endpoint).hostname]);
  for (const [name, url = ""] of Object.entries(process.env)) {
    const service = /^AWS_ENDPOINT_URL_(.+)/.exec(name)?.[1].toLowerCase();
    const host = mockUrl.exec(url)?.[1];
    if (!service || !host || own.includes(service)) continue;
    env[name] = url;
    hosts.add(host === "[::1]" ? "::1" : host.toLowerCase());
  }
  const theirs = [env.no_proxy, env.NO_PROXY].find(Boolean);
  const direct = theirs === "*" ? theirs : [theirs, ...hosts].filter(Boolean).join(",");
  return {
    ...env,
    ...account,
    AWS_ENDPOINT_URL: endpoint,
    AWS_ENDPOINT_URL_KINESIS: endpoint,
    AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: "false",
    SHARDSTREAM_BROKER: operator,
    NO_PROXY: direct,
    no_proxy: direct,
    NODE_OPTIONS: [env.NODE_OPTIONS, guardOption].filter(Boolean).join(" "),
    ...(certificate ? { AWS_CA_BUNDLE: certificate, NODE_EXTRA_CA_CERTS: certificate } : {}),
  };
}

/** Makes env the environment. The returned function restores only the variables that this changed. */
export function apply(env: Environment): () => void {
  const before = { ...process.env };
  const changed = Object.keys({ ...before, ...env }).filter((name) => before[name] !== env[name]);
  const assign = (values: Environment): void => {
    for (const name of changed) {
      if (values[name] === undefined) Reflect.deleteProperty(process.env, name);
      else process.env[name] = values[name];
    }
  };
  assign(env);
  return () => {
    assign(before);
  };
}
