/**
 * Goal: a node infers what the other site has from the tokens in that site's requests. Method: it is given requests and
 * responses as watches pass them on.
 */
import test from '#ava';
import {
  decodeOtherSiteProgress,
  encodeSettledToken,
  OtherSiteTracker,
} from '../../../../src/router/mirror/other-site-tracker.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const bucket = { id: 4, name: 'carts' } as never;

function node() {
  const clock = new VirtualClock();
  const notes: string[] = [];
  const client = {
    put: async (_: string, _key: unknown, value: unknown) => {
      notes.push(String(value));
      return { revision: notes.length };
    },
  };
  return { clock, notes, sites: new OtherSiteTracker({ clock, client }) };
}

test('a site that sends a token has everything that existed when the token was issued', async (t) => {
  const { clock, notes, sites } = node();
  sites.recordProgressFromRequest(bucket, undefined, undefined);
  sites.onPageSent(bucket, { since: 'first', isCaughtUp: true });
  const toldMs = clock.wallMs();
  await clock.advance(5000);
  sites.onPageSent(bucket, { since: 'more', isCaughtUp: false });
  sites.recordProgressFromRequest(bucket, 'more', undefined);
  t.deepEqual(notes, [], 'it lacks something');
  sites.recordProgressFromRequest(bucket, 'first', encodeSettledToken('zero', clock.wallMs()));
  t.deepEqual(decodeOtherSiteProgress(Buffer.from(notes[0] ?? '')), { wholeMs: toldMs, settled: 'zero' });
});

test('with clock skew nothing is reported as settled, because that partly depends on time', async (t) => {
  const { clock, notes, sites } = node();
  sites.onPageSent(bucket, { since: 'first', isCaughtUp: true });
  sites.recordProgressFromRequest(bucket, 'first', encodeSettledToken('zero', clock.wallMs() - 60_000));
  t.is(decodeOtherSiteProgress(Buffer.from(notes[0] ?? ''))?.settled, undefined);
  await clock.advance(5000);
  sites.recordProgressFromRequest(bucket, 'first', 'nonsense');
  t.is(decodeOtherSiteProgress(Buffer.from(notes[1] ?? ''))?.settled, undefined);
});
