/**
 * The record that this node gossips about itself.
 *
 * Invariants:
 * 1. `life` never changes. `refutation`, `heartbeat` and `factsVersion` never decrease.
 * 2. The state is `alive` until the node leaves, and then `left` for good. Any other claim about this incarnation is
 *    refuted.
 */
import { assert } from '../../../base/index.js';
import type { NodeFacts } from '../../../protocol/wire/index.js';
import { maxRefutation, parseNodeMetadata } from './message.js';
import { comparePrecedence, type MemberRecord } from './record.js';

export class OwnMemberRecord {
  record: MemberRecord;
  /** Sent in every message, without the delay that applies to facts. */
  mapEpoch = 0;
  private pendingMetadata: NodeFacts | undefined;
  private lastPublishedMs = Number.NEGATIVE_INFINITY;

  constructor(
    nodeId: MemberRecord['nodeId'],
    life: number,
    private readonly factsIntervalMs: number,
  ) {
    this.record = {
      nodeId,
      life,
      refutation: 0,
      state: 'alive',
      accusers: [],
      heartbeat: 1,
      factsVersion: 0,
      facts: undefined,
    };
  }

  incrementHeartbeat(): void {
    this.record = { ...this.record, heartbeat: this.record.heartbeat + 1 };
  }

  leave(): void {
    this.record = { ...this.record, state: 'left' };
  }

  /** The new facts take effect in `publishMetadata`. */
  setMetadata(metadata: NodeFacts): void {
    const validated = parseNodeMetadata(metadata);
    // Other nodes would drop every message that carries invalid facts.
    assert(validated !== undefined, () => `invalid node metadata: ${JSON.stringify(metadata)}`);
    this.mapEpoch = validated.mapEpoch;
    this.pendingMetadata = JSON.stringify(validated) === JSON.stringify(this.record.facts) ? undefined : validated;
  }

  /**
   * Gives the pending facts a new version, unless the last version is too recent. Returns whether there is something to
   * gossip.
   */
  publishMetadata(nowMs: number): boolean {
    if (this.pendingMetadata === undefined || nowMs - this.lastPublishedMs < this.factsIntervalMs) return false;
    this.record = { ...this.record, factsVersion: this.record.factsVersion + 1, facts: this.pendingMetadata };
    this.pendingMetadata = undefined;
    this.lastPublishedMs = nowMs;
    return true;
  }

  /** Handles gossip about this incarnation. Returns whether it had to be refuted. */
  refute(update: MemberRecord): boolean {
    const { record } = this;
    if (update.life !== record.life || comparePrecedence(update, record) <= 0) return false;
    const refutation = update.state === record.state ? update.refutation : update.refutation + 1;
    this.record = { ...record, refutation: Math.min(refutation, maxRefutation) };
    return true;
  }
}
