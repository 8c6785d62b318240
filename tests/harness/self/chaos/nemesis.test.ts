/**
 * Goal: the nemesis depends only on its seed, gives every fault kind a turn, and counts no fault that was not observed.
 * Method: a fake cluster, and properties over seeds.
 */
import { once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import test from '#ava';
import { seededRandom } from '../../../../src/base/index.js';
import { type FaultSpec, faultKinds, nodesOf } from '../../../../src/tools/faults/index.js';
import { FakeFaultTarget } from '../../../support/chaos/fake-fault-target.js';
import { fc } from '../../../support/fast-check.js';
import { drawFault, FaultDeck, type FaultListener, Nemesis, sidesOf } from '../../chaos/index.js';
import type { NemesisOptions } from '../../chaos/nemesis.js';

const nodes = ['n1', 'n2', 'n3', 'n4', 'n5'];

test('each fault kind is drawn once per round', async (t) => {
  await fc.assert(
    fc.property(fc.nat(), (seed) => {
      const deck = new FaultDeck(seededRandom(seed), faultKinds);
      for (let round = 0; round < 3; round++) {
        const drawn = new Set(faultKinds.map(() => deck.next()));
        if (drawn.size !== faultKinds.length) return false;
      }
      return true;
    }),
  );
  t.pass();
});

test('a drawn fault names distinct existing nodes, and is the same for the same seed', async (t) => {
  await fc.assert(
    fc.property(fc.nat(), fc.constantFrom(...faultKinds), (seed, kind) => {
      const spec = drawFault(seededRandom(seed), kind, nodes);
      const named = nodesOf(spec);
      const isSame = JSON.stringify(spec) === JSON.stringify(drawFault(seededRandom(seed), kind, nodes));
      return isSame && named.every((node) => nodes.includes(node)) && new Set(named).size === named.length;
    }),
  );
  t.pass();
});

function watched(
  faultTarget: FakeFaultTarget,
  seed: number,
  {
    readyMs: readyTimeoutMs = 0,
    untilExercised: waitUntilExercised = async () => {},
    options = {} as Partial<NemesisOptions>,
  } = {},
) {
  const events: string[] = [];
  const specs: FaultSpec[] = [];
  const stop = new AbortController();
  const nemesis = new Nemesis(
    {
      faultTarget,
      random: seededRandom(seed),
      signal: stop.signal,
      onFaultStart: (spec: FaultSpec): FaultListener => {
        specs.push(spec);
        events.push(`begins ${spec.kind}`);
        return {
          onObserved: ({ id }) => events.push(`seen ${id}`),
          waitUntilExercised,
          onHealed: () => events.push('healed'),
          onSkipped: (reason) => events.push(`skipped ${reason}`),
          onFailed: (reason) => events.push(`failed ${reason}`),
        };
      },
      withLoad: (_, work) => work(),
      waitUntilRecovered: async () => undefined,
    },
    {
      kinds: ['split'],
      holdMs: [1000, 2000],
      pauseMs: [100, 200],
      observeTimeoutMs: 30_000,
      readyTimeoutMs,
      ...options,
    },
  );
  return { nemesis, events, specs, stop };
}

test('a step injects, observes and heals a fault, and leaves nothing active', async (t) => {
  const ground = new FakeFaultTarget(5);
  const { nemesis, events } = watched(ground, 1);
  await nemesis.step();
  t.deepEqual(events, ['begins split', 'seen split-1', 'healed']);
  t.deepEqual([ground.links, ground.ledger.list()], [[], []]);
  t.true(ground.nowMs() >= 1100);
});

test('a fault stays active beyond its hold time until it has been exercised', async (t) => {
  const ground = new FakeFaultTarget(5);
  const exercised = new AbortController();
  const untilExercised = async (): Promise<void> => void (await once(exercised.signal, 'abort'));
  const { nemesis, events } = watched(ground, 1, { untilExercised });
  const step = nemesis.step();
  // The fake ground has no timers, so the whole hold time passes in one turn of the event loop.
  await setImmediate();
  t.true(ground.nowMs() >= 1000);
  t.is(ground.links.length, 1);
  exercised.abort();
  await step;
  t.deepEqual(events, ['begins split', 'seen split-1', 'healed']);
});

test('the nemesis waits for slow links to carry messages before it partitions them, if time allows', async (t) => {
  for (const [readyMs, wanted] of [
    [60_000, /^seen split-1/],
    [1000, /^failed these links are already blocked/],
  ] as const) {
    const ground = new FakeFaultTarget(5);
    const { probe } = ground.control;
    Object.assign(ground.control, { probe: async (ms: number) => (ground.nowMs() < 5000 ? [] : probe(ms)) });
    const { nemesis, events } = watched(ground, 1, { readyMs });
    await nemesis.step();
    t.regex(events[1] as string, wanted);
  }
});

test('a fault that cannot be observed is reported as failed, never as seen', async (t) => {
  const ground = new FakeFaultTarget(5);
  ground.appliesLinkFaults = false;
  const { nemesis, events } = watched(ground, 1);
  await nemesis.step();
  t.is(events.length, 2);
  t.regex(events[1] as string, /^failed split .* timed out/);
});

test('an unsupported fault is skipped, and counts as neither failed nor seen', async (t) => {
  const ground = Object.assign(new FakeFaultTarget(5), { control: undefined });
  const { nemesis, events } = watched(ground, 1);
  await nemesis.step();
  t.is(events.length, 2);
  t.regex(events[1] as string, /^skipped split requires a cluster with a nats-server for each node/);
});

test('an abort heals the active fault at once', async (t) => {
  const ground = new FakeFaultTarget(5);
  const { nemesis, events, stop } = watched(ground, 1);
  const { pause } = ground;
  ground.pause = async (ms) => {
    if (ground.links.length > 0) stop.abort();
    await pause(ms);
  };
  await nemesis.step();
  t.deepEqual(events, ['begins split', 'seen split-1', 'healed']);
  t.true(ground.nowMs() < 1000);
  t.deepEqual(ground.links, []);
});

test('a node is on the majority side if it has two-way links with a majority', (t) => {
  const side = (spec: FaultSpec): string =>
    Object.entries(sidesOf(spec, nodes))
      .filter(([, which]) => which === 'minority')
      .map(([node]) => node)
      .join(' ');
  t.is(
    side({
      kind: 'split',
      groups: [
        ['n1', 'n2'],
        ['n3', 'n4', 'n5'],
      ],
    }),
    'n1 n2',
  );
  t.is(side({ kind: 'isolate', node: 'n4' }), 'n4');
  t.is(side({ kind: 'bridge', node: 'n3' }), '');
  t.is(side({ kind: 'majorities-ring' }), '');
  t.is(side({ kind: 'broker-restart', node: 'n2' }), 'n2');
  t.is(side({ kind: 'kill', node: 'n2' }), '');
  t.is(side({ kind: 'one-way', from: 'n1', to: 'n2' }), '');
});

test('every kill hits the node that was chosen for kills', async (t) => {
  const killedNodes = new Set<string>();
  for (let seed = 1; seed <= 5; seed++) {
    const { nemesis, specs } = watched(new FakeFaultTarget(5), seed, {
      options: { kinds: ['kill'], killedNode: 'n3' },
    });
    await nemesis.step();
    for (const node of specs.flatMap(nodesOf)) killedNodes.add(node);
  }
  t.deepEqual([...killedNodes], ['n3']);
});
