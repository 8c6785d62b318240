/**
 * Goal: in a mixed cluster, a released node follows the changes of today's leaders, and today's node those of released
 * leaders. Method: one of three nodes is upgraded and leads a shard. A plain watcher at each node must get every write.
 */
import { connect, headers } from 'nats';
import t from '#tap';
import { nodeHeader } from '../../src/protocol/wire/index.js';
import { lastRelease, presentBuild, releasedBuild } from './releases.js';
import { UpgradeSite } from './site.js';

type WatchPage = {
  readonly events: { key: string; value: string }[];
  readonly since: string;
  readonly caughtUp: boolean;
};

const keys = Array.from({ length: 24 }, (_, index) => `watched-${index}`);

t.test(`watches work between nodes of release ${lastRelease.version} and this build`, async (t) => {
  const site = await UpgradeSite.start(t, await releasedBuild(lastRelease));
  const { cluster, client } = site;
  // New ordered buckets are spread over the shards.
  const orderedBuckets = ['first', 'second', 'third'];
  for (const bucket of orderedBuckets) await site.output('bucket', 'create', bucket, '--kind=ordered');
  await site.replaceNodes(['n1'], await presentBuild());
  await cluster.untilLed(({ leaders }) => cluster.nodeIds.every((id) => leaders.some((leader) => leader === id)));
  const nats = await connect({ servers: cluster.nats.url });
  t.teardown(() => nats.close());

  async function nextPage(bucket: string, node: string, since?: string): Promise<WatchPage> {
    const nodeHeaders = headers();
    nodeHeaders.set(nodeHeader, node);
    const body = JSON.stringify({ prefix: 'watched-', since });
    return (await nats.request(`kv.watch-at.${bucket}`, body, { headers: nodeHeaders, timeout: 60_000 })).json();
  }

  async function valuesAfter(bucket: string, node: string, firstToken: string): Promise<Record<string, string>> {
    const values: Record<string, string> = {};
    for (let since = firstToken; Object.keys(values).length < keys.length;) {
      const page = await nextPage(bucket, node, since);
      for (const { key, value } of page.events) values[key] = value;
      since = page.since;
    }
    return values;
  }

  for (const bucket of ['default', ...orderedBuckets]) {
    const { since } = await nextPage(bucket, 'n2');
    const watchers = cluster.nodeIds.map((node) => valuesAfter(bucket, node, since));
    for (const key of keys) await client.put(bucket, key, key);
    const written = Object.fromEntries(keys.map((key) => [key, key]));
    t.strictSame(
      await Promise.all(watchers),
      [written, written, written],
      `every node reports the writes to ${bucket}`,
    );
  }
});
