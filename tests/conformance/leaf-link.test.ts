/**
 * Goal: under each `leafnodes` setting the leaf link works or names the setting, and an open port is detected.
 * Method: a real server for each configuration. `NATS_SERVER` selects its version; settings that it lacks are left out.
 */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createConnection, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { systemClock } from '../../src/base/index.js';
import { dialAddresses, isConnection } from '../../src/protocol/transport/connections/nats-dial.js';
import {
  type Bus,
  type BusMessage,
  connectNats,
  LeafLink,
  OpenLeafPortMonitor,
} from '../../src/protocol/transport/index.js';
import { ServerPool } from '../../src/protocol/transport/lanes/server-pool.js';
import { reprobeDelayMs } from '../../src/protocol/transport/leaf/leaf-port-watch.js';
import { StandbyLink } from '../../src/protocol/transport/leaf/standby-link.js';
import { openWire } from '../../src/protocol/transport/wire-client/wire-dial.js';
import { createAuthority, issueServerCertificate } from '../../src/tools/security/certificates.js';
import { inboxPrefixOf, nodePermissions } from '../../src/tools/security/permissions.js';
import { freePort } from '../support/free-port.js';
import { leafListen, startNatsServer } from '../support/nats/nats-server.js';
import { hasNatsVersion, natsVersion } from '../support/nats/nats-version.js';
import { silentLogger } from '../support/silent-logger.js';
import { until } from '../support/until.js';

const directory = mkdtempSync(join(tmpdir(), 'ringraft-leaf-'));

function file(name: string, text: string): string {
  writeFileSync(join(directory, name), text);
  return join(directory, name);
}

const authority = await createAuthority('test', Date.now());
const { certificatePem, keyPem } = await issueServerCertificate(authority, ['127.0.0.1'], Date.now());
const caFile = file('ca.pem', authority.certificatePem);
const mutual = { caFile, certFile: file('own.pem', certificatePem), keyFile: file('own.key', keyPem) };
const tlsWith = (more = ''): string =>
  `tls { cert_file: "${mutual.certFile}", key_file: "${mutual.keyFile}", ca_file: "${caFile}", timeout: 60\n${more} }`;

const node = { user: 'node', password: "the nodes' password" };
const users = `authorization { users: [${JSON.stringify(node)}], timeout: 60 }`;
const accounts = `accounts { STORE { users: [${JSON.stringify(node)}] } }`;
const token = { logins: 'authorization { token: secret }', login: { token: 'secret' } };
const ownLogin = 'authorization { user: leaf, password: other }';
const [, ofManual = ''] =
  /```\nleafnodes \{\s+port: 7422(.*?)\}\n```/s.exec(readFileSync('docs/existing-nats.md', 'utf8')) ?? [];

test.after.always(() => rmSync(directory, { recursive: true }));

type Setup = {
  /** The first version of nats-server with these settings. */
  readonly since?: string;
  readonly leafnodes?: string;
  readonly logins?: string;
  readonly login?: object;
  readonly tls?: Partial<typeof mutual>;
  readonly urlLogin?: string;
  readonly isClientPort?: true;
};
type Ending = { teardown(work: () => unknown): void };

async function start(t: Ending, { leafnodes = '', logins = users, login = node, urlLogin = '', ...setup }: Setup) {
  const configWith = (settings: string): string => `${logins}\nleafnodes { ${leafListen}\n${settings} }`;
  const server = await startNatsServer(configWith(leafnodes));
  t.teardown(() => server.stop());
  const options = { name: 'test', connectTimeoutMs: 60_000, servers: [server.url], ...login };
  const bus = await connectNats(options, ['client']);
  t.teardown(() => bus.close());
  const address = server.leafAddress;
  const servers = [setup.isClientPort ? server.url : `nats://${urlLogin}${address}`];
  return { server, configWith, bus, servers, shown: `nats://${address}`, nats: { ...options, tls: setup.tls } };
}

const serverOf = (bus: Bus): string => bus.serverOf?.('client') as string;

/** A setup without a pattern must work. */
const links: readonly (readonly [string, Setup, RegExp?])[] = [
  ['the block of the manual', { leafnodes: ofManual }],
  [
    "min_version at the server's own, and advertise",
    { leafnodes: `min_version: "${natsVersion}", advertise: "127.0.0.1:1"` },
  ],
  ['compression and no_advertise', { since: '2.10.0', leafnodes: 'compression: s2_best, no_advertise: true' }],
  ['isolation', { since: '2.12.2', leafnodes: 'isolate: true, write_deadline: "9s", write_timeout: close' }],
  ['a login in the URL beside a token', { ...token, leafnodes: ownLogin, urlLogin: 'leaf:other@' }],
  ["a wrong login in the URL beside the node's", { urlLogin: 'leaf:wrong@' }],
  ['a higher min_version', { leafnodes: 'min_version: "9.0.0"' }, /leafnodes\.min_version/],
  ['another login', { leafnodes: ownLogin }, /refused the log-in.*leafnodes\.authorization/],
  ['another account', { logins: accounts, leafnodes: ofManual }, /account \$G.*leafnodes\.authorization\.account/],
  ['a proxy', { since: '2.12.0', leafnodes: ofManual.replace('{', '{ proxy_required: true,') }, /proxy_required/],
  ['no TLS', { tls: { caFile } }, /offer TLS.*leafnodes\.tls/],
  ['an unknown CA', { leafnodes: tlsWith() }, /cannot trust.*leafnodes\.tls/],
  ['no client certificate', { leafnodes: tlsWith('verify: true'), tls: { caFile } }, /leafnodes\.tls.*verify/],
  ['an unmapped certificate', { leafnodes: tlsWith('verify_and_map: true'), tls: mutual }, /verify_and_map/],
  [
    'another pinned certificate',
    { leafnodes: tlsWith(`verify: true, pinned_certs: ["${'a'.repeat(64)}"]`), tls: mutual },
    /pinned_certs/,
  ],
  [
    'TLS first',
    { since: '2.10.0', leafnodes: tlsWith('handshake_first: true, timeout: 0.1') },
    /leafnodes\.tls\.handshake_first/,
  ],
  ['the client port', { isClientPort: true }, /is not a leafnode port.*leafnodes\.listen/],
];

for (const [name, setup, problem] of links.filter(([, { since = '2.9.0' }]) => hasNatsVersion(since))) {
  test(`with ${name}, the link ${problem ? 'names the setting' : 'works'}`, async (t) => {
    const { nats, servers, bus } = await start(t, setup);
    let nowMs = 0;
    const link = new LeafLink({ ...nats, servers }, bus, () => {}, { ...systemClock, nowMs: () => nowMs });
    t.teardown(() => link.close());
    await until('the link has its result', () => {
      if (problem ? problem.test(link.problem ?? '') : link.problem === undefined) return true;
      throw new Error(link.problem ?? 'the link works');
    });
    if (problem === undefined) await until('it can be a standby', () => link.isStandbyFor(serverOf(bus)));
    else t.false(link.isStandbyFor(serverOf(bus)));
    t.false(link.isDown, 'just after the start');
    nowMs = 5000;
    t.is(link.isDown, problem !== undefined);
  });
}

test('without a leafnode port, the link says how to open one', async (t) => {
  const { nats, bus } = await start(t, {});
  const link = new LeafLink({ ...nats, servers: [`nats://127.0.0.1:${await freePort()}`] }, bus, () => {});
  t.teardown(() => link.close());
  t.regex(link.problem ?? '', /add `leafnodes \{ port: .*restart.*jetstreamLeafServers/);
});

async function startStandby(t: Ending, setup: Setup, subjects: readonly string[]) {
  const started = await start(t, setup);
  const link = new LeafLink({ ...started.nats, servers: started.servers }, started.bus, () => {});
  t.teardown(() => link.close());
  const got: BusMessage[] = [];
  const subscriptions = subjects.map((subject) => link.subscribe(subject, 'q', (message) => got.push(message)));
  const deliver = async (subject: string, replyTo = '', from = started.bus): Promise<BusMessage> => {
    got.length = 0;
    const arrived = () => got.find((message) => message.subject === subject);
    await until(`${subject} reaches the standby`, () => {
      from.publish('client', subject, Buffer.from('x'), { replyTo });
      return arrived() !== undefined;
    });
    return arrived() as BusMessage;
  };
  return { ...started, link, subscriptions, deliver };
}

const limitedTo = (permissions: object): string =>
  `accounts { STORE { users: [${JSON.stringify({ ...node, permissions })}] } }`;

for (const [name, setup, followedServer, expectedMs] of [
  ['a failed login', { leafnodes: ownLogin }, undefined, [2000, 4000]],
  ['a failed self-test', { logins: limitedTo({ publish: ['a'] }) }, undefined, [2000, 4000]],
  ['meeting the wrong server', {}, 'another', [50, 75]],
] as const) {
  test(`after ${name}, a standby pauses for ${expectedMs[0]} ms and then longer`, async (t) => {
    const { nats, servers, bus } = await start(t, setup);
    const pausesMs: number[] = [];
    const link = new StandbyLink({ ...nats, servers }, bus, {
      ...systemClock,
      after: (delayMs, action) => systemClock.after(0, pausesMs.push(delayMs) < 2 ? action : () => {}),
    });
    t.teardown(() => link.close());
    link.followServer(followedServer ?? serverOf(bus));
    await until('it has tried twice', () => pausesMs.length === 2);
    t.deepEqual(pausesMs, [...expectedMs]);
  });
}

/** A proxy that closes a leaf connection for a message above `maxBytes`, as only newer servers do. Returns its URL. */
async function startStrictProxy(t: Ending, leafAddress: string, maxBytes: number): Promise<string> {
  const { hostname, port } = new URL(`nats://${leafAddress}`);
  const proxy = createServer((client) => {
    const server = createConnection(Number(port), hostname);
    for (const socket of [client, server]) socket.on('error', () => {});
    client.on('close', () => server.destroy());
    server.pipe(client);
    let sent = '';
    client.on('data', (bytes: Buffer) => {
      if (client.writableEnded) return;
      sent += bytes.toString('latin1');
      const sizes = [...sent.matchAll(/^[LH]MSG .* (\d+)\r\n/gm)].map(([, size]) => Number(size));
      if (sizes.some((size) => size > maxBytes)) {
        server.unpipe(client);
        client.end("-ERR 'Maximum Payload Violation'\r\n");
      } else server.write(bytes);
    });
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void proxy.close());
  return `nats://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}

for (const [owner, accountLimit, refusedSizes] of [
  ['the account', 50_000, [90_000, 80_000, 50_001]],
  ["the link's own login", 100_000, [90_000]],
] as const) {
  test(`the link loses its connection only once for messages above the limit of ${owner}`, async (t) => {
    const logins = `accounts { STORE { users: [${JSON.stringify(node)}], limits { max_payload: ${accountLimit} } } }`;
    const { nats, server, bus } = await start(t, { logins });
    await until('the client connection knows its limit', () => bus.maxPayloadBytes === accountLimit);
    const sizes: number[] = [];
    bus.subscribe('client', 'sizes', ({ payload }) => sizes.push(payload.length));
    const servers = [await startStrictProxy(t, server.leafAddress, 50_000)];
    let connections = 0;
    const link = new LeafLink({ ...nats, servers }, bus, (problem) => {
      if (problem === undefined) connections++;
    });
    t.teardown(() => link.close());
    const publish = (bytes: number): boolean => link.publish('sizes', Buffer.alloc(bytes), {});

    await until('the link is usable', () => link.hasSubscriber('sizes'));
    t.true(publish(90_000));
    await until('the link is usable again', () => connections === 2 && link.hasSubscriber('sizes'));
    t.deepEqual(refusedSizes.filter(publish), []);
    t.true(publish(50_000));
    await until('a message within the limit arrives', () => sizes.includes(50_000));
    t.is(connections, 2);
  });
}

test('a leaf login gets more time than a greeting, and only a connection that asks keeps the announcements', async (t) => {
  const { nats, servers, bus } = await start(t, {});
  bus.subscribe('client', 'a', () => {});
  await bus.flush('client');
  const settings = { lane: 'client', isLeaf: true, timeoutMs: 30_000, signal: new AbortController().signal } as const;
  for (const keepsInterest of [true, false]) {
    const timeoutsMs: number[] = [];
    const attempt = await dialAddresses(
      new ServerPool(servers).next(),
      nats,
      { ...settings, keepsInterest },
      (target) => openWire({ ...target, restartTimeout: (timeoutMs) => timeoutsMs.push(timeoutMs) }, false),
    );
    if (!isConnection(attempt)) throw new Error(attempt.messageTemplate);
    attempt.destroy();
    t.deepEqual([timeoutsMs, attempt.subscribedSubjects?.has('a')], [[60_000], keepsInterest || undefined]);
  }
});

test('the self-test does not fail while NATS has not processed the subscriptions', async (t) => {
  const { nats, servers, bus } = await start(t, { logins: accounts, leafnodes: ofManual });
  let flushes = 0;
  bus.flush = () => Promise.reject(new Error(`flush ${++flushes} got no response`));
  const problems: unknown[] = [];
  const link = new LeafLink({ ...nats, servers }, bus, (problem) => problems.push(problem));
  t.teardown(() => link.close());
  await until('more attempts than a test has are over', () => flushes > 100 || problems.length > 0);
  t.deepEqual(problems, []);
});

test('a restart of the server blames no setting, unless it has changed one', async (t) => {
  const { nats, servers, bus, server, configWith } = await start(t, {});
  const timers = new Set<() => void>();
  const after = (_: number, action: () => void) => {
    timers.add(action);
    return { cancel: () => void timers.delete(action) };
  };
  const problems: (string | undefined)[] = [];
  let nowMs = 0;
  const link = new LeafLink({ ...nats, servers }, bus, (problem) => problems.push(problem), {
    after,
    nowMs: () => (nowMs += 60_000),
  });
  t.teardown(() => link.close());
  const untilWorking = () => until('the link works', () => link.problem === undefined);
  const restartWith = async (config: string): Promise<void> => {
    const wasDown = link.isDown;
    await server.stop();
    await until('both connections are lost', () => link.problem !== undefined && !bus.isConnected('client'));
    t.is(timers.size, 0);
    t.is(link.isDown, wasDown, 'a restart alone does not put the link down');
    server.reload(config);
    await server.start();
  };
  await untilWorking();
  problems.length = 0;
  await restartWith(configWith(''));
  await untilWorking();
  t.deepEqual(problems, ['the leaf connection to NATS was lost; the node is reconnecting', undefined]);

  await restartWith(configWith(ownLogin));
  await until('the login is named', () => /leafnodes\.authorization/.test(link.problem ?? ''));
  t.true(link.isDown);
  await restartWith(configWith(''));
  await untilWorking();

  await restartWith(users);
  await until('the client connection is back', () => timers.size === 1);
  for (const action of [...timers]) action();
  t.regex(link.problem ?? '', /jetstreamLeafServers/);
});

test('a standby survives a restart, hides internal reply subjects, and reports denied subjects', async (t) => {
  const logins = limitedTo({ subscribe: ['_INBOX.>', 'kv.>', '$KV.>', '$JS.>'] });
  const subjects = ['secret', 'secrets.>', '$KV.>', 'kv.>'];
  const { server, configWith, link, subscriptions, deliver } = await startStandby(t, { logins }, subjects);
  const refusals = () => subscriptions.map(({ refusal }) => refusal?.message.replace(/.*(subscribe to|: set) /, ''));
  t.is((await deliver('kv.a', '_kv.cluster.raft.n1')).replyTo, undefined);
  const setting = 'default_js_domain: { "STORE": "" }';
  t.deepEqual(refusals(), ['secret', 'secrets.>', setting, undefined]);
  const lost = new Promise<void>((resolve) => link.onStandbyLost(resolve));
  await server.stop();
  await lost;
  server.reload(`${configWith('')}\n${setting}`);
  await server.start();
  t.is((await deliver('$KV.b.k', '_INBOX.a')).replyTo, '_INBOX.a');
  t.deepEqual(refusals(), ['secret', 'secrets.>', undefined, undefined]);
});

test('a standby with a generated login and TLS answers another account, and gets the default subjects', async (t) => {
  const permissions = nodePermissions({ cluster: 'c', subjectPrefix: 'kv', jetstreamDefault: true });
  const app = { user: 'app', password: 'other' };
  const user = { ...node, permissions: { ...permissions, publish: [...permissions.publish, '_R_.>'] } };
  const STORE = { users: [user], exports: [{ service: 'kv.>' }] };
  const APP = { users: [app], imports: [{ service: { account: 'STORE', subject: 'kv.>' } }] };
  const logins = `accounts: ${JSON.stringify({ STORE, APP })}\ndefault_js_domain: { STORE: "" }`;
  const login = { ...node, inboxPrefix: inboxPrefixOf('node', { cluster: 'main' }) };
  const setup = { logins, login, leafnodes: tlsWith('verify: true'), tls: mutual };
  const { server, bus, link, deliver } = await startStandby(t, setup, ['kv.>']);
  const client = await connectNats({ name: 'app', servers: [server.url], ...app }, ['client']);
  t.teardown(() => client.close());
  const response = new Promise<BusMessage>((resolve) => {
    client.subscribe('client', 'reply', (message) => message.noResponders || resolve(message));
  });
  bus.publish('client', (await deliver('kv.a', 'reply', client)).replyTo as string, Buffer.from('done'));
  t.is((await response).payload.toString(), 'done');
  const late = link.subscribe('$KV.>', 'q', () => {});
  t.truthy(late.refusal);
  await until('the default subjects have passed their test', () => late.refusal === undefined);
});

const gateway = 'gateway { name: east, host: "127.0.0.1", port: -1 }\nsystem_account: SYS';
const withGateways = `${accounts.replace('{', '{ SYS {},')}\n${gateway}`;
const withoutStandby: readonly (readonly [string, string, RegExp])[] = [
  ['gateways', withGateways, /has gateways/],
  ['allow_responses', limitedTo({ publish: ['_INBOX.*'], allow_responses: true }), /cannot respond/],
  ['max_subscriptions', `${users}\nmax_subscriptions: 4`, /maximum subscriptions/],
];

for (const [name, logins, problem] of withoutStandby) {
  test(`with ${name} the link serves consumers, but is no standby`, async (t) => {
    const { link, bus } = await startStandby(t, { logins }, ['a', 'b', 'c', 'd', 'e']);
    await until('the link has its result', () => problem.test(link.standbyProblem ?? '') && !link.problem);
    t.false(link.isStandbyFor(serverOf(bus)));
  });
}

test('with gateways, a receiver in another NATS cluster is not blamed on jetstreamLeafServers', async (t) => {
  const { link } = await startStandby(t, { logins: withGateways }, []);
  link.followServer('another-server@west');
  await until('the link is usable', () => link.problem === undefined);
  t.regex(link.standbyProblem ?? '', /has gateways/);
});

/** Starts a watch whose next probe waits for `again`. If the port must not be `open`, its pauses are skipped. */
async function startWatch(t: Ending, setup: Setup, isOpen: boolean) {
  const started = await start(t, setup);
  const warnings: string[] = [];
  let next: (() => void) | undefined;
  const after = (delayMs: number, action: () => void) => {
    if (delayMs < reprobeDelayMs.open)
      return systemClock.after(isOpen && delayMs < reprobeDelayMs.unknown ? delayMs : 20, action);
    next = action;
    return { cancel: () => {} };
  };
  const logger = { ...silentLogger, warn: (_: object, text: string) => void warnings.push(text) };
  const { bus, nats, servers: jetstreamLeafServers } = started;
  const watch = new OpenLeafPortMonitor(
    { bus, logger, clock: { ...systemClock, after } },
    { nats, jetstreamLeafServers },
  );
  t.teardown(() => watch.stop());
  const again = async (): Promise<void> => {
    next?.();
    next = undefined;
    await until('the port is probed', () => next !== undefined);
  };
  await again();
  return { ...started, watch, warnings, again };
}

const isOld = !hasNatsVersion('2.12.0');
const ports: readonly (readonly [string, Setup, boolean])[] = [
  ['no authorization', {}, isOld],
  ['a token for clients', token, isOld],
  ['TLS alone', { leafnodes: tlsWith(), tls: mutual }, isOld],
  ['no TLS, which the nodes require', { tls: mutual }, isOld],
  ['min_version', { leafnodes: 'min_version: "2.9.0"' }, isOld],
  ["the nodes' account as its default", { logins: accounts, leafnodes: 'authorization { account: STORE }' }, isOld],
  ['the nodes in a named account', { logins: accounts }, false],
  ['a login that the URL has', { leafnodes: ownLogin, urlLogin: 'leaf:other@' }, false],
  ['client certificates', { leafnodes: tlsWith('verify: true'), tls: mutual }, false],
];

for (const [name, setup, isOpen] of ports) {
  test(`a port with ${name} is ${isOpen ? 'open' : 'closed'}`, async (t) => {
    const { watch, shown, warnings } = await startWatch(t, setup, isOpen);
    t.deepEqual([watch.status, warnings.length], isOpen ? [{ openLeafPorts: [shown] }, 1] : [{}, 0]);
  });
}

test('an open port is logged once and without its password, and the block of the manual closes it', async (t) => {
  const setup = { logins: `${users}\nno_auth_user: node`, urlLogin: 'leaf:other@' };
  const { watch, shown, warnings, again, server, configWith } = await startWatch(t, setup, true);
  await again();
  t.deepEqual(watch.status, { openLeafPorts: [shown] });
  await server.stop();
  server.reload(configWith(ofManual));
  await server.start();
  await again();
  t.deepEqual(watch.status, {});
  t.deepEqual(
    warnings.map((text) => text.split(',')[0]),
    [`the leafnode port ${shown} accepts connections without a login`],
  );
});
