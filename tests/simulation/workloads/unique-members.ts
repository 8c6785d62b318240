/** Keys that compete for a few unique emails. An atomic read of all keys must find no duplicate. */
import { isRingraftError, type Random, randomBetween, systemShardId } from '../../../src/base/index.js';
import type { RoutedClient } from '../../../src/client/direct/index.js';
import type { BucketIndex, MapBucket } from '../../../src/protocol/wire/index.js';
import type { SimNode } from '../world/sim-node.js';

export const emailIndex: BucketIndex = { name: 'email', on: '$.email', id: 1, unique: 'kept' };

const keys = ['member-1', 'member-2', 'member-3', 'member-4'];
const emails = ['a@x', 'b@x', 'c@x'];

export type UniqueMembersDeps = {
  readonly random: Random;
  readonly bucket: MapBucket;
  readonly nodes: () => readonly SimNode[];
  readonly reportProblem: (problem: string | undefined) => void;
};

export class UniqueMembers {
  readonly counts = { written: 0, taken: 0, looked: 0 };
  private nameCount = 0;
  private isActive = false;

  constructor(private readonly deps: UniqueMembersDeps) {}

  private readonly between = (min: number, max: number): number => randomBetween(this.deps.random, min, max);
  private readonly pick = <T>(list: readonly T[]): T => list[this.between(0, list.length - 1)] as T;

  /** Uniqueness is enforced only once every shard knows of the index. */
  private get isEnforced(): boolean {
    const { bucket, nodes } = this.deps;
    const knowsIndex = ({ host, store }: SimNode): boolean =>
      host !== undefined &&
      [...host.replicas()].every(
        ({ shardId }) => shardId === systemShardId || store?.indexes.uniqueFieldsIn(shardId).has(bucket.id) === true,
      );
    this.isActive ||= nodes().every(knowsIndex);
    return this.isActive;
  }

  /** `rival` is a client that never crashes. */
  async step(client: RoutedClient, rival = client): Promise<void> {
    if (!this.isEnforced) return;
    const { name } = this.deps.bucket;
    const kind = this.between(0, 9);
    if (kind < 2) await this.checkUniqueness(client);
    else if (kind < 4) await client.delete(name, this.pick(keys));
    else if (kind < 6) await this.race(client, rival);
    else await this.put(client);
  }

  /** Two clients claim a free email at once, so that neither finds it taken when it looks it up. */
  private async race(client: RoutedClient, rival: RoutedClient): Promise<void> {
    const email = `${++this.nameCount}@x`;
    const outcomes = await Promise.allSettled([this.put(client, email), this.put(rival, email)]);
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
    await this.checkUniqueness(client);
  }

  private async put(client: RoutedClient, email = this.pick(emails)): Promise<void> {
    const ttlOption = this.between(0, 4) === 0 ? { ttlMs: this.between(10, 500) } : {};
    const requestIdOption = this.between(0, 2) === 0 ? { requestId: `member ${++this.nameCount}` } : {};
    const value = JSON.stringify({ email, at: this.between(0, 9) });
    try {
      await client.put(this.deps.bucket.name, this.pick(keys), value, { ...ttlOption, ...requestIdOption });
      this.counts.written++;
    } catch (error) {
      if (!isRingraftError(error, 'NOT_UNIQUE')) throw error;
      this.counts.taken++;
    }
  }

  async checkUniqueness(client: RoutedClient): Promise<void> {
    if (!this.isActive) return;
    const entries = await client.getTogether(this.deps.bucket.name, keys);
    this.counts.looked++;
    const keyByEmail = new Map<string, string>();
    for (const [index, entry] of entries.entries()) {
      if (entry === undefined) continue;
      const { email } = JSON.parse(entry.value.toString()) as { readonly email: string };
      const key = keys[index] as string;
      if (keyByEmail.has(email)) this.deps.reportProblem(`${keyByEmail.get(email)} and ${key} both have ${email}`);
      keyByEmail.set(email, key);
    }
  }
}
