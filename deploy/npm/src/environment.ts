// The variables that lead AWS's SDKs to a node. deploy/python/src/shardstream/_environment.py has the same rules.

import { devNull } from "node:os";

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

/** Returns a copy of process.env that leads to the node. */
export function forClients(endpoint: string, operator: string, certificate?: string): Environment {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !removed.test(name)));
  const theirs = [env.no_proxy, env.NO_PROXY].find(Boolean);
  const direct = theirs === "*" ? theirs : [theirs, new URL(endpoint).hostname].filter(Boolean).join(",");
  return {
    ...env,
    ...account,
    AWS_ENDPOINT_URL: endpoint,
    AWS_ENDPOINT_URL_KINESIS: endpoint,
    AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: "false",
    SHARDSTREAM_BROKER: operator,
    NO_PROXY: direct,
    no_proxy: direct,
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
