/**
 * Goal: any one broken nats-server or route is survived, and a silent failure pauses writes only briefly.
 * Method: three nodes on three shared servers, on the virtual clock. Each fault hits the server of the JetStream receiver.
 */
import test from '#ava';
import { AvailabilityCheck, type ProbedDoor, ServerProbe } from '../../checkers/availability.js';
import { type ServerFaultKind, serverFaultKinds } from '../../world/faults/faults.js';
import { type BrokenPath, breakPath, maxDelayMsOf } from '../../world/servers/server-faults.js';
import { SharedLeaf } from '../../world/servers/shared-leaf.js';
import type { SharedEndpoint, SharedNetwork, SharedServers } from '../../world/servers/shared-network.js';
import type { SimServer } from '../../world/servers/sim-server.js';
import type { SimNode } from '../../world/sim-node.js';
import { SimProcess } from '../../world/sim-process.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

type Layout = SharedServers & { readonly leaders: 'packed' | 'spread' };

const describe = ({ leaders, isPinned, knowsRemoteStandbys }: Layout): string =>
  `${leaders} leaders, ${isPinned ? 'pinned' : 'movable'} nodes, nats-server ${knowsRemoteStandbys ? '2.11' : '2.9'}`;

const optionsFor = ({ leaders, ...servers }: Layout) => ({
  servers,
  seeds: [1],
  shards: leaders === 'packed' ? 1 : 3,
  management: { leaders, downAfterMs: 600_000 },
});

async function start(s: ClusterScenario): Promise<SharedNetwork> {
  await s.start();
  for (const { services, endpoint } of s.cluster.founders) {
    const connectLeaf = () => new SharedLeaf(endpoint as SharedEndpoint);
    await s.wait(Promise.resolve(services?.start({ jetstreamDefault: true, connectLeaf })));
  }
  await s.runFor(2000);
  return s.network as SharedNetwork;
}

const receiverOf = ({ cluster }: ClusterScenario): SimNode =>
  cluster.founders.find(({ host }) =>
    host?.counterSources.some(({ counters }) => counters.jetstreamReceiver === 1),
  ) as SimNode;

/** The receiver's server, and another one. */
function pickRoute(s: ClusterScenario): { server: SimServer; peer: SimServer } {
  const server = (receiverOf(s).endpoint as SharedEndpoint).lane('client').connection?.server as SimServer;
  return { server, peer: s.world.pick((s.network as SharedNetwork).servers.filter((other) => other !== server)) };
}

function breakAtReceiver(s: ClusterScenario, kind: ServerFaultKind, dropAfterMs: number): BrokenPath {
  const { server, peer } = pickRoute(s);
  s.trace('fault', kind, { server: server.name, peer: peer.name });
  const network = s.network as SharedNetwork;
  return breakPath(network, { kind, server, peer, dropAfterMs, delayMs: maxDelayMsOf(network) });
}

/** Subscriptions that freeze while they outvote others are too many to be outvoted in turn. */
const isOutvoting = (network: SharedNetwork): boolean =>
  ['kv.put.default.k', '$KV.default.k'].some((subject) =>
    network.subscribersOf(subject).some(({ weight }) => weight > 1),
  );

/** The time from now until the response to the first of ten consecutive puts that succeed. */
async function measurePauseMs({ world }: ClusterScenario, probe: ServerProbe, door: ProbedDoor): Promise<number> {
  const startMs = world.nowMs;
  const servedAfterMs: number[] = [];
  for (let sent = 0; ; sent++) {
    void probe.put(door).then((failure) => {
      if (failure === undefined) servedAfterMs[sent] = world.nowMs - startMs;
    });
    await world.sleep(50);
    const pauseMs = servedAfterMs.find(
      (_, index) => servedAfterMs.slice(index, index + 10).filter(Boolean).length === 10,
    );
    if (pauseMs !== undefined) return Math.round(pauseMs);
  }
}

const layouts: readonly Layout[] = (['packed', 'spread'] as const).flatMap((leaders) =>
  [false, true].flatMap((isPinned) =>
    [false, true].map((knowsRemoteStandbys) => ({ leaders, isPinned, knowsRemoteStandbys })),
  ),
);

/** Each fault meets both values of each setting, in two opposite layouts. `SCENARIO_SEEDS=all` runs all layouts. */
const layoutsFor = (turn: number): readonly Layout[] =>
  layouts.filter((_, index) => process.env.SCENARIO_SEEDS === 'all' || index === turn % 4 || index === 7 - (turn % 4));

for (const [turn, kind] of serverFaultKinds.entries()) {
  for (const layout of layoutsFor(turn)) {
    test.serial(
      `${kind}: every server that reaches a node is served, with ${describe(layout)}`,
      clusterScenario(optionsFor(layout), async (t, s) => {
        const availability = new AvailabilityCheck(await start(s), s.cluster);
        await s.wait(availability.connect());
        const path = breakAtReceiver(s, kind, 3000);
        t.is(await s.wait(availability.check(path)), kind.startsWith('route') || kind === 'server-slow' ? 3 : 2);
        path.heal();
      }),
    );
  }
}

for (const [turn, frozen] of ['receiver', 'server'].entries()) {
  for (const layout of layoutsFor(turn)) {
    test.serial(
      `a frozen ${frozen} pauses writes for at most 2 s in the median, with ${describe(layout)}`,
      clusterScenario(optionsFor(layout), async (t, s) => {
        const network = await start(s);
        const pausesMs = { plain: [] as number[], jetstream: [] as number[] };
        const doors = ['plain', 'jetstream'] as const;
        for (let round = 0; round < 5; round++) {
          const probe = new ServerProbe(network, pickRoute(s).peer);
          await s.runFor(s.world.between(1, 1000));
          const { process } = receiverOf(s);
          const path = frozen === 'server' ? breakAtReceiver(s, 'server-frozen', 10_000) : undefined;
          if (path === undefined) process?.pause();
          await s.wait(
            Promise.all(doors.map(async (door) => pausesMs[door].push(await measurePauseMs(s, probe, door)))),
          );
          process?.resume();
          path?.heal();
          await s.runFor(2000);
          await s.until(
            s.world.throttle(250, () => !isOutvoting(network)),
            20_000,
            'the outvoting ends',
          );
        }
        t.log(JSON.stringify(pausesMs));
        for (const door of doors)
          t.true((pausesMs[door].toSorted((a, b) => a - b)[2] as number) <= 2000, `${door}: ${pausesMs[door]} ms`);
      }),
    );
  }
}

for (const [turn, kind] of (['route-silent', 'route-slow', 'server-frozen'] as const).entries()) {
  for (const layout of layoutsFor(turn)) {
    test.serial(
      `${kind}: a JetStream write that NATS delivers late does not replace a later one, with ${describe(layout)}`,
      clusterScenario(optionsFor(layout), async (t, s) => {
        const network = await start(s);
        const { server, peer } = pickRoute(s);
        const bus = network.connect('writer', new SimProcess('writer', s.world, { rate: 1, wallOffsetMs: 0 }), peer);
        const revisions: number[] = [];
        bus.subscribe('client', '_INBOX.writer.*', ({ subject, payload, noResponders }) => {
          if (!noResponders) revisions[Number(subject.split('.')[2])] = JSON.parse(`${payload}`).seq;
        });
        await s.runFor(100);
        const path = breakPath(network, { kind, server, peer, dropAfterMs: 10_000, delayMs: 700 });
        for (let sent = 0; sent < 160; sent++) {
          if (sent === 100) path.heal();
          bus.publish('client', '$KV.default.k', Buffer.from(`${sent}`), { replyTo: `_INBOX.writer.${sent}` });
          await s.runFor(50);
        }
        const stored = revisions.filter(Boolean);
        t.true(stored.length >= 50, `${stored.length} writes`);
        t.deepEqual(
          stored,
          stored.toSorted((a, b) => a - b),
        );
      }),
    );
  }
}
