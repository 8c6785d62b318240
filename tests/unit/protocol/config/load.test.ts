/** Goal: flags win over the environment, the environment over the file, the file over the defaults. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { loadConfig } from '../../../../src/protocol/config/index.js';

const directory = mkdtempSync(join(tmpdir(), 'ringraft-config-'));
test.after.always(() => rmSync(directory, { recursive: true, force: true }));
const path = join(directory, 'cluster.config.json');
const nodes = [{ id: 'n1' }, { id: 'n2' }, { id: 'n3' }];
writeFileSync(
  path,
  JSON.stringify({ cluster: 'c', nodes, raft: { leaseMs: 120 }, nats: { servers: ['nats://file:1'] } }),
);

test('flags, then environment, then file, then defaults', (t) => {
  const env = { KVD_RAFT__LEASE_MS: '110', KVD_SHARDS: '8' };
  t.is(loadConfig(path).raft.voteHoldMs, 150);
  t.is(loadConfig(path).raft.leaseMs, 120);
  t.is(loadConfig(path, { env }).raft.leaseMs, 110);
  t.is(loadConfig(path, { env, overrides: ['raft.leaseMs=100'] }).raft.leaseMs, 100);
  t.is(loadConfig(path, { env, overrides: ['raft.leaseMs=100', 'raft.leaseMs=90'] }).raft.leaseMs, 90);
  t.is(loadConfig(path, { env, overrides: ['raft.leaseMs=100'] }).shards, 8);
});

test('a duration is a number of milliseconds or text with a unit, in every source', (t) => {
  const written = join(directory, 'durations.json');
  const buckets = [{ name: 'a', id: 1, ttlMs: '2 days' }];
  writeFileSync(written, JSON.stringify({ cluster: 'c', nodes, buckets, management: { downAfterMs: '1h30m' } }));
  const env = { KVD_RAFT__QUIESCE_AFTER_MS: '1.5s' };
  const config = loadConfig(written, { env, overrides: ['raft.leaseMs=100ms', 'raft.voteHoldMs=160'] });
  t.is(config.buckets[0]?.ttlMs, 172_800_000);
  t.is(config.management.downAfterMs, 5_400_000);
  t.like(config.raft, { quiesceAfterMs: 1500, leaseMs: 100, voteHoldMs: 160 });
  for (const [override, message] of [
    ['management.downAfterMs=soon', /management\.downAfterMs: .*found "soon"/],
    ['management.downAfterMs="500"', /management\.downAfterMs: .*found "500"/],
    ['management.downAfterMs=2 weeks', /management\.downAfterMs: .*found 1209600000/],
  ] as const) {
    t.throws(() => loadConfig(path, { overrides: [override] }), { message }, override);
  }
});

test('a size is a number of bytes or text with a unit, in every source', (t) => {
  const written = join(directory, 'sizes.json');
  writeFileSync(written, JSON.stringify({ cluster: 'c', nodes, buckets: [{ name: 'a', id: 1, maxBytes: '1TiB' }] }));
  const overrides = ['memory=1G', 'management.snapshotBytesPerSecond=10MB/s'];
  const config = loadConfig(written, { env: { KVD_ENGINE__CACHE_BYTES: '512Mi' }, overrides });
  t.deepEqual(
    [config.buckets[0]?.maxBytes, config.memory, config.management.snapshotBytesPerSecond, config.engine.cacheBytes],
    [2 ** 40, 1e9, 1e7, 2 ** 29],
  );
  t.throws(() => loadConfig(path, { overrides: ['wal.segmentBytes=16m'] }), { message: /segmentBytes: .*found "16m"/ });
});

test('a configuration that Windows saved is read as any other', (t) => {
  const text = JSON.stringify({ cluster: 'c', nodes });
  const asSaved = {
    'utf8.json': Buffer.from(`\ufeff${text}`),
    'utf16le.json': Buffer.from(`\ufeff${text}`, 'utf16le'),
    'utf16be.json': Buffer.from(`\ufeff${text}`, 'utf16le').swap16(),
  };
  for (const [name, bytes] of Object.entries(asSaved)) {
    writeFileSync(join(directory, name), bytes);
    t.is(loadConfig(join(directory, name)).nodes.length, 3, name);
  }
});

test('NATS_URL replaces the servers; KVD_NODE and KVD_CONFIG are no settings', (t) => {
  const env = { NATS_URL: 'nats://a:1, nats://b:2', KVD_NODE: 'n1', KVD_CONFIG: 'x', HOME: '/', KVD_: 'x', KVD: 'x' };
  t.deepEqual(loadConfig(path, { env }).nats.servers, ['nats://a:1', 'nats://b:2']);
  t.deepEqual(loadConfig(path).nats.servers, ['nats://file:1']);
});

test('the variables that Kubernetes sets for a service called kvd are ignored; a misspelt one is refused', (t) => {
  const env = {
    KVD_SERVICE_HOST: '10.0.0.1',
    KVD_SERVICE_PORT: '4222',
    KVD_SERVICE_PORT_CLIENT: '4222',
    KVD_PORT: 'tcp://10.0.0.1:4222',
    KVD_PORT_4222_TCP_ADDR: '10.0.0.1',
  };
  t.deepEqual(loadConfig(path, { env }), loadConfig(path));
  t.throws(() => loadConfig(path, { env: { KVD_SERVICE: 'x' } }), { message: /service: unknown setting/ });
});

test('an override may be JSON or text, may add a new setting, and must have a path', (t) => {
  const config = loadConfig(path, {
    overrides: ['nats.servers=["nats://x:1"]', 'log.level=debug', 'buckets=[{"name":"a","id":2}]'],
  });
  t.deepEqual(config.nats.servers, ['nats://x:1']);
  t.is(config.log.level, 'debug');
  const usual = {
    mode: 'consistent',
    ttlMs: 0,
    maxValueBytes: 0,
    cacheShare: 0,
    announce: false,
  } as const;
  t.deepEqual(config.buckets, [{ name: 'a', id: 2, ...usual }]);
  t.throws(() => loadConfig(path, { overrides: ['shards'] }), { message: /--set must be PATH=VALUE/ });
  t.throws(() => loadConfig(path, { overrides: ['=1'] }), { message: /--set must be PATH=VALUE/ });
  t.throws(() => loadConfig(path, { overrides: ['shrads=4'] }), {
    message: /shrads: unknown setting; did you mean shards/,
  });
  t.throws(() => loadConfig(path, { env: { KVD_SHRADS: '4' } }), { message: /shrads: unknown setting/ });
});

test('the data directory is next to the configuration, and the loaded configuration is immutable', (t) => {
  const config = loadConfig(path);
  t.is(config.dataDirectory, join(directory, '.ringraft', 'data'));
  t.is(loadConfig(path, { overrides: ['dataDirectory=/var/lib/kv'] }).dataDirectory, '/var/lib/kv');
  t.true(Object.isFrozen(config) && Object.isFrozen(config.raft) && Object.isFrozen(config.nodes[0]));
});

test('an override cannot reach the prototype of objects', (t) => {
  for (const override of ['__proto__.polluted=1', 'constructor.prototype.polluted=1', 'raft.__proto__.polluted=1']) {
    t.throws(() => loadConfig(path, { overrides: [override] }), { code: 'CONFIG' }, override);
    t.is(({} as Record<string, unknown>).polluted, undefined, override);
  }
});

test('the shipped configuration is valid', (t) => {
  t.true(loadConfig(join(process.cwd(), 'cluster.config.json')).nodes.length >= 3);
});

test('files of the connection are relative to the configuration, wherever the program was started', (t) => {
  const nats = { nkeySeedFile: 'node.nk', inboxPrefix: '_INBOX.node', tls: { caFile: '../ca.pem', keyFile: '/k.pem' } };
  const overrides = [`nats=${JSON.stringify({ ...nats, credentialsFile: 'a.creds', user: 'node.nk' })}`];
  t.like(loadConfig(path, { overrides }).nats, {
    nkeySeedFile: join(directory, 'node.nk'),
    credentialsFile: join(directory, 'a.creds'),
    inboxPrefix: '_INBOX.node',
    user: 'node.nk',
    tls: { caFile: join(directory, '..', 'ca.pem'), keyFile: '/k.pem' },
  });
  t.is(loadConfig(path).nats.tls, undefined);
  for (const wrong of ['_INBOX.>', '_INBOX.*', '_INBOX.', 'a b']) {
    t.throws(() => loadConfig(path, { overrides: [`nats.inboxPrefix=${wrong}`] }), { code: 'CONFIG' }, wrong);
  }
});

test('a WebSocket address is refused only for the leaf link, without its password', (t) => {
  const list = '["wss://me:secret@nats.example"]';
  for (const setting of ['nats.servers', 'remotes.other.servers'])
    t.notThrows(() => loadConfig(path, { overrides: [`${setting}=${list}`] }));
  const error = t.throws(() => loadConfig(path, { overrides: ['jetstreamDomain=d', `jetstreamLeafServers=${list}`] }));
  t.true(error?.message.includes('jetstreamLeafServers[0]: wss://nats.example: WebSocket addresses'), error?.message);
  t.notRegex(error?.message ?? '', /secret/);
});
