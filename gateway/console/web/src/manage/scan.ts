import { ApiError, kinesis } from "../lib/api";

export interface DeadLetter {
  RecordId: string;
  ReceiptHandle: string;
  PartitionKey?: string;
  Data: string;
  /** Unix seconds. */
  ApproximateArrivalTimestamp: number;
}

export const holdMs = 5 * 60_000;
/** A receive hides dead letters only this long, because nobody can release them if its response is lost. */
const briefHoldMs = 45_000;
/** The scan stops using a receipt handle this long before its hold ends. */
const marginMs = 30_000;
const maxBatch = 10;
/** As in cmd/internal/sdk, this is below the limit of records in flight, at which a queue would seem empty. */
const maxScan = 100_000;

interface Results {
  Successful: { ReceiptHandle: string }[];
  Failed: { ErrorCode: string; ErrorMessage?: string }[];
}

function batches<T>(items: T[]): T[][] {
  return Array.from({ length: Math.ceil(items.length / maxBatch) }, (_, i) =>
    items.slice(i * maxBatch, (i + 1) * maxBatch),
  );
}

/**
 * Reads and restores the dead letters of a queue. Run one method at a time, except for stop and close.
 *
 * The API cannot list dead letters. A scan receives them, which hides them from other readers, and
 * holds them until it closes. A restore with an outdated receipt handle succeeds and does nothing,
 * so the scan never uses a handle after its hold.
 */
export class Scan {
  /** The dead letters that the user has asked to see. */
  shown: DeadLetter[] = [];
  restored = 0;
  /** The time of the last restore. */
  changedMs = 0;
  /** Whether the last receive returned nothing. */
  exhausted = false;
  /** Whether the user has stopped the last restore of all dead letters. */
  stopped = false;
  /** Until this time, failed calls of this scan may keep dead letters hidden. */
  hidesUntilMs = 0;
  /** The end of each hold in Unix ms, by receipt handle. */
  private holds = new Map<string, number>();
  /** The same for the holds whose release has failed. */
  private unreleased = new Map<string, number>();
  /** Ends with all releases that have begun. */
  private releasing: Promise<unknown> = Promise.resolve();
  private closed = false;

  constructor(
    private readonly queueARN: string,
    private readonly onProgress: () => void,
  ) {}

  async showMore() {
    await this.releasing;
    await this.retryReleases();
    const letters = await this.receive();
    await this.keep(letters);
    this.shown = [...this.shown.filter((letter) => this.isHeld(letter)), ...letters];
  }

  async restore(letters: DeadLetter[]) {
    if (letters.length === 0) return;
    if (!letters.every((letter) => this.isHeld(letter))) {
      await this.release();
      throw new Error("The list was too old to restore from. Show the dead letters again.");
    }
    const { Successful, Failed } = await kinesis<Results>("RestoreDeadLetterQueueRecords", {
      QueueARN: this.queueARN,
      Entries: letters.map(({ ReceiptHandle }) => ({ ReceiptHandle })),
    });
    for (const { ReceiptHandle } of Successful) this.holds.delete(ReceiptHandle);
    this.shown = this.shown.filter(({ ReceiptHandle }) => this.holds.has(ReceiptHandle));
    this.restored += Successful.length;
    this.changedMs = Date.now();
    this.onProgress();
    if (Failed.length > 0) throw new ApiError(400, Failed[0].ErrorCode, Failed[0].ErrorMessage ?? "");
  }

  /** Restores each visible dead letter once, although a record can become a dead letter again meanwhile. */
  async restoreAll() {
    this.stopped = this.exhausted = false;
    this.restored = 0;
    const sightings = new Map<string, number>();
    await this.releasing;
    await this.release();
    try {
      while (!this.stopped && !this.exhausted) {
        const letters = await this.receive();
        if (this.stopped) break;
        await this.restore(letters.filter(({ RecordId }) => !sightings.has(RecordId)));
        await this.keep(letters.filter(({ RecordId }) => sightings.has(RecordId)));
        for (const { RecordId } of letters) {
          const count = (sightings.get(RecordId) ?? 0) + 1;
          sightings.set(RecordId, count);
          // A third sighting means that a hold has ended, so the scan might never finish.
          if (count > 2 || sightings.size >= maxScan)
            throw new Error(
              "The restore reached the limit of one run. Start it again for the remaining dead letters.",
            );
        }
      }
    } finally {
      await this.release();
    }
  }

  stop() {
    this.stopped = true;
  }

  close() {
    this.stopped = this.closed = true;
    this.release();
  }

  /** Makes the held dead letters visible again. */
  async release() {
    for (const [handle, untilMs] of this.holds) this.unreleased.set(handle, untilMs);
    this.holds.clear();
    this.shown = [];
    await this.retryReleases();
  }

  /** Tries to end the holds that the scan has given up. If that keeps failing, they end by themselves. */
  retryReleases() {
    const attempt = this.sendReleases();
    this.releasing = this.releasing.then(() => attempt);
    return attempt;
  }

  private async sendReleases() {
    const holds = [...this.unreleased].filter(([, untilMs]) => untilMs > Date.now());
    this.unreleased.clear();
    const reveal = (batch: [string, number][]) =>
      this.hide(
        batch.map(([handle]) => handle),
        0,
      ).catch(() => {
        for (const [handle, untilMs] of batch) {
          this.unreleased.set(handle, untilMs);
          this.hidesUntilMs = Math.max(this.hidesUntilMs, untilMs);
        }
      });
    // Ten calls start at once, because a closing tab cannot wait for answers.
    for (const calls of batches(batches(holds))) await Promise.all(calls.map(reveal));
  }

  /** Extends the brief holds of one receive. */
  private async keep(letters: DeadLetter[]) {
    const handles = letters
      .map(({ ReceiptHandle }) => ReceiptHandle)
      .filter((handle) => this.holds.has(handle));
    if (handles.length === 0) return;
    const untilMs = Date.now() + holdMs;
    const { Successful } = await this.hide(handles, holdMs);
    for (const { ReceiptHandle } of Successful)
      if (this.holds.has(ReceiptHandle)) this.holds.set(ReceiptHandle, untilMs);
  }

  private hide(handles: string[], ms: number) {
    const Entries = handles.map((ReceiptHandle) => ({ ReceiptHandle, VisibilityTimeoutSeconds: ms / 1000 }));
    const input = { QueueARN: this.queueARN, Entries };
    return kinesis<Results>("UpdateDeadLetterQueueRecordsVisibility", input, { keepalive: true });
  }

  private isHeld(letter: DeadLetter) {
    return Date.now() + marginMs < (this.holds.get(letter.ReceiptHandle) ?? 0);
  }

  private async receive() {
    const untilMs = Date.now() + briefHoldMs;
    const { QueueRecords: letters } = await kinesis<{ QueueRecords: DeadLetter[] }>(
      "ReceiveDeadLetterQueueRecords",
      {
        QueueARN: this.queueARN,
        Limit: maxBatch,
        WaitTimeSeconds: 1,
        VisibilityTimeoutSeconds: briefHoldMs / 1000,
      },
    ).catch((error: ApiError) => {
      if (error.mayHaveApplied) this.hidesUntilMs = Math.max(this.hidesUntilMs, Date.now() + briefHoldMs);
      throw error;
    });
    for (const { ReceiptHandle } of letters) this.holds.set(ReceiptHandle, untilMs);
    this.exhausted = letters.length === 0;
    if (this.closed) await this.release();
    return letters;
  }
}
