/** Goal: a key with a line break cannot stop a node by reaching the header `Nats-Subject` of a direct get. */
import test from '#ava';
import { findMessage } from '../../../../src/gateway/jetstream-api/reads.js';
import { aBucket } from '../../../support/builders/maps.js';
import { served, stubRouter } from '../../../support/fakes/stubs.js';
import { jetStreamDepsOf } from './deps.js';

test('a subject with a line break is refused', async (t) => {
  const router = stubRouter({
    bucketNamed: async () => aBucket({ name: 'b' }),
    get: async () => ({ ...served, value: Buffer.alloc(0), revision: 1 }),
  });
  const find = (subject: string) => findMessage(jetStreamDepsOf({ router }), 'get', 'KV_b', { last_by_subj: subject });
  t.like(await find('$KV.b.a'), { subject: '$KV.b.a' });
  for (const subject of ['$KV.b.a\nb', '$KV.b.a\rb']) t.like(await find(subject), { error: { code: 400 } });
});
