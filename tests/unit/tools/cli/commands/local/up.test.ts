/**
 * Goal: `kvctl up` waits as long as the cluster makes progress, never stops a majority, and refuses by name options
 * that contradict the existing cluster. Method: fake processes, a clock that jumps, and real files.
 */
import fs, { mkdirSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import test, { type ExecutionContext } from '#ava';
import { isRingraftError, RingraftError } from '../../../../../../src/base/index.js';
import { loadConfig } from '../../../../../../src/protocol/config/index.js';
import { localJetStreamSettings } from '../../../../../../src/tools/cli/commands/setup/jetstream-access.js';
import {
  bootstrapSettings,
  checkConfigMatchesCluster,
  checkShardAndNodeCounts,
  readBootstrappedCluster,
  recordOrigin,
} from '../../../../../../src/tools/local-cluster/bootstrap-settings.js';
import { recordAdded } from '../../../../../../src/tools/local-cluster/membership.js';
import { FakeLocal } from '../../../../../support/fakes/fake-local.js';
import { inDirectory } from '../../../../../support/temporary-directory.js';

function aLocal(t: ExecutionContext): FakeLocal {
  const local = new FakeLocal();
  t.teardown(() => local.remove());
  return local;
}

/**
 * n2 was restarted and responds after `polls` polls. `installs` gives the number of snapshots it has installed at each
 * poll.
 */
function busy(local: FakeLocal, polls: number, installs: (look: number) => number): void {
  const { statusOf } = local.client;
  let look = 0;
  local.client.statusOf = (id, shardId) => {
    const status = statusOf?.(id, shardId);
    if (status === undefined) throw new Error('no status');
    if (id === 'n3') return { ...status, counters: { snapshotsInstalled: installs(look), snapshotBytesReceived: 1 } };
    if (id === 'n2' && ++look < polls) throw new RingraftError('TIMEOUT', 'it is busy');
    return status;
  };
  local.kill('n2');
}

test('up waits for minutes while snapshots are being installed, and says what it waits for', async (t) => {
  const local = aLocal(t);
  // One poll every 50 ms: 200 s in all, with progress every 20 s.
  busy(local, 4000, (look) => Math.floor(look / 400));
  const { code, err } = await local.run(['up']);
  t.is(code, 0, err);
  t.regex(err, /^waiting {2}n2 is not responding yet; n3 is receiving Raft snapshots \(9 installed\)$/m);
});

test('at a terminal, what up waits for has no percentage, and is erased at the end', async (t) => {
  const local = aLocal(t);
  busy(local, 400, () => 0);
  const { code, err } = await local.run(['up'], { errIsTTY: true });
  t.is(code, 0, err);
  t.notRegex(err, /%|░/);
  t.true(err.slice(err.lastIndexOf('waiting')).includes('\x1b[2K'), JSON.stringify(err));
});

test('up gives up when nothing has changed for a minute, and leaves what runs alone', async (t) => {
  const local = aLocal(t);
  busy(local, 4000, (look) => Math.min(3, Math.floor(look / 400)));
  const { code, err } = await local.run(['up']);
  t.is(code, 1);
  t.regex(
    err,
    /UNREACHABLE: the cluster is not ready, and has made no progress for 60 s: n2 .* responding.*; n3 is receiving/,
  );
  t.deepEqual(local.signals, []);
});

test('up does not wait for a leader of a range that a recovery has lost', async (t) => {
  const local = aLocal(t);
  const { client } = local;
  const { map } = await client.map();
  const shards = map.shards.map((shard) => ({ ...shard, isLost: true as const }));
  client.map = async () => ({ map: { ...map, shards }, leaders: [null] });
  const { statusOf } = client;
  client.statusOf = (id, shardId) => {
    const status = statusOf?.(id, shardId);
    if (status === undefined) throw new Error('no status');
    return { ...status, shards: [] };
  };
  local.kill('n2');
  const { code, err } = await local.run(['up']);
  t.is(code, 0, err);
});

test('up names the nodes that keep their state in LevelDB, and says nothing of those on RocksDB', async (t) => {
  const local = aLocal(t);
  const { statusOf } = local.client;
  const engines: Record<string, string> = { n1: 'rocksdb', n2: 'rocksdb', n3: 'rocksdb' };
  local.client.statusOf = (id, shardId) => {
    const status = statusOf?.(id, shardId);
    if (status === undefined) throw new Error('no status');
    return { ...status, engine: engines[id] as string };
  };
  local.kill('n2');
  t.notRegex((await local.run(['up'])).err, /LevelDB|RocksDB/);
  engines.n2 = 'classic-level';
  local.kill('n2');
  const { code, err } = await local.run(['up']);
  t.is(code, 0, err);
  t.regex(err, /^nodes that use LevelDB instead of RocksDB: n2$/m);
});

test('up ends when its nats-server has stopped, even if another process responds on that port', async (t) => {
  const local = aLocal(t);
  busy(local, 4000, (look) => {
    if (look === 10) local.kill('nats-server');
    return look;
  });
  const { code, err } = await local.run(['up']);
  t.is(code, 1);
  t.regex(err, /UNREACHABLE: nats-server stopped\. .* log/);
});

test('while a cluster runs, options for a different one are refused by name, and nothing is started', async (t) => {
  const local = aLocal(t);
  local.kill('n2');
  for (const [options, said] of [
    [
      ['--shards', '8'],
      /--shards 8: the local cluster was created with 1 shard\. To add shards, use `kvctl cluster grow-shards`.*`kvctl up --fresh --state-dir \S+`/,
    ],
    [['--nodes', '5'], /--nodes 5: the local cluster has 3 nodes: n1, n2, n3\. To add a node, use `kvctl node add`/],
    [['--port', '4998'], /running at nats:\/\/127\.0\.0\.1:4999\. .*`kvctl down`/],
    [['--fresh'], /--fresh would delete its data\. Stop it first with `kvctl down`/],
    [['--topology', 'clustered'], /is already running with one nats-server/],
  ] as const) {
    const { code, err } = await local.run(['up', ...options]);
    t.is(code, 4, options.join(' '));
    t.regex(err, said);
  }
  t.deepEqual(local.startedCommands, []);
  const same = await local.run(['up', '--shards', '1', '--nodes', '3', '--port', '4999', '--topology', 'single']);
  t.is(same.code, 0, same.err);
  t.is(local.startedCommands.length, 1);
});

test.serial('a terminal gets no error code for a missing nats-server, and a script the usual ones', async (t) => {
  const local = aLocal(t);
  for (const id of ['n1', 'n2', 'n3', 'nats-server']) local.kill(id);
  const [{ existsSync }, { NATS_SERVER }] = [fs, process.env];
  t.teardown(() => {
    fs.existsSync = existsSync;
    syncBuiltinESMExports();
    if (NATS_SERVER !== undefined) process.env.NATS_SERVER = NATS_SERVER;
  });
  delete process.env.NATS_SERVER;
  fs.existsSync = (path) => !String(path).endsWith('/nats-server') && existsSync(path);
  syncBuiltinESMExports();
  for (const [errIsTTY, said] of [
    [true, /^kvctl: nats-server is missing\./],
    [false, /^kvctl: UNREACHABLE: nats-server is missing\./],
  ] as const) {
    const { code, err } = await local.run(['up'], { errIsTTY });
    t.is(code, 1);
    t.regex(err, said);
  }
});

const nodes = ['n1', 'n2', 'n3'].map((id) => ({ id, zone: `z${id}` }));

/**
 * Sets up a cluster that was bootstrapped with options and then stopped. Returns the path of its configuration file.
 */
function founded(directory: string, file: object, options: object): string {
  const source = join(directory, 'mine.json');
  writeFileSync(source, JSON.stringify(file));
  mkdirSync(join(directory, 'data', 'n1'), { recursive: true });
  recordOrigin(directory, source, loadConfig(source));
  writeFileSync(join(directory, 'cluster.config.json'), JSON.stringify({ ...file, ...options }));
  return source;
}

const refusal = (action: () => void): string => {
  try {
    action();
  } catch (error) {
    return isRingraftError(error, 'CONFLICT') ? error.message : `another error: ${error}`;
  }
  return '';
};

test('the bootstrap options of a cluster are recovered from its own configuration file', (t) =>
  inDirectory('founded', async (directory) => {
    t.is(readBootstrappedCluster(directory, 'usual.json'), undefined);
    const file = { cluster: 'test', shards: 16, nodes, engine: { type: 'classic-level' } };
    const source = founded(directory, file, { shards: 4 });
    mkdirSync(join(directory, 'data', 'n4'));
    recordAdded(directory, { id: 'n4', zone: 'z4', weight: 1 });
    const found = readBootstrappedCluster(directory, 'usual.json');
    if (found === undefined) throw new Error('nothing was found');
    t.like(found, { source, members: ['n1', 'n2', 'n3', 'n4'] });
    t.like(found.config, { shards: 4, replication: 3 });
    t.is(
      refusal(() => checkConfigMatchesCluster(found, source, true)),
      '',
      'an option went before it',
    );
    const settings = bootstrapSettings(directory, { engine: { cacheBytes: 1000 } });
    t.like(settings, {
      cluster: 'test',
      shards: 4,
      replication: 3,
      engine: { type: 'classic-level', cacheBytes: 1000 },
    });
    for (const counts of [{}, { shards: 4 }, { nodes: 3 }, { nodes: 4 }])
      t.is(
        refusal(() => checkShardAndNodeCounts(found, counts)),
        '',
      );
    t.regex(
      refusal(() => checkShardAndNodeCounts(found, { shards: 16 })),
      /^--shards 16: .*created with 4 shards/,
    );
    t.regex(
      refusal(() => checkShardAndNodeCounts(found, { shards: 2 })),
      /created with 4 shards\. To delete all data/,
    );
    t.regex(
      refusal(() => checkShardAndNodeCounts(found, { nodes: 5 })),
      /^--nodes 5: .*has 4 nodes: n1, n2, n3, n4/,
    );
  }));

test('a changed or different configuration file is refused, with the differences', (t) =>
  inDirectory('founded', async (directory) => {
    const file = { cluster: 'test', shards: 16, nodes };
    const source = founded(directory, file, { shards: 4 });
    const found = readBootstrappedCluster(directory, 'usual.json');
    if (found === undefined) throw new Error('nothing was found');
    const other = join(directory, 'other.json');
    writeFileSync(other, JSON.stringify(file));
    t.regex(
      refusal(() => checkConfigMatchesCluster(found, other, false)),
      /other\.json conflicts .*: shards is 4 in the cluster, but 16 in the file/,
    );
    writeFileSync(other, JSON.stringify({ ...file, shards: 4, limits: { maxValueBytes: 1000 } }));
    t.is(
      refusal(() => checkConfigMatchesCluster(found, other, false)),
      '',
      'what may differ does',
    );
    for (const [change, said] of [
      [{ shards: 8 }, /mine\.json conflicts .*: shards is 4 in the cluster, but 8 in the file/],
      [{ replication: 1 }, /replication is 3 in the cluster, but 1 in the file/],
      [{ engine: { type: 'classic-level' } }, /engine\.type is rocksdb in the cluster, but classic-level in the file/],
      [{ nodes: [...nodes, { id: 'n4' }] }, /nodes is n1 \(zone zn1\), .*change nodes with `kvctl node add`/],
    ] as const) {
      writeFileSync(source, JSON.stringify({ ...file, ...change }));
      t.regex(
        refusal(() => checkConfigMatchesCluster(found, source, true)),
        said,
      );
    }
    mkdirSync(join(directory, 'data', 'n4'));
    recordAdded(directory, { id: 'n4', zone: 'z4', weight: 1 });
    writeFileSync(source, JSON.stringify({ ...file, nodes: [...nodes, { id: 'n4' }] }));
    const now = readBootstrappedCluster(directory, 'usual.json');
    t.is(
      refusal(() => checkConfigMatchesCluster(now ?? found, source, true)),
      '',
      'it names the nodes there are by now',
    );
  }));

test('up serves JetStream KV clients unless the configuration has its own settings for them', (t) => {
  t.deepEqual(localJetStreamSettings({}), { jetstreamDefault: true, jetstreamManagesBuckets: true });
  t.like(localJetStreamSettings({ jetstreamManagesBuckets: false }), { jetstreamManagesBuckets: false });
  t.is(localJetStreamSettings({ jetstreamDefault: false }), undefined);
  t.is(localJetStreamSettings({ jetstreamDomain: 'store' }), undefined);
});
