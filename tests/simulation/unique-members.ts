/** Keys that compete for a few unique emails. An atomic read of all keys must find no duplicate. */
import { isRingraftError, type Random, randomBetween, systemShardId } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import type { BucketIndex, MapBucket } from '../../src/protocol/wire/index.js';
import type { SimNode } from './sim-node.js';

export const emailIndex: BucketIndex = { name: 'email', on: '$.email', id: 1, unique: 'kept' };

const keys = ['member-1', 'member-2', 'member-3', 'member-4'];
const emails = ['a@x', 'b@x', 'c@x'];

export type UniqueMembersParts = {
  readonly random: Random;
  readonly bucket: MapBucket;
  readonly nodes: () => readonly SimNode[];
  readonly judge: (what: string | undefined) => void;
};

export class UniqueMembers {
  readonly counts = { written: 0, taken: 0, looked: 0 };
  private names = 0;
  private hasBegun = false;

  constructor(private readonly parts: UniqueMembersParts) {}

  private readonly between = (min: number, max: number): number => randomBetween(this.parts.random, min, max);
  private readonly pick = <T>(list: readonly T[]): T => list[this.between(0, list.length - 1)] as T;

  /** Uniqueness is enforced only once every shard knows of the index. */
  private get isKept(): boolean {
    const { bucket, nodes } = this.parts;
    const knows = ({ host, store }: SimNode): boolean =>
      host !== undefined &&
      [...host.replicas()].every(
        ({ shardId }) => shardId === systemShardId || store?.indexes.uniqueFieldsIn(shardId).has(bucket.id) === true,
      );
    this.hasBegun ||= nodes().every(knows);
    return this.hasBegun;
  }

  /** `rival` is a client that never crashes. */
  async step(client: RingraftClient, rival = client): Promise<void> {
    if (!this.isKept) return;
    const { name } = this.parts.bucket;
    const kind = this.between(0, 9);
    if (kind < 2) await this.look(client);
    else if (kind < 4) await client.delete(name, this.pick(keys));
    else if (kind < 6) await this.race(client, rival);
    else await this.put(client);
  }

  /** Two clients claim a free email at once, so that neither finds it taken when it looks it up. */
  private async race(client: RingraftClient, rival: RingraftClient): Promise<void> {
    const email = `${++this.names}@x`;
    const outcomes = await Promise.allSettled([this.put(client, email), this.put(rival, email)]);
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
    await this.look(client);
  }

  private async put(client: RingraftClient, email = this.pick(emails)): Promise<void> {
    const time = this.between(0, 4) === 0 ? { ttlMs: this.between(10, 500) } : {};
    const named = this.between(0, 2) === 0 ? { requestId: `member ${++this.names}` } : {};
    const value = JSON.stringify({ email, at: this.between(0, 9) });
    try {
      await client.put(this.parts.bucket.name, this.pick(keys), value, { ...time, ...named });
      this.counts.written++;
    } catch (error) {
      if (!isRingraftError(error, 'NOT_UNIQUE')) throw error;
      this.counts.taken++;
    }
  }

  async look(client: RingraftClient): Promise<void> {
    if (!this.hasBegun) return;
    const found = await client.getTogether(this.parts.bucket.name, keys);
    this.counts.looked++;
    const held = new Map<string, string>();
    for (const [at, one] of found.entries()) {
      if (one === undefined) continue;
      const { email } = JSON.parse(one.value.toString()) as { readonly email: string };
      const key = keys[at] as string;
      if (held.has(email)) this.parts.judge(`${held.get(email)} and ${key} both have ${email}`);
      held.set(email, key);
    }
  }
}
