/**
 * Executes the receiver's writes in the order of its calls: over an ordered bucket, and for each key of a sharded one. A
 * write may fail, but never takes effect after a later one (docs/internals/protocol.md, "Stamped writes"). Admission
 * bounds the number of writes that wait here.
 */
import type { RingraftClient } from '../../../client/core/index.js';
import { stampedCallsOf } from '../../../client/routing/index.js';
import type { Refusal } from '../errors.js';
import type { Arrival, Tenure } from '../receiver/tenure.js';
import { BucketWrites } from './bucket-writes.js';
import { Fences } from './fences.js';
import type { ArrivedWrite } from './write-chain.js';

export class WriteOrder {
  private readonly buckets = new Map<string, BucketWrites>();
  private readonly tenures = new WeakMap<Tenure, Fences>();
  private arrived = 0;

  constructor(private readonly client: RingraftClient) {}

  /** Resolves with the write's revision. `planIn` is called again if the name passes to another bucket. */
  write(
    name: string,
    key: string,
    { tenure, arrivedMs }: Arrival,
    planIn: ArrivedWrite['planIn'],
  ): Promise<number | Refusal> {
    const calls = stampedCallsOf(this.client);
    const fences = this.tenures.get(tenure) ?? new Fences(calls, tenure);
    this.tenures.set(tenure, fences);
    const writes = this.buckets.get(name) ?? new BucketWrites(calls, name, () => this.buckets.delete(name));
    this.buckets.set(name, writes);
    const deadlineMs = calls.clock.nowMs() + calls.timeoutMs;
    return new Promise((resolve, reject) => {
      writes.add({ number: this.arrived++, arrivedMs, deadlineMs, fences, key, planIn, resolve, reject });
    });
  }
}
