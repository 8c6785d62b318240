/**
 * Goal: admin commands set bucket quotas and eviction policies, and refuse incompatible settings. Method: commands are
 * applied to a map.
 */
import test from '#ava';
import { nodeId } from '../../../../../src/base/index.js';
import { configureBucket, createBucket } from '../../../../../src/node/cluster/commands/bucket-commands.js';
import { foundingMap } from '../../../../../src/node/cluster/index.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import type { ClusterMap, RequestedBucketSettings } from '../../../../../src/protocol/wire/index.js';
import { parseManagerRequest } from '../../../../../src/protocol/wire/index.js';
import { defaultClusterSettings, defaultRaftTimings } from '../../../../support/builders/maps.js';

await initHash();

const mapWith = (requested: RequestedBucketSettings): ClusterMap =>
  foundingMap({
    cluster: 'test',
    shards: 1,
    replication: 1,
    nodes: [{ id: nodeId('n1'), zone: 'z', weight: 1 }],
    buckets: [{ name: 'pages', id: 1, ...requested }],
    management: defaultClusterSettings,
    raft: defaultRaftTimings,
  });

const cache = mapWith({ maxBytes: 1000, evict: 'auto', cacheShare: 0.2, cacheEvict: 'lfu' });

function boundsAfter(requested: RequestedBucketSettings, map = cache): object | undefined {
  const [bucket] = configureBucket(map, { op: 'configureBucket', name: 'pages', ...requested })?.buckets ?? [];
  const bounds = ['maxBytes', 'evict', 'cacheEvict'];
  return bucket && Object.fromEntries(Object.entries(bucket).filter(([name]) => bounds.includes(name)));
}

test('unnamed settings stay, and a policy is removed with its quota or cache share', (t) => {
  t.deepEqual(boundsAfter({ ttlMs: 5 }), { maxBytes: 1000, evict: 's3fifo', cacheEvict: 'lfu' });
  t.deepEqual(boundsAfter({ evict: 'none', cacheEvict: 'lru' }), { maxBytes: 1000, cacheEvict: 'lru' });
  t.deepEqual(boundsAfter({ maxBytes: 0 }), { cacheEvict: 'lfu' });
  t.deepEqual(boundsAfter({ cacheShare: 0, maxBytes: 7 }), { maxBytes: 7, evict: 's3fifo' });
  t.is(boundsAfter({ evict: 's3fifo' }), undefined, 'nothing changes');
});

test('incompatible settings are refused by name', (t) => {
  const refuses = (requested: RequestedBucketSettings, message: RegExp, map = cache): unknown =>
    t.throws(() => createBucket(map, { op: 'createBucket', name: 'other', ...requested }), {
      code: 'BAD_REQUEST',
      message,
    });
  refuses({ mode: 'leaderless', maxBytes: 1 }, /maxBytes cannot be set on a leaderless bucket/);
  refuses({ mode: 'leaderless', evict: 'lru' }, /evict cannot be set on a leaderless bucket/);
  refuses({ mirror: { from: 'far', bucket: 'b' }, maxBytes: 1 }, /maxBytes cannot be set on a mirror/);
  refuses({ evict: 'lru' }, /evict requires maxBytes/);
  refuses({ cacheEvict: 'lru' }, /cacheEvict requires cacheShare/);
  for (const wrong of [{ evict: 'mru' }, { maxBytes: -1 }, { maxBytes: '1GiB' }]) {
    const order = Buffer.from(JSON.stringify({ op: 'createBucket', name: 'other', ...wrong }));
    t.throws(() => parseManagerRequest(order), { code: 'BAD_REQUEST', message: /(evict|maxBytes) must be/ });
  }
});
