/** Goal: a node knows what the other site has by what that asks with. Method: answers and questions as watches pass them on. */
import test from '#ava';
import { decodeOtherSite, OtherSites, settledWord } from '../../../../src/client/mirror/other-sites.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const bucket = { id: 4, name: 'carts' } as never;

function node() {
  const clock = new VirtualClock();
  const notes: string[] = [];
  const client = {
    put: async (_: string, key: unknown, value: unknown) => {
      notes.push(String(value));
      return { key } as never;
    },
  };
  return { clock, notes, sites: new OtherSites({ clock, client }) };
}

test('who asks with a token has all that was there when it was told', async (t) => {
  const { clock, notes, sites } = node();
  sites.heard(bucket, undefined, undefined);
  sites.told(bucket, { since: 'first', isCaughtUp: true });
  const toldMs = clock.wallMs();
  await clock.advance(5000);
  sites.told(bucket, { since: 'more', isCaughtUp: false });
  sites.heard(bucket, 'more', undefined);
  t.deepEqual(notes, [], 'it lacks something');
  sites.heard(bucket, 'first', settledWord('zero', clock.wallMs()));
  t.deepEqual(decodeOtherSite(Buffer.from(notes[0] ?? '')), { wholeMs: toldMs, settled: 'zero' });
});

test('where clocks differ nothing is said to be settled: some of it goes by time', async (t) => {
  const { clock, notes, sites } = node();
  sites.told(bucket, { since: 'first', isCaughtUp: true });
  sites.heard(bucket, 'first', settledWord('zero', clock.wallMs() - 60_000));
  t.is(decodeOtherSite(Buffer.from(notes[0] ?? ''))?.settled, undefined);
  await clock.advance(5000);
  sites.heard(bucket, 'first', 'nonsense');
  t.is(decodeOtherSite(Buffer.from(notes[1] ?? ''))?.settled, undefined);
});
