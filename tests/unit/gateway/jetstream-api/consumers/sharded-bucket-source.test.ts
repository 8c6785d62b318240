/** Goal: a page of a consumer stays bounded if the listed values have grown, and the listing is still complete. */
import test from '#ava';
import { systemClock } from '../../../../../src/base/index.js';
import { ConsumerMemoryBudget } from '../../../../../src/gateway/jetstream-api/consumers/budget.js';
import { parseConsumerSettings } from '../../../../../src/gateway/jetstream-api/consumers/settings.js';
import { ShardedBucketSource } from '../../../../../src/gateway/jetstream-api/consumers/sharded-bucket-source.js';
import { aBucket } from '../../../../support/builders/maps.js';
import { served, stubRouter } from '../../../../support/fakes/stubs.js';
import { silentLogger } from '../../../../support/silent-logger.js';

test('values that grew after the listing are read a few at a time', async (t) => {
  const keys = Array.from({ length: 200 }, (_, at) => `k${at}`);
  // The first value uses up the room for kept values, so the others are read when their turn comes.
  const entries = ['first', ...keys].map((key, at) => ({
    op: 'put',
    key,
    revision: at + 1,
    valueBytes: at ? 10 : 300_000,
  }));
  const bucket = aBucket({ name: 'b' });
  const result = { ...served, value: Buffer.alloc(300_000), revision: 1000 };
  const router = stubRouter({
    bucketNamed: async () => bucket,
    getMany: async (_, asked) => asked.map(() => ({ ok: true, result })),
  });
  const watches = { watchOnce: async () => ({ entries, since: 'token', isCaughtUp: true }) };
  const budget = () => new ConsumerMemoryBudget(2 ** 30, () => false);
  const deps = {
    router,
    watches,
    clock: systemClock,
    logger: silentLogger,
    listingBudget: budget(),
    pageBudget: budget(),
  };
  const config = { ack_policy: 'none', deliver_subject: '_INBOX.a', deliver_policy: 'last_per_subject' };
  const settings = parseConsumerSettings(
    'b',
    { name: undefined, filter: undefined, replyTo: '_INBOX.b' },
    config,
    'name',
  );
  const source = new ShardedBucketSource(deps as never, bucket, settings as never);
  await source.open();
  const pages = [];
  while (source.pending > 0) pages.push(((await source.next()) ?? []).map(({ key }) => key));
  t.deepEqual(pages.flat(), ['first', ...keys]);
  t.is(Math.max(...pages.map(({ length }) => length)), 32);
});

test('a source that the budget ends to make space for its own page stays charged with nothing', async (t) => {
  const bucket = aBucket({ name: 'b' });
  const entries = [{ op: 'put', key: 'a', revision: 1, value: Buffer.alloc(0), valueBytes: 0 }];
  const pageBudget: ConsumerMemoryBudget = new ConsumerMemoryBudget(1000, () => {
    source.close();
    pageBudget.release(1000);
    return true;
  });
  const deps = {
    clock: systemClock,
    logger: silentLogger,
    listingBudget: new ConsumerMemoryBudget(1000, () => false),
    pageBudget,
    router: stubRouter({ bucketNamed: async () => bucket }),
    watches: { watchOnce: async () => ({ entries, since: 'token', isCaughtUp: true }) },
  };
  const config = { ack_policy: 'none', deliver_policy: 'last_per_subject' };
  const settings = parseConsumerSettings(
    'b',
    { name: undefined, filter: undefined, replyTo: '_INBOX.b' },
    config,
    'name',
  );
  const source = new ShardedBucketSource(deps as never, bucket, settings as never);
  await source.open();
  pageBudget.charge(1000);
  await source.next();
  t.is(pageBudget['usedBytes'], 0);
});
