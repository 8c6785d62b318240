/** The steps of the tour. Each step verifies its claim and throws if the check fails. */

import { isRingraftError, RingraftError } from '../../../base/index.js';
import { order } from '../../../client/admin/index.js';
import type { RingraftClient } from '../../../client/core/index.js';
import { initHash, ringHash } from '../../../protocol/ring/index.js';
import { type LeadersSetting, leadingNodeOf } from '../../../protocol/wire/index.js';
import { fetchHealth, mapWithLeaders } from '../../health/index.js';
import { inGroups, storeRecords } from '../../import-export/index.js';
import { readState, startNode, systemProcesses } from '../../local-cluster/index.js';
import type { Io } from '../../terminal/index.js';
import { startProgress } from '../../terminal/index.js';
import type { DataRecord, DataSet } from './data-set.js';

const keysPerRead = 1000;
const readsInFlight = 4;
const failoverTimeoutMs = 20_000;

export type Stage = { readonly client: RingraftClient; readonly io: Io; readonly stateDirectory: string };

export class CheckFailed extends Error {}

export const check = (condition: boolean, what: string): void => {
  if (!condition) throw new CheckFailed(what);
};

const stopIfAsked = (io: Io): void => {
  if (io.signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
};

export type Timed = { readonly count: number; readonly seconds: number };

export async function load({ client, io }: Stage, { bucket, what, records }: DataSet): Promise<Timed> {
  const progress = startProgress(io, '  loading', records.length, what);
  const started = performance.now();
  async function* all() {
    for (const [at, { key, value }] of records.entries()) {
      yield { key: Buffer.from(key), value: Buffer.from(value), line: at + 1 };
    }
  }
  const { stored: count, failure } = await storeRecords(client, bucket, inGroups(all()), {
    timeoutMs: 30_000,
    signal: io.signal,
    onStored: (batch) => progress.advance(batch.length),
  });
  progress.stop();
  if (failure !== undefined) throw failure;
  stopIfAsked(io);
  check(count === records.length, `only ${count} of ${records.length} records were stored`);
  return { count, seconds: (performance.now() - started) / 1000 };
}

/** Reads every record back and compares it byte for byte. */
export async function verify({ client, io }: Stage, { bucket, what, records }: DataSet): Promise<Timed> {
  const progress = startProgress(io, '  checking', records.length, what);
  const started = performance.now();
  let correct = 0;
  const wrong: string[] = [];
  const readFrom = async (from: number): Promise<void> => {
    const some = records.slice(from, from + keysPerRead);
    const found = await client.getMany(
      bucket,
      some.map(({ key }) => key),
      { timeoutMs: 30_000 },
    );
    some.forEach(({ key, value }, at) => {
      const one = found[at];
      if (one?.ok === true && one.result?.value.equals(Buffer.from(value))) correct++;
      else wrong.push(key);
    });
    progress.advance(some.length);
  };
  let next = 0;
  const reader = async (): Promise<void> => {
    while (next < records.length && !io.signal.aborted) {
      const from = next;
      next += keysPerRead;
      await readFrom(from);
    }
  };
  await Promise.all(Array.from({ length: readsInFlight }, reader));
  progress.stop();
  stopIfAsked(io);
  check(wrong.length === 0, `${wrong.length} records are wrong or missing, the first: ${wrong[0]}`);
  return { count: correct, seconds: (performance.now() - started) / 1000 };
}

export type CasOutcome = { readonly revision: number; readonly refusedAt: number };

/**
 * Runs a compare-and-swap that succeeds, then one with the same revision, which must fail. Restores the record
 * afterwards.
 */
export async function compareAndSwap({ client }: Stage, bucket: string, record: DataRecord): Promise<CasOutcome> {
  const before = await client.get(bucket, record.key);
  if (before === undefined) throw new CheckFailed(`${record.key} is missing`);
  const changed = JSON.stringify({ ...JSON.parse(record.value), changed: true });
  const { revision } = await client.put(bucket, record.key, changed, { ifRevision: before.revision });
  check(revision > before.revision, 'a write did not increase the revision');
  let refusedAt: number | undefined;
  try {
    await client.put(bucket, record.key, 'too late', { ifRevision: before.revision });
  } catch (error) {
    if (!isRingraftError(error, 'CONFLICT')) throw error;
    refusedAt = Number(error.fields.revision);
  }
  if (refusedAt === undefined) throw new CheckFailed('a compare-and-swap on an old revision was not refused');
  const now = await client.get(bucket, record.key);
  check(now?.value.toString() === changed, 'a refused compare-and-swap changed the value');
  await client.put(bucket, record.key, record.value, { ifRevision: revision });
  return { revision, refusedAt };
}

export type Failover = {
  readonly shard: number;
  readonly killed: string;
  readonly successor: string;
  /** The write outage: the longest gap between two acknowledged writes around the kill. */
  readonly awayMs: number;
  readonly writes: number;
};

/** Kills the leader of a shard while writing sequentially to a key in that shard. */
export async function killLeader({ client, io, stateDirectory }: Stage, at: number): Promise<Failover> {
  const { map, leaders } = await client.map();
  const shard = map.shards[at];
  const killed = leaders[at];
  const state = readState(stateDirectory);
  const victim = state?.nodes.find(({ id }) => id === killed);
  if (shard === undefined || killed === undefined || killed === null || victim === undefined) {
    throw new CheckFailed('the shard has no leader to kill');
  }
  const key = await keyInShard(shard.arcStart, shard.arcEnd);
  let running = true;
  let writes = 0;
  let last = performance.now();
  let longest = 0;
  const writer = (async () => {
    while (running) {
      await client.put('default', key, String(writes), { timeoutMs: failoverTimeoutMs });
      const now = performance.now();
      longest = Math.max(longest, now - last);
      last = now;
      writes++;
    }
  })();
  await new Promise((resolve) => setTimeout(resolve, 500));
  longest = 0;
  check(systemProcesses.signal(victim, 'SIGKILL'), `node ${killed} was not running`);
  const successor = await newLeader(client, at, killed);
  const before = writes;
  while (writes < before + 20 && !io.signal.aborted) await new Promise((resolve) => setTimeout(resolve, 10));
  running = false;
  await writer;
  const stored = await client.get('default', key);
  check(stored?.value.toString() === String(writes - 1), 'a read did not return the last acknowledged write');
  startNode(stateDirectory, killed);
  return { shard: shard.id, killed, successor, awayMs: longest, writes };
}

async function newLeader(client: RingraftClient, at: number, killed: string): Promise<string> {
  const deadline = performance.now() + failoverTimeoutMs;
  while (performance.now() < deadline) {
    const leader = await client.map(1000).then(
      ({ leaders }) => leaders[at],
      () => null,
    );
    if (leader !== null && leader !== undefined && leader !== killed) return leader;
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  throw new CheckFailed(`no other node took over from ${killed} in ${failoverTimeoutMs / 1000} s`);
}

/** Changes the setting `leaders` and waits until the leaders have moved. Returns the nodes that lead then. */
export async function moveLeaders({ client, io }: Stage, setting: LeadersSetting): Promise<readonly string[]> {
  await order(client, { op: 'settings', set: { leaders: setting } }, failoverTimeoutMs);
  const deadline = performance.now() + 60_000;
  while (performance.now() < deadline) {
    stopIfAsked(io);
    const { map, leaders } = await mapWithLeaders(client, failoverTimeoutMs);
    const isInMode = (leadingNodeOf(map) === undefined) === (setting === 'spread');
    if (isInMode && map.shards.every(({ replicas }, at) => leaders[at] === replicas[0]?.nodeId))
      return [...new Set(leaders.map(String))].sort();
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  throw new CheckFailed(`the leaders did not follow leaders=${setting}`);
}

/** Finds a key whose ring position is in `[start, end)`. */
async function keyInShard(start: number, end: number): Promise<string> {
  await initHash();
  for (let number = 0; number < 1_000_000; number++) {
    const key = `quickstart/${number}`;
    const position = ringHash(Buffer.from(key));
    if (position >= start && position < end) return key;
  }
  throw new CheckFailed("found no key in the shard's range");
}

/** Waits until the restarted node responds and has caught up with its leaders. Returns the seconds waited. */
export async function untilCaughtUp({ client, io }: Stage, node: string): Promise<number> {
  const started = performance.now();
  const deadline = started + 60_000;
  while (performance.now() < deadline) {
    stopIfAsked(io);
    try {
      const health = await fetchHealth(client, 1000);
      if (health.reasonNotReady(node) === undefined) return (performance.now() - started) / 1000;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  throw new CheckFailed(`node ${node} did not catch up`);
}
