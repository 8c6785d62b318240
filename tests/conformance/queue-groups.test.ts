/**
 * Goal: the simulated network and nats-server choose the same members of a queue group.
 * Method: one suite on three servers of each kind, with a publisher at every server. `NATS_SERVER` selects the version.
 */
import test from '#ava';
import { emptyBytes } from '../../src/base/index.js';
import type { Bus, BusMessage, BusSubscription, LeafPort } from '../../src/protocol/transport/index.js';
import type { NatsServer } from '../support/nats/nats-server.js';
import { hasNatsVersion } from '../support/nats/nats-version.js';
import {
  type QueueTestbed,
  realTestbed,
  sharedTestbed,
  simulatedTestbed,
  startLeafCluster,
  type TeardownContext,
} from '../support/nats/queue-testbeds.js';

let servers: readonly NatsServer[] = [];
test.before(async () => {
  servers = await startLeafCluster();
});
test.after.always(() => Promise.all(servers.map((server) => server.stop())));

const grounds: Readonly<Record<string, (t: TeardownContext) => QueueTestbed>> = {
  'nats-server': (t) => realTestbed(t, servers),
  'simulated 2.9': () => simulatedTestbed(false),
  'simulated 2.11': () => simulatedTestbed(true),
  'simulated, shared 2.9': () => sharedTestbed(false),
  'simulated, shared 2.11': () => sharedTestbed(true),
};

type Member = { readonly got: BusMessage[]; readonly subscription: BusSubscription };
let roots = 0;
const idOf = (server: string): string => server.split('@')[0] as string;

async function begin(ground: QueueTestbed) {
  const root = `root${++roots}`;
  const publishers = await Promise.all([0, 1, 2].map(ground.bus));
  const subscribe = (port: Bus | LeafPort, subject: string, queue = 'q', weight = 1): Member => {
    const got: BusMessage[] = [];
    const keep = (message: BusMessage): void => void got.push(message);
    const subscription =
      'followServer' in port
        ? port.subscribe(subject, queue, keep)
        : port.subscribe('client', subject, keep, { queue, weight });
    return { got, subscription };
  };
  /** Waits until every server knows the port's subscriptions, and what was published to them has arrived. */
  const sync = async (port: Bus | LeafPort): Promise<void> => {
    const subject = `sync${++roots}`;
    const { got, subscription } = subscribe(port, `${subject}.*`);
    await ground.until('every server reaches the subscriber', () => {
      for (const [at, bus] of publishers.entries()) bus.publish('client', `${subject}.${at}`, emptyBytes);
      return new Set(got.map((message) => message.subject)).size === publishers.length;
    });
    subscription.unsubscribe();
  };
  const join = async (port: Bus | LeafPort, rest = '>', queue = 'q', weight = 1): Promise<Member> => {
    const member = subscribe(port, `${root}.${rest}`, queue, weight);
    await sync(port);
    return member;
  };
  const behind = async (receiver: Bus, leaf: LeafPort): Promise<LeafPort> => {
    const server = receiver.serverOf?.('client') as string;
    leaf.followServer(server);
    // Only a link at the server itself stands behind its bare id. It must have moved on if it can.
    const isSettled = (): boolean => server === idOf(server) || !leaf.isStandbyFor(idOf(server));
    await ground.until('the standby stands behind the receiver', () => leaf.isStandbyFor(server) && isSettled());
    return leaf;
  };
  let sent = 0;
  /** Publishes 600 numbered messages. */
  const publish = (): void => {
    for (let left = 600; left > 0; left--)
      publishers[left % 3]?.publish('client', `${root}.a`, Buffer.from(`${sent++}`));
  };
  const collect = async (total: number, members: readonly Member[]): Promise<BusMessage[][]> => {
    await ground.until('all messages arrive', () => members.flatMap(({ got }) => got).length >= total);
    return members.map(({ got }) => got.splice(0));
  };
  const shares = async (...members: Member[]): Promise<number[]> => {
    publish();
    return (await collect(600, members)).map(({ length }) => length);
  };
  const drain = (...members: Member[]) => {
    let left = members.length;
    for (const { subscription } of members) void subscription.drain().then(() => left--);
    return ground.until('the members have drained', () => left === 0);
  };
  return { ...ground, root, sync, join, behind, publish, collect, shares, drain };
}

for (const [kind, groundOf] of Object.entries(grounds)) {
  test.serial(`${kind}: members on overlapping subjects share one group by weight`, async (t) => {
    const g = await begin(groundOf(t));
    const light = await g.join(await g.bus(0));
    const heavy = await g.join(await g.bus(1), 'a', 'q', 9);
    const [few = 0, many = 0] = await g.shares(light, heavy);
    // The mean is 60, and the standard deviation 7.
    t.true(few > 15 && few < 120 && few + many === 600, `${few} and ${many}`);
    await g.drain(heavy);
    t.deepEqual(await g.shares(light, heavy), [600, 0]);
  });

  test.serial(`${kind}: standbys get messages only while no client subscribes`, async (t) => {
    const g = await begin(groundOf(t));
    const bus = await g.bus(0);
    const receiver = await g.join(bus);
    const one = await g.join(await g.behind(bus, await g.leaf(1)));
    const other = await g.join(await g.behind(bus, await g.leaf(2)));
    t.deepEqual(await g.shares(receiver, one, other), [600, 0, 0]);
    await bus.close();
    const [first = 0, second = 0] = await g.shares(one, other);
    t.true(first > 0 && second > 0 && first + second === 600, `${first} and ${second}`);
    t.deepEqual(await g.shares(await g.join(await g.bus(0)), one, other), [600, 0, 0]);
  });

  test.serial(`${kind}: messages in flight go to another member when theirs drains`, async (t) => {
    const g = await begin(groundOf(t));
    const bus = await g.bus(0);
    const members = [await g.join(await g.bus(2), '>', 'q', 64), await g.join(bus)];
    members.push(await g.join(await g.behind(bus, await g.leaf(1))));
    for (const member of members.slice(0, 2)) {
      g.publish();
      await g.drain(member);
      const numbers = (await g.collect(600, members)).flat().map(({ payload }) => payload.toString());
      t.deepEqual([numbers.length, new Set(numbers).size], [600, 600]);
    }
  });

  test.serial(`${kind}: a standby gets a message once in each group, until its last subscription ends`, async (t) => {
    const g = await begin(groundOf(t));
    const bus = await g.bus(0);
    const leaf = await g.behind(bus, await g.leaf(1));
    const [twin, exact, apart] = [await g.join(leaf), await g.join(leaf, 'a'), await g.join(leaf, '*', 'other')];
    const last = await g.join(leaf);
    const options = { replyTo: bus.newInbox(), headers: { Name: 'value' } };
    const message = { subject: `${g.root}.a`, payload: Buffer.from('body'), ...options, noResponders: false };
    bus.publish('client', message.subject, message.payload, options);
    await g.collect(1, [apart]);
    await g.sync(leaf);
    t.deepEqual((await g.collect(1, [twin, exact, last])).flat(), [message]);
    await g.drain(twin, exact, apart);
    t.deepEqual(await g.shares(last), [600]);
    await g.drain(last);
    let isRefused = false;
    bus.subscribe('client', options.replyTo, ({ noResponders }) => {
      isRefused = noResponders;
    });
    await g.until('a request has no responders', () => {
      bus.publish('client', message.subject, emptyBytes, options);
      return isRefused;
    });
  });

  test.serial(`${kind}: a standby follows the receiver, and only newer servers let it stand elsewhere`, async (t) => {
    const g = await begin(groundOf(t));
    const [former, next] = [await g.bus(0), await g.bus(2)];
    const leaf = await g.behind(former, await g.leaf(1));
    const standby = await g.join(leaf);
    const isNew = kind === 'nats-server' ? hasNatsVersion('2.10.23') : kind.endsWith('2.11');
    t.is(leaf.isStandbyFor(next.serverOf?.('client') as string), isNew);
    await g.behind(next, leaf);
    const receiver = await g.join(next);
    // The subscriptions at the former server end a moment later.
    for (let rounds = 0; (await g.shares(receiver, standby))[1] !== 0; rounds++) {
      if (rounds === 200) throw new Error('the standby keeps getting a share');
      await g.sync(leaf);
    }
    await g.drain(receiver);
    t.deepEqual(await g.shares(standby), [600]);
  });
}

test.serial('simulated: other servers learn of a member late, and a paused member stays', async (t) => {
  const ground = simulatedTestbed(true);
  const g = await begin(ground);
  const bus = await ground.bus(0);
  const standby = await g.join(await g.behind(bus, await g.leaf(1)));
  const joining = g.join(bus);
  g.publish();
  const receiver = await joining;
  t.true(standby.got.length >= 200);
  await g.collect(600, [receiver, standby]);
  bus.process.pause();
  g.publish();
  await g.sync(await g.bus(0));
  t.deepEqual([receiver.got, standby.got], [[], []]);
  bus.process.resume();
  await g.collect(600, [receiver]);
});

test.serial("a standby survives the receiver's server from 2.10.23 on, and reports its loss before", async (t) => {
  const own = await startLeafCluster();
  t.teardown(() => Promise.all(own.map((server) => server.stop())));
  const g = await begin(realTestbed(t, own));
  const [bus, publisher] = [await g.bus(0), await g.bus(2)];
  const server = bus.serverOf?.('client') as string;
  const leaf = await g.leaf(1);
  leaf.followServer(idOf(server));
  const standby = await g.join(leaf);
  await g.behind(bus, leaf);
  await g.join(bus);
  const lost = new Promise<void>((resolve) => leaf.onStandbyLost(resolve));
  await own[0]?.stop();
  const survives = hasNatsVersion('2.10.23');
  const isServed = (): boolean => {
    publisher.publish('client', `${g.root}.a`, emptyBytes);
    return standby.got.length > 0;
  };
  await (survives ? g.until('the standby is served', isServed) : lost);
  t.is(leaf.isStandbyFor(server), survives);
});

test.serial('a weight must be a positive integer, in a queue group', async (t) => {
  const bus = await realTestbed(t, servers).bus(0);
  for (const options of [{ weight: 2 }, ...[0, 1.5, 1e6].map((weight) => ({ queue: 'q', weight }))]) {
    t.throws(() => bus.subscribe('client', 'a', () => {}, options), { code: 'BAD_REQUEST' });
  }
});
