/**
 * When the gates of a decided transaction are unlocked. No reader waits for a gate, so while one unique write follows the other, their
 * Finish steps wait and travel together: a step that travels alone costs as much as a put.
 *
 * Invariant: no step waits for longer than `maxWaitMs`, far less than a shard lets a lock stand.
 */
import { type Clock, mapKey, type Timer } from '../../../base/index.js';
import { gatesBucketId, type KeyName } from '../../../protocol/wire/index.js';

const maxWaitMs = 50;
/** With this many gates waiting, their steps share the log entries of the next Prepare steps. */
const enoughGates = 32;

const isGate = ({ bucketId }: KeyName): boolean => bucketId === gatesBucketId;

type Waiting = {
  readonly gates: Set<string>;
  readonly timer: Timer;
  readonly released: Promise<void>;
  readonly release: () => void;
};

export class GateReleases {
  private waiting: Waiting | undefined;
  private lastMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly clock: Clock) {}

  /** Resolves when the keys are to be unlocked; undefined: at once. */
  turnOf(keys: readonly KeyName[]): Promise<void> | undefined {
    if (keys.length === 0 || keys.length >= enoughGates || !keys.every(isGate)) return undefined;
    const nowMs = this.clock.nowMs();
    const isAlone = nowMs - this.lastMs > maxWaitMs;
    this.lastMs = nowMs;
    if (isAlone) return undefined;
    this.waiting ??= this.begin();
    for (const { key } of keys) this.waiting.gates.add(mapKey(key));
    return this.waiting.released;
  }

  /** These keys are about to be locked. */
  onPrepare(keys: readonly KeyName[]): void {
    const gates = this.waiting?.gates;
    if (gates === undefined) return;
    if (gates.size >= enoughGates || keys.some((name) => isGate(name) && gates.has(mapKey(name.key)))) this.release();
  }

  private begin(): Waiting {
    let release = (): void => {};
    const released = new Promise<void>((resolve) => {
      release = resolve;
    });
    return { gates: new Set(), timer: this.clock.after(maxWaitMs, () => this.release()), released, release };
  }

  private release(): void {
    this.waiting?.timer.cancel();
    this.waiting?.release();
    this.waiting = undefined;
  }
}
