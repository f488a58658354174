import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { api, kinesis } from "../lib/api";
import { useAction, type Poll } from "../lib/hooks";

export interface FaultSpec {
  kind: string;
  stream?: string;
  table?: string;
  rate?: number;
  node?: string;
  delayMs?: number;
  durationMs?: number;
}

export interface Fault extends FaultSpec {
  id: number;
  text: string;
  calls: number;
  endsMs?: number;
  endedMs?: number;
}

export interface FaultStatus {
  allowed: boolean;
  atMs: number;
  nodes: string[];
  faults: Fault[];
  ended: Fault[];
}

export const FaultsContext = createContext<Poll<FaultStatus>>({ refresh() {} });

/** Returns the gateway's faults, and a function that runs a change. */
export function useFaults() {
  const { data } = useContext(FaultsContext);
  const { run, error } = useAction();
  return { status: data, error, change: run };
}

export const inject = (spec: FaultSpec) => api("faults", { body: spec });
export const undo = ({ id }: Fault) => api(`faults/${id}`, { method: "DELETE" });
export const undoAll = () => api("faults", { method: "DELETE" });

/** The panel's own stream, so that test records reach no application by default. */
export const testStream = "test-puts";

export interface Streams {
  streams: { name: string; status: string }[];
}

export const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Creates the test stream on first use, and waits until it takes records. */
export async function prepareStream(stream: string) {
  if (stream !== testStream) return;
  const find = async () => (await api<Streams>("streams")).streams.find(({ name }) => name === stream);
  if (!(await find())) await kinesis("CreateStream", { StreamName: stream, ShardCount: 6 });
  for (let tries = 0; tries < 100; tries++) {
    const found = await find();
    if (found && found.status !== "CREATING") return;
    await sleep(200);
  }
  throw new Error(`The stream ${stream} is not ready yet. Check the findings on this page.`);
}
