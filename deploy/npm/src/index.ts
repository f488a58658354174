// Runs a temporary Shardstream node or cluster, a Kinesis endpoint for tests.

import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { type Chaos, type ChaosOptions, ChaosRun } from "./chaos";
import { apply, account, forClients, ownServices, type SideService } from "./environment";
import { Process, timeoutMs } from "./process";

export type { Chaos, ChaosOptions, ChaosResult } from "./chaos";

export interface Options {
  /** More than one node form a cluster, which also has node faults. */
  nodes?: number;
  /** More flags for `shardstream dev`, or for a cluster's `shardstream playground`, such as `["--stream", "orders:4"]`. */
  flags?: readonly string[];
  /** The node's variables. It inherits no settings from this process. */
  env?: Record<string, string>;
  /** The node also gets the calls of these services. List those whose `AWS_ENDPOINT_URL_*` leads to your own mock. */
  mocked?: readonly SideService[];
}

export type FaultKind =
  | "throttle"
  | "internal-error"
  | "expired-iterator"
  | "lost-response"
  | "redeliver"
  | "latency"
  | "disconnect"
  | "lease-errors"
  | "kill"
  | "pause"
  | "cut-off"
  | "slow";

/** What a fault affects. */
export interface FaultTarget {
  stream?: string;
  /** For `lease-errors`. */
  table?: string;
  /** For `kill`, `pause`, `cut-off` and `slow`: a node of a cluster, such as `node-2`. */
  node?: string;
  /** For `latency` and `slow`, by default 100. */
  delayMs?: number;
}

/** A running node or cluster. Its functions need no `this`, so `after(node.stop)` works. */
export interface Shardstream {
  /** The URL for Kinesis, and for the DynamoDB and CloudWatch calls of a KCL. */
  readonly endpoint: string;
  /** With `--tls`, the file that clients must trust. */
  readonly certificate: string | undefined;
  readonly pid: number;
  /** The argument for `new KinesisClient()`, or for another client of AWS's SDK. */
  readonly clientConfig: {
    endpoint: string;
    region: string;
    credentials: { accessKeyId: string; secretAccessKey: string };
    useFipsEndpoint: boolean;
    useDualstackEndpoint: boolean;
  };
  /** A whole environment for a child process: `process.env`, with AWS's SDKs led to this node or your mocks. */
  readonly env: Record<string, string | undefined>;
  /** Makes `env` this process's environment until `stop()`. Call it before your code creates its clients. */
  readonly useEnv: () => void;
  /**
   * Removes all streams, queues, channels, tables and faults. The streams of `--stream` come back empty.
   * A cluster starts again at the same addresses, which takes as long as `start()`.
   */
  readonly reset: () => Promise<void>;
  /** Injects a fault into a share of the target's calls, by default all, until `clearFaults()` or `reset()`. A string names a stream. */
  readonly fault: (kind: FaultKind, target: string | FaultTarget, rate?: number) => Promise<void>;
  /** Starts a random mix of all faults in the background. `reset()` and `stop()` end it. */
  readonly chaos: (stream: string, options: ChaosOptions) => Chaos;
  /** Returns how many calls each kind of fault has affected since the last reset. */
  readonly faultCounts: () => Promise<Record<string, number>>;
  /** Ends all faults. */
  readonly clearFaults: () => Promise<void>;
  /** Stops the node and removes its data. A second call does nothing. */
  readonly stop: () => Promise<void>;
}

interface Ready {
  endpoint: string;
  operator: string;
  pid: number;
  certificate?: string;
}

type FaultStatus = Record<"faults" | "ended", { kind: string; calls: number }[]>;

const commonFlags = ["--ephemeral", "--exit-with-parent", "--transition-delay=0"];
const nodeCommand = ["dev", "--listen=127.0.0.1:0", "--grpc-listen=127.0.0.1:0"];
const clusterCommand = ["playground", "--gateway-listen=127.0.0.1:0", "--base-port=0"];
/** The distance from a cluster's base port to its first broker. */
const portsPerNode = 10;

/** Returns the path of the program. An install from git builds it, and a release has it in a package for each platform. */
export function binary(): string {
  const built = join(__dirname, "..", "bin", "shardstream");
  if (existsSync(built)) return built;
  const name = `shardstream-${process.platform}-${process.arch}`;
  try {
    return require.resolve(`${name}/bin/shardstream`, { paths: [__dirname, process.cwd()] });
  } catch (cause) {
    throw new Error(
      `the program shardstream is missing: install the release's file ${name}-VERSION.tgz. ` +
        "There is one for Linux and macOS, each on x64 and arm64. On Windows, use WSL.",
      { cause },
    );
  }
}

/**
 * Starts an empty node or cluster on free ports, and resolves when it serves.
 * It ends with this process at the latest, and then removes its data.
 */
export async function start({ nodes = 1, flags = [], env = {}, mocked = [] }: Options = {}): Promise<Shardstream> {
  const own = ownServices(mocked);
  const command = nodes === 1 ? nodeCommand : [...clusterCommand, `--nodes=${String(nodes)}`];
  const args = [...command, ...commonFlags, ...flags];
  const first = await launch(args, env);
  if (nodes === 1) return running(first, own);
  const basePort = Number(/:(\d+)/.exec(first.ready.operator)?.[1]) - portsPerNode;
  return running(first, own, () => launch([...args, `--base-port=${String(basePort)}`], env));
}

interface Launched {
  child: Process;
  ready: Ready;
}

async function launch(args: string[], env: Record<string, string>): Promise<Launched> {
  const folder = mkdtempSync(join(tmpdir(), "shardstream-ready-"));
  const file = join(folder, "ready.json");
  let child: Process | undefined;
  try {
    child = new Process(binary(), [...args, `--ready-file=${file}`], env, folder);
    const deadline = AbortSignal.timeout(timeoutMs);
    while (!existsSync(file)) {
      if (child.outcome !== undefined || deadline.aborted) throw child.error("shardstream did not start");
      await sleep(5);
    }
    return { child, ready: JSON.parse(readFileSync(file, "utf8")) as Ready };
  } catch (error) {
    await child?.stop();
    throw error;
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** A cluster has `relaunch`, which starts an empty one at the same addresses. */
function running({ child, ready }: Launched, own: string[], relaunch?: () => Promise<Launched>): Shardstream {
  const { endpoint, operator, certificate } = ready;
  const ca = certificate && readFileSync(certificate);
  let restoreEnv: (() => void) | undefined;
  const chaosRuns = new Set<ChaosRun>();

  async function call(method: string, path: string, body?: object): Promise<unknown> {
    let response: http.IncomingMessage, answer: string;
    try {
      response = await new Promise((resolve, reject) => {
        // The global agent may use a proxy.
        const options = { method, ca, agent: false, signal: AbortSignal.timeout(timeoutMs) };
        const request = (ca ? https : http).request(`${endpoint}/_shardstream/api/${path}`, options, resolve);
        request.on("error", reject).end(body && JSON.stringify(body));
      });
      answer = (await text(response)).trim();
    } catch (cause) {
      throw child.error(`shardstream did not respond ${method} ${path}: ${String(cause)}`);
    }
    if (response.statusCode !== 200) {
      throw new Error(`shardstream refused ${method} ${path} with status ${String(response.statusCode)}: ${answer}`);
    }
    return JSON.parse(answer);
  }

  async function endChaos(): Promise<void> {
    for (const run of chaosRuns) await run.stop();
    chaosRuns.clear();
  }

  async function reset(): Promise<void> {
    await endChaos();
    if (!relaunch) {
      await call("POST", "reset", {});
      return;
    }
    if (child.isStopped) throw child.error("shardstream can't reset the cluster");
    await child.stop();
    ({ child, ready } = await relaunch());
  }

  return {
    endpoint,
    certificate,
    get pid() {
      return ready.pid;
    },
    clientConfig: {
      endpoint,
      region: account.AWS_REGION,
      credentials: { accessKeyId: account.AWS_ACCESS_KEY_ID, secretAccessKey: account.AWS_SECRET_ACCESS_KEY },
      useFipsEndpoint: false,
      useDualstackEndpoint: false,
    },
    get env() {
      return forClients(endpoint, operator, certificate, own);
    },
    useEnv: () => {
      restoreEnv ??= apply(forClients(endpoint, operator, certificate, own));
    },
    reset,
    fault: async (kind, target, rate = 1) => {
      const { delayMs = 100, ...named } = typeof target === "string" ? { stream: target } : target;
      const delays = kind === "latency" || kind === "slow";
      const strength = { rate: "node" in named ? undefined : rate, delayMs: delays ? delayMs : undefined };
      await call("POST", "faults", { kind, ...named, ...strength, durationMs: 0 });
    },
    chaos: (stream, options) => {
      const run = new ChaosRun(binary(), stream, options, forClients(endpoint, operator, certificate, own));
      chaosRuns.add(run);
      return run;
    },
    faultCounts: async () => {
      const { ended, faults } = (await call("GET", "faults")) as FaultStatus;
      const counts: Record<string, number> = {};
      for (const { kind, calls } of [...ended, ...faults]) counts[kind] = (counts[kind] ?? 0) + calls;
      return counts;
    },
    clearFaults: async () => {
      await call("DELETE", "faults");
    },
    stop: async () => {
      restoreEnv?.();
      restoreEnv = undefined;
      await endChaos();
      await child.stop();
    },
  };
}
