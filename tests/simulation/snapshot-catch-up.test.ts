/**
 * Goal: one snapshot is enough for a replica, however much is written meanwhile and however slow a disk is, and the log that its
 * leader keeps for it is bounded.
 * Method: simulated scenarios (`scenario.ts`) in which memory holds only a few entries.
 */
import test from '#ava';
import { pause } from '../../src/base/index.js';
import { hasCaughtUp, untilCaughtUp } from './catching-up.js';
import { clusterScenario } from './cluster-scenario.js';
import { type Scenario, scenario } from './scenario.js';
import type { SimNode } from './sim-node.js';

const limits = { retainedLogBytes: 10_000, restoringLogBytes: 20_000, trimEveryBytes: 2000, packEveryBytes: 2000 };
const options = { limits, segmentBytes: 32 * 1024, seeds: [1] };
/** Few heartbeats make minutes cheap to simulate. */
const forMinutes = { ...options, raft: { heartbeatIntervalMs: 900, electionTimeoutMs: 4000, voteHoldMs: 2000 } };
const snapshotBytesPerSecond = 65_536;

const counter = ({ host }: SimNode, name: string): number => host?.status.counters[name] ?? 0;
const installed = (s: Scenario): number => s.logged('installed a snapshot');
const failed = (s: Scenario): number => s.logged('a snapshot transfer failed');
const logFiles = async ({ machine }: SimNode): Promise<number> => (await machine.disk.list('/log')).length;

/** Restarts a node that has missed 300 KB of every shard. A snapshot takes about 5 s. */
async function returnBehind(s: Scenario, node = s.follower()): Promise<SimNode> {
  node.crash(true);
  for (const shardId of s.shardIds) await s.fill(10, 30_000, 'filler', shardId);
  await s.run(300);
  const map = { ...s.map, epoch: 2, settings: { ...s.map.settings, snapshotBytesPerSecond } };
  for (const each of s.nodes) each.life?.run(() => each.host?.adoptMap(map));
  node.start();
  await s.until(() => node.isServing, 5000, 'it serves');
  return node;
}

/** Writes to all shards at half the snapshot rate, until the condition holds. */
async function writeUntil(s: Scenario, what: string, condition: () => boolean): Promise<void> {
  for (let count = 0; count < 400 && !condition(); count++) {
    await s.put(s.keyOf(s.shardIds[count % s.shards] ?? s.shard), `${s.world.nowMs}`.padEnd(3277, 'x'));
    await s.run(100);
  }
  await s.until(condition, 0, what);
}

const writeUntilRetained = (s: Scenario, bytes = 50_000): Promise<void> =>
  writeUntil(s, 'segments are retained', () => counter(s.leader(), 'catchUpLogBytes') > bytes);

const untilReleased = async (s: Scenario, leader: SimNode, maxSeconds: number): Promise<void> => {
  const isReleased = (): boolean => counter(leader, 'catchUps') + counter(leader, 'catchUpLogBytes') === 0;
  for (let seconds = 0; seconds < maxSeconds && !isReleased(); seconds++) await s.run(1000);
  await s.until(isReleased, 0, 'the log is released');
};

/** Holds the node's installations until the returned function is called. */
function holdInstallation({ store }: SimNode): () => void {
  if (store === undefined) throw new Error('the node does not run');
  const install = store.installSnapshot.bind(store);
  let resume = (): void => {};
  const resumed = new Promise<void>((resolve) => {
    resume = resolve;
  });
  store.installSnapshot = (...given) => resumed.then(() => install(...given));
  return resume;
}

/** Slows down the staging files of the node's next start. */
function slowStaging(node: SimNode, delaysMs: { create?: number; append?: number; finish?: number }): void {
  const { files } = node.machine;
  const wait = async (delayMs = 0): Promise<void> => node.life && pause(node.life.clock, delayMs);
  const create: typeof files.create = async (shardId) => {
    await wait(delaysMs.create);
    const file = await files.create(shardId);
    return {
      ...file,
      append: (bytes) => wait(delaysMs.append).then(() => file.append(bytes)),
      finish: () => wait(delaysMs.finish).then(file.finish),
    };
  };
  Object.defineProperty(node.machine, 'files', { value: { ...files, create } });
}

test(
  'a voter catches up with one snapshot of each shard, within the memory limit, and the log is then released',
  scenario({ ...options, shards: 3 }, async (t, s) => {
    const node = await returnBehind(s);
    let heldBytes = 0;
    await writeUntil(s, 'it catches up', () => {
      const leaders = s.shardIds.map((shardId) => s.group(s.leaderOf(shardId) ?? node, shardId));
      heldBytes = Math.max(heldBytes, ...leaders.map(({ raft }) => raft.logDataBytes));
      return leaders.every(({ shardId, raft }) => s.group(node, shardId).raft.lastIndex === raft.lastIndex);
    });
    t.is(installed(s), 3);
    t.true(heldBytes <= limits.restoringLogBytes, `${heldBytes} bytes`);
    for (const each of s.nodes) await untilReleased(s, each, 12);
    t.is(s.logged('released the log behind a snapshot'), 0);
  }),
);

test(
  'the learner of a move catches up with one snapshot',
  clusterScenario(
    { spares: 1, shards: 1, limits, management: { snapshotBytesPerSecond }, seeds: [1] },
    async (t, s) => {
      await s.fill(10, 30_000);
      s.cluster.join(s.node('n4'));
      await s.until(() => s.map.nodes.length === 4, 10_000, 'n4 joins');
      s.order({ op: 'drain', nodeId: s.node('n1').id });
      const count = (text: string): number =>
        s.lines.filter((line) => line.includes(`${text} {"shardId":${s.map.shards[0]?.id},`)).length;
      for (let n = 0; n < 200 && count('promoting a new replica to voter') === 0; n++) {
        await s.put('a', `${n}`.padEnd(3277, 'x'));
        await s.run(100);
      }
      t.deepEqual([count('installed a snapshot'), count('promoting a new replica to voter')], [1, 1]);
    },
  ),
);

test(
  'a follower that restarts after its installation resumes behind the snapshot',
  scenario(options, async (t, s) => {
    const node = await returnBehind(s);
    s.when('installed a snapshot', () => {
      node.crash(true);
      s.world.at(2000, () => node.start());
    });
    await writeUntil(s, 'it catches up', () => hasCaughtUp(s, node));
    t.is(installed(s), 1);
  }),
);

test(
  'the log is kept if only the last response of a transfer is lost',
  scenario(options, async (t, s) => {
    const node = await returnBehind(s);
    let last: string | undefined;
    s.traffic.lose(({ message: { headers, payload } }) => {
      if (headers?.['Snap-Kind'] === 'end') last = headers['Snap-Seq'];
      return headers !== undefined && payload.toString() === `{"ack":${last}}`;
    });
    await writeUntil(s, 'it catches up', () => hasCaughtUp(s, node));
    t.deepEqual([installed(s), failed(s)], [1, 1]);
  }),
);

test(
  'a shard returns to its preferred leader only after the receiver of a snapshot has caught up',
  scenario(options, async (t, s) => {
    const preferred = s.leader();
    const node = await returnBehind(s);
    const resume = holdInstallation(node);
    preferred.crash(true);
    await s.until(() => s.groupOf(node, s.shard)?.installing === true, 20_000, 'the installation begins');
    preferred.start();
    s.world.at(4000, resume);
    await writeUntil(s, 'it catches up', () => s.leaderOf(s.shard) === preferred && hasCaughtUp(s, node));
    t.is(installed(s), 1);
  }),
);

test(
  'a follower with a slow engine takes the log no faster than it stores it',
  scenario({ ...options, limits: { ...limits, maxPendingWriteBytes: 50_000 } }, async (t, s) => {
    const node = await returnBehind(s);
    const resume = holdInstallation(node);
    await s.run(1000);
    await s.fill(100, 10_000, 'later');
    node.machine.weather.engineMs = 200;
    resume();
    let pendingBytes = 0;
    const isDone = (): boolean => {
      pendingBytes = Math.max(pendingBytes, node.store?.pendingWriteBytes ?? 0);
      return hasCaughtUp(s, node);
    };
    await s.until(isDone, 60_000, 'it catches up');
    t.is(installed(s), 1);
    t.true(pendingBytes < 200_000, `${pendingBytes} bytes`);
  }),
);

test(
  'a follower that dies releases the log',
  scenario(options, async (t, s) => {
    const node = await returnBehind(s);
    holdInstallation(node);
    await writeUntilRetained(s, 300_000);
    const files = await logFiles(s.leader());
    node.crash(true);
    await untilReleased(s, s.leader(), 32);
    t.is(s.logged(`${node.id} has been silent for 30 s`), 1);
    t.true((await logFiles(s.leader())) <= files - 9);
  }),
);

test(
  'an installation keeps the log for as long as it advances, and releases it when it hangs',
  scenario(forMinutes, async (t, s) => {
    const node = await returnBehind(s);
    node.machine.weather.engineMs = 30_000;
    await writeUntilRetained(s);
    await s.run(70_000);
    t.true(s.group(node, s.shard).installing);
    node.machine.weather.engineMs = 400_000;
    await s.run(250_000);
    t.is(counter(s.leader(), 'catchUps'), 1);
    await untilReleased(s, s.leader(), 100);
    t.is(s.logged('the replica has made no progress for 300 s'), 1);
    node.crash(true);
  }),
);

test(
  'a disk that fills releases the log before it refuses writes',
  scenario(options, async (t, s) => {
    const node = await returnBehind(s);
    await writeUntilRetained(s);
    const leader = s.leader();
    const freeBytes = 1.9 * (leader.diskSpace?.reserveBytes ?? 0);
    Object.defineProperty(leader.machine, 'space', { value: { ...leader.machine.space, freeBytes } });
    await untilReleased(s, leader, 1);
    t.is(counter(leader, 'catchUpsAbandoned'), 1);
    await untilCaughtUp(s, node);
    t.is(installed(s), 2);
  }),
);

test(
  'damage in a retained segment costs another snapshot, and nothing else',
  scenario(options, async (t, s) => {
    const node = await returnBehind(s);
    await writeUntilRetained(s);
    const { disk } = s.leader().machine;
    const retained = (await disk.list('/log')).findLast((name) => name.startsWith('spare-'));
    (await disk.open(`/log/${retained}`)).writeDurably([Buffer.from('damage')], 2000, () => {});
    await untilCaughtUp(s, node);
    t.is(s.logged('a record has a wrong checksum'), 1);
    t.is(installed(s), 2);
  }),
);

for (const [what, delaysMs] of Object.entries({
  'needs 12 s to create a file': { create: 12_000 },
  'needs 3 s for each chunk': { append: 3000 },
  'needs 130 s to sync a file': { finish: 130_000 },
})) {
  test(
    `a receiver that ${what} gets one transfer, and few bytes twice`,
    scenario(forMinutes, async (t, s) => {
      slowStaging(s.follower(), delaysMs);
      await untilCaughtUp(s, await returnBehind(s), 150_000);
      t.deepEqual([installed(s), failed(s)], [1, 0]);
      const sentBytes = counter(s.leader(), 'snapshotBytesSent');
      t.true(sentBytes < 3 * 300_000, `${sentBytes} bytes`);
    }),
  );
}

test(
  'an offer waits for a slow receiver that does not say that it is busy, like one of release 0.3',
  scenario(options, async (t, s) => {
    slowStaging(s.follower(), { create: 12_000 });
    s.traffic.lose(({ lane, message }) => lane === 'snapshot' && message.payload.includes('"ack":-1'));
    await untilCaughtUp(s, await returnBehind(s));
    t.is(failed(s), 0);
  }),
);
