/** Goal: no bucket gets a stream of Ringraft as its origin, as `kvctl move-in` of release 0.3 would record it. */
import test from '#ava';
import { newestFeatureLevel } from '../../../../../src/base/index.js';
import { configureBucket, createBucket } from '../../../../../src/node/cluster/commands/bucket-commands.js';
import { applyChange } from '../../../../../src/node/cluster/map/map-changes.js';
import { aMap, n1, n2, n3 } from '../fake-system.js';

test('a bucket of this cluster or a sharded one is refused as the origin, and a stream of the same name is not', (t) => {
  const empty = aMap(1, [n1, n2, n3], { level: newestFeatureLevel });
  const order = { op: 'createBucket', name: 'orders', ordered: true, ringTag: 1 } as const;
  const draft = createBucket(empty, order, Date.parse('2025-03-01T10:00:00.123Z'));
  const map = applyChange(empty, { ...draft, epoch: 2, atMs: 0 });
  const commandsWith = (origin: string) => {
    const metadata = { '_ringraft.origin': origin };
    return [
      () => createBucket(map, { ...order, name: 'copy', metadata }),
      () => configureBucket(map, { op: 'configureBucket', name: 'orders', metadata }),
    ];
  };
  for (const origin of ['KV_orders created 2025-03-01T10:00:00.123Z', 'KV_far created 1970-01-01T00:00:01.000Z'])
    for (const command of commandsWith(origin))
      t.throws(command, { code: 'BAD_REQUEST', message: /served by Ringraft, not JetStream/ });
  for (const command of commandsWith('KV_orders created 2025-03-01T10:00:00.122Z')) t.notThrows(command);
});
