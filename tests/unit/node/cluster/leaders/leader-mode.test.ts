/** When the manager packs and spreads leaders. Method: a manager on a virtual clock, with made-up load and liveness. */
import test from '#ava';
import { type NodeId, newestFeatureLevel } from '../../../../../src/base/index.js';
import { changeSettings, drainNode, joinNode } from '../../../../../src/node/cluster/commands/admin-commands.js';
import { leaderOf } from '../../../../../src/node/cluster/leaders/leader-choice.js';
import { LoadReporter } from '../../../../../src/node/cluster/load-reporter.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import {
  type ClusterMap,
  type ClusterSettings,
  type LoadReport,
  leadersViewOf,
  type NodeMachine,
  parseManagerRequest,
} from '../../../../../src/protocol/wire/index.js';
import { defaultClusterSettings } from '../../../../support/builders/maps.js';
import { aMap, n1, n2, n3, n4 } from '../fake-system.js';
import { Fixture, stepMs } from '../manager-fixture.js';

test.before(() => initHash());

const three = [n1, n2, n3];

async function start(more: Partial<ClusterMap> = {}, shards = 6): Promise<Fixture> {
  const nodes = three.map((id) => ({ id, zone: `z-${id}`, weight: 1, condition: 'up' }) as const);
  const auto = { ...defaultClusterSettings, leaders: 'auto' } as const;
  const f = await Fixture.start(aMap(shards, three, { level: newestFeatureLevel, nodes, settings: auto, ...more }));
  await f.clock.advance(1.5 * stepMs);
  return f;
}

async function set(f: Fixture, values: Partial<ClusterSettings>): Promise<void> {
  await f.clock.until(f.manager.mapKeeper.change((map) => changeSettings(map, values)));
  await f.clock.advance(stepMs);
}

const preferred = ({ map }: Fixture): readonly NodeId[] => [...new Set(map.shards.map(leaderOf))].sort();
const ownMachine = (hostname: string): NodeMachine => ({ hostname, cores: 1 });

/** Runs the nodes' load reporters. Only n1 is busy, and `busy` is the share of its event loop's time. */
async function serve(
  f: Fixture,
  seconds: number,
  perSecond: number,
  busy: number,
  { machineOf = ownMachine, lagMs = 4 } = {},
): Promise<void> {
  const reporters = three.map(
    (node) =>
      new LoadReporter({
        clock: f.clock,
        map: () => f.map,
        takeWorkload: () => ({ operations: node === n1 ? 4 * perSecond : 0, shards: [] }),
        takeLagMs: () => lagMs,
        processStats: () => ({ eventLoopMs: node === n1 ? busy * f.clock.nowMs() : 0, machine: machineOf(node) }),
        ledShards: () => new Set(),
        bytesOf: async () => undefined,
        send: (report) => {
          const { request } = parseManagerRequest(Buffer.from(JSON.stringify({ op: 'load', node, ...report })));
          f.manager.loads.recordReport(node, request as LoadReport);
          return true;
        },
      }),
  );
  for (let done = 0; done < seconds; done += 4) {
    await f.clock.advance(4000);
    for (const reporter of reporters) reporter.reportIfDue();
  }
}

test('an upgraded cluster stays spread until it is told otherwise, and packing changes no placement', async (t) => {
  const f = await start({ settings: defaultClusterSettings }, 300);
  await f.clock.advance(stepMs);
  t.is(f.map.leadership, undefined);
  t.is(leadersViewOf(f.map).message, 'spread (leaders=spread)');
  const epochs = f.map.shards.map(({ epoch }) => epoch);
  await set(f, { leaders: 'packed' });
  t.is(leadersViewOf(f.map).message, 'packed on n1, successor n2 (leaders=packed)');
  // More shards than fit into one change.
  await set(f, { leaderZones: ['z-n3'] });
  t.deepEqual(preferred(f), [n3]);
  t.deepEqual(
    f.map.shards.map(({ epoch }) => epoch),
    epochs,
  );
});

test('lasting saturation spreads the leaders, and only a long calm packs them again', async (t) => {
  const f = await start();
  await serve(f, 160, 5000, 1, { lagMs: 2 });
  t.deepEqual(preferred(f), [n1], 'a busy loop with short turns has capacity left');
  await serve(f, 100, 20_000, 1);
  await serve(f, 20, 20_000, 0.7);
  await serve(f, 100, 20_000, 1);
  t.deepEqual(preferred(f), [n1], 'bursts change nothing');
  await serve(f, 60, 20_000, 1);
  t.deepEqual(preferred(f), three);
  t.is(leadersViewOf(f.map).message, 'spread (leaders=auto: one node was saturated at 20000 operations/s)');
  f.manager.stop();
  await f.begin();
  await serve(f, 640, 12_000, 0.4);
  await serve(f, 560, 8000, 0.3);
  t.deepEqual(preferred(f), three, 'a new manager knows the rate too');
  await serve(f, 80, 8000, 0.3);
  t.deepEqual(preferred(f), [n1]);
});

test('saturation spreads the leaders only if that is allowed and gains a core', async (t) => {
  const modeWith = async (values: Partial<ClusterSettings>, cores: number): Promise<string> => {
    const f = await start();
    await set(f, values);
    await serve(f, 160, 20_000, 1, { machineOf: () => ({ hostname: 'shared', cores }) });
    return leadersViewOf(f.map).mode;
  };
  t.is(await modeWith({}, 4), 'spread');
  t.is(await modeWith({}, 3), 'packed');
  t.is(await modeWith({ leaders: 'packed' }, 4), 'packed');
  t.is(await modeWith({ leaderZones: ['z-n1'] }, 4), 'packed');
});

test('a node with a full disk loses the leaders, and gets them back only for its zone', async (t) => {
  const f = await start();
  f.raftSight.isUnfitToLead = (node) => node === n1;
  await f.clock.advance(stepMs);
  t.deepEqual(f.map.leadership, { mode: 'packed', node: n2, successor: n3 });
  const { epoch } = f.map;
  for (const isFull of [true, false]) {
    f.raftSight.isUnfitToLead = () => isFull;
    await f.clock.advance(stepMs);
    t.is(f.map.epoch, epoch);
  }
  await set(f, { leaderZones: ['z-n1'] });
  t.deepEqual(preferred(f), [n1]);
});

test('leaders do not return to a preferred zone whose node shares the fault', async (t) => {
  const f = await start();
  f.raftSight.isUnfitToLead = (node) => node === n1;
  await set(f, { leaderZones: ['z-n1'] });
  f.raftSight.isUnfitToLead = () => true;
  await f.clock.advance(stepMs);
  t.deepEqual(preferred(f), [n2]);
});

test('leaders that have just moved return to a preferred zone only if their node fails', async (t) => {
  const f = await start();
  f.raftSight.isUnfitToLead = (node) => node === n1;
  await set(f, { leaderZones: ['z-n1'] });
  Object.assign(f.raftSight, { haveLeadersJustMoved: true, isUnfitToLead: () => false });
  await f.clock.advance(stepMs);
  t.deepEqual(preferred(f), [n2]);
  f.watch.see(n2, 'dead');
  await f.clock.advance(stepMs);
  t.deepEqual(preferred(f), [n1]);
});

test('neither a pause nor a manual transfer replaces the leading node, but a lasting failure to lead does', async (t) => {
  const f = await start();
  const { epoch } = f.map;
  f.raftSight.silenceMsOf = (node) => (node === n3 ? 0 : 900);
  await f.clock.advance(stepMs);
  f.raftSight.silenceMsOf = () => 0;
  f.raftSight.hasLostMostLeaderships = (node) => node === n1;
  await f.clock.advance(8000);
  t.is(f.map.epoch, epoch);
  await f.clock.advance(4000);
  t.deepEqual(preferred(f), [n2]);
});

test('a join and a drain never pass the leaders from node to node', async (t) => {
  const f = await start({}, 12);
  f.changes.length = 0;
  f.watch.see(n4, 'alive');
  await f.clock.until(
    f.manager.mapKeeper.change((map) =>
      joinNode(map, { op: 'join', node: { id: n4, zone: 'z', weight: 1, level: newestFeatureLevel } }),
    ),
  );
  await f.untilSettled();
  t.like(leadersViewOf(f.map), { mode: 'spread', reason: 'replicas' });
  t.deepEqual(preferred(f), [...three, n4]);
  await f.clock.until(f.manager.mapKeeper.change((map) => drainNode(map, n1)));
  await f.untilSettled();
  t.deepEqual(preferred(f), [n2]);
  t.is(f.changes.filter(({ kind, shards = [] }) => kind === 'leadersPacked' && shards.length > 0).length, 1);
});

test('leaders are spread over a preferred zone in which no node has every shard', async (t) => {
  const f = await start();
  f.watch.see(n4, 'alive');
  await f.clock.until(
    f.manager.mapKeeper.change((map) =>
      joinNode(map, { op: 'join', node: { id: n4, zone: 'z-n3', weight: 1, level: newestFeatureLevel } }),
    ),
  );
  await f.untilSettled();
  t.deepEqual(preferred(f), [n1]);
  await set(f, { leaderZones: ['z-n3'] });
  t.deepEqual(preferred(f), [n3, n4]);
  f.raftSight.silenceMsOf = () => 900;
  await f.clock.advance(stepMs);
  t.is(leadersViewOf(f.map).reason, 'zones');
});
