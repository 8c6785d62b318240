/** A watch resumes from a token of the release: it gets exactly the later changes, and no reset. */
import { type Store, text } from '../../../src/index.js';
import { operationTimeoutMs } from '../doors.js';
import { createBucket, type FeatureScenario } from './feature.js';

const bucketOf = (store: Store) => store.bucket('watched', { codec: text });

/**
 * The distinct events, sorted, and the token after them. Reads until the watch has caught up and `minEvents` have
 * arrived.
 */
async function collectEvents(store: Store, minEvents: number, since?: string) {
  const watch = bucketOf(store).watch({ since, signal: AbortSignal.timeout(operationTimeoutMs) });
  const events = new Set<string>();
  let isCaughtUp = false;
  for await (const event of watch) {
    if (event.type === 'caughtUp') isCaughtUp = true;
    else if (event.type === 'put') events.add(`put ${event.key} ${event.value}`);
    else events.add(event.type === 'reset' ? 'reset' : `${event.type} ${event.key}`);
    if (isCaughtUp && events.size >= minEvents) break;
  }
  return { events: [...events].sort(), since: watch.since };
}

export const watchToken: FeatureScenario = async (t, { released }) => {
  await createBucket(released, 'watched');
  const bucket = bucketOf(released.store);
  const keys = ['changed', 'deleted-after', 'deleted-before', 'unchanged'];
  await bucket.putMany(keys.map((key) => [key, 'old']));
  const { events, since } = await collectEvents(released.store, keys.length);
  t.strictSame(
    events,
    keys.map((key) => `put ${key} old`),
    'the release issues a watch token',
  );
  await bucket.put('changed', 'new');
  await bucket.delete('deleted-before');

  return async (t, present, peer) => {
    await bucketOf(present.store).put('added', 'new');
    await bucketOf(present.store).delete('deleted-after');
    const changes = ['delete deleted-after', 'delete deleted-before', 'put added new', 'put changed new'];
    for (const { build, store } of new Set([peer, present])) {
      const resumed = await collectEvents(store, changes.length, since);
      t.strictSame(resumed.events, changes, `the ${build.name} client resumes from it`);
    }
  };
};
