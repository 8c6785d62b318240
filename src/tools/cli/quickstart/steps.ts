/** The steps of the tour. Each step verifies its claim and throws if the check fails. */

import { isRingraftError, mapConcurrent, RingraftError } from '../../../base/index.js';
import type { DirectClient } from '../../../client/direct/index.js';
import { initHash, ringHash } from '../../../protocol/ring/index.js';
import { type LeadersSetting, leadingNodeOf } from '../../../protocol/wire/index.js';
import { runAdminCommand } from '../../../router/admin-tasks/index.js';
import { fetchHealth, mapWithLeaders } from '../../health/index.js';
import { inGroups, storeRecords } from '../../import-export/index.js';
import { readState, startNode, systemProcesses } from '../../local-cluster/index.js';
import type { Io } from '../../terminal/index.js';
import { startProgress } from '../../terminal/index.js';
import type { DataRecord, DataSet } from './data-set.js';

const keysPerRead = 1000;
const maxReadsInFlight = 4;
const failoverTimeoutMs = 20_000;

export type TourStage = { readonly client: DirectClient; readonly io: Io; readonly stateDirectory: string };

export class CheckFailed extends Error {}

export const check = (condition: boolean, message: string): void => {
  if (!condition) throw new CheckFailed(message);
};

const throwIfInterrupted = (io: Io): void => {
  if (io.signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
};

export type TimedCount = { readonly count: number; readonly seconds: number };

export async function storeDataSet(
  { client, io }: TourStage,
  { bucket, pluralNoun, records }: DataSet,
): Promise<TimedCount> {
  const progress = startProgress(io, '  loading', records.length, pluralNoun);
  const startedMs = performance.now();
  async function* importRecords() {
    for (const [index, { key, value }] of records.entries()) {
      yield { key: Buffer.from(key), value: Buffer.from(value), line: index + 1 };
    }
  }
  const { stored: count, failure } = await storeRecords(client, bucket, inGroups(importRecords()), {
    timeoutMs: 30_000,
    signal: io.signal,
    onStored: (batch) => progress.advance(batch.length),
  });
  progress.stop();
  if (failure !== undefined) throw failure;
  throwIfInterrupted(io);
  check(count === records.length, `only ${count} of ${records.length} records were stored`);
  return { count, seconds: (performance.now() - startedMs) / 1000 };
}

/** Reads every record back and compares it byte for byte. */
export async function verifyRecords(
  { client, io }: TourStage,
  { bucket, pluralNoun, records }: DataSet,
): Promise<TimedCount> {
  const progress = startProgress(io, '  checking', records.length, pluralNoun);
  const startedMs = performance.now();
  let correctCount = 0;
  const wrongKeys: string[] = [];
  const readFrom = async (from: number): Promise<void> => {
    if (io.signal.aborted) return;
    const batch = records.slice(from, from + keysPerRead);
    const outcomes = await client.getMany(
      bucket,
      batch.map(({ key }) => key),
      { timeoutMs: 30_000 },
    );
    batch.forEach(({ key, value }, index) => {
      const outcome = outcomes[index];
      if (outcome?.ok === true && outcome.result?.value.equals(Buffer.from(value))) correctCount++;
      else wrongKeys.push(key);
    });
    progress.advance(batch.length);
  };
  const starts = Array.from({ length: Math.ceil(records.length / keysPerRead) }, (_, read) => read * keysPerRead);
  await mapConcurrent(starts, maxReadsInFlight, readFrom);
  progress.stop();
  throwIfInterrupted(io);
  check(wrongKeys.length === 0, `${wrongKeys.length} records are wrong or missing, the first: ${wrongKeys[0]}`);
  return { count: correctCount, seconds: (performance.now() - startedMs) / 1000 };
}

export type CasOutcome = { readonly revision: number; readonly conflictRevision: number };

/**
 * Runs a compare-and-swap that succeeds, then one with the same revision, which must fail. Restores the record
 * afterwards.
 */
export async function compareAndSwap({ client }: TourStage, bucket: string, record: DataRecord): Promise<CasOutcome> {
  const original = await client.get(bucket, record.key);
  if (original === undefined) throw new CheckFailed(`${record.key} is missing`);
  const changedValue = JSON.stringify({ ...JSON.parse(record.value), changed: true });
  const { revision } = await client.put(bucket, record.key, changedValue, { ifRevision: original.revision });
  check(revision > original.revision, 'a write did not increase the revision');
  let conflictRevision: number | undefined;
  try {
    await client.put(bucket, record.key, 'too late', { ifRevision: original.revision });
  } catch (error) {
    if (!isRingraftError(error, 'CONFLICT')) throw error;
    conflictRevision = Number(error.fields.revision);
  }
  if (conflictRevision === undefined) throw new CheckFailed('a compare-and-swap on an old revision was not refused');
  const current = await client.get(bucket, record.key);
  check(current?.value.toString() === changedValue, 'a refused compare-and-swap changed the value');
  await client.put(bucket, record.key, record.value, { ifRevision: revision });
  return { revision, conflictRevision };
}

export type FailoverResult = {
  readonly shard: number;
  readonly killedNode: string;
  readonly successor: string;
  /** The write outage: the longest gap between two acknowledged writes around the kill. */
  readonly outageMs: number;
  readonly writes: number;
};

/** Kills the leader of a shard while writing sequentially to a key in that shard. */
export async function killLeader(
  { client, io, stateDirectory }: TourStage,
  shardIndex: number,
): Promise<FailoverResult> {
  const { map, leaders } = await client.map();
  const shard = map.shards[shardIndex];
  const killedNode = leaders[shardIndex];
  const state = readState(stateDirectory);
  const leaderProcess = state?.nodes.find(({ id }) => id === killedNode);
  if (shard === undefined || killedNode === undefined || killedNode === null || leaderProcess === undefined) {
    throw new CheckFailed('the shard has no leader to kill');
  }
  const key = await keyInShard(shard.arcStart, shard.arcEnd);
  let isWriting = true;
  let writes = 0;
  let lastWriteMs = performance.now();
  let longestGapMs = 0;
  const writer = (async () => {
    while (isWriting) {
      await client.put('default', key, String(writes), { timeoutMs: failoverTimeoutMs });
      const nowMs = performance.now();
      longestGapMs = Math.max(longestGapMs, nowMs - lastWriteMs);
      lastWriteMs = nowMs;
      writes++;
    }
  })();
  await new Promise((resolve) => setTimeout(resolve, 500));
  longestGapMs = 0;
  check(systemProcesses.signal(leaderProcess, 'SIGKILL'), `node ${killedNode} was not running`);
  const successor = await waitForNewLeader(client, shardIndex, killedNode);
  const writesBeforeFailover = writes;
  while (writes < writesBeforeFailover + 20 && !io.signal.aborted)
    await new Promise((resolve) => setTimeout(resolve, 10));
  isWriting = false;
  await writer;
  const stored = await client.get('default', key);
  check(stored?.value.toString() === String(writes - 1), 'a read did not return the last acknowledged write');
  startNode(stateDirectory, killedNode);
  return { shard: shard.id, killedNode, successor, outageMs: longestGapMs, writes };
}

async function waitForNewLeader(client: DirectClient, shardIndex: number, killedNode: string): Promise<string> {
  const deadlineMs = performance.now() + failoverTimeoutMs;
  while (performance.now() < deadlineMs) {
    const leader = await client.map(1000).then(
      ({ leaders }) => leaders[shardIndex],
      () => null,
    );
    if (leader !== null && leader !== undefined && leader !== killedNode) return leader;
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  throw new CheckFailed(`no other node took over from ${killedNode} in ${failoverTimeoutMs / 1000} s`);
}

/** Changes the setting `leaders` and waits until the leaders have moved. Returns the nodes that lead then. */
export async function moveLeaders(
  { client, io }: TourStage,
  leadersSetting: LeadersSetting,
): Promise<readonly string[]> {
  await runAdminCommand(client, { op: 'settings', set: { leaders: leadersSetting } }, failoverTimeoutMs);
  const deadlineMs = performance.now() + 60_000;
  while (performance.now() < deadlineMs) {
    throwIfInterrupted(io);
    const { map, leaders } = await mapWithLeaders(client, failoverTimeoutMs);
    const isLeaderModeApplied = (leadingNodeOf(map) === undefined) === (leadersSetting === 'spread');
    if (isLeaderModeApplied && map.shards.every(({ replicas }, index) => leaders[index] === replicas[0]?.nodeId))
      return [...new Set(leaders.map(String))].sort();
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  throw new CheckFailed(`the leaders did not follow leaders=${leadersSetting}`);
}

/** Finds a key whose ring position is in `[start, end)`. */
async function keyInShard(start: number, end: number): Promise<string> {
  await initHash();
  for (let suffix = 0; suffix < 1_000_000; suffix++) {
    const key = `quickstart/${suffix}`;
    const position = ringHash(Buffer.from(key));
    if (position >= start && position < end) return key;
  }
  throw new CheckFailed("found no key in the shard's range");
}

/** Waits until the restarted node responds and has caught up with its leaders. Returns the seconds waited. */
export async function waitUntilCaughtUp({ client, io }: TourStage, node: string): Promise<number> {
  const startedMs = performance.now();
  const deadlineMs = startedMs + 60_000;
  while (performance.now() < deadlineMs) {
    throwIfInterrupted(io);
    try {
      const health = await fetchHealth(client, 1000);
      if (health.reasonNotReady(node) === undefined) return (performance.now() - startedMs) / 1000;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  throw new CheckFailed(`node ${node} did not catch up`);
}
