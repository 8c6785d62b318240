/**
 * Goal: `multi_last` fetches only the values that it sends, and sends the right ones if keys are written meanwhile.
 * Method: direct gets from a store in memory, which counts their work.
 */
import test from '#ava';
import { getBatch } from '../../../../src/gateway/jetstream-api/batch-gets.js';
import { MessageSearch } from '../../../../src/gateway/jetstream-api/message-search.js';
import type { MessageQuery } from '../../../../src/gateway/jetstream-api/reads.js';
import { numberedKeys, type OrderedLeader, orderedLeader } from '../../../support/storage/ordered-leader.js';

const valueBytes = 4000;
const padded = (text: string) => ({ value: text.padEnd(valueBytes) });

/** The sequence and the value of each message, and then the number of those that remain. */
async function multiLast({ reads, bucket }: OrderedLeader, query: MessageQuery): Promise<string[]> {
  const search = new MessageSearch({ orderedReads: reads, clock: { nowMs: () => 0 } as never }, bucket);
  const { precedingMessages = [], headers } = await getBatch(search, { multi_last: ['$KV.b.>'], ...query });
  const messages = precedingMessages.map(({ headers, payload }) => `${headers?.['Nats-Sequence']} ${payload}`.trim());
  return [...messages, `${headers?.['Nats-Num-Pending']} more`];
}

async function filledLeader(history = 1): Promise<OrderedLeader> {
  const leader = await orderedLeader(history);
  await leader.write(numberedKeys(200), padded('old'));
  return leader;
}

test('a batch of one fetches one value', async (t) => {
  const leader = await filledLeader();
  t.deepEqual(await multiLast(leader, { batch: 1 }), ['1 old', '199 more']);
  t.is(leader.takeWork().valueBytes, valueBytes);
  t.deepEqual(await multiLast(leader, { batch: 2, seq: 150 }), ['150 old', '151 old', '49 more']);
  t.is(leader.takeWork().valueBytes, 4 * valueBytes);
});

test('a response of several pages has every value, also as of an earlier sequence', async (t) => {
  const leader = await filledLeader(2);
  await leader.write(numberedKeys(200), padded('new'));
  const run = (from: number, count: number, text: string) =>
    Array.from({ length: count }, (_, at) => `${from + at} ${text}`);
  t.deepEqual(await multiLast(leader, {}), [...run(201, 200, 'new'), '0 more']);
  t.deepEqual(await multiLast(leader, { up_to_seq: 300 }), [
    ...run(101, 100, 'old'),
    ...run(201, 100, 'new'),
    '0 more',
  ]);
});

test('keys without a common prefix fetch no other key', async (t) => {
  const leader = await filledLeader();
  await leader.write(['a', 'b'], { value: 'v' });
  t.deepEqual(await multiLast(leader, { multi_last: ['$KV.b.a', '$KV.b.b'] }), ['201 v', '202 v', '0 more']);
  t.is(leader.takeWork().versions, 2);
});

test('a key that is written before its value is fetched comes with the new one', async (t) => {
  const leader = await filledLeader();
  let isWritten = false;
  leader.onRead(async ({ versions: { after, withoutValues } }) => {
    if (after === 0 || withoutValues || isWritten) return;
    isWritten = true;
    await leader.write(['k.199'], padded('new'));
  });
  t.deepEqual(await multiLast(leader, { seq: 199 }), ['199 old', '201 new', '0 more']);
});
