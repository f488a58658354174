// Runs `shardstream fault chaos` beside a test.

import { type ChildProcess, execFile } from "node:child_process";
import type { Environment } from "./environment";

export interface ChaosOptions {
  /** The same seed and length give the same schedule. */
  seed: number;
  /** The length of the schedule, by default 10. */
  seconds?: number;
}

export interface ChaosResult {
  /** How many calls each kind of fault has affected, and the numbers of splits and merges. */
  calls: Record<string, number>;
  /** What the run has done, one step per line. */
  log: string;
}

export interface Chaos {
  /** Whether the schedule is still playing. */
  readonly running: boolean;
  /** Resolves when all its faults have ended. */
  readonly done: Promise<ChaosResult>;
}

/** The time by which a run may exceed its schedule. */
const graceMs = 120_000;

export class ChaosRun implements Chaos {
  running = true;
  readonly done: Promise<ChaosResult>;
  private child: ChildProcess | undefined;

  constructor(program: string, stream: string, { seed, seconds = 10 }: ChaosOptions, env: Environment) {
    const lengthMs = Math.round(seconds * 1000);
    const schedule = [`--seed=${String(seed)}`, `--for=${String(lengthMs)}ms`];
    const args = ["fault", "chaos", "--json", "--exit-with-parent", ...schedule, "--", stream];
    this.done = new Promise((resolve, reject) => {
      this.child = execFile(program, args, { env, timeout: Math.max(0, lengthMs) + graceMs }, (error, report, log) => {
        this.running = false;
        if (error) reject(new Error(`shardstream fault chaos has failed:\n${log}`, { cause: error }));
        else resolve({ calls: (JSON.parse(report) as ChaosResult).calls, log });
      });
    });
    this.done.catch(() => undefined); // A test awaits `done` only after its work, or not at all if that fails.
  }

  /** Resolves when the command has ended its faults. */
  async stop(): Promise<void> {
    this.child?.kill();
    await Promise.allSettled([this.done]);
  }
}
