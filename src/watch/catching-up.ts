/**
 * Reads what a watcher lacks where nobody remembers the changes: keys that went, then those that are there. For the first time it is
 * everything.
 *
 * Invariant: all that is told is of the time up to the targets, which were known when it began. What came later is told afterwards.
 */
import { keyBehind } from '../base/index.js';
import type { ScanItem } from '../client/index.js';
import type { Change } from '../kv/index.js';
import { placementBytes, ringHash } from '../ring/index.js';
import { KeyChange } from '../wire/index.js';
import { changeOf, type ShardFeed } from './bucket-feed.js';
import { type FoundValue, isPassing } from './bucket-watch.js';
import type { Standing } from './standing.js';
import type { Reading } from './token.js';
import { isSelected } from './waiting.js';

const valuesATime = 100;

export class CatchingUp {
  constructor(private readonly standing: Standing) {}

  /** Everything there is, or what has changed since then, from now on. False: a shard has no leader in time. */
  async begin(): Promise<boolean> {
    const { feed } = this.standing.parts.watch;
    while (!this.standing.shards.every(({ isKnown }) => isKnown)) {
      if (this.standing.leftMs === 0) return false;
      await feed.nextNews(this.standing.leftMs);
    }
    const isFirst = this.standing.since.every((revision) => revision === 0);
    this.standing.reading = {
      // Another node may have been further.
      targets: this.standing.shards.map(({ revision }, at) => Math.max(revision, this.standing.since[at] as number)),
      removals: isFirst ? undefined : { shard: 0, revision: this.standing.since[0] as number },
      last: undefined,
    };
    return true;
  }

  /** False: there is more, and no room or no time for it. */
  async read(): Promise<boolean> {
    for (;;) {
      try {
        const { inTurn } = this.standing.parts;
        return await inTurn(
          async () => (await this.readRemovals(this.standing.reading as Reading)) && (await this.readKeys()),
        );
      } catch (error) {
        const isLast = this.standing.leftMs === 0;
        const { isNew, isReset, question, patience } = this.standing;
        if (!isPassing(error) || (isLast && isNew && !isReset && question.events.count === 0 && !patience.lacksLeader))
          throw error;
        if (isLast) return false;
      }
      await this.standing.rest();
    }
  }

  private async readRemovals(reading: Reading): Promise<boolean> {
    const { removals, targets } = reading;
    if (removals === undefined) return true;
    let { revision } = removals;
    for (let at = removals.shard; at < this.standing.shards.length; at++) {
      const target = targets[at] as number;
      if (at > removals.shard) revision = this.standing.since[at] as number;
      while (revision < target) {
        this.standing.reading = { ...reading, removals: { shard: at, revision } };
        const told = await this.standing.ask(this.standing.shards[at] as ShardFeed, revision + 1, 'removals');
        if (told === undefined) {
          if (this.standing.leftMs === 0) return false;
          await this.standing.rest();
          continue;
        }
        if (told.isForgotten) {
          this.beginAnew(targets);
          return true;
        }
        for (const removal of told.changes) {
          if (removal.revision > target) break;
          if (!isSelected(this.standing.question.selection, removal.key)) continue;
          if (!this.standing.add(changeOf(removal))) return false;
          this.standing.reading = { ...reading, removals: { shard: at, revision: removal.revision } };
        }
        revision = told.revision;
      }
    }
    this.standing.reading = { targets, removals: undefined, last: undefined };
    return true;
  }

  /** Nobody remembers which keys went. */
  private beginAnew(targets: Reading['targets']): void {
    this.standing.question.events.clear();
    this.standing.isReset = true;
    this.standing.resetReason ??= 'expired';
    this.standing.since = this.standing.shards.map(() => 0);
    this.standing.reading = { targets, removals: undefined, last: undefined };
  }

  private async readKeys(): Promise<boolean> {
    const reading = this.standing.reading as Reading;
    const { selection } = this.standing.question;
    const isWhole = selection.isExact ? await this.readOne(selection.prefix) : await this.readRange(reading);
    // Keys that went while this was read are missing, too.
    if (!isWhole || !(await this.tellOver(reading)) || !(await this.standing.reachNow())) return false;
    this.standing.since = [...reading.targets];
    this.standing.reading = undefined;
    this.standing.isNew = false;
    return true;
  }

  /** Of keys that were written since and are over by now the watcher may have an older value. */
  private async tellOver({ targets }: Reading): Promise<boolean> {
    for (const [at, shard] of this.standing.shards.entries()) {
      const since = this.standing.since[at] as number;
      if (since === 0 || since >= (targets[at] as number)) continue;
      let told = await this.standing.ask(shard, since + 1, 'over');
      while (told === undefined) {
        if (this.standing.leftMs === 0) return false;
        await this.standing.rest();
        told = await this.standing.ask(shard, since + 1, 'over');
      }
      for (const over of told.changes) {
        if (!isSelected(this.standing.question.selection, over.key) || !this.isOfReading(over.revision, at)) continue;
        if (!this.standing.add(changeOf(over))) return false;
      }
    }
    return true;
  }

  private async readOne(key: Buffer): Promise<boolean> {
    const { parts, question, leftMs } = this.standing;
    const [found] = await parts.watch.readMany([key]);
    if (found === undefined || !this.isOfReading(found.revision, 0)) return true;
    // Only a key with a {tag} can be on a lease, and only a scan reports the lease.
    if (placementBytes(key).length === key.length) return this.standing.add(this.putOf(key, found));
    const range = { gte: key, lt: keyBehind(key), keysOnly: true, withOver: true, timeoutMs: Math.max(1, leftMs) };
    const options = { ...range, consistency: 'linearizable', available: false } as const;
    for await (const { revision, lease } of parts.client.scan(question.bucket.name, options)) {
      if (this.isOfReading(revision, 0)) return this.standing.add(this.putOf(key, found, lease));
    }
    // It was changed or removed meanwhile, which is reported afterwards.
    return true;
  }

  /** What is newer than the targets is told afterwards, with everything else that is; until then the key is missing. */
  private isOfReading(revision: number, at: number): boolean {
    if (revision <= ((this.standing.reading as Reading).targets[at] as number))
      return revision > (this.standing.since[at] as number);
    this.standing.ahead[at] = Math.max(this.standing.ahead[at] as number, revision);
    return false;
  }

  private putOf(key: Buffer, found: FoundValue, lease?: ScanItem['lease']): Change {
    const bucketId = this.standing.question.bucket.id;
    return { kind: KeyChange.Put, bucketId, key, ...found, ...(lease && { isLeased: true }) };
  }

  private async readRange({ last }: Reading): Promise<boolean> {
    const { client } = this.standing.parts;
    const { bucket, selection } = this.standing.question;
    const isFirst = this.standing.since.every((revision) => revision === 0);
    const items = client.scan(bucket.name, {
      prefix: selection.prefix,
      ...(last === undefined ? {} : { gte: keyBehind(last) }),
      // Who has an older value must hear that a newer one is over. Whose clock says so is no matter then.
      ...{ keysOnly: !isFirst, consistency: 'linearizable', available: false, withExpiry: true, withOver: !isFirst },
      timeoutMs: Math.max(1, this.standing.leftMs),
    });
    let gathered: ScanItem[] = [];
    for await (const item of items) {
      if (!this.isOfReading(item.revision, this.placeOf(item.key))) continue;
      if (isFirst) {
        if (!this.addItem(item)) return false;
        continue;
      }
      gathered.push(item);
      if (gathered.length < valuesATime) continue;
      if (!(await this.addChanged(gathered))) return false;
      gathered = [];
    }
    return this.addChanged(gathered);
  }

  private placeOf(key: Buffer): number {
    const shardId = this.standing.parts.shardAt(ringHash(key));
    return this.standing.shards.findIndex((shard) => shard.shardId === shardId);
  }

  private addItem({ key, value, revision, expiresAtMs = 0, lease }: ScanItem): boolean {
    if (!this.standing.add(this.putOf(key, { value, revision, expiresAtMs }, lease))) return false;
    this.standing.reading = { ...(this.standing.reading as Reading), last: key };
    return true;
  }

  /** Written since, and over by now. */
  private addOver(key: Buffer, revision: number): boolean {
    const change = { kind: KeyChange.Expire, bucketId: this.standing.question.bucket.id, key, revision };
    if (!this.standing.add({ ...change, value: undefined, expiresAtMs: 0 })) return false;
    this.standing.reading = { ...(this.standing.reading as Reading), last: key };
    return true;
  }

  /** Keys of the scan that were written since, with their values. One that went or was written meanwhile is told later. */
  private async addChanged(items: readonly ScanItem[]): Promise<boolean> {
    if (items.length === 0) return true;
    const found = await this.standing.parts.watch.readMany(items.map(({ key }) => key));
    for (const [at, { key, revision, expiresAtMs = 0, lease }] of items.entries()) {
      const now = found[at];
      if (now === undefined && expiresAtMs > 0 && !this.addOver(key, revision)) return false;
      if (now === undefined || !this.isOfReading(now.revision, this.placeOf(key))) continue;
      if (!this.addItem({ key, ...now, ...(lease && { lease }) })) return false;
    }
    return true;
  }
}
