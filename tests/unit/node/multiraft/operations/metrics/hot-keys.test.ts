/**
 * Goal: the hottest keys are found among any number of others, in little memory, and the slowest operations are kept.
 */
import test from '#ava';
import { shardId } from '../../../../../../src/base/index.js';
import { HotKeys } from '../../../../../../src/node/multiraft/operations/metrics/hot-keys.js';
import { SlowOperations } from '../../../../../../src/node/multiraft/operations/metrics/slow-operations.js';
import { initHash } from '../../../../../../src/protocol/ring/index.js';
import { OperationKind } from '../../../../../../src/protocol/wire/index.js';
import { putOperation } from '../../../../../support/builders/put-operation.js';

test.before(initHash);

const maps = { shardAt: (position: number) => shardId(1 + (position % 4)) };
const put = (key: string) => ({ operation: { ...putOperation({}), key: Buffer.from(key) } });
const get = (key: string) => ({ operation: { ...put(key).operation, kind: OperationKind.Get } });

test('keys with a fiftieth of all operations are found among many thousand, with about their rates', (t) => {
  let nowMs = 0;
  const busy = new HotKeys({ nowMs: () => nowMs }, maps);
  const operations = 480_000;
  for (let at = 0; at < operations; at++) {
    nowMs = (at / operations) * 29_999;
    const place = (at * 7) % 50;
    if (place === 3) busy.record(put('written'));
    else if (place === 4) busy.record(get('read'));
    else busy.record(get(`other${at % 9973}`));
  }
  nowMs = 30_000;
  const { keys, shards, seconds } = busy.traffic;
  t.is(seconds, 30);
  const found = new Map(keys.map((one) => [Buffer.from(one.key, 'base64').toString(), one]));
  const rate = operations / 50 / 30;
  const written = found.get('written');
  t.true(written !== undefined && written.readsPerSecond === 0, 'written');
  t.true((written?.writesPerSecond ?? 0) > rate / 2 && (written?.writesPerSecond ?? 0) < rate * 1.2);
  t.true((found.get('read')?.readsPerSecond ?? 0) > rate / 2, 'read');
  const all = shards.reduce((sum, shard) => sum + shard.readsPerSecond + shard.writesPerSecond, 0);
  t.true(Math.abs(all - operations / 30) < operations / 300, `${all} operations a second`);
});

test('a hot tag is found although each of its keys is requested once', (t) => {
  let nowMs = 0;
  const busy = new HotKeys({ nowMs: () => nowMs }, maps);
  for (; nowMs < 20_000; nowMs++) busy.record(put(nowMs % 2 === 0 ? `{tenant}/${nowMs}` : `{user${nowMs}}/name`));
  const { keys, tags = [] } = busy.traffic;
  t.deepEqual(keys, []);
  t.deepEqual(
    tags.map(({ key, writesPerSecond }) => [atob(key), Math.round(writesPerSecond / 250) * 250]),
    [['tenant', 500]],
  );
});

test('the report is current: after an idle hour, and when another key has become hot', (t) => {
  let nowMs = 0;
  const busy = new HotKeys({ nowMs: () => nowMs }, maps);
  const sendRequest = (key: string, forMs: number): void => {
    for (const endMs = nowMs + forMs; nowMs < endMs; nowMs++) busy.record(put(key));
  };
  const told = () =>
    busy.traffic.keys.map(({ key, writesPerSecond }) => [atob(key), Math.round(writesPerSecond / 500) * 500]);
  sendRequest('morning', 10_000);
  nowMs += 3_600_000;
  sendRequest('noon', 2000);
  t.deepEqual(told(), [['noon', 1000]]);
  sendRequest('noon', 28_000);
  sendRequest('evening', 10_000);
  t.deepEqual(told()[0], ['evening', 1000]);
  nowMs += 3_600_000;
  t.deepEqual(told(), []);
});

test('the slowest operations of the last hour are kept, and older ones are dropped', (t) => {
  let nowMs = 0;
  const slow = new SlowOperations({ nowMs: () => nowMs, wallMs: () => 1_000_000 + nowMs }, maps);
  const pending = (key: string) => ({ ...put(key), replyTo: 'me', receivedAt: 0, steps: undefined });
  for (let at = 0; at < 1000; at++) slow.observe(pending(`k${at}`), nowMs, at % 100);
  const told = slow.slowest;
  t.is(told.length, 16);
  t.deepEqual([told[0]?.tookMs, told.at(-1)?.tookMs], [99, 98]);
  nowMs = 400_000;
  slow.observe(pending('later'), nowMs, 5);
  t.is(slow.slowest.length, 17);
  t.is(Buffer.from(slow.slowest.at(-1)?.key ?? '', 'base64').toString(), 'later');
  nowMs = 3_700_000;
  t.deepEqual(
    slow.slowest.map(({ tookMs }) => tookMs),
    [5],
  );
  nowMs = 8_000_000;
  t.deepEqual(slow.slowest, []);
});
