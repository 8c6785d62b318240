/**
 * The checks that run after the faults and the load have ended. Each step acts as a client would, within a deadline.
 */
import { type BucketId, isRingraftError, messageOf, systemBucketId } from '../../../../src/base/index.js';
import { lock } from '../../../../src/client/locks/index.js';
import { gatesBucketId, leaderlessShards, type MapBucket } from '../../../../src/protocol/wire/index.js';
import { runBucketCommand } from '../../../../src/router/admin-tasks/index.js';
import { decodeExpiryHintKey, SystemKind } from '../../../../src/storage/state-machine/records/keys.js';
import { engineDelayMs } from '../../checkers/convergence.js';
import { Violation } from '../../checkers/raft-checks.js';
import { leaderlessUnsettledReason } from '../../workloads/leaderless-buckets.js';
import { wallStartMs } from '../../world/sim-process.js';
import { runAsOperator } from '../operator/operator.js';
import type { BucketEra } from '../oracle/eras.js';
import { markerTtlsOf } from '../oracle/ordered-recorder.js';
import { type ClientProgram, ignoreClientError } from '../program.js';
import { isUsedByWorkloads, type StoreRun } from '../run.js';
import { commandTimeoutMs, type SimSite } from '../site.js';
import { isLeased } from '../workloads/keys.js';
import { leaseTtlMs, lockPartsFor } from '../workloads/lease-load.js';
import { ReadLoad } from '../workloads/read-load.js';
import { CheckedCall } from './reads.js';
import { checkHeads, checkTables, checkTallies } from './tables.js';

const hangTimeoutMs = 120_000;
const maxFilledBytes = 6000;

export class FinalChecks {
  constructor(
    private readonly run: StoreRun,
    private readonly sites: readonly SimSite[],
  ) {}

  /** Waits until `findProblem` returns undefined. */
  async until(findProblem: () => string | undefined, withinMs = hangTimeoutMs, check = 'liveness'): Promise<void> {
    const { world } = this.run;
    const endMs = world.nowMs + withinMs;
    for (let problem = findProblem(); problem !== undefined; problem = findProblem()) {
      if (world.nowMs >= endMs) throw new Violation(check, `after ${withinMs} ms without faults: ${problem}`);
      await world.runUntil(world.nowMs + 50);
    }
  }

  /** Retries the work after each error that a client may get. */
  async untilServed(description: string, work: () => Promise<unknown>): Promise<void> {
    const { world } = this.run;
    let problem: string | undefined = description;
    const attempt = (): void => {
      work().then(
        () => {
          problem = undefined;
        },
        (error: unknown) => {
          problem = `${description}: ${messageOf(error)}`;
          world.schedule(100, () => {
            ignoreClientError(error);
            attempt();
          });
        },
      );
    };
    attempt();
    await this.until(() => problem, 30_000);
  }

  untilClustersSettle(): Promise<void> {
    const unsettledReasonAt = ({ cluster, name, eras }: SimSite): string | undefined => {
      const unsettledEra = eras.all.find(({ bucket }) => eras.settledOf(bucket.name) === undefined);
      const problem =
        cluster.unsettledReason() ??
        leaderlessUnsettledReason({ ...cluster.map, shards: leaderlessShards(cluster.map) }, cluster.members) ??
        (unsettledEra && `a shard serves an earlier ${unsettledEra.bucket.name}`);
      return problem && `${name}: ${problem}${cluster.describe()}`;
    };
    return this.until(() => this.sites.map(unsettledReasonAt).find((problem) => problem !== undefined));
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

  private bucketsAt({ eras }: SimSite): readonly BucketEra[] {
    return eras.all.filter(isUsedByWorkloads);
  }

  /** Checks that every surviving client process reads every bucket correctly. */
  async checkReads(programs: readonly ClientProgram[]): Promise<void> {
    for (const program of programs) {
      const reads = new ReadLoad(this.run, program);
      for (const { bucket } of this.bucketsAt(program.site)) {
        const newCall = (): CheckedCall => new CheckedCall(program.site, bucket.name, program.name);
        const description = `${program.name} reads ${bucket.name}`;
        await this.untilServed(description, () => reads.scan(newCall(), ''));
        await this.untilServed(description, () => reads.readMembers(newCall()));
        if (bucket.indexes?.some(({ name }) => name === 'group'))
          await this.untilServed(description, () => reads.find(newCall()));
      }
    }
  }

  /** Waits until the ordered buckets have removed the values and the markers whose time is over now. */
  untilOverdueVersionsRemoved(): Promise<void> {
    const nowMs = wallStartMs + this.run.world.nowMs;
    const findProblem = (site: SimSite): string | undefined => {
      for (const { bucket, oracle } of site.hasClockJumped ? [] : this.bucketsAt(site)) {
        const overdueEntry = oracle.sequence.retained.find((entry) => {
          if (oracle.newestVersion(entry.key).revision !== entry.revision) return false;
          if (entry.value !== undefined) return entry.expiresAtMs > 0 && entry.expiresAtMs < nowMs;
          return markerTtlsOf(oracle, entry).every((ttlMs) => ttlMs > 0 && entry.writtenAtMs + ttlMs < nowMs);
        });
        if (overdueEntry !== undefined) return `${site.name}/${bucket.name} still has ${JSON.stringify(overdueEntry)}`;
      }
      return undefined;
    };
    return this.until(() => this.sites.map(findProblem).find((problem) => problem !== undefined), 30_000, 'marker');
  }

  /** Waits until no bucket of any site has leased keys. Call after all holders have stopped. */
  untilLeasedKeysRemoved(): Promise<void> {
    const findProblem = (): string | undefined => {
      for (const site of this.sites) {
        const mustBeRemoved = (key: string): boolean =>
          site.keepsLeasedKeys ? key.startsWith('{job}') : isLeased(key);
        for (const { bucket, oracle } of site.eras.all) {
          const key = bucket.mirror === undefined ? oracle.liveKeys.find(mustBeRemoved) : undefined;
          if (key !== undefined) return `${key} in ${site.name}/${bucket.name} outlives its lease`;
        }
      }
      return undefined;
    };
    return this.until(findProblem, 10 * leaseTtlMs, 'lease');
  }

  /** Checks that replicas hold the same bytes, and that their in-memory tables match. */
  async checkStates(): Promise<void> {
    const { world } = this.run;
    const positions = (): string =>
      this.sites.map(({ cluster }) => cluster.map.shards.map(({ id }) => cluster.checks.committedIndex(id))).join();
    // Keys keep expiring, and each replica's engine shows an entry a little later.
    for (let previousPositions = ''; previousPositions !== positions();) {
      await this.untilClustersSettle();
      previousPositions = positions();
      await world.runUntil(world.nowMs + 2 * engineDelayMs);
      if (this.sites.some(({ cluster }) => cluster.unsettledReason() !== undefined)) previousPositions = '';
    }
    for (const { cluster } of this.sites) {
      cluster.compareStates();
      checkHeads(cluster.members);
      for (const node of cluster.members) {
        await checkTables(node);
        checkTallies(node);
      }
    }
  }

  /** Writes to the shard of `kept-1` until a small quota refuses even a short value. */
  private async fillQuota(
    { keyClient, name: writer }: ClientProgram,
    { name, maxBytes, evict }: MapBucket,
  ): Promise<void> {
    if (maxBytes === undefined || maxBytes > maxFilledBytes || evict !== undefined) return;
    let count = 0;
    for (const bytes of [500, 50, 1]) {
      await this.untilServed(`${writer} fills ${name}`, async () => {
        try {
          // With a TTL the bucket may never be full.
          for (let remaining = 16; remaining > 0; remaining--)
            await keyClient.put(name, `{kept-1}${count++}`, 'x'.repeat(bytes));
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
  async checkEmptiedBuckets(programs: readonly ClientProgram[]): Promise<void> {
    for (const program of programs) {
      const { site, keyClient } = program;
      for (const { bucket, oracle } of this.bucketsAt(site)) {
        const { name, mirror } = bucket;
        if (mirror !== undefined) continue;
        await this.fillQuota(program, site.cluster.map.buckets.find(({ id }) => id === bucket.id) ?? bucket);
        const allKeys = [...oracle.keys.keys()];
        for (const key of allKeys) site.deletedKeys.add(key);
        await this.untilServed(`${program.name} empties ${name}`, async () => {
          for (const outcome of await keyClient.deleteMany(name, allKeys)) if (!outcome.ok) throw outcome.error;
        });
        await this.untilServed(`${program.name} writes to the emptied ${name}`, async () => {
          const call = new CheckedCall(site, name, program.name);
          const value = `written by ${program.name}`;
          await keyClient.put(name, 'kept-1', value);
          call.check('write', () =>
            oracle.versionsOf('kept-1').some((version) => version.value === value)
              ? undefined
              : 'its write went elsewhere',
          );
          const heldLock = await lock(lockPartsFor(program, name), 'job', { ttlMs: leaseTtlMs, waitMs: leaseTtlMs });
          await heldLock.release();
        });
      }
    }
  }

  /** Checks that no engine has keys, index entries or leases after all buckets are removed. */
  async checkRemovedBuckets(): Promise<void> {
    for (const site of this.sites) {
      for (const { bucket } of site.eras.all.toReversed()) {
        const { name } = bucket;
        await this.untilServed(`${name} is removed`, async () => {
          if (site.eras.currentOf(name) !== undefined)
            await runAsOperator(site, ({ client }) =>
              runBucketCommand(client, { op: 'removeBucket', name }, commandTimeoutMs),
            );
        });
      }
    }
    const { nowMs } = this.run.world;
    await this.until(
      () => this.sites.map((site) => findLeftovers(site, nowMs)).find((problem) => problem !== undefined),
      60_000,
      'leftovers',
    );
  }
}

const leaseKinds: readonly unknown[] = [SystemKind.Leases, SystemKind.LeasedKeys];

function findLeftovers({ cluster }: SimSite, settledAtMs: number): string | undefined {
  const isLeftover = (key: Buffer): boolean => {
    const tag = String.fromCharCode(key[0] as number);
    if (tag === 'L') return isLeftover(key.subarray(1));
    // An expiry hint stays until its time, and a follower's a little longer.
    if (tag === 'x') return decodeExpiryHintKey(key).expiresAtMs < wallStartMs + settledAtMs;
    if (tag === 's') return leaseKinds.includes(key[3]);
    if (tag === 'o') return true;
    // The gates of unique values are a fixed number of keys that all buckets share.
    return 'dif'.includes(tag) && ![systemBucketId, gatesBucketId].includes(key.readUInt16BE(1) as BucketId);
  };
  for (const { id, machine } of cluster.members) {
    const leftovers = machine.engine.dump().filter(([key]) => isLeftover(key));
    if (leftovers.length > 0)
      return `${id} has ${leftovers.length} records of removed buckets, such as ${JSON.stringify(leftovers[0]?.[0].toString('latin1'))}`;
  }
  return undefined;
}
