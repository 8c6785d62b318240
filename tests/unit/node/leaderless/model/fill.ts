/** Fills a replica from another one, a range of keys at a time, while both are written to. */

import type { NodeClock } from '../../../../../src/node/leaderless/crdt/node-clock.js';
import type { VersionVector } from '../../../../../src/node/leaderless/crdt/version-vector.js';
import { keyNameOf } from '../../../../../src/node/leaderless/replicas/object-key.js';
import type { UpdateBatchItem } from '../../../../../src/node/leaderless/replicas/update-batch.js';
import type { Ledger } from './ledger.js';
import { brief, type ModelNode } from './node.js';
import type { ModelKey } from './writes.js';

type Stretch = { readonly seen: VersionVector; readonly items: readonly UpdateBatchItem[]; readonly upTo: number };

export class Fill {
  private done = 0;
  private asked: Stretch | undefined;
  private readonly clock: NodeClock;

  constructor(
    readonly into: ModelNode,
    readonly from: ModelNode,
    private readonly keys: readonly ModelKey[],
    private readonly ledger: Ledger,
    keepsFloor: boolean,
  ) {
    from.sync();
    this.clock = from.open().clock.copy();
    into.trace(() => `n${into.id}: a fill from n${from.id} begins`);
    const copy = into.open();
    const seenDots = (keepsFloor ? copy.fullSync?.seenDots : undefined) ?? this.clock.base;
    copy.fullSync = {
      seenDots,
      isDone: (key) => keys.findIndex((each) => keyNameOf(each.key) === keyNameOf(key)) < this.done,
    };
  }

  /** Requests a range, or applies the one that was requested. Returns whether the fill is complete. */
  goOn(stretchKeys: number, adopted = this.clock): boolean {
    if (this.done === this.keys.length) return this.finish(adopted);
    if (this.asked === undefined) this.sendRequest(stretchKeys);
    else this.apply(this.asked);
    return false;
  }

  private sendRequest(stretchKeys: number): void {
    const { from, keys, done } = this;
    from.sync();
    const upTo = Math.min(keys.length, done + stretchKeys);
    const some = keys.slice(done, upTo).filter(({ key }) => from.objects.has(keyNameOf(key)));
    const items = some.map(({ key }) => ({ key, dots: [], object: from.objectOf(key) }));
    this.asked = { seen: from.open().clock.base, items, upTo };
  }

  private apply({ seen, items, upTo }: Stretch): void {
    const { from, into, keys } = this;
    const given = new Set(items.map(({ key }) => keyNameOf(key)));
    const some = keys.slice(this.done, upTo).map(({ key }) => key);
    const own = some.filter((key) => into.objects.has(keyNameOf(key)) && !given.has(keyNameOf(key)));
    const differing = into.open().mergeSyncRange(seen, items, own);
    for (const key of some)
      into.trace(() => `n${into.id} is filled from n${from.id}: ${key.key} -> ${brief(into.objectOf(key))}`);
    for (const { key, dots } of into.open().reissueWithNewDots(differing)) into.noteLeaving(key, dots, into.nextUs());
    this.done = upTo;
    this.asked = undefined;
  }

  private finish(adopted: NodeClock): boolean {
    const { into, from } = this;
    if (!into.open().adoptClock(adopted)) {
      // Fetch what the source has received since the fill began.
      const all = into.open().clock.copy();
      all.addAll(this.clock);
      for (const sent of from.missing(all, false)) into.receive(sent);
      return false;
    }
    into.trace(() => `n${into.id}: the fill from n${from.id} ends`);
    into.needsFill = false;
    for (const write of this.ledger.all) if (this.clock.has(write.actor, write.number)) into.note(write);
    return true;
  }

  breakOff(keepsFloor: boolean): void {
    this.into.trace(() => `n${this.into.id}: the fill from n${this.from.id} is broken off`);
    if (this.into.copy !== undefined && !keepsFloor) this.into.copy.fullSync = undefined;
  }
}
