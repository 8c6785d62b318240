/**
 * Goal: the history of an ordered bucket names every key, even if a value that is read separately has been overwritten.
 * Method: one scripted page, and scripted results of gets.
 */
import test from '#ava';
import { requestHeaders } from '../../../../src/protocol/wire/index.js';
import { scriptedKvm } from '../../../support/fakes/kv-client.js';

/** The page lacks the values of the keys that begin with `large`. `current` has the only retained revision of those keys. */
async function historyOf(keys: readonly string[], current: Record<string, number>): Promise<readonly string[]> {
  const events = keys.map((key, at) => ({
    op: 'put',
    key,
    revision: at + 1,
    writtenAtMs: 1,
    ...(!key.startsWith('large') && { value: 'v' }),
  }));
  const page = { events, since: '1', caughtUp: true, sequence: { ttlMs: 0, nowMs: 1 } };
  const { kvm } = scriptedKvm((operation, { subject, headers }) => {
    if (operation !== 'get') return { body: page, headers: { 'Ringraft-Ordered': 'true' } };
    const revision = String(current[subject.split('.')[3] as string]);
    const isRetained = revision !== 'undefined' && revision === (headers?.[requestHeaders.atRevision] ?? revision);
    return isRetained
      ? { headers: { 'Kv-Revision': revision } }
      : { body: { error: { code: 'NOT_FOUND', missing: 'key' } } };
  });
  const bucket = await kvm.open('b');
  const lines: string[] = [];
  for await (const { key, revision, delta } of await bucket.history()) lines.push(`${key} ${revision} ${delta}`);
  return lines;
}

test('a key whose listed versions are gone comes last, with its newest version', async (t) => {
  const lines = await historyOf(['large1', 'large2', 'a'], { large1: 5, large2: 4 });
  t.deepEqual(lines, ['a 3 2', 'large2 4 1', 'large1 5 0']);
});

test('a key with a later listed version is not repeated, and the last entry has delta 0', async (t) => {
  t.deepEqual(await historyOf(['large1', 'large1', 'large2'], { large1: 2 }), ['large1 2 0']);
});
