/**
 * Fault injection for test clusters. The node applies the faults in its faults file within `pollIntervalMs`, and acknowledges
 * them in `FILE.seen`.
 *
 * Invariants:
 * 1. Without a file there are no faults. An unreadable or invalid file changes nothing, and is logged once per content.
 * 2. `FILE.seen` is written right after the faults that it lists take effect. If only its counters change, it is
 *    written at most every `countersIntervalMs`.
 * 3. A problem with either file never stops the node.
 */
import { type Clock, type Logger, messageOf, type Timer } from '../../base/index.js';
import { parseNodeFaults, readFileIfExists, writeActiveFaultsReport } from '../../protocol/node-faults/index.js';
import type { Disk } from '../../storage/wal/index.js';
import { ActiveFaults } from './active-faults.js';
import { faultyClock } from './faulty-clock.js';
import { faultyDisk } from './faulty-disk.js';

const pollIntervalMs = 50;
const countersIntervalMs = 100;

export class FaultFile {
  readonly activeFaults = new ActiveFaults();
  private timer: Timer | undefined;
  private isStopped = false;
  /** The file's content at the last poll. Any error in it has been logged. */
  private lastText: string | undefined;
  private lastErrorMessage: string | undefined;
  /** The sum of the counters when they were last written. */
  private writtenCounterSum = 0;
  private writtenAtMs = Number.NEGATIVE_INFINITY;
  private needsAcknowledgement = true;

  constructor(
    private readonly path: string,
    private readonly clock: Clock,
    private readonly logger: Logger,
  ) {}

  /** Resolves once the file's faults are active, and keeps polling it. */
  async start(): Promise<void> {
    await this.poll();
    this.schedulePoll();
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
  }

  private schedulePoll(): void {
    if (this.isStopped) return;
    this.timer = this.clock.after(pollIntervalMs, () => void this.poll().then(() => this.schedulePoll()));
  }

  private async poll(): Promise<void> {
    try {
      const text = await readFileIfExists(this.path);
      if (text !== this.lastText) {
        this.lastText = text;
        this.applyFaults(text);
      }
      await this.writeAcknowledgement();
      this.lastErrorMessage = undefined;
    } catch (error) {
      this.logErrorOnce(messageOf(error));
    }
  }

  private applyFaults(text: string | undefined): void {
    try {
      if (!this.activeFaults.replace(text === undefined ? {} : parseNodeFaults(text))) return;
    } catch (error) {
      this.logger.warn(
        { file: this.path, error: messageOf(error) },
        'faults are unchanged: the faults file is invalid. Correct the file that --faults names',
      );
      return;
    }
    this.needsAcknowledgement = true;
    this.logger.warn(
      { faults: this.activeFaults.all },
      'the injected faults of this node have changed, as the file of --faults requests; no action is needed',
    );
  }

  private async writeAcknowledgement(): Promise<void> {
    const { refusedWrites, delayedWrites, all } = this.activeFaults;
    const nowMs = this.clock.nowMs();
    const isDue =
      refusedWrites + delayedWrites !== this.writtenCounterSum && nowMs - this.writtenAtMs >= countersIntervalMs;
    if (!this.needsAcknowledgement && !isDue) return;
    // The time is reported as the node sees it, with the injected offset.
    const wallMs = faultyClock(this.clock, this.activeFaults).wallMs();
    await writeActiveFaultsReport(this.path, { pid: process.pid, inForce: all, refusedWrites, delayedWrites, wallMs });
    this.needsAcknowledgement = false;
    this.writtenCounterSum = refusedWrites + delayedWrites;
    this.writtenAtMs = nowMs;
  }

  /** Logs an error only if it differs from the last one, because it recurs at every poll. */
  private logErrorOnce(message: string): void {
    if (message === this.lastErrorMessage) return;
    this.lastErrorMessage = message;
    this.logger.warn(
      { file: this.path, error: message },
      'cannot read or acknowledge the faults file of --faults, which only tests use: the node keeps its current faults, and retries. Check that it can read the file and write to its directory',
    );
  }
}

export type ClockAndDisk = { readonly clock: Clock; readonly disk: Disk };

/** Wraps the node's clock and disk so that they follow the faults file. For test clusters. */
export async function injectFaultsFrom(
  path: string,
  { clock, disk }: ClockAndDisk,
  logger: Logger,
): Promise<ClockAndDisk> {
  logger.warn(
    { file: path },
    'fault injection from a file is enabled: for tests only. In production, start kvd without --faults',
  );
  const file = new FaultFile(path, clock, logger);
  await file.start();
  return { clock: faultyClock(clock, file.activeFaults), disk: faultyDisk(disk, file.activeFaults, clock) };
}
