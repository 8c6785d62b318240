/**
 * Goal: the manager's changes converge to the intended map, in whatever order they come. Method: a manager over an
 * in-memory system shard, on a virtual clock; every move is reported done some time after it begins.
 */
import test from '#ava';
import { nodeId, seededRandom } from '../../../../src/base/index.js';
import { foundingMap } from '../../../../src/node/cluster/bootstrap/founding-map.js';
import { drainNode, recommission } from '../../../../src/node/cluster/commands/admin-commands.js';
import { Manager } from '../../../../src/node/cluster/manager.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import { allShards } from '../../../../src/protocol/wire/index.js';
import { defaultClusterSettings, defaultRaftTimings } from '../../../support/builders/maps.js';
import { sampled } from '../../../support/sampled.js';
import { silentLogger } from '../../../support/silent-logger.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const nodes = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6'].map(nodeId);
const shards = 16;

async function begin(clock: VirtualClock): Promise<Manager> {
  await initHash();
  const founding = foundingMap({
    cluster: 'test',
    shards,
    replication: 3,
    nodes: nodes.map((id) => ({ id, zone: `z-${id}`, weight: 1 })),
    buckets: [{ name: 'default', id: 1 }],
    management: defaultClusterSettings,
    raft: defaultRaftTimings,
  });
  const system = { read: async () => new Map<string, string>(), write: async () => {} };
  const nodeWatch = { livenessOf: () => ({ state: 'alive', durationMs: 1e9, lastHeardAgoMs: 0, metadata: undefined }) };
  const deps = {
    clock,
    logger: silentLogger,
    nodeWatch,
    bus: { maxPayloadBytes: 2 ** 20 },
    onFatal: (error: unknown) => Promise.reject(error),
  };
  const keeping = { clock, random: seededRandom(1), system, term: 1, onChange: () => {} };
  return Manager.start(deps as never, keeping as never, async () => founding);
}

/** Reports every move in progress as done. */
function finishMoves(manager: Manager): void {
  const moving = allShards(manager.map).filter(({ leaving }) => leaving.length > 0);
  manager.recordReports(
    moving.map(({ id, epoch }) => ({
      shardId: id,
      epoch,
      term: 1,
      phase: 'settled',
      missing: [],
      matchIndex: 0,
      lastIndex: 0,
    })),
  );
}

const loadsOf = ({ map }: Manager): readonly number[] =>
  nodes.map((id) => map.shards.filter(({ replicas }) => replicas.some((one) => one.nodeId === id)).length);

test('a drain may be cancelled at any moment: every node ends with its share, within a tenth', async (t) => {
  for (let waitMs = 0; waitMs <= 3000; waitMs += 3000 / sampled(12, 4)) {
    for (const node of nodes) {
      const clock = new VirtualClock();
      const manager = await begin(clock);
      await clock.advance(1000);
      await manager.mapKeeper.change((map) => drainNode(map, node));
      for (let atMs = 0; atMs < waitMs; atMs += 250) {
        await clock.advance(250);
        if (atMs % 500 === 0) finishMoves(manager);
      }
      await manager.mapKeeper.change((map) => recommission(map, node));
      for (let step = 0; step < 60; step++) {
        await clock.advance(300);
        finishMoves(manager);
      }
      manager.stop();
      t.is(allShards(manager.map).filter(({ leaving }) => leaving.length > 0).length, 0);
      const loads = loadsOf(manager);
      t.true(
        loads.every((load) => load >= 7 && load <= 9),
        `${node} taken back after ${waitMs} ms: ${loads}`,
      );
    }
  }
});
