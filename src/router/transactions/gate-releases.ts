/**
 * Batches the release of gate locks after a commit. A gate is the internal key that serializes the writers of a unique
 * value. No reader waits for a gate, so during a run of unique writes their Finish steps are delayed and sent together.
 * A step that is sent alone costs as much as a put.
 *
 * Invariant: no step is delayed for more than `maxGateReleaseDelayMs`, which is far less than a shard waits before it resolves a
 * lock.
 */
import { bytesToMapKey, type Clock, type Timer } from '../../base/index.js';
import { gatesBucketId, type KeyName } from '../../protocol/wire/index.js';

const maxGateReleaseDelayMs = 50;
/**
 * Once this many gate keys wait to be unlocked, their Finish steps are sent with the next Prepare steps, so that they
 * share log entries.
 */
const gateBatchSize = 32;

const isGate = ({ bucketId }: KeyName): boolean => bucketId === gatesBucketId;

type PendingGateRelease = {
  readonly gates: Set<string>;
  readonly timer: Timer;
  readonly released: Promise<void>;
  readonly release: () => void;
};

export class GateReleases {
  private pendingRelease: PendingGateRelease | undefined;
  private lastReleaseMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly clock: Clock) {}

  /** Resolves when the keys should be unlocked. Returns undefined if they should be unlocked at once. */
  releaseDelayFor(keys: readonly KeyName[]): Promise<void> | undefined {
    if (keys.length === 0 || keys.length >= gateBatchSize || !keys.every(isGate)) return undefined;
    const nowMs = this.clock.nowMs();
    const isAlone = nowMs - this.lastReleaseMs > maxGateReleaseDelayMs;
    this.lastReleaseMs = nowMs;
    if (isAlone) return undefined;
    this.pendingRelease ??= this.startBatch();
    for (const { key } of keys) this.pendingRelease.gates.add(bytesToMapKey(key));
    return this.pendingRelease.released;
  }

  /**
   * Called before these keys are locked. Unlocks the waiting gate keys if there are enough of them, or if `keys`
   * includes one.
   */
  onPrepare(keys: readonly KeyName[]): void {
    const gates = this.pendingRelease?.gates;
    if (gates === undefined) return;
    if (gates.size >= gateBatchSize || keys.some((keyName) => isGate(keyName) && gates.has(bytesToMapKey(keyName.key))))
      this.release();
  }

  private startBatch(): PendingGateRelease {
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    return {
      gates: new Set(),
      timer: this.clock.after(maxGateReleaseDelayMs, () => this.release()),
      released,
      release,
    };
  }

  private release(): void {
    this.pendingRelease?.timer.cancel();
    this.pendingRelease?.release();
    this.pendingRelease = undefined;
  }
}
