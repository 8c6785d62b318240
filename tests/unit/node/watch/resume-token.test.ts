/**
 * Goal: a resume token round-trips intact from one node to the next, and anything else is refused with an explanation.
 */
import test from '#ava';
import {
  decodeToken,
  encodeToken,
  type ResumePosition,
  selectionHashOf,
} from '../../../../src/node/watch/resume-token.js';
import { fc } from '../../../support/fast-check.js';

const revision = fc.oneof(fc.nat(1000), fc.integer({ min: 0, max: 2 ** 48 }));

const place = fc.nat(70).chain((shards) => {
  const revisions = fc.array(revision, { minLength: shards, maxLength: shards });
  const reading = fc.record({
    targets: revisions,
    removals: fc.option(fc.record({ shard: fc.nat(70), revision }), { nil: undefined }),
    lastKey: fc.option(
      fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes)),
      { nil: undefined },
    ),
  });
  return fc.record({
    bucketId: fc.nat(65_535),
    selection: fc.nat(2 ** 31 - 1),
    since: revisions,
    ahead: fc.option(fc.array(fc.nat(100), { minLength: shards, maxLength: shards }), { nil: undefined }),
    isCaughtUpSent: fc.boolean(),
    backfillProgress: fc.option(reading, { nil: undefined }),
  });
});

/** Serializes a position with a fixed order of fields. */
const shown = (one: ResumePosition | undefined): string =>
  JSON.stringify([
    one?.bucketId,
    one?.selection,
    one?.since,
    one?.ahead,
    one?.isCaughtUpSent,
    one?.backfillProgress?.targets,
  ]) +
  JSON.stringify([
    one?.backfillProgress?.removals?.shard,
    one?.backfillProgress?.removals?.revision,
    one?.backfillProgress?.lastKey,
  ]);

test('a position round-trips through its token', async (t) => {
  await t.notThrowsAsync(
    fc.assert(
      fc.property(place, ({ ahead, ...rest }) => {
        const whole: ResumePosition = { ...rest, ahead: ahead?.map((more, at) => (rest.since[at] as number) + more) };
        const text = encodeToken(whole);
        if (!/^[\w-]+$/.test(text)) throw new Error(`${text} does not fit into a header`);
        if (shown(decodeToken(text)) !== shown(whole)) throw new Error(JSON.stringify(whole));
      }),
    ),
  );
});

test('any malformed token is BAD_REQUEST', async (t) => {
  for (const text of ['', 'a b', 'Ä', 'AQ', 'AQEB', 'AwAA', `${encodeToken(ofNothing)}AA`]) {
    t.throws(() => decodeToken(text), { code: 'BAD_REQUEST', message: /^invalid resume token: / }, text);
  }
  await t.notThrowsAsync(
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), (bytes) => {
        try {
          decodeToken(Buffer.from(bytes).toString('base64url'));
        } catch (error) {
          if ((error as { readonly code?: string }).code !== 'BAD_REQUEST') throw error;
        }
      }),
      { numRuns: 2000 },
    ),
  );
});

const ofNothing: ResumePosition = {
  bucketId: 1,
  selection: 1,
  since: [],
  ahead: undefined,
  isCaughtUpSent: true,
  backfillProgress: undefined,
};

test('a prefix, a key and another cluster have numbers of their own', (t) => {
  const numbers = [
    selectionHashOf('main', { prefix: Buffer.from('a'), isExact: false }),
    selectionHashOf('main', { prefix: Buffer.from('a'), isExact: true }),
    selectionHashOf('other', { prefix: Buffer.from('a'), isExact: false }),
    selectionHashOf('main', { prefix: Buffer.from('b'), isExact: false }),
  ];
  t.is(new Set(numbers).size, 4);
});
