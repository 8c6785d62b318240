/**
 * Goal: the message port keeps its contract. Method: each implementation on a real server. Each test that stops the server
 * has its own.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { createUser } from 'nkeys.js';
import test, { type ExecutionContext } from '#ava';
import type { RingraftError } from '../../src/base/index.js';
import { type Bus, type BusMessage, type Lane, trafficOf } from '../../src/protocol/transport/index.js';
import { type BusKind, testDiallingSerially, testEveryBus } from '../support/nats/bus-kinds.js';
import { type NatsServer, startNatsServer } from '../support/nats/nats-server.js';
import { RawNats } from '../support/nats/raw-nats.js';
import { until as untilHolds } from '../support/until.js';

const patient = { name: 'test', connectTimeoutMs: 60_000 };
let server: NatsServer;
const buses: Bus[] = [];

async function connect(
  connectBus: BusKind['connectBus'],
  url = server.url,
  wanted: readonly Lane[] = ['client'],
): Promise<Bus> {
  const bus = await connectBus({ servers: [url], ...patient }, wanted);
  buses.push(bus);
  return bus;
}

/** A bus redials a stopped server until it is closed, and would disturb a later test that gets the same port. */
const closeAtEnd = (t: ExecutionContext, bus: Bus): void => t.teardown(() => bus.close());

test.before(async () => {
  server = await startNatsServer('max_payload: 65536');
});

test.after.always(async () => {
  await Promise.all(buses.map((bus) => bus.close()));
  await server?.stop();
});

/** Collects copies; `until(count)` waits for that many. */
function collect(bus: Bus, subject: string, options?: { readonly queue?: string }) {
  const seen: BusMessage[] = [];
  let wake = (): void => {};
  const subscription = bus.subscribe(
    'client',
    subject,
    (message) => {
      seen.push({ ...message, payload: Buffer.from(message.payload) });
      wake();
    },
    options,
  );
  const until = async (count: number): Promise<void> => {
    while (seen.length < count) await new Promise<void>((resolve) => (wake = resolve));
  };
  return { seen, until, subscription };
}

const untilConnected = (bus: Bus, wanted: boolean): Promise<void> =>
  new Promise((resolve) => {
    const look = (): void => {
      if (bus.isConnected('client') === wanted) resolve();
    };
    bus.onConnectionChange(look);
    look();
  });

testEveryBus(
  'a drained subscription receives all that the server has sent, and nothing after',
  async (t, { connectBus }) => {
    const [from, to] = [await connect(connectBus), await connect(connectBus)];
    const { seen, subscription } = collect(to, 'drained');
    await to.flush('client');
    for (let n = 0; n < 2000; n++) from.publish('client', 'drained', Buffer.alloc(500));
    await from.flush('client');
    await subscription.drain();
    t.is(seen.length, 2000);
    from.publish('client', 'drained', Buffer.alloc(1));
    await from.flush('client');
    await to.flush('client');
    t.is(seen.length, 2000);
    await to.close();
    await t.notThrowsAsync(subscription.drain());
  },
);

testEveryBus('messages on one lane to one subject arrive in order, byte for byte', async (t, { connectBus }) => {
  const [from, to] = [await connect(connectBus), await connect(connectBus)];
  const { seen, until } = collect(to, 'order.*');
  await to.flush('client');
  for (let at = 0; at < 2000; at++) from.publish('client', 'order.x', Buffer.from([at & 255, at >> 8, 0, 255]));
  await until(2000);
  t.deepEqual(
    seen.map(({ payload }) => payload.readUInt16LE()),
    Array.from({ length: 2000 }, (_, at) => at),
  );
  t.is(seen[0]?.subject, 'order.x');
  t.is(seen[0]?.replyTo, undefined);
  t.is(seen[0]?.headers, undefined);
});

testEveryBus(
  'one member of a queue group gets each message, and plain subscribers get all',
  async (t, { connectBus }) => {
    const [from, one, two, all] = [
      await connect(connectBus),
      await connect(connectBus),
      await connect(connectBus),
      await connect(connectBus),
    ];
    const first = collect(one, 'queue', { queue: 'kv' });
    for (const bus of [one, two]) closeAtEnd(t, bus);
    const second = collect(two, 'queue', { queue: 'kv' });
    const watcher = collect(all, 'queue');
    for (const bus of [one, two, all]) await bus.flush('client');
    for (let at = 0; at < 200; at++) from.publish('client', 'queue', Buffer.from([at]));
    await watcher.until(200);
    await from.flush('client');
    for (const bus of [one, two]) await bus.flush('client');
    const got = [...first.seen, ...second.seen].map(({ payload }) => payload[0] as number).sort((a, b) => a - b);
    t.deepEqual(
      got,
      Array.from({ length: 200 }, (_, at) => at),
    );
  },
);

testEveryBus('a request without subscribers gets noResponders at once', async (t, { connectBus }) => {
  const bus = await connect(connectBus);
  const inbox = bus.newInbox();
  const { seen, until } = collect(bus, inbox);
  bus.publish('client', 'nobody.listens', Buffer.from('x'), { replyTo: inbox });
  await until(1);
  t.true(seen[0]?.noResponders);
  t.is(seen[0]?.payload.length, 0);
});

testEveryBus('headers and reply subjects arrive; names keep their case', async (t, { connectBus }) => {
  const bus = await connect(connectBus);
  const { seen, until } = collect(bus, 'headers');
  const headers = { 'Kv-Revision': '7', 'kv-lower': 'a b' };
  bus.publish('client', 'headers', Buffer.alloc(0), { replyTo: 'answer.here', headers });
  await until(1);
  t.deepEqual(seen[0]?.headers, headers);
  t.is(seen[0]?.replyTo, 'answer.here');
  t.false(seen[0]?.noResponders);
});

testEveryBus('inboxes are distinct, and unsubscribing ends delivery', async (t, { connectBus }) => {
  const bus = await connect(connectBus);
  t.not(bus.newInbox(), bus.newInbox());
  const { seen, subscription } = collect(bus, 'ended');
  subscription.unsubscribe();
  bus.publish('client', 'ended', Buffer.from('x'));
  await bus.flush('client');
  t.deepEqual(seen, []);
});

testEveryBus(
  "a payload beyond the server's limit, headers included, is TOO_LARGE, and the lane stays usable",
  async (t, { connectBus }) => {
    const bus = await connect(connectBus);
    t.is(bus.maxPayloadBytes, 65_536);
    const { until } = collect(bus, 'large');
    bus.publish('client', 'large', Buffer.alloc(65_536));
    await until(1);
    t.throws(() => bus.publish('client', 'large', Buffer.alloc(65_537)), { code: 'TOO_LARGE' });
    const headers = { name: 'value' };
    t.throws(() => bus.publish('client', 'large', Buffer.alloc(65_530), { headers }), { code: 'TOO_LARGE' });
    bus.publish('client', 'large', Buffer.from('small'));
    await until(2);
    t.true(bus.isConnected('client'));
  },
);

testEveryBus(
  'what is published while the server is down is dropped, and subscriptions come back',
  async (t, { connectBus }) => {
    const own = await startNatsServer();
    t.teardown(() => own.stop());
    const bus = await connect(connectBus, own.url);
    closeAtEnd(t, bus);
    const changes: boolean[] = [];
    bus.onConnectionChange((_, connected) => changes.push(connected));
    const { seen, until } = collect(bus, 'again');
    await bus.flush('client');
    await own.stop();
    await untilConnected(bus, false);
    bus.publish('client', 'again', Buffer.from('stale'));
    t.throws(() => bus.publish('client', 'again', Buffer.alloc(9_000_000)), { code: 'TOO_LARGE' });
    await own.start();
    await untilConnected(bus, true);
    bus.publish('client', 'again', Buffer.from('fresh'));
    await until(1);
    await bus.flush('client');
    t.deepEqual(
      seen.map(({ payload }) => payload.toString()),
      ['fresh'],
    );
    t.deepEqual(changes, [false, true]);
  },
);

testDiallingSerially('no server: UNREACHABLE; wrong password: DENIED', async (t, { connectBus }) => {
  const own = await startNatsServer('authorization { timeout: 60, user: a, password: b }');
  t.teardown(() => own.stop());
  const options = { servers: [own.url], ...patient };
  await t.throwsAsync(connectBus({ ...options, user: 'a', password: 'wrong' }, ['client']), { code: 'DENIED' });
  const bus = await connectBus({ ...options, user: 'a', password: 'b' }, ['client']);
  await bus.close();
  await own.stop();
  await t.throwsAsync(connectBus({ ...options, connectTimeoutMs: 200 }, ['client']), { code: 'UNREACHABLE' });
});

testDiallingSerially('a connection timeout of 30 days is accepted', async (t, { connectBus }) => {
  const bus = await connectBus({ servers: [server.url], name: 'test', connectTimeoutMs: 30 * 86_400_000 }, ['client']);
  buses.push(bus);
  t.true(bus.isConnected('client'));
});

testEveryBus('a subject that is not permitted is reported to onError', async (t, { connectBus }) => {
  const permissions = '{ publish: "ok.>", subscribe: ["ok.>", "_INBOX.>"] }';
  const own = await startNatsServer(
    `authorization { timeout: 60, users: [{ user: a, password: b, permissions: ${permissions} }] }`,
  );
  t.teardown(() => own.stop());
  const bus = await connectBus({ servers: [own.url], ...patient, user: 'a', password: 'b' }, ['client']);
  closeAtEnd(t, bus);
  const told = new Promise<RingraftError>((resolve) => bus.onError((_, error) => resolve(error)));
  bus.publish('client', 'forbidden', Buffer.from('x'));
  t.is((await told).code, 'DENIED');
});

testDiallingSerially(
  'an nkey user connects with its seed and subscribes only to its own inbox, and no other user connects',
  async (t, { connectBus }) => {
    const [own, other] = [createUser(), createUser()];
    const permissions = '{ publish: ["ok", "_INBOX.>"], subscribe: ["ok", "_INBOX.mine.>"] }';
    const user = `{ nkey: ${own.getPublicKey()}, permissions: ${permissions} }`;
    const server = await startNatsServer(`authorization { timeout: 60 }\naccounts { ONE { users: [ ${user} ] } }`);
    t.teardown(() => server.stop());
    const directory = mkdtempSync(join(tmpdir(), 'ringraft-nkey-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    const seedOf = (name: string, text: string): string => {
      writeFileSync(join(directory, name), text);
      return join(directory, name);
    };
    const seed = Buffer.from(own.getSeed()).toString();
    const options = { servers: [server.url], ...patient };
    const nkeySeedFile = seedOf('own', `# a remark\n${seed}\r\n`);
    const bus = await connectBus({ ...options, nkeySeedFile, inboxPrefix: '_INBOX.mine' }, ['client']);
    closeAtEnd(t, bus);
    const inbox = bus.newInbox();
    t.regex(inbox, /^_INBOX\.mine\.[A-Za-z0-9]+$/);
    const { until } = collect(bus, `${inbox}.*`);
    bus.publish('client', `${inbox}.x`, Buffer.from('heard'));
    await until(1);

    const told = new Promise<RingraftError>((resolve) => bus.onError((_, error) => resolve(error)));
    bus.subscribe('client', '_INBOX.others.>', () => {});
    t.like(await told, { code: 'DENIED', fields: { subject: '_INBOX.others.>' } });

    const stranger = seedOf('other', Buffer.from(other.getSeed()).toString());
    await t.throwsAsync(connectBus({ ...options, nkeySeedFile: stranger }, ['client']), { code: 'DENIED' });
    await t.throwsAsync(connectBus(options, ['client']), { code: 'DENIED' });
    const wrong = [seedOf('wrong', 'no seed'), join(directory, 'missing')];
    for (const path of wrong) {
      await t.throwsAsync(connectBus({ ...options, nkeySeedFile: path }, ['client']), { code: 'CONFIG' });
    }
  },
);

testEveryBus('no message has an internal subject as its reply subject', async (t, { connectBus }) => {
  const [from, to] = [await connect(connectBus), await connect(connectBus)];
  const { seen, until } = collect(to, 'asked');
  await to.flush('client');
  for (const replyTo of ['_kv.main.admin.n1', '_kv.main.raft.n1', '_INBOX.x', 'anything']) {
    from.publish('client', 'asked', Buffer.from('x'), { replyTo });
  }
  await until(4);
  t.deepEqual(
    seen.map(({ replyTo }) => replyTo),
    [undefined, undefined, '_INBOX.x', 'anything'],
  );
});

testEveryBus(
  'closing flushes pending messages and is idempotent, and a closed bus publishes nothing',
  async (t, { connectBus }) => {
    const [from, to] = [await connect(connectBus), await connect(connectBus)];
    const { until, seen } = collect(to, 'last');
    await to.flush('client');
    from.publish('client', 'last', Buffer.from('words'));
    await Promise.all([from.close(), from.close()]);
    from.publish('client', 'last', Buffer.from('no more'));
    await until(1);
    t.is(seen.length, 1);
    t.false(from.isConnected('client'));
  },
);

testEveryBus(
  'a header that the NATS client rejects does not stop the reading of its connection',
  async (t, { connectBus }) => {
    const bus = await connect(connectBus);
    const { seen, until } = collect(bus, 'headers.*');
    await bus.flush('client');
    const raw = await RawNats.connect(server.port);
    const wrong = [
      'NATS/1.0\r\nKv Name: x\r\n\r\n',
      'NATS/1.0\r\nA: b\nc\r\n\r\n',
      `NATS/1.0\r\n${'a: b\r\n'.repeat(2000)}\r\n`,
    ];
    for (const text of wrong) raw.publish('headers.wrong', Buffer.from('body'), { headers: Buffer.from(text) });
    raw.publish('headers.strange', Buffer.from('x'), {
      headers: Buffer.from('\xff\x00 nothing like headers', 'latin1'),
    });
    raw.publish('headers.right', Buffer.from(''), {
      headers: Buffer.from('NATS/1.0\r\nA: 1\r\nB:  2 \r\nA: 3\r\n\r\n'),
    });
    await until(wrong.length + 2);
    raw.close();
    for (const { payload, headers, hasBadHeaders } of seen.slice(0, wrong.length)) {
      t.is(payload.toString(), 'body');
      t.is(headers, undefined);
      t.true(hasBadHeaders);
    }
    t.is(seen.at(-2)?.payload.toString(), 'x');
    t.deepEqual(seen.at(-1)?.headers, { A: '1', B: '2' });
    t.is(seen.at(-1)?.hasBadHeaders, undefined);
  },
);

testEveryBus('an empty subject is refused, and a string payload is sent as UTF-8', async (t, { connectBus }) => {
  const bus = await connect(connectBus);
  const { seen, until } = collect(bus, 'text');
  t.throws(() => bus.publish('client', '', Buffer.from('x'), { replyTo: 'text' }), { code: 'BAD_REQUEST' });
  t.throws(() => bus.subscribe('client', '', () => {}), { code: 'BAD_REQUEST' });
  bus.publish('client', 'text', 'größe' as never);
  await until(1);
  t.is(seen[0]?.payload.toString(), 'größe');
});

testDiallingSerially('what a process publishes just before it exits is sent', async (t, { connectBus }) => {
  const bus = await connect(connectBus);
  const { seen } = collect(bus, 'last.*');
  await bus.flush('client');
  const transport = new URL('../../src/protocol/transport/index.js', import.meta.url);
  const program = `const { ${connectBus.name}: connectBus } = await import('${transport}');
    const bus = await connectBus({ servers: ['${server.url}'], ...${JSON.stringify(patient)} }, ['client']);
    bus.publish('client', 'last.words', Buffer.from('bye'));
    await null;
    process.exit(0);`;
  await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]);
  await untilHolds('the message has arrived', () => seen.length > 0);
  t.is(seen[0]?.subject, 'last.words');
});

testEveryBus('a standalone server is known to be the only one', async (t, { connectBus }) => {
  const hasSingle = async (config: string): Promise<boolean | undefined> => {
    const server = await startNatsServer(config);
    const bus = await connectBus({ servers: [server.url], ...patient }, ['client']);
    const { hasSingleServer } = bus;
    await bus.close();
    await server.stop();
    return hasSingleServer;
  };
  t.true(await hasSingle(''));
  t.false(await hasSingle('cluster { name: test, listen: "127.0.0.1:-1" }'));
});

testEveryBus('each denial names its exact subject, and is reported before a flush ends', async (t, { connectBus }) => {
  const own = await startNatsServer(
    'authorization { timeout: 60, users: [{ user: a, password: b, permissions: { publish: ok, subscribe: ok } }] }',
  );
  t.teardown(() => own.stop());
  const bus = await connectBus({ servers: [own.url], ...patient, user: 'a', password: 'b' }, ['client']);
  closeAtEnd(t, bus);
  const denied: unknown[] = [];
  bus.onError((_, { fields }) => denied.push(fields.subject));
  const odd = [
    'a"b',
    'a\\x41',
    "it's",
    'größe',
    'a\u00a0b',
    'a\x07\x7f',
    'a\u{e0001}',
    'authorization',
    'x'.repeat(900),
  ];
  const subjects = [...odd, ...odd];
  for (const subject of subjects) bus.publish('client', subject, Buffer.from('x'));
  await bus.flush('client');
  t.deepEqual(denied, subjects);
  const subscriptions = odd.map((subject) => bus.subscribe('client', subject, () => {}));
  await bus.flush('client');
  t.deepEqual(
    subscriptions.map(({ refusal }) => refusal?.fields.subject),
    odd,
  );
});

testEveryBus('a large message has left only when the server has it', async (t, { connectBus }) => {
  const bus = await connect(connectBus);
  const traffic = trafficOf(bus, 'client');
  const positions = [10, 65_536, 10].map((bytes) => {
    bus.publish('client', 'backlog', Buffer.alloc(bytes));
    return traffic.sentBytes;
  });
  const haveLeft = () => positions.map((position) => traffic.hasLeft(position));
  t.deepEqual(haveLeft(), [true, false, false]);
  t.is(traffic.movedBytes, 0);
  await untilHolds('all have left', () => haveLeft().every(Boolean));
  t.true(traffic.movedBytes > 65_536);
});
