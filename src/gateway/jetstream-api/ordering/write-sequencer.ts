/**
 * Executes the receiver's writes in the order of its calls: over an ordered bucket, and for each key of a sharded one. A
 * write may fail, but never takes effect after a later one (docs/internals/protocol.md, "Stamped writes"). Admission
 * bounds the number of writes that wait here.
 */

import type { RouterParts } from '../../../router/index.js';
import type { JetStreamRefusal } from '../errors.js';
import type { Arrival, Tenure } from '../receiver/tenure.js';
import { BucketWrites } from './bucket-writes.js';
import { TenureFences } from './fences.js';
import type { SequencedWrite } from './write-chain.js';

export class WriteSequencer {
  private readonly writesByBucket = new Map<string, BucketWrites>();
  private readonly fencesByTenure = new WeakMap<Tenure, TenureFences>();
  private arrivalCount = 0;

  constructor(private readonly router: Pick<RouterParts, 'stamped'>) {}

  /** Resolves with the write's revision. `planFor` is called again if the name passes to another bucket. */
  write(
    name: string,
    key: string,
    { tenure, arrivedMs }: Arrival,
    planFor: SequencedWrite['planFor'],
  ): Promise<number | JetStreamRefusal> {
    const calls = this.router.stamped;
    const fences = this.fencesByTenure.get(tenure) ?? new TenureFences(calls, tenure);
    this.fencesByTenure.set(tenure, fences);
    const writes =
      this.writesByBucket.get(name) ?? new BucketWrites(calls, name, () => this.writesByBucket.delete(name));
    this.writesByBucket.set(name, writes);
    const deadlineMs = calls.clock.nowMs() + calls.timeoutMs;
    return new Promise((resolve, reject) => {
      writes.add({ arrivalIndex: this.arrivalCount++, arrivedMs, deadlineMs, fences, key, planFor, resolve, reject });
    });
  }
}
