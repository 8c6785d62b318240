/**
 * Goal: leaderless buckets that two sites write converge, for writes before and after the sites were joined, during a
 * partition, and while the following node dies. Nothing is counted twice, and deleted data stays deleted.
 * Method: two real clusters whose nodes have the same names, each with its own NATS, and links that are partitioned and
 * healed.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import t from '#tap';
import type { DirectClient } from '../../../src/client/direct/index.js';
import type { TestCluster } from '../../support/cluster.js';
import { readyCluster } from '../../support/cluster.js';
import { SiteLink } from '../../support/nats/site-link.js';
import { isFollowing, untilMirror } from '../../support/real-cluster/mirror-status.js';
import { until } from '../../support/until.js';

const kinds = ['siblings', 'counter', 'set', 'newest', 'map', 'flag'] as const;
const writerPauseMs = 10;

/** The content of every key of a bucket, with all siblings. */
async function contentOf(client: DirectClient, bucket: string) {
  const found: Record<string, readonly string[]> = {};
  for await (const { key, value, siblings } of client.scan(bucket)) {
    found[key.toString()] = (siblings ?? [value]).map(String).sort();
  }
  return found;
}

const kvctl = (on: TestCluster, ...args: string[]): Promise<string> => on.output(...args);

t.test('two sites write the same buckets', async (t) => {
  const [toParis, toOslo] = [await SiteLink.open(), await SiteLink.open()];
  t.teardown(() => {
    toParis.close();
    toOslo.close();
  });
  const paris = await readyCluster(t, {
    inProcess: true,
    nodes: 1,
    shards: 2,
    settings: { remotes: { oslo: { servers: [toOslo.url] } } },
  });
  // A different shard count puts the keys into different shards there.
  const oslo = await readyCluster(t, {
    inProcess: true,
    shards: 3,
    settings: { remotes: { paris: { servers: [toParis.url] } } },
  });
  toParis.forwardTo(paris.nats.url);
  toOslo.forwardTo(oslo.nats.url);
  const [here, there] = [await paris.client(), await oslo.client()];
  const sites = [here, there];
  // What the last comparison found in Oslo. Another scan might read a replica that is still behind.
  const inOslo: Partial<Record<(typeof kinds)[number], Awaited<ReturnType<typeof contentOf>>>> = {};
  const differingKeys = async () => {
    const all = await Promise.all(
      kinds.map(async (kind) => [await contentOf(here, kind), await contentOf(there, kind)] as const),
    );
    for (const [at, kind] of kinds.entries()) inOslo[kind] = all[at]?.[1] ?? {};
    return all.flatMap(([inParis, other], at) =>
      Object.keys({ ...inParis, ...other })
        .filter((key) => !isDeepStrictEqual(inParis[key], other[key]))
        .map((key) => `${kinds[at]} ${key}: ${JSON.stringify([inParis[key], other[key]])}`),
    );
  };
  const areEqual = async (): Promise<true> => {
    const differing = await differingKeys();
    if (differing.length > 0) throw new Error(`the sites differ in ${differing.join(', ')}`);
    return true;
  };

  // Both have data before they know of one another; flags and maps begin on one side.
  for (const kind of kinds) {
    await kvctl(paris, 'bucket', 'create', kind, '--mode', 'leaderless', '--merge', kind);
    if (kind !== 'map' && kind !== 'flag') {
      await kvctl(oslo, 'bucket', 'create', kind, '--mode', 'leaderless', '--merge', kind);
    }
  }
  for (let at = 0; at < 50; at++) await here.put('siblings', `paris/${at}`, `${at}`);
  await here.put('siblings', 'both', 'paris');
  await there.put('siblings', 'both', 'oslo');
  await here.incr('counter', 'visits', 3);
  await there.incr('counter', 'visits', 4);
  await here.put('map', 'anna', 'red', { field: 'color' });

  for (const kind of kinds) {
    const said = await kvctl(oslo, 'mirror', 'create', kind, '--from', 'paris', '--merge', kind);
    t.match(said, /run this at the other site:\n +kvctl mirror create/);
  }
  await untilMirror(oslo, 'siblings', ({ problem = '' }) => /run kvctl mirror create there as well/.test(problem));
  for (const kind of kinds) await kvctl(paris, 'mirror', 'create', kind, '--from', 'oslo');
  await until('both have all', areEqual);
  t.same(inOslo.siblings?.both, ['oslo', 'paris'], 'what both wrote stands side by side');
  t.equal((await here.get('counter', 'visits'))?.value.toString(), '7', 'both count');

  await untilMirror(oslo, 'siblings', ({ otherBehindMs }) => (otherBehindMs ?? Number.POSITIVE_INFINITY) < 60_000);

  // Both sites write during a partition.
  toParis.partition();
  toOslo.partition();
  await here.delete('siblings', 'paris/0');
  await there.put('siblings', 'paris/1', 'changed');
  // Each site comes back with a token from before the other's split.
  await Promise.all([kvctl(paris, 'shard', 'split', '1'), kvctl(oslo, 'shard', 'split', '2')]);
  await here.put('siblings', 'paris/2', 'one');
  await there.put('siblings', 'paris/2', 'two');
  for (const site of sites) for (let at = 0; at < 5; at++) await site.incr('counter', 'visits', 1);
  await here.add('set', 'tags', 'red');
  await there.add('set', 'tags', 'blue');
  await here.put('newest', 'k', 'older');
  const olderMs = Date.now();
  await until('the clock has advanced', () => Date.now() > olderMs);
  await there.put('newest', 'k', 'newer');
  await there.put('map', 'anna', '7', { field: 'age' });
  await here.enable('flag', 'on');
  await sleep(500);
  t.notSame(await differingKeys(), [], 'the sites are cut off');
  toParis.heal();
  toOslo.heal();
  await until('they are equal again', areEqual);
  const all = await contentOf(here, 'siblings');
  t.equal(all['paris/0'], undefined, 'what was deleted stays deleted');
  t.same(all['paris/1'], ['changed']);
  t.same(all['paris/2'], ['one', 'two']);
  t.same(inOslo.counter?.visits, ['17'], 'nothing is counted twice');
  t.same(inOslo.set, { tags: ['["blue","red"]'] });
  t.same(await contentOf(here, 'newest'), { k: ['newer'] });
  t.same(await contentOf(here, 'map'), { anna: ['{"age":"7","color":"red"}'] });
  t.same(inOslo.flag, { on: ['true'] });

  // The following node dies during the writes.
  let isOver = false;
  const counts = [0, 0];
  const writers = sites.map(async (site, at) => {
    while (!isOver) {
      counts[at] = (counts[at] as number) + 1;
      await site.put('siblings', `new/${at}/${(counts[at] as number) % 100}`, `${counts[at]}`);
      await site.incr('counter', `new/${at}`, 1).catch(() => {});
      await sleep(writerPauseMs);
    }
  });
  t.teardown(() => {
    isOver = true;
  });
  const untilMoreIsWritten = (): Promise<unknown> => {
    const before = [...counts];
    return until('both sites have written more', () =>
      counts.every((count, at) => count > (before[at] as number) + 20),
    );
  };
  await untilMoreIsWritten();
  const { node } = await untilMirror(oslo, 'siblings', isFollowing);
  await oslo.signal(node, 'SIGKILL');
  await untilMoreIsWritten();
  isOver = true;
  await Promise.all(writers);
  await until('all is there without it', areEqual);
  t.equal(
    Object.keys(inOslo.siblings ?? {}).filter((key) => key.startsWith('new/0')).length,
    Math.min(100, counts[0] as number),
  );

  // One site loses its bucket. A plain bucket in its place would treat everything that this site wrote as deleted.
  await kvctl(paris, 'bucket', 'rm', 'set', '--yes');
  await kvctl(paris, 'bucket', 'create', 'set', '--mode', 'leaderless', '--merge', 'set');
  t.match(await paris.kvctl(['mirror', 'create', 'set', '--from', 'oslo']), { code: 4, stderr: /--merge set/ });
  await kvctl(paris, 'bucket', 'rm', 'set', '--yes');
  await kvctl(paris, 'mirror', 'create', 'set', '--from', 'oslo', '--source', 'sett', '--merge', 'set');
  await untilMirror(paris, 'set', ({ state }) => state === 'fails');
  await kvctl(paris, 'mirror', 'create', 'set', '--from', 'oslo');
  await until('it has all again', areEqual);
  t.same(await contentOf(here, 'set'), { tags: ['["blue","red"]'] });

  // One site stops following.
  const promoted = await kvctl(paris, 'mirror', 'promote', 'siblings');
  t.match(promoted, /bucket siblings is no longer a mirror: it has all/);
  await untilMirror(oslo, 'siblings', ({ problem = '' }) => /is not a mirror in the other cluster/.test(problem));
  await there.put('siblings', 'late', '1');
  await sleep(1000);
  t.equal(await here.get('siblings', 'late'), undefined);
});
