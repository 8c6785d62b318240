/**
 * Goal: without a majority kvctl reads each range from the best surviving replica, names the missing ranges, and says
 * how to proceed.
 */
import test from '#ava';
import { nodeId, RingraftError, shardId } from '../../../../../src/base/index.js';
import { initHash, ringHash } from '../../../../../src/protocol/ring/index.js';
import type { MapShard, ShardStatus } from '../../../../../src/protocol/wire/index.js';
import { chooseExpired } from '../../../../../src/tools/backup/prune.js';
import { suggestSiblingDirectory } from '../../../../../src/tools/cli/commands/backup/level-one-backup.js';
import { aClusterMap, aMapShard } from '../../../../support/builders/maps.js';
import { aNode, aShard } from '../../../../support/builders/statuses.js';
import { FakeClient, fakeServerEnv, fastForwardClock, kvctl } from '../../../../support/fakes/fake-client.js';

await initHash();
const nodes = ['n1', 'n2', 'n3', 'n4', 'n5'].map(nodeId);
const half = 2 ** 31;
const keys = [...'abcdefghijkl'];
const shardOf = (key: string): number => (ringHash(Buffer.from(key)) < half ? 1 : 2);

/** By node and shard. */
type Replicas = Record<string, Record<number, Partial<ShardStatus>>>;

const at = (appliedIndex: number): Partial<ShardStatus> => ({
  appliedIndex,
  commitIndex: appliedIndex,
  lastIndex: appliedIndex,
});

/** Two shards on five nodes, of which only those in `replicas` run. Each value is the node that served it. */
function survivors(
  replicas: Replicas,
  fails: (node: string, key: string) => boolean = () => false,
  second: Partial<MapShard> = {},
): FakeClient {
  const client = new FakeClient();
  const shards = [
    aMapShard({ id: shardId(1), arcStart: 0, arcEnd: half }, nodes),
    aMapShard({ id: shardId(2), arcStart: half, arcEnd: 2 * half }, nodes, second),
  ];
  client.clusterMap = { map: aClusterMap(nodes, shards), leaders: [null, null] };
  client.statusOf = (node) => {
    const held = replicas[node];
    if (held === undefined) throw new RingraftError('UNREACHABLE', 'nobody listens');
    return aNode(
      node,
      Object.entries(held).map(([id, fields]) => aShard({ shardId: shardId(Number(id)), leaderNode: null, ...fields })),
    );
  };
  client.scanReplicas = async function* (_bucket, node, ranges, { gte = '' } = {}) {
    for (const key of keys) {
      const isAsked = ranges.some(({ arcStart }) => shardOf(key) === (arcStart === 0 ? 1 : 2));
      if (!isAsked || key < gte.toString()) continue;
      if (fails(node, key)) throw new RingraftError('TIMEOUT', 'no page');
      yield { key: Buffer.from(key), value: Buffer.from(node), revision: 1 };
    }
  };
  return client;
}

async function exported(client: FakeClient, ...more: string[]) {
  const { code, out, err } = await kvctl(['export', '--consistency', 'one', ...more], {
    client,
    clock: fastForwardClock(),
  });
  const lines = out.toString().split('\n').filter(Boolean);
  return { code, err, records: lines.map((line) => `${JSON.parse(line).key} ${JSON.parse(line).value}`) };
}

const from = (nodeOf: (key: string) => string | undefined): string[] =>
  keys.flatMap((key) => (nodeOf(key) === undefined ? [] : `${key} ${nodeOf(key)}`));

test('each range is read from the replica that has applied the most, in key order', async (t) => {
  const client = survivors({ n1: { 1: at(9), 2: at(7) }, n2: { 1: at(8), 2: { ...at(8), lastIndex: 11 } } });
  const { code, records, err } = await exported(client);
  t.is(code, 0);
  t.deepEqual(
    records,
    from((key) => `n${shardOf(key)}`),
  );
  t.regex(err, /newest acknowledged writes may be missing.*not saved: 3 log entries/s);
});

test('a damaged replica is read only where there is no other', async (t) => {
  const damaged = { ...at(9), damage: 'checksum' };
  const { records } = await exported(survivors({ n1: { 1: at(5) }, n2: { 1: damaged, 2: damaged } }));
  t.deepEqual(
    records,
    from((key) => `n${shardOf(key)}`),
  );
});

test('a node that is replaying its log is waited for', async (t) => {
  const replicas = { n1: { 1: at(5), 2: at(5) }, n2: { 1: { ...at(9), appliedIndex: 1 }, 2: at(9) } };
  const client = survivors(replicas);
  const { statusOf } = client;
  client.statusOf = (node) => {
    if (node === 'n2' && replicas.n2[1].appliedIndex < 9) replicas.n2[1].appliedIndex++;
    return (statusOf as NonNullable<typeof statusOf>)(node);
  };
  t.deepEqual(
    (await exported(client)).records,
    from(() => 'n2'),
  );
});

test('after a replica fails the next one continues, and the other replicas of its node are still read', async (t) => {
  const isBroken = (key: string): boolean => shardOf(key) === 2 && key > 'e';
  const replicas = { n1: { 1: at(9), 2: at(9) }, n2: { 1: at(8), 2: at(8) } };
  const { code, records, err } = await exported(survivors(replicas, (node, key) => node === 'n1' && isBroken(key)));
  t.is(code, 0);
  t.deepEqual(
    records,
    from((key) => (isBroken(key) ? 'n2' : 'n1')),
  );
  t.regex(err, /n1 cannot serve shard 2/);
});

test('a range with no replica, an empty one or a failing one is named, and --partial saves the rest', async (t) => {
  const clusters = [
    survivors({ n1: { 1: at(9) } }),
    survivors({ n1: { 1: at(9), 2: at(0) } }),
    survivors({ n1: { 1: at(9), 2: at(9) } }, (_, key) => shardOf(key) === 2),
  ];
  for (const client of clusters) {
    const refused = await exported(client);
    t.is(refused.code, 5);
    t.regex(refused.err, /shard 2 \(80000000-ffffffff, on n1 n2 n3 n4 n5\).*--partial/s);
    const { code, records, err } = await exported(client, '--partial');
    t.is(code, 8);
    t.deepEqual(
      records,
      from((key) => (shardOf(key) === 1 ? 'n1' : undefined)),
    );
    t.regex(err, /incomplete: it lacks 50% of the ring: shard 2 /);
  }
});

test('a prefix within one shard needs no other, and --partial exits with 0 if nothing is missing', async (t) => {
  const prefix = `{${keys.find((key) => shardOf(`{${key}}`) === 1)}}`;
  t.is((await exported(survivors({ n1: { 1: at(9) } }), '--partial', '--prefix', prefix)).code, 0);
});

test('the half of a split that no survivor has applied is read from the shard that was split', async (t) => {
  const client = survivors({ n1: { 1: at(9) } }, undefined, { split: { from: shardId(1), epoch: 1 } });
  t.deepEqual(
    (await exported(client)).records,
    from(() => 'n1'),
  );
});

test('--partial needs level one, and an environment variable sets neither', async (t) => {
  for (const command of [['export'], ['backup', 'create', 'nowhere']]) {
    const { code, err } = await kvctl([...command, '--partial'], {
      env: { ...fakeServerEnv, KVCTL_CONSISTENCY: 'one' },
    });
    t.is(code, 2);
    t.regex(err, /--partial requires --consistency one/);
  }
});

test('a read without a leader keeps its code, and points to level one and to recovery', async (t) => {
  const client = new FakeClient();
  client.failure = new RingraftError('NO_LEADER', 'shard 1 has no leader');
  for (const command of [['get', 'a'], ['exists', 'a'], ['ttl', 'a'], ['count'], ['scan'], ['keys'], ['export']]) {
    const { code, err } = await kvctl([...command, '-o', 'json'], { client });
    t.is(code, 5);
    const { message, ...fields } = JSON.parse(err).error;
    t.deepEqual(fields, { code: 'NO_LEADER', happened: 'no' });
    t.regex(message, /^shard 1 has no leader; .*--consistency one.*kvctl cluster recover/);
  }
});

test('an export reads a snapshot, and names level one if it cannot', async (t) => {
  const client = new FakeClient();
  await kvctl(['export'], { client });
  t.like(client.calls.at(-1), { method: 'scan', options: { snapshot: true } });
  t.is((await kvctl(['export', '--no-snapshot'], { client })).code, 2);
  client.failure = new RingraftError('SNAPSHOT_LOST', 'the snapshot has ended');
  t.regex((await kvctl(['export'], { client })).err, /SNAPSHOT_LOST: .*`kvctl export --consistency one`/);
});

test('the directory that is proposed for a backup at level one is outside the usual one', (t) => {
  t.deepEqual(['/backups/', 's3://b/kv/', 's3://b', "/anna's backups"].map(suggestSiblingDirectory), [
    '/backups-salvage',
    's3://b/kv-salvage',
    'NEW-DIRECTORY',
    "'/anna'\\''s backups-salvage'",
  ]);
});

test('a backup at level one replaces no other in a prune, and stays', (t) => {
  const known = [{ id: 'a' }, { id: 'b' }, { id: 'c', consistency: 'one' as const }].map((fields, takenAtMs) => {
    const common = { format: 'ringraft-backup' as const, version: 1, cluster: 'c', shards: 1, revision: 1 };
    return { id: fields.id, manifest: { ...common, ...fields, takenAtMs, buckets: [], files: [] } };
  });
  t.deepEqual(chooseExpired(known, { newest: 1, daily: 0, weekly: 0, monthly: 0 }).old, ['a']);
});
