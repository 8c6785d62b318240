/**
 * Goal: a mirror's progress, and what an operator has recorded in it, survive the split of any shard.
 * Method: real followers with a scripted source write to a simulated cluster, whose shards are split at chosen moments.
 */
import test from '#ava';
import {
  MirrorDivergedError,
  MirrorEndedError,
  type MirroredPage,
  MirrorFollower,
} from '../../../../src/kvd/mirror/follower.js';
import { type MapBucket, mirrorsBucket } from '../../../../src/protocol/wire/index.js';
import { runBucketCommand } from '../../../../src/router/admin-tasks/index.js';
import { LocalMirrorTarget, ShardLayoutChangedError } from '../../../../src/router/mirror/cluster-target.js';
import { noProgress } from '../../../../src/router/mirror/progress.js';
import { progressKeysOf } from '../../../../src/router/mirror/progress-keys.js';
import { hasDiverged } from '../../../../src/router/mirror/target.js';
import { retryOnShardSplit } from '../../../../src/tools/mirror/current-target.js';
import { markAllShardsEnded, readAllShardProgress } from '../../../../src/tools/mirror/promotion.js';
import { requestResync } from '../../../../src/tools/mirror/resync.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const oneShard = { shards: 1, seeds: [1] };
const keysNamed = (prefix: string): string[] => Array.from({ length: 24 }, (_, at) => `${prefix}${at + 10}`);

function pageOf(since: string, keys: readonly string[], rest: Partial<MirroredPage> = {}): MirroredPage {
  const changes = keys.map((key) => ({ key: Buffer.from(key), value: Buffer.from(since), expiresAtMs: 0 }));
  return { since, changes, isCaughtUp: false, isReset: false, asOfMs: undefined, ...rest };
}

/** Ends a follower whose script has no more pages, as a crash would. */
class Crash extends Error {}

async function mirrorIn(s: ClusterScenario, settings: { readonly ordered?: true } = {}) {
  await s.start();
  const { raw: client, process } = s.client;
  const deps = { client, clock: process.clock, signal: new AbortController().signal, timeoutMs: 5000 };
  const mirror = { from: 'elsewhere', bucket: 'source' };
  await s.wait(runBucketCommand(client, { op: 'createBucket', name: mirrorsBucket }, 5000));
  await s.wait(runBucketCommand(client, { op: 'createBucket', name: 'copy', mirror, ...settings }, 5000));
  const bucket: MapBucket = await s.wait(client.bucketNamed('copy'));
  const target = (map = s.map) => new LocalMirrorTarget({ ...deps, bucket, map });
  const opened: (string | undefined)[] = [];
  /** Resolves with the error that ends the follower. */
  const follow = (pages: MirroredPage[], map = s.map): Promise<unknown> => {
    const next = async (): Promise<MirroredPage> => pages.shift() ?? Promise.reject(new Crash());
    const follower = new MirrorFollower({
      random: s.world.fork(),
      target: target(map),
      open: (since) => {
        opened.push(since);
        return { next, close: () => {} };
      },
      combineTokens: (since, told) => `${since}+${told}`,
      backOff: async () => {},
      onPage: () => {},
    });
    return s.wait(follower.run(deps.signal).catch((error: unknown) => error));
  };
  const grow = async (minShards: number): Promise<void> => {
    await s.manage({ op: 'settings', set: { minShards } });
    await s.untilSettled('the shards are split');
  };
  const scan = async (): Promise<string[]> => {
    const found: string[] = [];
    for await (const { key } of client.scan('copy', { keysOnly: true })) found.push(key.toString());
    return found.sort();
  };
  return { deps, bucket, target, opened, follow, grow, keys: () => s.wait(scan()) };
}

test(
  'a full copy continues across splits, and ends by deleting the older keys of every shard and no others',
  clusterScenario(oneShard, async (t, s) => {
    const { follow, grow, keys, opened } = await mirrorIn(s);
    await follow([pageOf('1', keysNamed('old'), { isCaughtUp: true })]);
    await follow([pageOf('2', keysNamed('a'), { isReset: true }), pageOf('3', keysNamed('b'))]);
    await grow(5);
    t.true((await follow([pageOf('4', keysNamed('c'), { isCaughtUp: true })])) instanceof Crash);
    t.is(opened.at(-1), '2+3');
    t.deepEqual(await keys(), ['a', 'b', 'c'].flatMap(keysNamed));
  }),
);

test(
  'a follower that does not know a split writes nothing to the other half, and its copy is finished by the next one',
  clusterScenario(oneShard, async (t, s) => {
    const { follow, grow, keys, opened } = await mirrorIn(s);
    await follow([pageOf('1', keysNamed('old'), { isCaughtUp: true })]);
    const before = s.map;
    await grow(2);
    // Each takeover raises the revisions of one half only, and so the floor of the copy that begins next.
    for (let times = 0; times < 40; times++) await follow([], before);
    const pages = [pageOf('2', [], { isReset: true }), pageOf('3', []), pageOf('4', keysNamed('a'))];
    t.true((await follow(pages, before)) instanceof ShardLayoutChangedError);
    t.deepEqual(await keys(), keysNamed('old'));
    // The copy begins again and again, until a key of its last page is in the half that this follower can write.
    for (const key of keysNamed('a')) {
      if (
        (await follow([pageOf('6', []), pageOf('6', [], { isCaughtUp: true }), pageOf('7', [key])], before)) instanceof
        Crash
      )
        break;
    }

    await follow([pageOf('8', keysNamed('a'), { isCaughtUp: true })]);
    t.is(opened.at(-1), '6+7');
    t.deepEqual(await keys(), keysNamed('a'));
    const opens = opened.length;
    t.true((await follow([pageOf('9', [])], before)) instanceof ShardLayoutChangedError);
    t.is(opened.length, opens, 'it does not take over from a follower that knows the split');
  }),
);

test(
  'a divergence, a resync and a promotion hold for the shards that are split off afterwards',
  clusterScenario(oneShard, async (t, s) => {
    const { deps, bucket, follow, grow, target, keys, opened } = await mirrorIn(s);
    await follow([pageOf('1', keysNamed('old'), { isCaughtUp: true })]);
    await follow([pageOf('2', [], { isReset: true, resetReason: 'diverged' })]);
    await grow(4);
    t.true(await s.wait(hasDiverged(target())));
    t.true((await follow([])) instanceof MirrorDivergedError);

    await s.wait(retryOnShardSplit(deps, bucket, requestResync));
    await grow(6);
    t.true((await follow([pageOf('3', keysNamed('a'), { isCaughtUp: true })])) instanceof Crash);
    t.is(opened.at(-1), undefined);
    t.deepEqual(await keys(), keysNamed('a'));

    await s.wait(retryOnShardSplit(deps, bucket, markAllShardsEnded));
    await grow(8);
    t.true((await s.wait(readAllShardProgress(target()))).every(({ isEnded }) => isEnded));
    t.true((await follow([])) instanceof MirrorEndedError);
  }),
);

test(
  "an ordered mirror's progress moves to the half that has the bucket, and the former key takes no more writes",
  clusterScenario(oneShard, async (t, s) => {
    const { bucket, grow, target } = await mirrorIn(s, { ordered: true });
    const before = target();
    const keyNow = () => progressKeysOf(s.map, bucket).keys[0];
    const first = keyNow();
    const progress = { ...noProgress, since: 'token' };
    const revision = (await s.wait(before.write(0, 0, progress, []))) as number;
    for (let shards = 2; keyNow() === first; shards *= 2) await grow(shards);

    const step = { after: 0, upTo: 5, isLast: false };
    await t.throwsAsync(s.wait(before.copyVersions(revision, progress, step)), { instanceOf: ShardLayoutChangedError });
    const after = target();
    const held = await s.wait(after.progressOf(0));
    t.is(held.progress?.since, 'token');
    t.is(typeof (await s.wait(after.copyVersions(held.revision, progress, step))), 'number');
    t.is(await s.wait(before.write(0, revision, progress, [])), undefined);
    await t.throwsAsync(s.wait(before.progressOf(0)), { instanceOf: ShardLayoutChangedError });
  }),
);
