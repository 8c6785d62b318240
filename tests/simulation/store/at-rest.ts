/**
 * The checks that run after the faults and the load have ended. Each step acts as a client would, within a deadline.
 */
import { type BucketId, isRingraftError, messageOf, systemBucketId } from '../../../src/base/index.js';
import { runBucketCommand } from '../../../src/client/admin/index.js';
import { lock } from '../../../src/client/locks/index.js';
import { gatesBucketId, leaderlessShards, type MapBucket } from '../../../src/protocol/wire/index.js';
import { decodeExpiryKey, SystemKind } from '../../../src/storage/state-machine/records/keys.js';
import { engineDelayMs } from '../agreement.js';
import { Violation } from '../checks.js';
import { leftOfCopies } from '../leaderless-buckets.js';
import { wallStartMs } from '../life.js';
import type { Era } from './eras.js';
import { isLeased } from './keys.js';
import { leaseTtlMs, lockPartsFor } from './lease-load.js';
import { command } from './operator.js';
import { markerTtlsOf } from './ordered-recorder.js';
import { expected, type Program } from './program.js';
import { ReadLoad } from './read-load.js';
import { Call } from './reads.js';
import { isUsedByWorkloads, type Run } from './run.js';
import { orderTimeoutMs, type Site } from './site.js';
import { judgeHeads, judgeTables, judgeTallies } from './tables.js';

const hangTimeoutMs = 120_000;
const maxFilledBytes = 6000;

export class AtRest {
  constructor(
    private readonly run: Run,
    private readonly sites: readonly Site[],
  ) {}

  /** Waits until `whatIsLeft` returns undefined. */
  async until(whatIsLeft: () => string | undefined, withinMs = hangTimeoutMs, check = 'liveness'): Promise<void> {
    const { world } = this.run;
    const endMs = world.nowMs + withinMs;
    for (let left = whatIsLeft(); left !== undefined; left = whatIsLeft()) {
      if (world.nowMs >= endMs) throw new Violation(check, `after ${withinMs} ms without faults: ${left}`);
      await world.runUntil(world.nowMs + 50);
    }
  }

  /** Retries the work after each error that a client may get. */
  async served(what: string, work: () => Promise<unknown>): Promise<void> {
    const { world } = this.run;
    let left: string | undefined = what;
    const attempt = (): void => {
      work().then(
        () => {
          left = undefined;
        },
        (error: unknown) => {
          left = `${what}: ${messageOf(error)}`;
          world.at(100, () => {
            expected(error);
            attempt();
          });
        },
      );
    };
    attempt();
    await this.until(() => left, 30_000);
  }

  untilClustersRest(): Promise<void> {
    const leftAt = ({ cluster, name, eras }: Site): string | undefined => {
      const unsettled = eras.all.find(({ bucket }) => eras.settled(bucket.name) === undefined);
      const left =
        cluster.whatIsLeft() ??
        leftOfCopies({ ...cluster.map, shards: leaderlessShards(cluster.map) }, cluster.members) ??
        (unsettled && `a shard serves an earlier ${unsettled.bucket.name}`);
      return left && `${name}: ${left}${cluster.describe()}`;
    };
    return this.until(() => this.sites.map(leftAt).find((left) => left !== undefined));
  }

  /** Waits until no transaction is half done. */
  untilTransactionsEnd(): Promise<void> {
    return this.until(() => {
      for (const { id, host, store } of this.sites.flatMap(({ cluster }) => cluster.members)) {
        for (const { shardId } of host?.replicas() ?? [])
          if (store?.transactionsIn(shardId).isEmpty === false)
            return `${id} has locks or decisions in shard ${shardId}`;
      }
      return undefined;
    }, 30_000);
  }

  private bucketsAt({ eras }: Site): readonly Era[] {
    return eras.all.filter(isUsedByWorkloads);
  }

  /** Checks that every surviving client process reads every bucket correctly. */
  async judgeReads(programs: readonly Program[]): Promise<void> {
    for (const program of programs) {
      const reads = new ReadLoad(this.run, program);
      for (const { bucket } of this.bucketsAt(program.site)) {
        const call = (): Call => new Call(program.site, bucket.name, program.name);
        const what = `${program.name} reads ${bucket.name}`;
        await this.served(what, () => reads.scan(call(), ''));
        await this.served(what, () => reads.members(call()));
        if (bucket.indexes?.some(({ name }) => name === 'group')) await this.served(what, () => reads.find(call()));
      }
    }
  }

  /** Waits until the ordered buckets have removed the values and the markers whose time is over now. */
  untilOverdueVersionsGo(): Promise<void> {
    const nowMs = wallStartMs + this.run.world.nowMs;
    const findLeft = (site: Site): string | undefined => {
      for (const { bucket, truth } of site.hasClockJumped ? [] : this.bucketsAt(site)) {
        const left = truth.sequence.retained.find((entry) => {
          if (truth.newest(entry.key).revision !== entry.revision) return false;
          if (entry.value !== undefined) return entry.expiresAtMs > 0 && entry.expiresAtMs < nowMs;
          return markerTtlsOf(truth, entry).every((ttlMs) => ttlMs > 0 && entry.writtenAtMs + ttlMs < nowMs);
        });
        if (left !== undefined) return `${site.name}/${bucket.name} still has ${JSON.stringify(left)}`;
      }
      return undefined;
    };
    return this.until(() => this.sites.map(findLeft).find((left) => left !== undefined), 30_000, 'marker');
  }

  /** Waits until no bucket of any site has leased keys. Call after all holders have stopped. */
  untilLeasedKeysGo(): Promise<void> {
    const findLeft = (): string | undefined => {
      for (const site of this.sites) {
        const mustGo = (key: string): boolean => (site.keepsLeasedKeys ? key.startsWith('{job}') : isLeased(key));
        for (const { bucket, truth } of site.eras.all) {
          const key = bucket.mirror === undefined ? truth.liveKeys.find(mustGo) : undefined;
          if (key !== undefined) return `${key} in ${site.name}/${bucket.name} outlives its lease`;
        }
      }
      return undefined;
    };
    return this.until(findLeft, 10 * leaseTtlMs, 'lease');
  }

  /** Checks that replicas hold the same bytes, and that their in-memory tables match. */
  async judgeStates(): Promise<void> {
    const { world } = this.run;
    const positions = (): string =>
      this.sites.map(({ cluster }) => cluster.map.shards.map(({ id }) => cluster.checks.committedIndex(id))).join();
    // Keys keep expiring, and each replica's engine shows an entry a little later.
    for (let before = ''; before !== positions(); ) {
      await this.untilClustersRest();
      before = positions();
      await world.runUntil(world.nowMs + 2 * engineDelayMs);
      if (this.sites.some(({ cluster }) => cluster.whatIsLeft() !== undefined)) before = '';
    }
    for (const { cluster } of this.sites) {
      cluster.compareStates();
      judgeHeads(cluster.members);
      for (const node of cluster.members) {
        await judgeTables(node);
        judgeTallies(node);
      }
    }
  }

  /** Writes to the shard of `kept-1` until a small quota refuses even a short value. */
  private async fillQuota({ keys, name: writer }: Program, { name, maxBytes, evict }: MapBucket): Promise<void> {
    if (maxBytes === undefined || maxBytes > maxFilledBytes || evict !== undefined) return;
    let count = 0;
    for (const bytes of [500, 50, 1]) {
      await this.served(`${writer} fills ${name}`, async () => {
        try {
          // With a TTL the bucket may never be full.
          for (let left = 16; left > 0; left--) await keys.put(name, `{kept-1}${count++}`, 'x'.repeat(bytes));
        } catch (error) {
          if (!isRingraftError(error) || error.code !== 'BUCKET_FULL') throw error;
        }
      });
    }
  }

  /**
   * Checks that each emptied bucket accepts a write and a lock from each client process. Nothing is purged, so history
   * must yield its space.
   */
  async judgeEmptied(programs: readonly Program[]): Promise<void> {
    for (const program of programs) {
      const { site, keys } = program;
      for (const { bucket, truth } of this.bucketsAt(site)) {
        const { name, mirror } = bucket;
        if (mirror !== undefined) continue;
        await this.fillQuota(program, site.cluster.map.buckets.find(({ id }) => id === bucket.id) ?? bucket);
        const all = [...truth.keys.keys()];
        for (const key of all) site.deletedKeys.add(key);
        await this.served(`${program.name} empties ${name}`, async () => {
          for (const outcome of await keys.deleteMany(name, all)) if (!outcome.ok) throw outcome.error;
        });
        await this.served(`${program.name} writes to the emptied ${name}`, async () => {
          const call = new Call(site, name, program.name);
          const value = `written by ${program.name}`;
          await keys.put(name, 'kept-1', value);
          call.judge('write', () =>
            truth.versionsOf('kept-1').some((one) => one.value === value) ? undefined : 'its write went elsewhere',
          );
          const held = await lock(lockPartsFor(program, name), 'job', { ttlMs: leaseTtlMs, waitMs: leaseTtlMs });
          await held.release();
        });
      }
    }
  }

  /** Checks that no engine has keys, index entries or leases after all buckets are removed. */
  async judgeRemoved(): Promise<void> {
    for (const site of this.sites) {
      for (const { bucket } of site.eras.all.toReversed()) {
        const { name } = bucket;
        await this.served(`${name} is removed`, async () => {
          if (site.eras.of(name) !== undefined)
            await command(site, ({ client }) => runBucketCommand(client, { op: 'removeBucket', name }, orderTimeoutMs));
        });
      }
    }
    const { nowMs } = this.run.world;
    await this.until(
      () => this.sites.map((site) => findLeftovers(site, nowMs)).find((left) => left !== undefined),
      60_000,
      'leftovers',
    );
  }
}

const leaseKinds: readonly unknown[] = [SystemKind.Leases, SystemKind.LeasedKeys];

function findLeftovers({ cluster }: Site, restMs: number): string | undefined {
  const isLeftover = (key: Buffer): boolean => {
    const tag = String.fromCharCode(key[0] as number);
    if (tag === 'L') return isLeftover(key.subarray(1));
    // An expiry hint stays until its time, and a follower's a little longer.
    if (tag === 'x') return decodeExpiryKey(key).expiresAtMs < wallStartMs + restMs;
    if (tag === 's') return leaseKinds.includes(key[3]);
    if (tag === 'o') return true;
    // The gates of unique values are a fixed number of keys that all buckets share.
    return 'dif'.includes(tag) && ![systemBucketId, gatesBucketId].includes(key.readUInt16BE(1) as BucketId);
  };
  for (const { id, machine } of cluster.members) {
    const left = machine.engine.dump().filter(([key]) => isLeftover(key));
    if (left.length > 0)
      return `${id} has ${left.length} records of removed buckets, such as ${JSON.stringify(left[0]?.[0].toString('latin1'))}`;
  }
  return undefined;
}
