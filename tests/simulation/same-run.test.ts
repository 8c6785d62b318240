/**
 * Goal: a seed gives the same run on every machine and at any time.
 * Method: one scenario runs twice, in processes that appear to use very different amounts of memory. Nodes report their
 * memory use, which would change the length of their messages.
 */
import test from '#ava';
import { scenario } from './scenarios/scenario.js';

const amounts = [9_000_000, 20_000_000_000];
const memoryUsage = process.memoryUsage;

test('the memory use of the process does not affect the messages between nodes', async (t) => {
  t.teardown(() => {
    process.memoryUsage = memoryUsage;
  });
  const digests = new Set<string>();
  for (const rss of amounts) {
    process.memoryUsage = Object.assign(() => ({ ...memoryUsage(), rss }), { rss: () => rss });
    await scenario({ seeds: [1] }, async (_, s) => {
      const { memory } = await s.wait(s.client.raw.admin.nodeStatus('n1'));
      t.true(memory.residentBytes > 0);
      digests.add(s.world.digest);
    })(t);
  }
  t.is(digests.size, 1);
});
