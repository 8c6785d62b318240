/**
 * Goal: a follower keeps the mirror's data when the source diverges, also during a copy, and removes leased keys that
 * an earlier copy left.
 * Method: a source of one page whose tokens name its history, and a target in memory. Each follower runs until it has
 * caught up or stops.
 */
import test from '#ava';
import { seededRandom } from '../../../../src/base/index.js';
import { MirrorDivergedError, type MirroredPage, MirrorFollower } from '../../../../src/kvd/mirror/follower.js';
import { encodeToken, highestTokenRevision } from '../../../../src/node/watch/resume-token.js';
import {
  decodeProgress,
  encodeProgress,
  type MirrorProgress,
  noProgress,
} from '../../../../src/router/mirror/progress.js';
import type { MirroredChange } from '../../../../src/router/mirror/target.js';
import { requestResync } from '../../../../src/tools/mirror/resync.js';
import { findLockKeys } from '../../../../src/tools/mirror/unflagged-lock-keys.js';

class Target {
  readonly shards = 1;
  readonly data = new Map<string, number>();
  private held: { progress: MirrorProgress | undefined; revision: number };
  private revision = 1;

  constructor(keys: readonly string[], progress: Partial<MirrorProgress> = {}) {
    for (const key of keys) this.data.set(key, 1);
    this.held = { progress: { ...noProgress, ...progress }, revision: 1 };
  }

  shardOf = () => 0;
  progressOf = async () => this.held;

  async write(_shard: number, revision: number, progress: MirrorProgress, changes: readonly MirroredChange[]) {
    if (revision !== this.held.revision) return undefined;
    this.held = { progress: decodeProgress(encodeProgress(progress)), revision: ++this.revision };
    for (const { key, value } of changes) {
      if (value === undefined) this.data.delete(key.toString());
      else this.data.set(key.toString(), ++this.revision);
    }
    return this.held.revision;
  }

  async *keys() {
    yield Array.from(this.data, ([key, revision]) => ({ key: Buffer.from(key), revision }));
  }

  get listed(): string {
    return [...this.data.keys()].sort().join();
  }
}

/** A key with a tag is leased. The token is the name of the history. */
function pageOf(history: string, keys: readonly string[], since: string | undefined): MirroredPage {
  const isReset = since !== undefined && since !== history;
  const changes = (since === history ? [] : keys).map((key) => ({
    key: Buffer.from(key),
    value: Buffer.from('v'),
    expiresAtMs: 0,
    ...(key.includes('{') && { isLeased: true as const }),
  }));
  const resetReason = since === 'expired' || since === 'replaced' ? since : 'diverged';
  return {
    changes,
    since: history,
    isCaughtUp: true,
    isReset,
    ...(isReset && { resetReason }),
    asOfMs: 1,
  };
}

/**
 * `undecided` is the number of initial responses in which the source has not validated the token for every shard, as
 * when a node lacks a leader.
 */
async function follow(
  target: Target,
  history: string,
  keys: readonly string[],
  undecided = 0,
): Promise<'follows' | 'diverged'> {
  const control = new AbortController();
  let pages = 0;
  let unjudged = 0;
  const follower = new MirrorFollower({
    random: seededRandom(1),
    target,
    open(begin) {
      let since = begin;
      const next = async () => {
        if (since !== undefined && unjudged++ < undecided) {
          const changes = unjudged === 1 ? [] : pageOf(history, keys, undefined).changes;
          return { changes, since, isCaughtUp: false, isReset: false, asOfMs: undefined };
        }
        const page = pageOf(history, keys, since);
        since = page.since;
        return page;
      };
      return { next, close() {} };
    },
    combineTokens: (since) => since,
    backOff: async () => {},
    onPage: () => void (++pages === 3 && control.abort()),
  });
  try {
    await follower.run(control.signal);
    return 'follows';
  } catch (error) {
    if (error instanceof MirrorDivergedError) return 'diverged';
    throw error;
  }
}

test('a reset because the token has expired is followed', async (t) => {
  const target = new Target(['old'], { since: 'expired', omitsLeased: true });
  t.deepEqual([await follow(target, 'first', ['new']), target.listed], ['follows', 'new']);
});

for (const token of ['since', 'anchor', 'told']) {
  test(`a new source bucket stops a mirror that has only the token ${token}, until a resync`, async (t) => {
    const target = new Target(['old'], { [token]: 'replaced', omitsLeased: true });
    t.deepEqual([await follow(target, 'first', []), target.listed], ['diverged', 'old']);
    await requestResync(target);
    t.deepEqual([await follow(target, 'first', ['new']), target.listed], ['follows', 'new']);
  });
}

for (const [when, progress] of [
  ['after a copy', { since: 'first' }],
  ['before the first page of a copy is written', { anchor: 'first', isCopying: true }],
  ['when the first page of a copy is written in part', { told: 'first', isCopying: true }],
] as const) {
  test(`a divergence ${when} stops every follower until a resync`, async (t) => {
    const target = new Target(['old'], progress);
    t.deepEqual([await follow(target, 'second', ['new']), target.listed], ['diverged', 'old']);
    t.is(await follow(target, 'first', ['old']), 'diverged');
    await requestResync(target);
    t.deepEqual([await follow(target, 'second', ['new']), target.listed], ['follows', 'new']);
    t.deepEqual([await follow(target, 'third', []), target.listed], ['diverged', 'new']);
  });
}

test('a copy does not restart before the source has validated the token of the existing data', async (t) => {
  const target = new Target(['old'], { anchor: 'first', isCopying: true });
  t.deepEqual([await follow(target, 'second', ['new'], 2), target.listed], ['diverged', 'old']);
});

test('a mirror whose progress lacks omitsLeased is copied once more, without its leased keys', async (t) => {
  const keys = ['plain', '{job}/address'];
  const target = new Target(keys, { since: 'first' });
  t.deepEqual([await follow(target, 'first', keys), target.listed], ['follows', 'plain']);
  const revision = target.data.get('plain');
  await follow(target, 'first', keys);
  t.is(target.data.get('plain'), revision);
});

test('a stored record with whole tokens apart, or with a divergence marked as an end, is read', (t) => {
  const decode = (fields: object) => decodeProgress(Buffer.from(JSON.stringify({ ...noProgress, ...fields })));
  t.like(decode({ since: 'a', told: 'b', withLineage: { since: 'A', told: 'B' } }), { since: 'A', told: 'B' });
  t.like(decode({ isDiverged: true, isEnded: true, isResumable: true }), { isDiverged: true, isEnded: undefined });
  t.like(decode({ isDiverged: true, isEnded: true }), { isEnded: true });
});

test('a token shows the highest revision of its source', (t) => {
  const place = {
    bucketId: 3,
    selection: 7,
    since: [5, 2 ** 33],
    ahead: undefined,
    isCaughtUpSent: true,
    backfillProgress: undefined,
  };
  const identity = { cluster: '1'.repeat(16), bucket: '2'.repeat(16) };
  const token = encodeToken({ ...place, identity, failoverNumbers: [8, 9] });
  t.is(highestTokenRevision(token), 2 ** 33);
});

test('the keys of locks are found by their names, and no others', async (t) => {
  const id = '0123456789abcdef';
  const ofLocks = [
    `{a}/lock/${id}`,
    `x{b}y/semaphore/q${id}`,
    `{c}/election/${id}`,
    `{a}/tickets/lock-order/${'0'.repeat(16)}-q${id}`,
  ];
  const others = [`a/lock/${id}`, '{a}/lock/mine', '{a}/leader', `{a}/lock/${id}/note`];
  const found = await findLockKeys(new Target([...ofLocks, '{c}/leader', ...others]));
  t.deepEqual(found.map(String), ['{c}/leader', ...ofLocks]);
});
