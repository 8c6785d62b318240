/**
 * Goal: the `jetstream` workload resumes a watch that its client ends, and fails a run whose watcher loses an event or
 * never catches up. Method: whole runs against a bucket in memory, on a virtual clock.
 */
import test from '#ava';
import { pause } from '../../../../src/base/index.js';
import { runChaos } from '../../../support/chaos/chaos-fixture.js';
import type { ChaosStore } from '../../../support/chaos/chaos-store.js';
import { testSeed as seed } from '../../../support/seed.js';
import { formatSummary, type JetStreamBucket, type JetStreamKvBucket, type KvEvent } from '../../chaos/index.js';

/** What happens to the first watch of the bucket when it reaches revision 20. */
type Mishap = 'ends' | 'loses' | 'hangs';

function bucketWith(mishap: Mishap, { clock }: ChaosStore): JetStreamBucket {
  const log: KvEvent[] = [];
  let watches = 0;
  const bucket: JetStreamKvBucket = {
    write: async (key, value) => ({ kind: 'ok', revision: log.push({ key, value, revision: log.length + 1 }) }),
    watch: async (filter, fromRevision = 1) => {
      const isFirst = ++watches === 1;
      let isStopped = false;
      async function* events(): AsyncGenerator<KvEvent> {
        for (let revision = fromRevision; !isStopped;) {
          const event = log[revision - 1];
          const happens = isFirst && revision === 20 ? mishap : undefined;
          if (happens === 'ends') throw new Error('unable to recreate the consumer at seq 20');
          if (event === undefined || happens === 'hangs') await pause(clock, 50);
          else {
            revision++;
            if (happens !== 'loses' && event.key.startsWith(filter.replace('>', ''))) yield event;
          }
        }
      }
      const stop = (): void => {
        isStopped = true;
      };
      return { events: events(), recreatedCount: () => 0, stop };
    },
  };
  return { name: 'ordered', connect: async () => ({ open: async () => bucket, close: async () => {} }) };
}

async function runWith(mishap: Mishap) {
  const { result, remove } = await runChaos({
    seed,
    durationMs: 10_000,
    options: { workloads: ['jetstream'] },
    optionsFor: (store) => ({ jetStream: bucketWith(mishap, store) }),
  });
  remove();
  return result;
}

test('a watch that its client ends is resumed and counted', async (t) => {
  const result = await runWith('ends');
  t.deepEqual(result.found, []);
  t.true(result.passed);
  t.like(result.jetStream, { watchers: 4, revisions: result.operations.ok, superseded: 0 });
  t.regex(formatSummary(result), /were resumed: 1 \(unable to recreate the consumer\)/);
});

for (const [mishap, what] of [
  ['loses', /^j1 goes from revision 19 to 21, and misses 1 /],
  ['hangs', /^j1 has not caught up: it is at revision 19,/],
] as const) {
  test(`a watcher that ${mishap} fails the run`, async (t) => {
    const { passed, found } = await runWith(mishap);
    t.false(passed);
    t.is(found.length, 1);
    t.regex(found[0]?.what ?? '', what);
  });
}
