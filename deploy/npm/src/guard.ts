// Keeps the SQS client away from AWS. It ignores AWS_ENDPOINT_URL, and calls the host of each QueueUrl.
// NODE_OPTIONS loads this file in child processes and in the workers of test runners.

import dns from "node:dns";

/** The part of NODE_OPTIONS that turns the guard on. */
export const guardOption = `--require ${JSON.stringify(__filename)}`;

const queueHost = /(^|\.)(sqs|sqs-fips|queue)\.([\w-]+\.)*(amazonaws\.(com|com\.cn|eu)|api\.aws|api\.amazonwebservices\.com\.cn)\.?$/i;

dns.lookup = new Proxy(dns.lookup, {
  apply(lookup, self, args: unknown[]): unknown {
    const host = String(args[0]);
    if (!queueHost.test(host) || !process.env.NODE_OPTIONS?.includes(guardOption)) return Reflect.apply(lookup, self, args);
    const advice = "set AWS_ENDPOINT_URL_SQS to a mock, and use the mock's QueueUrl or useQueueUrlAsEndpoint: false";
    process.nextTick(args.at(-1) as (error: Error) => void, new Error(`shardstream keeps this test from calling ${host}: ${advice}`));
    return {};
  },
});
