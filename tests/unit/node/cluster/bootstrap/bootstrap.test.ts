/** Goal: a cluster is bootstrapped once. Method: scripted nodes answer inquiries over a bus on a virtual clock. */
import test from '#ava';
import { isRingraftError, type NodeId, newestFeatureLevel, seededRandom } from '../../../../../src/base/index.js';
import {
  type BootstrapDeps,
  type BootstrapResult,
  decideBootstrap,
} from '../../../../../src/node/cluster/bootstrap/bootstrap.js';
import { checkConfigMatchesCluster, foundingMap } from '../../../../../src/node/cluster/bootstrap/founding-map.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import {
  adminSubject,
  type ClusterMap,
  type FoundingState,
  managerSubject,
  mapSubject,
} from '../../../../../src/protocol/wire/index.js';
import { defaultClusterSettings, defaultRaftTimings } from '../../../../support/builders/maps.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';
import { aDirectory, aMap, n1, n2, n3, n4, n5 } from '../fake-system.js';

const five = [n1, n2, n3, n4, n5];
const foundingOf = (nodes: readonly NodeId[]): ClusterMap => aMap(2, nodes, { epoch: 0, level: newestFeatureLevel });
const withoutLevel = ({ level: _level, ...map }: ClusterMap): ClusterMap => map;
const ownParts = () => ({ directory: aDirectory(), random: seededRandom(1) });

class Place {
  readonly clock = new VirtualClock();
  readonly bus = new LocalBus(this.clock);
  readonly warnings: string[] = [];
  readonly stopping = new AbortController();

  constructor(readonly nodes: readonly NodeId[]) {}

  sendRequest(
    node: NodeId,
    firstStartPhase: BootstrapDeps['firstStartPhase'] = 'none',
    hasData = false,
  ): Promise<BootstrapResult> {
    const { clock, bus, nodes, stopping } = this;
    const foundingMap = foundingOf(nodes);
    const logger = { ...silentLogger, warn: (_: unknown, message: string) => void this.warnings.push(message) };
    return decideBootstrap({
      ...ownParts(),
      bus,
      clock,
      logger,
      nodeId: node,
      firstStartPhase,
      hasData,
      foundingMap,
      stopSignal: stopping.signal,
    });
  }

  /** Adds a running node that responds with this state. */
  answers(node: NodeId, founding: FoundingState, fields: object = { dataFormat: 1 }) {
    return this.bus.subscribe('client', adminSubject('test', node), ({ replyTo }) => {
      if (replyTo !== undefined)
        this.bus.publish('client', replyTo, Buffer.from(JSON.stringify({ founding, ...fields })));
    });
  }

  serves(map: ClusterMap, hasMajority = true): void {
    for (const subject of [mapSubject('test'), ...(hasMajority ? [managerSubject('test')] : [])])
      this.bus.subscribe('client', subject, ({ replyTo }) => {
        if (replyTo !== undefined)
          this.bus.publish('client', replyTo, Buffer.from(JSON.stringify({ map, leaders: [] })));
      });
  }

  /** The result within `ms`, or undefined if there is none yet. */
  async within(ms: number, asked: Promise<BootstrapResult>): Promise<BootstrapResult | undefined> {
    let outcome: BootstrapResult | undefined;
    void asked.then((beginning) => {
      outcome = beginning;
    });
    await this.clock.advance(ms);
    return outcome;
  }
}

test('nodes that are all new and all reachable bootstrap at once, with the id of the first', async (t) => {
  const place = new Place(five);
  const [asked, ...others] = five.map((node) => place.sendRequest(node));
  const first = await place.within(500, asked as Promise<BootstrapResult>);
  const clusterId = first?.map.foundingId;
  t.like(first, { map: { epoch: 0, level: newestFeatureLevel }, mayBootstrap: true });
  t.regex(clusterId ?? '', /^[0-9a-f]{16}$/);
  place.answers(n1, 'founding', { clusterId, dataFormat: newestFeatureLevel });
  for (const other of others) t.deepEqual(await place.within(500, other), first);
});

test('no cluster is bootstrapped while a founding node runs release 0.6, and the log names that node', async (t) => {
  const place = new Place([n1, n2, n3]);
  place.answers(n2, 'new');
  const previous = place.answers(n3, 'new', { clusterId: null });
  const asked = place.sendRequest(n1);
  t.is(await place.within(60_000, asked), undefined);
  t.regex(place.warnings.at(-1) ?? '', /^waiting for n3 to run this release/);
  previous.unsubscribe();
  place.answers(n3, 'new');
  t.true((await place.within(500, asked))?.mayBootstrap);
});

test('a single founding node bootstraps at once if no node has a map', async (t) => {
  const place = new Place([n1]);
  t.true((await place.within(200, place.sendRequest(n1)))?.mayBootstrap);
});

test('founding nodes that are all new start empty when nodes that joined later have the cluster', async (t) => {
  const map = aMap(2, [n4, n5, n3], { epoch: 30 });
  for (const founders of [[n1], [n1, n2, n3]]) {
    const place = new Place(founders);
    place.serves(map);
    const asked = founders.map((node) => place.sendRequest(node));
    for (const each of asked) t.deepEqual(await place.within(300, each), { map, mayBootstrap: false });
  }
});

test('no node bootstraps while a founding node is silent, however long: it may be the only one with the cluster', async (t) => {
  const place = new Place(five);
  place.answers(n2, 'new');
  place.answers(n3, 'founding');
  place.answers(n4, 'founding');
  const asked = place.sendRequest(n1);
  t.is(await place.within(60_000, asked), undefined, 'four of five');
  place.answers(n5, 'new');
  t.true((await place.within(500, asked))?.mayBootstrap);
});

test('one response from an established cluster prevents a bootstrap; its map is adopted once it arrives', async (t) => {
  const place = new Place(five);
  for (const node of [n2, n3, n4]) place.answers(node, 'new');
  place.answers(n5, 'established');
  const asked = place.sendRequest(n1);
  t.is(await place.within(60_000, asked), undefined);
  const map = aMap(2, five, { epoch: 17 });
  place.serves(map);
  t.deepEqual(await place.within(500, asked), { map, mayBootstrap: false });
});

test("a map of a bootstrapped cluster is enough; a map from a node's configuration does not count", async (t) => {
  const place = new Place(five);
  place.serves(foundingOf(five));
  const asked = place.sendRequest(n1);
  t.is(await place.within(10_000, asked), undefined);
  const map = aMap(2, five, { epoch: 3 });
  const other = new Place(five);
  other.serves(map);
  t.deepEqual(await other.within(500, other.sendRequest(n1)), { map, mayBootstrap: false });
});

test('a node that lost its state but not its log keeps nodes that lost everything from bootstrapping', async (t) => {
  const place = new Place([n1, n2, n3]);
  const asked = [place.sendRequest(n1, 'none', true), place.sendRequest(n2), place.sendRequest(n3)];
  for (const each of asked) t.is(await place.within(20_000, each), undefined);
  const map = aMap(2, [n1, n2, n3], { epoch: 9 });
  place.serves(map);
  for (const each of asked) t.deepEqual(await place.within(500, each), { map, mayBootstrap: false });
});

test('if all nodes lost their state, they continue with their logs and assume no level, and none bootstraps', async (t) => {
  const place = new Place([n1, n2, n3]);
  const asked = [n1, n2, n3].map((node) => place.sendRequest(node, 'none', true));
  // A node that has started responds as a running node, since the others may not have asked by then.
  for (const each of asked) {
    t.deepEqual(await place.within(500, each), { map: withoutLevel(foundingOf([n1, n2, n3])), mayBootstrap: false });
  }
});

test('unreadable responses, errors and silence are ignored', async (t) => {
  const place = new Place([n1, n2, n3]);
  for (const [node, text] of [
    [n2, '{'],
    [n3, '{"error":{"code":"NO_LEADER"}}'],
  ] as const) {
    place.bus.subscribe('client', adminSubject('test', node), ({ replyTo }) => {
      if (replyTo !== undefined) place.bus.publish('client', replyTo, Buffer.from(text));
    });
  }
  t.is(await place.within(20_000, place.sendRequest(n1)), undefined);
});

test('an interrupted first start resumes without asking other nodes', async (t) => {
  const place = new Place(five);
  t.deepEqual(await place.within(1, place.sendRequest(n1, 'begun')), {
    map: withoutLevel(foundingOf(five)),
    mayBootstrap: true,
  });
  t.deepEqual(await place.within(1, place.sendRequest(n1, 'done')), {
    map: withoutLevel(foundingOf(five)),
    mayBootstrap: false,
  });
  t.deepEqual(place.bus.published, []);
});

test('during the inquiry a node reports that it is new, and serves nothing else', async (t) => {
  const place = new Place(five);
  const asked = place.sendRequest(n1);
  await place.within(1, asked);
  const tell = async (payload: string): Promise<unknown> => {
    const response = await place.clock.until(place.bus.request(adminSubject('test', n1), Buffer.from(payload)));
    return JSON.parse(response.payload.toString());
  };
  t.deepEqual(await tell('{"op":"founding"}'), { founding: 'new', clusterId: null, dataFormat: 1 });
  t.like(await tell('{"op":"status"}'), { error: { code: 'NO_LEADER' } });
  for (const malformed of ['{', 'null']) t.like(await tell(malformed), { error: { code: 'BAD_REQUEST' } });
});

test('a stopped node ends its inquiry', async (t) => {
  const place = new Place(five);
  const asked = place.sendRequest(n1);
  await place.within(1000, asked.catch(() => undefined) as Promise<BootstrapResult>);
  place.stopping.abort();
  const failure = await place.clock.until(asked.catch((error: unknown) => error));
  t.true(isRingraftError(failure, 'CLOSED'));
  t.is(place.clock.pendingTimers, 0, 'and nothing is left behind');
});

test('a configuration is compared with the bootstrap settings, not with later changes', (t) => {
  const founded = aMap(8, [n1, n2, n3], { epoch: 9 });
  const refusal = (own: ClusterMap, known = founded): string => {
    try {
      checkConfigMatchesCluster(own, known);
      return 'accepted';
    } catch (error) {
      return isRingraftError(error, 'CONFIG') ? error.message : String(error);
    }
  };
  t.is(refusal(aMap(8, [n1, n2, n3], { epoch: 0 })), 'accepted');
  t.is(refusal(aMap(8, [n1, n2, n4], { epoch: 0, settings: { ...founded.settings, maxMoves: 99 } })), 'accepted');
  t.regex(refusal(aMap(5, [n1, n2, n3])), /shards is 5, but was 8 at bootstrap/);
  t.regex(refusal({ ...founded, replication: 5 }), /replication is 5, but was 3 at bootstrap/);
  const renamed = founded.buckets.map((bucket) => ({ ...bucket, name: 'other' }));
  t.is(refusal({ ...founded, buckets: renamed }), 'accepted', 'buckets come and go');
  t.regex(
    refusal({ ...founded, buckets: renamed }, { ...founded, epoch: 0 }),
    /buckets is other \(1\), but was default \(1\) at bootstrap/,
    'but the founders must agree',
  );
  for (const name of Object.keys(defaultRaftTimings)) {
    t.regex(
      refusal({ ...founded, raft: { ...defaultRaftTimings, [name]: 7 } }),
      new RegExp(`raft.${name} is 7, but was`),
    );
  }
});

test('a founding map has the newest feature level, and the founders must agree on the kinds of its buckets', async (t) => {
  await initHash();
  const found = (mode: 'consistent' | 'leaderless'): ClusterMap =>
    foundingMap({
      cluster: 'test',
      shards: 1,
      replication: 1,
      nodes: [{ id: n1, zone: 'z', weight: 1 }],
      buckets: [{ name: 'carts', id: 1, mode }],
      management: defaultClusterSettings,
      raft: defaultRaftTimings,
    });
  const merging = { kind: 'siblings', writeQuorum: 1, readQuorum: 1, isStrict: false } as const;
  t.like(found('leaderless'), { level: newestFeatureLevel, buckets: [{ mode: 'leaderless', merging }] });
  const message = /buckets is carts \(1\), but was carts \(1, siblings\) at bootstrap/;
  t.throws(() => checkConfigMatchesCluster(found('consistent'), found('leaderless')), { code: 'CONFIG', message });
});

test('no cluster is bootstrapped with more shards than max_payload allows, but one that has them starts', async (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock, { maxPayloadBytes: 32_768 });
  const begin = (shards: number, firstStartPhase: BootstrapDeps['firstStartPhase'] = 'none') => {
    const foundingMap = aMap(shards, [n1], { epoch: 0 });
    return clock.until(
      decideBootstrap({ ...ownParts(), bus, clock, logger: silentLogger, nodeId: n1, firstStartPhase, foundingMap }),
    );
  };
  t.true((await begin(512)).mayBootstrap);
  await t.throwsAsync(begin(513), { code: 'CONFIG', message: /513 shards need a max_payload of 32832 bytes/ });
  t.false((await begin(513, 'done')).mayBootstrap);
});

const withClusterId = (cluster: string): ClusterMap =>
  aMap(2, five, { epoch: 9, lineage: { cluster, buckets: {}, removed: [] } });
const [idA, idB] = ['a'.repeat(16), 'b'.repeat(16)];

test('an empty node enters a sole cluster without a majority, and logs how to bootstrap anew', async (t) => {
  const place = new Place(five);
  place.serves(withClusterId(idA), false);
  t.deepEqual(await place.within(1500, place.sendRequest(n1)), { map: withClusterId(idA), mayBootstrap: false });
  t.regex(place.warnings[0] ?? '', /has no majority.*--replace-cluster a{16}$/);
});

test('an empty node that sees two clusters waits until one has a majority', async (t) => {
  const place = new Place(five);
  for (const id of [idA, idB]) place.serves(withClusterId(id), false);
  const asked = place.sendRequest(n1);
  t.is(await place.within(5000, asked), undefined);
  place.serves(withClusterId(idA));
  t.deepEqual(await place.within(500, asked), { map: withClusterId(idA), mayBootstrap: false });
});

test("an emptied founder finds its cluster although a stray's bootstrap never finished", async (t) => {
  const place = new Place([n1, n2, n3]);
  const unfinished = Buffer.from(JSON.stringify({ founding: 'founding', clusterId: 'b'.repeat(16) }));
  place.bus.subscribe('client', adminSubject('test', n1), ({ replyTo = '' }) =>
    place.bus.publish('client', replyTo, unfinished),
  );
  for (const node of [n1, n3]) place.answers(node, 'established');
  const map = aMap(2, place.nodes, { epoch: 9, foundingId: 'a'.repeat(16) });
  place.serves(map);
  t.deepEqual(await place.within(10_000, place.sendRequest(n2)), { map, mayBootstrap: false });
});
