/**
 * Goal: dots that every replica has are remembered for a while, because a watcher may have been briefly disconnected.
 */
import test from '#ava';
import type { BucketId } from '../../../../../src/base/index.js';
import { DotKeyMap } from '../../../../../src/node/leaderless/replicas/dot-key-map.js';

const keyOf = (at: number) => ({ bucketId: 2 as BucketId, key: Buffer.from(`k${at}`) });

function known(log: DotKeyMap): readonly number[] {
  const numbers: number[] = [];
  log.forEachInMemory((_, number) => numbers.push(number));
  return numbers;
}

test('the latest of the dots that every replica has are remembered', (t) => {
  const log = new DotKeyMap();
  log.maxRecentDots = 1000;
  for (let at = 1; at <= 3000; at++) {
    log.record(7, at, keyOf(at));
    if (at % 10 === 0) log.closeChunkAndTakeWrites();
    if (at % 30 === 0) log.dropAllAsReplicated();
  }
  const numbers = known(log);
  t.is(log.size, 0, 'no replica needs them');
  t.is(numbers.at(-1), 3000);
  t.true(numbers.length >= 700 && numbers.length <= 1000, `${numbers.length}`);
  t.deepEqual(
    numbers,
    [...numbers].sort((one, other) => one - other),
  );
  log.clear();
  t.deepEqual(known(log), []);
});
