/** Goal: the newest line of each key wins, and older lines are ignored for whatever a newer backup holds in full. */
import test from '#ava';
import { initHash, ringHash } from '../../../../../src/protocol/ring/index.js';
import { KeySet } from '../../../../../src/tools/backup/data-files/key-set.js';
import { LatestLines } from '../../../../../src/tools/backup/data-files/latest-lines.js';

const line = (key: string, bucket = 1) => ({ bucket, key });

test('newer backups hide the keys that they list, and the ring ranges and buckets that they hold in full', async (t) => {
  await initHash();
  const latest = new LatestLines(2);
  const start = ringHash(Buffer.from('moved'));
  t.true(latest.acceptIfLatest(line('a')));
  t.true(latest.supersede(line('b')));
  t.false(latest.supersede(line('a')), 'its value holds');
  latest.nextLayer({ whole: { arcs: [[start, start + 1]], buckets: [2] } });
  t.deepEqual(
    [line('a'), line('b'), line('moved'), line('c', 2), line('c'), line('a', 3)].map((one) =>
      latest.acceptIfLatest(one),
    ),
    [false, false, false, false, true, true],
  );
  latest.nextLayer({});
  t.deepEqual(
    [line('c'), line('moved'), line('d')].map((one) => latest.acceptIfLatest(one)),
    [false, false, true],
  );
});

test('a large key set contains the keys that were added, per bucket', (t) => {
  const set = new KeySet();
  for (let at = 0; at < 20_000; at++) set.add(at % 3, Buffer.from(`key-${at}`));
  set.add(0, Buffer.from('key-0'));
  t.is(set.size, 20_000);
  for (let at = 0; at < 20_000; at++) {
    if (!set.has(at % 3, Buffer.from(`key-${at}`)) || set.has((at + 1) % 3, Buffer.from(`key-${at}`))) t.fail(`${at}`);
  }
});
