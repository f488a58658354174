// The process of a node, and its output.

import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, fstatSync, openSync, readSync, unlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { account, type Environment } from "./environment";

/** The time for a start, a call or a stop. */
export const timeoutMs = 60_000;
const logTailBytes = 8192;

export class Process {
  /** How the process ended. It is undefined while the process runs. */
  outcome: string | undefined;
  private readonly child: ChildProcess;
  private readonly ended: Promise<void>;
  private readonly log: number;
  private stopped: Promise<void> | undefined;

  constructor(program: string, args: string[], env: Environment, folder: string) {
    // A pipe would block the node when it is full, and kill the node before its cleanup when this process dies.
    this.log = openSync(join(folder, "log"), "a+");
    unlinkSync(join(folder, "log"));
    this.child = spawn(program, args, {
      stdio: ["ignore", this.log, this.log],
      env: { ...account, TMPDIR: tmpdir(), ...env },
      detached: true, // A signal to our process group must leave the node time to remove its data.
    });
    this.child.unref(); // A test run that forgets stop() still ends.
    this.ended = new Promise((resolve) => {
      const end = (outcome: string): void => {
        this.outcome = outcome;
        resolve();
      };
      this.child.on("error", (error) => {
        end(error.message);
      });
      this.child.on("exit", (status, signal) => {
        end(signal ?? `exit status ${String(status)}`);
      });
    });
  }

  get isStopped(): boolean {
    return this.stopped !== undefined;
  }

  error(what: string): Error {
    if (this.isStopped) return new Error(`${what} (it was stopped)`);
    const tail = Buffer.alloc(logTailBytes);
    const size = readSync(this.log, tail, 0, tail.length, Math.max(0, fstatSync(this.log).size - tail.length));
    const state = this.outcome ?? "it still runs";
    return new Error(`${what} (${state}). Its output ends with:\n${tail.toString("utf8", 0, size)}`);
  }

  stop(): Promise<void> {
    return (this.stopped ??= this.end());
  }

  private async end(): Promise<void> {
    closeSync(this.log);
    this.child.ref();
    this.child.kill();
    const timer = setTimeout(() => this.child.kill("SIGKILL"), timeoutMs);
    await this.ended;
    clearTimeout(timer);
  }
}
