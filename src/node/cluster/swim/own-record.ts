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
import { largestRefutation, readFacts } from './message.js';
import { compareStanding, type MemberRecord } from './record.js';

export class OwnRecord {
  record: MemberRecord;
  /** Sent in every message, without the delay that applies to facts. */
  mapEpoch = 0;
  private waiting: NodeFacts | undefined;
  private factsSinceMs = Number.NEGATIVE_INFINITY;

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

  beat(): void {
    this.record = { ...this.record, heartbeat: this.record.heartbeat + 1 };
  }

  leave(): void {
    this.record = { ...this.record, state: 'left' };
  }

  /** The new facts take effect in `publishFacts`. */
  setFacts(facts: NodeFacts): void {
    const read = readFacts(facts);
    // Other nodes would drop every message that carries invalid facts.
    assert(read !== undefined, () => `invalid node metadata: ${JSON.stringify(facts)}`);
    this.mapEpoch = read.mapEpoch;
    this.waiting = JSON.stringify(read) === JSON.stringify(this.record.facts) ? undefined : read;
  }

  /**
   * Gives the pending facts a new version, unless the last version is too recent. Returns whether there is something to
   * gossip.
   */
  publishFacts(nowMs: number): boolean {
    if (this.waiting === undefined || nowMs - this.factsSinceMs < this.factsIntervalMs) return false;
    this.record = { ...this.record, factsVersion: this.record.factsVersion + 1, facts: this.waiting };
    this.waiting = undefined;
    this.factsSinceMs = nowMs;
    return true;
  }

  /** Handles gossip about this incarnation. Returns whether it had to be refuted. */
  answer(news: MemberRecord): boolean {
    const { record } = this;
    if (news.life !== record.life || compareStanding(news, record) <= 0) return false;
    const refutation = news.state === record.state ? news.refutation : news.refutation + 1;
    this.record = { ...record, refutation: Math.min(refutation, largestRefutation) };
    return true;
  }
}
