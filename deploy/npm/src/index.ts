// Runs a temporary Shardstream node, a Kinesis endpoint for tests.

import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { apply, account, forClients, ownServices, type SideService } from "./environment";
import { Process, timeoutMs } from "./process";

export interface Options {
  /** More flags for `shardstream dev`, such as `["--stream", "orders:4"]`. */
  flags?: readonly string[];
  /** The node's variables. It inherits no settings from this process. */
  env?: Record<string, string>;
  /** The node also gets the calls of these services. List those whose `AWS_ENDPOINT_URL_*` leads to your own mock. */
  mocked?: readonly SideService[];
}

export type FaultKind = "throttle" | "internal-error" | "expired-iterator";

/** A running node. Its functions need no `this`, so `after(node.stop)` works. */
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
  /** Removes all streams, queues, channels, tables and faults. The streams of `--stream` come back empty. */
  readonly reset: () => Promise<void>;
  /** Fails a share of a stream's puts and gets, by default all, until `clearFaults()` or `reset()`. */
  readonly fault: (kind: FaultKind, stream: string, rate?: number) => Promise<void>;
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

const defaultFlags = [
  "--ephemeral",
  "--exit-with-parent",
  "--listen=127.0.0.1:0",
  "--grpc-listen=127.0.0.1:0",
  "--transition-delay=0",
];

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
 * Starts an empty node on a free port, and resolves when it serves.
 * The node ends with this process at the latest, and then removes its data.
 */
export async function start({ flags = [], env = {}, mocked = [] }: Options = {}): Promise<Shardstream> {
  const own = ownServices(mocked);
  const folder = mkdtempSync(join(tmpdir(), "shardstream-ready-"));
  const file = join(folder, "ready.json");
  let child: Process | undefined;
  try {
    child = new Process(binary(), ["dev", ...defaultFlags, ...flags, `--ready-file=${file}`], env, folder);
    const deadline = AbortSignal.timeout(timeoutMs);
    while (!existsSync(file)) {
      if (child.outcome !== undefined || deadline.aborted) throw child.error("shardstream did not start");
      await sleep(5);
    }
    return running(child, JSON.parse(readFileSync(file, "utf8")) as Ready, own);
  } catch (error) {
    await child?.stop();
    throw error;
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function running(child: Process, { endpoint, operator, pid, certificate }: Ready, own: string[]): Shardstream {
  const ca = certificate && readFileSync(certificate);
  let restoreEnv: (() => void) | undefined;

  async function call(method: string, path: string, body?: object): Promise<void> {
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
  }

  return {
    endpoint,
    certificate,
    pid,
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
    reset: () => call("POST", "reset", {}),
    fault: (kind, stream, rate = 1) => call("POST", "faults", { kind, stream, rate, durationMs: 0 }),
    clearFaults: () => call("DELETE", "faults"),
    stop: () => {
      restoreEnv?.();
      restoreEnv = undefined;
      return child.stop();
    },
  };
}
