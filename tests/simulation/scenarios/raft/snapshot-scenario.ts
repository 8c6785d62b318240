/** Helpers for scenarios (`scenario.ts`) in which a replica needs a snapshot, and memory holds only a few entries. */

import { pause } from '../../../../src/base/index.js';
import { setReadonly } from '../../../support/patching.js';
import { logLines } from '../../../support/wordings.js';
import type { SimNode } from '../../world/sim-node.js';
import type { Scenario } from '../scenario.js';

export const smallLogLimits = {
  retainedLogBytes: 10_000,
  restoringLogBytes: 20_000,
  trimEveryBytes: 2000,
  packEveryBytes: 2000,
};
export const snapshotScenarioOptions = { limits: smallLogLimits, segmentBytes: 32 * 1024, seeds: [1] };
/** Few heartbeats make minutes cheap to simulate. */
export const longRunOptions = {
  ...snapshotScenarioOptions,
  raft: { heartbeatIntervalMs: 900, electionTimeoutMs: 4000, voteHoldMs: 2000 },
};
export const snapshotBytesPerSecond = 65_536;

export const counterOf = ({ host }: SimNode, name: string): number => host?.status.counters[name] ?? 0;
export const installedCount = (s: Scenario): number => s.logCount(logLines.snapshotInstalled);
export const failedTransferCount = (s: Scenario): number => s.logCount(logLines.snapshotTransferFailed);
export const logFileCount = async ({ machine }: SimNode): Promise<number> => (await machine.disk.list('/log')).length;

/** Restarts a node that has missed 300 KB of every shard. A snapshot takes about 5 s. */
export async function restartFarBehind(s: Scenario, node = s.follower()): Promise<SimNode> {
  node.crash(true);
  for (const shardId of s.shardIds) await s.fill(10, 30_000, 'filler', shardId);
  await s.runFor(300);
  const map = { ...s.map, epoch: 2, settings: { ...s.map.settings, snapshotBytesPerSecond } };
  for (const peer of s.nodes) peer.process?.run(() => peer.host?.adoptMap(map));
  node.start();
  await s.until(() => node.isServing, 5000, 'it serves');
  return node;
}

/** Writes to all shards at half the snapshot rate, until the condition holds. */
export async function writeUntil(s: Scenario, description: string, condition: () => boolean): Promise<void> {
  for (let count = 0; count < 400 && !condition(); count++) {
    await s.put(s.keyOf(s.shardIds[count % s.shards] ?? s.shard), `${s.world.nowMs}`.padEnd(3277, 'x'));
    await s.runFor(100);
  }
  await s.until(condition, 0, description);
}

export const writeUntilRetained = (s: Scenario, bytes = 50_000): Promise<void> =>
  writeUntil(s, 'segments are retained', () => counterOf(s.leader(), 'catchUpLogBytes') > bytes);

export const untilReleased = async (s: Scenario, leader: SimNode, maxSeconds: number): Promise<void> => {
  const isReleased = (): boolean => counterOf(leader, 'catchUps') + counterOf(leader, 'catchUpLogBytes') === 0;
  for (let seconds = 0; seconds < maxSeconds && !isReleased(); seconds++) await s.runFor(1000);
  await s.until(isReleased, 0, 'the log is released');
};

/** Holds the node's installations until the returned function is called. */
export function holdInstallation({ store }: SimNode): () => void {
  if (store === undefined) throw new Error('the node does not run');
  const install = store.installSnapshot.bind(store);
  let resume = (): void => {};
  const resumed = new Promise<void>((resolve) => {
    resume = resolve;
  });
  store.installSnapshot = (...args) => resumed.then(() => install(...args));
  return resume;
}

/** Slows down the staging files of the node's next start. */
export function slowStaging(node: SimNode, delaysMs: { create?: number; append?: number; finish?: number }): void {
  const { files } = node.machine;
  const wait = async (delayMs = 0): Promise<void> => node.process && pause(node.process.clock, delayMs);
  const create: typeof files.create = async (shardId) => {
    await wait(delaysMs.create);
    const file = await files.create(shardId);
    return {
      ...file,
      append: (bytes) => wait(delaysMs.append).then(() => file.append(bytes)),
      finish: () => wait(delaysMs.finish).then(file.finish),
    };
  };
  setReadonly(node.machine, 'files', { ...files, create });
}

/** Whether the node has applied the leader's whole log of the scenario's shard. */
export const hasCaughtUp = (s: Scenario, node: SimNode): boolean => {
  const leader = s.leaderOf(s.shard);
  const raft = s.groupOf(node, s.shard)?.raft;
  return leader !== undefined && raft?.appliedIndex === s.group(leader, s.shard).raft.lastIndex;
};

/** Waits until the node has caught up, and returns the milliseconds that took. */
export const untilCaughtUp = (s: Scenario, node: SimNode, maxMs = 20_000): Promise<number> =>
  s.until(() => hasCaughtUp(s, node), maxMs, `${node.id} catches up`);
