/** Goal: a key with a line break cannot stop a node by reaching the header `Nats-Subject` of a direct get. */
import test from '#ava';
import type { RingraftClient } from '../../../../src/client/core/index.js';
import { findMessage } from '../../../../src/gateway/jetstream-api/reads.js';

test('a subject with a line break is refused', async (t) => {
  const client = {
    bucketNamed: async () => ({ name: 'b' }),
    get: async () => ({ revision: 1 }),
  } as unknown as RingraftClient;
  const find = (subject: string) => findMessage({ client } as never, 'get', 'KV_b', { last_by_subj: subject });
  t.like(await find('$KV.b.a'), { subject: '$KV.b.a' });
  for (const subject of ['$KV.b.a\nb', '$KV.b.a\rb']) t.like(await find(subject), { error: { code: 400 } });
});
