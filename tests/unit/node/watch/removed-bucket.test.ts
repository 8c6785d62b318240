/**
 * Goal: a watch request for a bucket that was just removed, which may have been resolved with an older map, is answered
 * at once and does not wait.
 */
import test from '#ava';
import { type BucketId, nodeId, type ShardId } from '../../../../src/base/index.js';
import { type PageFormat, Watches } from '../../../../src/node/watch/index.js';
import { type MergeKind, normalizeBucket } from '../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { unsplit } from './layouts.js';

const clock = new VirtualClock();
const node = nodeId('n1');
const watches = new Watches({
  bus: new LocalBus(clock),
  clock,
  cluster: 'test',
  nodeId: node,
  localSource: { handleRequest: () => {} },
  map: {
    ...unsplit([1 as ShardId]),
    isRemoved: ({ id }) => id === 7,
    isMirror: () => false,
    leaderOf: () => node,
    replicasOf: () => [node],
    setLeaderListener: () => {},
  },
  router: { getMany: async () => [], scan: async function* () {} },
});
const pageFormat: PageFormat<unknown> = {
  newSink: () => ({ count: 0, add: () => true, clear: () => {}, finish: (response) => response }),
};
const merging = { kind: 'siblings' as MergeKind, writeQuorum: 1, readQuorum: 1, isStrict: false, since: 1 };

for (const [kind, more] of Object.entries({ 'with leaders': {}, leaderless: { merging } })) {
  test(`a removed bucket is not watched: ${kind}`, async (t) => {
    const bucket = normalizeBucket({ id: 7 as BucketId, name: 'passing', ...more });
    const selection = { prefix: Buffer.alloc(0), isExact: false };
    const asked = { bucket, selection, pageFormat, since: undefined, timeoutMs: 300_000, isFresh: false };
    await t.throwsAsync(watches.watchOnce(asked), { message: 'bucket passing was removed' });
  });
}
