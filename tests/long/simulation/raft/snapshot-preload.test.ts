/**
 * Goal: a new replica writes its snapshot into the engine as it arrives, and ends with the same bytes as the others
 * whatever interrupts the transfer.
 * Method: simulated scenarios (`scenario.ts`), in which a follower's replica is rebuilt.
 */
import test from '#ava';
import { newestFeatureLevel } from '../../../../src/base/index.js';
import { SnapshotPreload } from '../../../../src/storage/state-machine/snapshots/snapshot-preload.js';
import { hasCaughtUp } from '../../../simulation/scenarios/raft/snapshot-scenario.js';
import { type Scenario, scenario } from '../../../simulation/scenarios/scenario.js';
import { scenarioBucket } from '../../../simulation/scenarios/scenario-client.js';
import type { SimNode } from '../../../simulation/world/sim-node.js';
import { logLines } from '../../../support/wordings.js';

const options = {
  limits: { retainedLogBytes: 0, trimEveryBytes: 2000 },
  segmentBytes: 64 * 1024,
  seeds: [1, 2],
};

/** Writes more than one engine batch of state, and has a follower rebuild its replica from a snapshot. */
async function rebuild(s: Scenario): Promise<SimNode> {
  const node = s.follower();
  await s.wait(Promise.resolve(node.directory?.raise(newestFeatureLevel)));
  await s.fill(50, 30_000);
  await s.until(() => s.group(s.leader(), s.shard).raft.firstIndex > 10, 5000, 'the log is trimmed');
  node.process?.run(() => node.host?.rebuildReplica(s.shard, 'a test'));
  return node;
}

/** Runs the action once, when a chunk passes after which the receiver has written a batch. */
function lateInTransfer(s: Scenario, action: () => void): void {
  const stop = s.traffic.dropMatching(({ lane, message }) => {
    if (lane !== 'snapshot' || message.payload.toString() !== '{"ack":21}') return false;
    stop();
    s.world.schedule(0.1, action);
    return false;
  });
}

async function untilRebuilt(s: Scenario, node: SimNode): Promise<void> {
  await s.until(() => (s.groupOf(node, s.shard)?.raft.appliedIndex ?? 0) > 0, 60_000, 'it has a state');
  await s.put('a', 'after');
  await s.until(() => node.isServing && hasCaughtUp(s, node), 20_000, 'it catches up');
}

const preloads = (s: Scenario): number => s.traceLines.filter((line) => /wasPreloaded\W+true/.test(line)).length;

test.serial(
  'a new replica preloads its snapshot, and is not readable meanwhile',
  scenario(options, async (t, s) => {
    const node = await rebuild(s);
    let wasReadable: boolean | undefined;
    lateInTransfer(s, () => {
      wasReadable = s.group(node, s.shard).isReadable;
    });
    await untilRebuilt(s, node);
    t.is(wasReadable, false);
    t.is(preloads(s), 1);
    t.true(s.group(node, s.shard).isReadable);
  }),
);

for (const power of [false, true]) {
  test.serial(
    `a replica that ${power ? 'loses power' : 'is killed'} during a preload keeps its id, and gets none of the keys deleted since`,
    scenario(options, async (t, s) => {
      // These keys are not in the client's history, which has no deletes.
      const doomed = Array.from({ length: 20 }, (_, at) => s.keyOf(s.shard, 100 + at));
      for (const key of doomed) await s.wait(s.client.raw.put(scenarioBucket, key, 'doomed'));
      const node = await rebuild(s);
      let replicaId: number | undefined;
      lateInTransfer(s, () => {
        ({ replicaId } = s.group(node, s.shard));
        node.crash(power);
      });
      await s.until(() => !node.isUp, 20_000, 'it dies');
      for (const key of doomed) await s.wait(s.client.raw.delete(scenarioBucket, key));
      node.start();
      await untilRebuilt(s, node);
      t.is(s.group(node, s.shard).replicaId as number, replicaId as number);
    }),
  );
}

test.serial(
  'the sender dies during a preload: the part is cleared, and the replica catches up from the next leader',
  scenario(options, async (t, s) => {
    const node = await rebuild(s);
    const leader = s.leader();
    lateInTransfer(s, () => leader.crash(true));
    await s.until(() => !leader.isUp, 20_000, 'the leader dies');
    t.is(s.logCount(logLines.snapshotInstalled), 0);
    leader.start();
    await untilRebuilt(s, node);
    t.is(s.group(node, s.shard).preload?.isActive, false);
  }),
);

test.serial(
  'the sender waits for a receiver whose engine stalls for 30 s',
  scenario(options, async (t, s) => {
    const node = await rebuild(s);
    const { add } = SnapshotPreload.prototype;
    let chunks = 0;
    SnapshotPreload.prototype.add = async function (this: SnapshotPreload, ...given) {
      if (++chunks === 3) await new Promise<void>((resolve) => node.process?.clock.after(30_000, resolve));
      return add.apply(this, given);
    };
    await untilRebuilt(s, node).finally(() => {
      SnapshotPreload.prototype.add = add;
    });
    t.is(s.logCount(logLines.snapshotTransferFailed), 0);
    t.is(preloads(s), 1);
  }),
);

test.serial(
  'a second snapshot replaces a preload that broke off, and leaves none of the keys deleted since',
  scenario(options, async (t, s) => {
    const doomed = Array.from({ length: 20 }, (_, at) => s.keyOf(s.shard, 100 + at));
    for (const key of doomed) await s.wait(s.client.raw.put(scenarioBucket, key, 'doomed'));
    const node = await rebuild(s);
    let heal = (): void => {};
    lateInTransfer(s, () => {
      heal = s.traffic.dropMatching(({ lane }) => lane === 'snapshot');
    });
    await s.until(() => s.logCount(logLines.snapshotTransferFailed) > 0, 30_000, 'the sender gives up');
    t.true(s.group(node, s.shard).preload?.isActive);
    for (const key of doomed) await s.wait(s.client.raw.delete(scenarioBucket, key));
    heal();
    await untilRebuilt(s, node);
    t.is(s.logCount(logLines.snapshotInstalled), 1);
    t.true(s.group(node, s.shard).isReadable);
  }),
);
