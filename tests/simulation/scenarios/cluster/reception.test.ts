/**
 * Goal: plain requests reach the leading node, fail in no planned change, and avoid silent and cut-off nodes.
 * Method: a self-managed cluster on the virtual clock, and a client that never retries. A node's share is the number of
 * responses that it sends.
 */
import test from '#ava';
import { emptyBytes } from '../../../../src/base/index.js';
import type { LanePlacer } from '../../../../src/node/cluster/index.js';
import { leadingNodeOf, passRequestPayload } from '../../../../src/protocol/wire/index.js';
import { receiversOf } from '../../../../src/tools/health/index.js';
import { logLines } from '../../../support/wordings.js';
import type { SimDelivery, SimEndpoint } from '../../world/network.js';
import { SimLeaf } from '../../world/sim-leaf.js';
import type { SimNode } from '../../world/sim-node.js';
import { SimProcess } from '../../world/sim-process.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const optionsFor = (leaders: 'packed' | 'spread', founders = 3) => ({
  shards: 1,
  seeds: [1],
  founders,
  management: { leaders, downAfterMs: 60_000 },
});
const packed = optionsFor('packed');
/** Any node answers this at once, with an error. */
const unknownBucket = 'kv.get.unknown.k';

class Story {
  isDropped: (delivery: SimDelivery) => boolean = () => false;
  /** The node whose route watch reports a cut. */
  seesCutRoute: string | undefined;
  readonly bus: SimEndpoint;
  private readonly responses = new Map<string, { node: string; error: string | undefined }>();
  private sent = 0;

  constructor(
    private readonly s: ClusterScenario,
    private readonly hasLeaf = true,
  ) {
    const { network } = s.cluster;
    this.bus = network.connect('user', new SimProcess('user', s.world, { rate: 1, wallOffsetMs: 0 }));
    this.bus.subscribe('client', '_INBOX.user.*', ({ subject, noResponders }) => {
      if (noResponders) this.responses.set(subject, { node: 'no responders', error: 'no responders' });
    });
    network.intercept = (delivery) => {
      const { from, to, message } = delivery;
      if (to === 'user')
        this.responses.set(message.subject, { node: from, error: message.headers?.['Nats-Service-Error'] });
      return !this.isDropped(delivery);
    };
  }

  async begin(): Promise<this> {
    await this.s.start();
    for (const node of this.s.cluster.founders) await this.serve(node);
    await this.s.runFor(1000);
    return this;
  }

  async serve(node: SimNode): Promise<void> {
    const { s } = this;
    await s.until(() => node.services !== undefined, 10_000, 'the node starts');
    const connectLeaf = () => (this.hasLeaf ? new SimLeaf(s.cluster.network, node.endpoint as SimEndpoint) : undefined);
    const hasBrokenRoute = (server: string) => this.seesCutRoute === node.id && server !== node.id;
    const lanePlacer = { hasBrokenRoute, joinCluster: () => {}, addLane: () => {} } as unknown as LanePlacer;
    await s.wait(Promise.resolve(node.services?.start({ connectLeaf, lanePlacer })));
  }

  get leading(): SimNode {
    return this.s.node(leadingNodeOf(this.s.map) ?? 'n1');
  }

  get others(): SimNode[] {
    return this.s.cluster.founders.filter((node) => node !== this.leading);
  }

  get receivers() {
    return receiversOf(this.s.cluster.founders.map(({ id, host }) => ({ id, status: host?.status })));
  }

  get weight(): number {
    const members = this.s.cluster.network.subscribersOf(unknownBucket);
    return members.reduce((sum, { weight, isStandby }) => sum + (isStandby ? 0 : weight), 0);
  }

  untilOneReceiver(): Promise<number> {
    return this.s.until(() => this.weight === 1, 20_000, 'one node receives');
  }

  private send(subject: string): string {
    const replyTo = `_INBOX.user.${this.sent++}`;
    this.bus.publish('client', subject, emptyBytes, { replyTo, headers: { 'Kv-Timeout': 'invalid' } });
    return replyTo;
  }

  /** The percentage of the requests that each node answers. They are invalid, so that no leader is needed. */
  async shares(subject = unknownBucket, count = 200): Promise<Record<string, number>> {
    const inboxes = Array.from({ length: count }, () => this.send(subject));
    await this.s.runFor(50);
    const shares: Record<string, number> = {};
    for (const inbox of inboxes) {
      const node = this.responses.get(inbox)?.node ?? 'lost';
      shares[node] = (shares[node] ?? 0) + 100 / count;
    }
    return shares;
  }

  async use(subjects: readonly string[], durationMs: number): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += 25) {
      for (const subject of subjects) this.send(subject);
      await this.s.runFor(25);
    }
  }

  async responders(subject?: string): Promise<string[]> {
    return Object.keys(await this.shares(subject, 30)).sort();
  }

  /** Sends puts during `work`, and returns the errors. */
  async errorsDuring(work: () => Promise<unknown>): Promise<string[]> {
    const inboxes: string[] = [];
    let isOver = false;
    const put = (): void => {
      const replyTo = `_INBOX.user.${this.sent++}`;
      inboxes.push(replyTo);
      this.bus.publish('client', `kv.put.default.k${this.sent % 8}`, Buffer.from('v'), { replyTo });
      if (!isOver) this.s.world.schedule(25, put);
    };
    put();
    await work();
    isOver = true;
    await this.s.world.runUntil(this.s.world.nowMs + 5000, () => inboxes.every((inbox) => this.responses.has(inbox)));
    return inboxes.flatMap((inbox) => (this.responses.get(inbox) ?? { error: 'lost' }).error ?? []);
  }
}

const all = ['n1', 'n2', 'n3'];
const idsOf = (nodes: readonly SimNode[]): string[] => nodes.map(({ id }) => id);

test(
  'the leading node receives alone, except for range reads, watches and buckets that need no leader',
  clusterScenario(packed, async (t, s) => {
    const story = await new Story(s).begin();
    t.is(story.receivers.message, `${story.leading.id}; standbys: ${idsOf(story.others).join(', ')}`);
    await s.manage({ op: 'createBucket', name: 'cache', mode: 'available' });
    await s.runFor(500);
    for (const subject of [unknownBucket, 'kv.put.default.k', 'kv.batch.default', 'kv.txn'])
      t.deepEqual(await story.responders(subject), [story.leading.id], subject);
    for (const subject of ['kv.scan.default.k', 'kv.watch.default.k', 'kv.get.cache.k', 'kv.batch.cache'])
      t.deepEqual(await story.responders(subject), all, subject);
  }),
);

test(
  'without a leaf link every node receives, and the status names what is missing',
  clusterScenario(packed, async (t, s) => {
    const story = await new Story(s, false).begin();
    t.deepEqual(await story.responders(), all);
    t.regex(story.receivers.message, /^all nodes; n\d, n\d cannot stand by: jetstreamLeafServers is not set/);
  }),
);

for (const knowsRemoteStandbys of [true, false]) {
  test(
    `no request fails in a change of mode, a stop or after a crash, with ${knowsRemoteStandbys ? 'new' : 'old'} servers`,
    clusterScenario(packed, async (t, s) => {
      Object.assign(s.cluster.network, { knowsRemoteStandbys, interestDelayMs: () => 30 });
      const story = await new Story(s).begin();
      const planned = async (): Promise<void> => {
        for (const settings of [{ receivers: 'all' }, { leaders: 'spread' }] as const) {
          await s.manage({ op: 'settings', set: settings });
          await s.until(() => story.weight === 3, 5000, 'all nodes receive');
          await s.manage({ op: 'settings', set: { receivers: 'auto', leaders: 'packed' } });
          await story.untilOneReceiver();
        }
        const { leading } = story;
        await s.wait(leading.stop());
        leading.start();
        await story.serve(leading);
        await story.untilOneReceiver();
      };
      t.deepEqual(await story.errorsDuring(planned), []);
      await story.untilOneReceiver();
      story.leading.crash(false);
      t.deepEqual(await story.errorsDuring(() => s.runFor(500)), []);
    }),
  );
}

for (const [leaders, hasLeaf] of [
  ['packed', true],
  ['spread', false],
] as const) {
  test(
    `with ${leaders} leaders a frozen node gets under 5 % after two seconds, until it thaws or NATS drops it`,
    clusterScenario(optionsFor(leaders), async (t, s) => {
      const story = await new Story(s, hasLeaf).begin();
      for (const node of [story.others[0] as SimNode, story.leading]) {
        const thaws = node !== story.leading;
        node.process?.pause();
        const subjects = [unknownBucket, 'kv.scan.default.k'];
        await story.use(subjects, 2000);
        for (const subject of subjects) {
          const { lost = 0 } = await story.shares(subject);
          t.true(lost < 5, `${lost} % of ${subject}`);
        }
        t.regex(story.receivers.message, new RegExp(`unresponsive connections: ${node.id}`));
        if (thaws) node.process?.resume();
        else node.crash(false);
        await s.until(() => story.weight <= 3, 4000, 'the weights are dropped');
        await s.runFor(10);
      }
    }),
  );
}

test(
  'nodes that restart learn of a frozen node, and a second one is outvoted with the weight that it had',
  clusterScenario({ ...optionsFor('spread', 5), replication: 5 }, async (t, s) => {
    const story = await new Story(s, false).begin();
    for (const id of ['n4', 'n5']) {
      s.node(id).process?.pause();
      await story.use([unknownBucket], 2000);
    }
    for (const node of all.map((id) => s.node(id))) {
      node.crash(false);
      node.start();
      await story.serve(node);
      await s.runFor(1000);
    }
    await story.use([unknownBucket], 1500);
    t.is(story.weight, 1 + 16 + 3 * 128);
  }),
);

test(
  'the subscriptions that a node left at a frozen server are outvoted until NATS drops them',
  clusterScenario(packed, async (t, s) => {
    const story = await new Story(s).begin();
    const { network } = s.cluster;
    const endpoint = story.leading.endpoint as SimEndpoint;
    const subjects = new Set([unknownBucket]);
    story.isDropped = ({ message }) =>
      message.subject.includes('.reception.') && subjects.add(message.subject).size < 0;
    await s.runFor(500);
    const frozen = network.connect('frozen', new SimProcess('frozen', s.world, { rate: 1, wallOffsetMs: 0 }));
    for (const listener of [...subjects].flatMap((subject) => network.subscribersOf(subject))) {
      if (listener.owner !== endpoint) continue;
      network.subscribe({ ...listener, owner: frozen, server: frozen.name, handler: () => {} });
    }
    endpoint.setConnected(false);
    endpoint.setConnected(true);
    await story.use([unknownBucket], 1000);
    const { lost = 0 } = await story.shares();
    t.true(lost < 5, `${lost} %`);
    await frozen.close();
    await story.untilOneReceiver();
  }),
);

test(
  'a node without a majority leaves requests to the others, unless they have none either or stop',
  clusterScenario(optionsFor('spread'), async (t, s) => {
    const story = await new Story(s, false).begin();
    await s.manage({ op: 'createBucket', name: 'cache', mode: 'available' });
    const isRaft = ({ message }: SimDelivery): boolean => /\.(raft|gossip)/.test(message.subject);
    story.isDropped = (delivery) => isRaft(delivery) && [delivery.from, delivery.to].includes('n1');
    await s.runFor(2000);
    t.deepEqual(await story.responders(), ['n2', 'n3']);
    t.deepEqual(await story.responders('kv.scan.cache.k'), all);
    t.is(story.receivers.message, 'n2, n3; cut off: n1');
    const isOfFirst = story.isDropped;
    story.isDropped = isRaft;
    await s.until(() => story.weight === 0 || story.weight === 3, 3000, 'the nodes notice');
    await s.runFor(10);
    // The nodes notice one after another, and no request goes unanswered meanwhile.
    t.deepEqual(
      (await story.responders()).filter((responder) => !all.includes(responder)),
      [],
    );
    await s.until(() => story.weight === 3, 3000, 'all nodes receive again');
    await s.runFor(10);
    t.deepEqual(await story.responders(), all);
    story.isDropped = isOfFirst;
    await s.until(() => story.weight === 2, 3000, 'n1 withdraws again');
    await s.runFor(500);
    const stopped = Promise.all([s.node('n2').stop(), s.node('n3').stop()]);
    await s.world.runUntil(s.world.nowMs + 500, () => story.weight === 0);
    t.is(story.weight, 1);
    await s.wait(stopped);
  }),
);

test(
  'a standby that is partitioned serves the clients on its side, and takes few requests of those that reach both',
  clusterScenario(packed, async (t, s) => {
    const story = await new Story(s).begin();
    const { id } = story.others[0] as SimNode;
    s.isolate([id, 'user']);
    await s.runFor(2000);
    t.true(((await story.shares())[id] ?? 0) > 33);
    s.healPartitions();
    s.isolate([id]);
    await story.use([unknownBucket], 1000);
    t.true(((await story.shares())[id] ?? 0) < 5);
  }),
);

test(
  'an idle node sends one probe a second, and a standby four more',
  clusterScenario({ ...optionsFor('packed', 5), replication: 5 }, async (t, s) => {
    const story = await new Story(s).begin();
    let probes = 0;
    story.isDropped = ({ message }) => message.subject.includes('.reception.') && ++probes < 0;
    await s.runFor(1000);
    t.true(probes >= 16 && probes <= 5 + 4 * 4, `${probes} probes`);
  }),
);

test(
  'a receiver whose probes wait behind a burst keeps its standbys, and is outvoted once it freezes',
  clusterScenario(packed, async (t, s) => {
    const story = await new Story(s).begin();
    const { id, endpoint, process } = story.leading;
    (endpoint as SimEndpoint).flush = () => new Promise(() => {});
    story.isDropped = ({ to, lane }) => to === id && lane === 'client';
    await s.world.runUntil(s.world.nowMs + 4000, () => story.weight > 1);
    t.is(story.weight, 1);
    process?.pause();
    await story.use([unknownBucket], 2000);
    // The receiver's server may hold the subscriptions of both standbys too.
    t.is(story.weight, 1 + 3 * 32);
  }),
);

test(
  "nodes that stall in turn do not raise each other's weights",
  clusterScenario(optionsFor('spread'), async (t, s) => {
    const story = await new Story(s, false).begin();
    for (const { process } of s.cluster.founders) {
      process?.pause();
      await story.use([unknownBucket], 1800);
      process?.resume();
      await story.use([unknownBucket], 300);
    }
    t.is(story.weight, 1 + 2 * 32);
  }),
);

test(
  'beside a wildcard subscriber a node that has stopped is not outvoted',
  clusterScenario({ ...optionsFor('spread'), seeds: [1, 2, 3] }, async (t, s) => {
    const story = await new Story(s, false).begin();
    story.bus.subscribe('client', '_kv.>', () => {});
    await s.wait(s.node('n3').stop());
    await story.use([unknownBucket], 2500);
    t.is(story.weight, 2);
  }),
);

test(
  'a standby receives while its route watch finds a server that the receiver does not reach',
  clusterScenario(packed, async (t, s) => {
    const story = await new Story(s).begin();
    const { id } = story.others[0] as SimNode;
    story.seesCutRoute = id;
    await s.runFor(500);
    t.deepEqual(await story.responders(), [story.leading.id, id].sort());
    t.regex(story.receivers.message, new RegExp(`${id} cannot stand by: a nats-server has no working route`));
    story.seesCutRoute = undefined;
    await story.untilOneReceiver();
  }),
);

test(
  'a former standby forwards no write to a frozen node that its replicas have replaced as leader',
  clusterScenario(packed, async (t, s) => {
    const story = await new Story(s).begin();
    const { leading } = story;
    leading.process?.pause();
    await story.use(['kv.put.default.k'], 3000);
    const forwarded: string[] = [];
    story.isDropped = ({ to, message }) => {
      if (to === leading.id && message.subject.includes(`.node.${to}`)) forwarded.push(message.subject);
      return false;
    };
    await story.errorsDuring(() => s.runFor(500));
    t.deepEqual(forwarded, []);
    leading.process?.resume();
  }),
);

test(
  'two nodes that cannot reach each other leave all requests and leaderships to the third',
  clusterScenario(optionsFor('spread'), async (t, s) => {
    const story = await new Story(s).begin();
    const { network } = s.cluster;
    network.cutLink('n1', 'n2', 0);
    await s.runFor(6000);
    const offers: string[] = [];
    story.bus.subscribe('client', '_INBOX.passes', ({ payload }) =>
      offers.push(JSON.parse(`${payload}`).offer.pass.split('/')[0]),
    );
    story.bus.publish('client', '$SRV.PING.ringraft', Buffer.from(passRequestPayload), { replyTo: '_INBOX.passes' });
    t.deepEqual([await story.responders(), offers], [['n3'], ['n3']]);
    t.deepEqual(s.node('n1').host?.status.reception, { role: 'withdrawn', cutOffFrom: ['n2'] });
    t.deepEqual(
      s.node('n3').host?.status.shards.map(({ role }) => role),
      ['leader', 'leader'],
    );
    network.healAllLinks();
    await s.until(() => story.weight === 3, 10_000, 'all nodes receive');
  }),
);

for (const leaders of ['packed', 'spread'] as const) {
  test(
    `${leaders} leaders come to rest if only the client lanes of two nodes cannot reach each other`,
    clusterScenario(optionsFor(leaders), async (t, s) => {
      const story = await new Story(s).begin();
      const [other, third] = story.others;
      const ends = [story.leading.id, other?.id].sort().join();
      story.isDropped = ({ from, to, lane }) => lane === 'client' && [from, to].sort().join() === ends;
      await s.runFor(8000);
      const elections = s.logCount(logLines.becameLeader);
      await s.runFor(3000);
      t.is(s.logCount(logLines.becameLeader), elections);
      t.deepEqual(
        third?.host?.status.shards.map(({ role }) => role),
        ['leader', 'leader'],
      );
    }),
  );
}

test(
  'a node that reconnects makes no other node of a larger cluster withdraw or outvote',
  clusterScenario(optionsFor('spread', 7), async (t, s) => {
    const story = await new Story(s, false).begin();
    await s.runFor(7000);
    s.node('n4').endpoint?.setConnected(false);
    await s.runFor(1500);
    s.node('n4').endpoint?.setConnected(true);
    await s.runFor(1000);
    for (let step = 0; step < 16; step++) {
      await s.runFor(250);
      t.is(story.weight, 7);
    }
  }),
);

test(
  'a node whose client lane has a backlog makes no other withdraw when a third one stops',
  clusterScenario(optionsFor('spread'), async (t, s) => {
    const story = await new Story(s, false).begin();
    Object.assign(s.node('n1').endpoint as SimEndpoint, { flush: () => new Promise(() => {}) });
    await s.runFor(500);
    s.node('n3').crash(false);
    await s.runFor(4000);
    t.deepEqual(await story.responders(), ['n1', 'n2']);
  }),
);
