/**
 * Goal: a node with a missing log or a damaged state starts, and its replicas are rebuilt from their leaders under new ids, with no
 * acknowledged write lost. Method: real nodes are killed, bytes of their files flipped or removed, and afterwards another
 * node is killed, so that every read needs what was rebuilt.
 */
import { existsSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { initHash, ringHash } from '../../../../src/protocol/ring/index.js';
import type { NodeStatus, ReplicaDifference } from '../../../../src/protocol/wire/index.js';
import { leaderlessNamespace } from '../../../../src/storage/state-machine/index.js';
import { readyCluster } from '../../../support/cluster.js';
import { missingKeys } from '../../../support/real-cluster/missing-keys.js';
import {
  areRebuilt,
  isVoting,
  keepWriting,
  loadKeys,
  logDirectoryOf,
  replicaIds,
  settings,
  shards,
  untilStatus,
  type WrittenValues,
} from '../../../support/real-cluster/repair-fixture.js';
import { withEngine } from '../../../support/storage/engine-calls.js';
import { corruptSilently } from '../../../support/storage/silent-corruption.js';
import { corruptFile, removeTable, tablesIn } from '../../../support/storage/table-damage.js';
import { until } from '../../../support/until.js';

/** The first table file of a stopped node. Its writes are in a table file once the engine has been reopened. */
async function firstTable(state: string): Promise<string> {
  await withEngine('rocksdb', state, async () => {});
  return tablesIn(state)[0] as string;
}

t.before(initHash);

t.test(
  'a node whose log or state is gone is rebuilt once there is a majority, and so is a replica that the operator names',
  async (t) => {
    const cluster = await readyCluster(t, { shards, settings });
    const client = await cluster.client();
    const written: WrittenValues = new Map();
    await loadKeys(client, written, 'before/', 2000);
    const old = replicaIds(await client.admin.nodeStatus('n3'));
    // With one healthy replica per shard nothing can be repaired, so the damage stays visible. Stop the node
    // gracefully: otherwise the entries of the last seconds are only in memory and in the log.
    await cluster.signal('n3', 'SIGTERM');
    await cluster.signal('n2', 'SIGKILL');
    rmSync(logDirectoryOf(cluster, 'n3'), { recursive: true });
    cluster.startNode('n3');
    const damaged = await untilStatus(cluster, client, 'n3', ({ shards: all }) => all.length === shards + 1);
    for (const shard of damaged.shards) {
      t.match(
        shard,
        { role: 'damaged', damage: 'the replica has stored data, but its log is missing' },
        `shard ${shard.shardId}`,
      );
    }
    const shown = await cluster.kvctl(['status', '-o', 'json']);
    t.equal(shown.code, 5, 'kvctl status: down');
    const { nodes } = JSON.parse(shown.stdout.toString());
    t.match(nodes[2], {
      id: 'n3',
      damaged: damaged.shards.map(({ shardId, damage }) => ({ shardId, reason: damage })),
    });

    cluster.startNode('n2');
    const rebuilt = await untilStatus(cluster, client, 'n3', areRebuilt(old));
    t.same(await missingKeys(client, written), [], 'nothing acknowledged is lost');

    const before = new Map(rebuilt.shards.map(({ shardId, replicaId }) => [Number(shardId), replicaId]));
    const asked = await cluster.kvctl(['shard', 'rebuild', '2', '--node', 'n3', '--wait']);
    t.equal(asked.code, 0, asked.stderr);
    const waitedFor = (await client.admin.nodeStatus('n3')).shards.find(({ shardId }) => shardId === 2);
    t.match(waitedFor?.role, /^(leader|follower|candidate|preCandidate)$/, 'it votes when kvctl has ended');
    // Leaders are still being handed back.
    const after = await untilStatus(cluster, client, 'n3', areRebuilt(new Set()));
    for (const shard of after.shards) {
      t.ok(isVoting(shard), `shard ${shard.shardId} votes`);
      if (shard.shardId === 2) t.not(shard.replicaId, before.get(2), 'under a new id');
      else t.equal(shard.replicaId, before.get(shard.shardId), 'the others were left alone');
    }
    t.equal((await cluster.kvctl(['shard', 'rebuild', '99', '--node', 'n3'])).code, 1, 'there is no shard 99');
    await untilStatus(cluster, client, 'n2', areRebuilt(new Set()));
    await cluster.signal('n1', 'SIGKILL');
    await loadKeys(client, written, 'without n1/', 300);
    t.same(await missingKeys(client, written), [], 'n2 and the rebuilt n3 are a majority');
    cluster.startNode('n1');
    await untilStatus(cluster, client, 'n1', areRebuilt(new Set()));

    await cluster.signal('n3', 'SIGKILL');
    rmSync(join(cluster.directory, 'data', 'n3', 'state'), { recursive: true });
    cluster.startNode('n3');
    const replayed = await untilStatus(cluster, client, 'n3', areRebuilt(new Set()));
    t.same(replicaIds(replayed), replicaIds(after), 'a log that holds everything makes the state anew');
    await cluster.signal('n1', 'SIGKILL');
    t.same(await missingKeys(client, written), [], 'and once more, its state gone and its log there');
  },
);

t.test('a node with damaged state keeps its readable shards, and the others are rebuilt', async (t) => {
  const cluster = await readyCluster(t, { shards, settings });
  const client = await cluster.client();
  const written: WrittenValues = new Map();
  await loadKeys(client, written, 'before/', 1000);
  const state = join(cluster.dataDirectoryOf('n3'), 'state');
  const restart = async (harm: (table: string) => void): Promise<string> => {
    t.equal(await cluster.signal('n3', 'SIGTERM'), 0);
    harm(await firstTable(state));
    cluster.startNode('n3');
    await untilStatus(cluster, client, 'n3', areRebuilt(new Set()));
    return cluster.logOf('n3');
  };

  const partly = await restart((table) => {
    corruptFile(table, Math.floor(statSync(table).size / 10), 5000);
    writeFileSync(`${state}.reason`, 'a value does not match its checksum');
  });
  const [, replaced = ''] = /"replaced":\[([\d,]+)\]/.exec(partly) ?? [];
  const count = replaced.split(',').length;
  t.ok(replaced !== '' && count <= shards, `only what does not read is replaced: ${replaced}`);
  t.same(await missingKeys(client, written), [], 'nothing acknowledged is lost');

  await loadKeys(client, written, 'between/', 500);
  const wholly = await restart(removeTable);
  t.match(wholly, /"damage":"\d+\.sst is missing"/, 'the log names the file');
  t.ok(existsSync(`${state}.damaged`), 'the old files are kept for people');
  await cluster.signal('n1', 'SIGKILL');
  t.same(await missingKeys(client, written), [], 'n2 and the renewed n3 are a majority');
  cluster.startNode('n1');
  await untilStatus(cluster, client, 'n1', areRebuilt(new Set()));
  t.match(await until('the cluster is healthy', () => cluster.output('status')), /^Healthy/);
});

t.test('a node that finds damage while serving lets other replicas respond, and rebuilds its state', async (t) => {
  const cluster = await readyCluster(t, { shards, settings });
  const client = await cluster.client();
  const written: WrittenValues = new Map();
  await loadKeys(client, written, 'before/', 1000);
  const state = join(cluster.dataDirectoryOf('n3'), 'state');
  t.equal(await cluster.signal('n3', 'SIGTERM'), 0);
  const table = await firstTable(state);
  // Damage the middle, which startup does not read.
  corruptFile(table, Math.floor(statSync(table).size / 2));
  cluster.startNode('n3');
  await untilStatus(cluster, client, 'n3', areRebuilt(new Set()));
  t.notOk(existsSync(`${state}.damaged`), 'nobody has noticed it yet');

  const stop = keepWriting(client, written, 'during/');
  // It hands a shard back within a second, perhaps before the damaged block was read.
  for (let round = 0; round < 10 && !/is damaged|to rebuild it/.test(cluster.logOf('n3')); round++) {
    for (let shard = 1; shard <= shards; shard++) await client.admin.transferLeader(shard, 'n3', 3000).catch(() => {});
    t.same(await missingKeys(client, written), [], 'clients get every value');
  }
  await untilStatus(cluster, client, 'n3', (status) => existsSync(`${state}.damaged`) && areRebuilt(new Set())(status));
  t.match(cluster.logOf('n3'), /restarting briefly to rebuild it/);
  t.ok((await stop()) > 0, 'writes went on');
  await cluster.signal('n1', 'SIGKILL');
  t.same(await missingKeys(client, written), [], 'n2 and the renewed n3 are a majority');
});

t.test('a silently diverged replica is found, and replaced while writes continue', async (t) => {
  const cluster = await readyCluster(t, { shards, settings });
  const client = await cluster.client();
  const written: WrittenValues = new Map();
  await loadKeys(client, written, 'before/', 2000);
  const check = () => cluster.kvctl(['shard', 'check', '-o', 'json']);
  const well = await check();
  t.equal(well.code, 0, well.stdout.toString());
  const old = replicaIds(await client.admin.nodeStatus('n3'));
  t.equal(await cluster.signal('n3', 'SIGTERM'), 0);
  await corruptSilently(join(cluster.dataDirectoryOf('n3'), 'state'), ['before/7', 'before/8']);
  cluster.startNode('n3');
  await untilStatus(cluster, client, 'n3', areRebuilt(new Set()));

  const stop = keepWriting(client, written, 'during/');
  const found = await check();
  t.equal(found.code, 1, 'not all are equal');
  const damaged: readonly { shard: number; difference: ReplicaDifference | null }[] = JSON.parse(
    found.stdout.toString(),
  ).shards.filter(({ equal }: { equal: boolean }) => !equal);
  const places = ['before/7', 'before/8'].map((key) => ringHash(Buffer.from(key)));
  for (const { difference } of damaged) {
    t.match(difference, { sides: [{ length: 2 }, ['n3']], isDecided: true, buckets: [1] });
    for (const [start, end] of difference?.arcs ?? []) t.ok(places.some((at) => at >= start && at < end));
  }
  // The first diverged replica may have been replaced before all were compared.
  const { map } = await client.map();
  const changed = map.shards.filter(({ arcStart, arcEnd }) => places.some((at) => at >= arcStart && at < arcEnd));
  const isReplaced = ({ shards: all }: NodeStatus): boolean =>
    all.every(isVoting) && all.filter(({ replicaId }) => !old.has(replicaId)).length === changed.length;
  await untilStatus(cluster, client, 'n3', isReplaced);
  t.ok((await stop()) > 0, 'writes went on');
  const after = await check();
  t.equal(after.code, 0, after.stdout.toString());
  // A shard whose leader has changed is omitted until the new leader has compared the replicas.
  const info = await until('all shards are checked', async () => {
    const shown = await cluster.output('bucket', 'info', 'default');
    return /^replicas .* ago$/m.test(shown) && shown;
  });
  t.match(info, /^replicas +equal, checked .* ago$/m);
  t.match(await until('the cluster is healthy', () => cluster.output('status')), /^Healthy/);
  await cluster.signal('n1', 'SIGKILL');
  t.same(await missingKeys(client, written), [], 'n2 and the new replicas of n3 have it all');
});

t.test('a silently diverged leaderless replica is found and repaired', async (t) => {
  const cluster = await readyCluster(t, { shards });
  const client = await cluster.client();
  const check = () => cluster.kvctl(['shard', 'check', '-o', 'json']);
  const info = () => cluster.kvctl(['bucket', 'info', 'carts', '-o', 'json']);
  const made = await cluster.kvctl(['bucket', 'create', 'carts', '--mode', 'leaderless', '-W', '3', '-o', 'json']);
  t.equal(made.code, 0, made.stderr);
  const bucket: number = JSON.parse((await info()).stdout.toString()).bucket.id;
  const written: WrittenValues = new Map();
  await loadKeys(client, written, 'cart/', 1000, 'carts');
  const well = await check();
  t.equal(well.code, 0, well.stdout.toString());
  t.match(JSON.parse((await info()).stdout.toString()).replicas, {
    shards,
    compared: shards,
    differing: [],
    missing: [],
  });

  t.equal(await cluster.signal('n3', 'SIGTERM'), 0);
  const odd = ['cart/7', 'cart/8'] as const;
  await corruptSilently(join(cluster.dataDirectoryOf('n3'), 'state'), odd, { bucket, partOf: leaderlessNamespace });
  cluster.startNode('n3');
  await untilStatus(cluster, client, 'n3', areRebuilt(new Set()));
  const found = await check();
  t.equal(found.code, 1, 'not all are equal');
  const told = JSON.parse(found.stdout.toString());
  t.ok(told.shards.every(({ equal }: { equal: boolean }) => equal));
  const differences: readonly ReplicaDifference[] = told.leaderless.flatMap(
    ({ difference }: { difference: ReplicaDifference | null }) => difference ?? [],
  );
  t.ok(differences.length > 0, found.stdout.toString());
  for (const one of differences) t.match(one, { sides: [{ length: 2 }, ['n3']], isDecided: true, buckets: [bucket] });
  const places = differences.flatMap(({ arcs }) => arcs.map(([start]) => start)).sort();
  t.same(places, odd.map((key) => ringHash(Buffer.from(key))).sort());

  await until('the copies are equal', async () => {
    const { stdout } = await info();
    const { compared, differing, missing } = JSON.parse(stdout.toString()).replicas;
    return compared === shards && differing.length + missing.length === 0;
  });
  // Kill the other nodes, so that reads show the repaired replica's own data.
  await cluster.signal('n1', 'SIGKILL');
  await cluster.signal('n2', 'SIGKILL');
  const [changed, removed] = odd;
  t.equal((await client.get('carts', changed))?.value.toString(), written.get(changed));
  t.equal((await client.get('carts', removed))?.value.toString(), written.get(removed));
});
