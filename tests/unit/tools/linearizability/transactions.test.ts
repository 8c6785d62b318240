/**
 * Goal: multi-key operations are checked in one common order. Method: small histories with obvious verdicts.
 * tests/long/unit/checker compares the checker with brute force, and has long histories.
 */
import test from '#ava';
import { checkHistory, type HistoryRecord } from '../../../../src/tools/linearizability/index.js';
import { fc } from '../../../support/fast-check.js';
import * as single from '../../../support/oracles/histories.js';
import { decodeHistory, encodeHistory } from '../../../support/oracles/history-text.js';
import {
  add,
  anyTransactions,
  get,
  otherwise,
  put,
  readOf,
  remove,
  sequentialHistory,
  timedCall,
  transactionOf,
  unanswered,
  when,
} from '../../../support/oracles/transaction-histories.js';

const accounts = transactionOf([put('a', '10'), put('b', '10')]);
const transfer = transactionOf([add('a', -1), add('b', 1)]);

const good: Readonly<Record<string, readonly HistoryRecord[]>> = {
  'a transfer, and all of it read': sequentialHistory(accounts, transfer, readOf({ a: '9', b: '11' })),
  'a read during a transfer sees all of it or nothing': [
    timedCall(0, 1, accounts),
    timedCall(2, 9, transfer),
    timedCall(3, 4, readOf({ a: '10', b: '10' })),
    timedCall(5, 6, readOf({ a: '9', b: '11' })),
  ],
  'an unknown transfer that never happened': sequentialHistory(
    accounts,
    unanswered(transfer),
    readOf({ a: '10', b: '10' }),
  ),
  'an unknown transfer that happened late': sequentialHistory(
    accounts,
    unanswered(transfer),
    readOf({ a: '10', b: '10' }),
    readOf({ a: '9', b: '11' }),
  ),
  'the second of two conflicting transactions fails its comparison': [
    timedCall(0, 1, accounts),
    timedCall(2, 9, when([{ key: 'b', is: '10' }], transactionOf([put('a', '0')]))),
    timedCall(2, 9, otherwise(when([{ key: 'a', is: '10' }], transactionOf([put('b', '0')])))),
  ],
  'a refused transaction changes nothing': [
    ...sequentialHistory(transactionOf([put('a', 'text')])),
    { ...timedCall(2, 3, transactionOf([put('b', '1'), add('a', 1)])), output: { kind: 'refused' } },
    timedCall(4, 5, readOf({ a: 'text', b: null })),
  ],
  'plain operations beside transactions': [
    single.span(0, 1, single.put('10'), 'a'),
    timedCall(2, 3, transactionOf([add('a', -1), add('b', 1)], [{ value: '9' }, { value: '1' }])),
    single.span(4, 5, single.cas('9', '20'), 'a'),
    single.span(4, 5, single.refused('9', '20', '1'), 'b'),
    single.span(6, 7, single.remove(true), 'a'),
    timedCall(8, 9, readOf({ a: null, b: '1' })),
  ],
};

const bad: Readonly<Record<string, readonly HistoryRecord[]>> = {
  'half a transfer is read': [
    timedCall(0, 1, accounts),
    timedCall(2, 9, transfer),
    timedCall(3, 4, readOf({ a: '9', b: '10' })),
  ],
  'a transfer is lost': sequentialHistory(accounts, transfer, readOf({ a: '10', b: '10' })),
  'a transfer happens in part': sequentialHistory(accounts, transfer, readOf({ a: '9', b: '10' })),
  'a transfer happens twice': sequentialHistory(accounts, transfer, readOf({ a: '8', b: '12' })),
  'an unknown transfer happens twice': sequentialHistory(
    accounts,
    unanswered(transfer),
    readOf({ a: '9', b: '11' }),
    readOf({ a: '8', b: '12' }),
  ),
  'two transactions each missed the write of the other (write skew)': [
    timedCall(0, 1, accounts),
    timedCall(2, 9, when([{ key: 'b', is: '10' }], transactionOf([put('a', '0')]))),
    timedCall(2, 9, when([{ key: 'a', is: '10' }], transactionOf([put('b', '0')]))),
  ],
  'a write to one key is there before an earlier one to another': [
    timedCall(0, 1, accounts),
    single.span(2, 3, single.put('x'), 'a'),
    single.span(4, 5, single.put('y'), 'b'),
    timedCall(2, 9, readOf({ a: '10', b: 'y' })),
  ],
  'two readers see two writes in different orders': [
    timedCall(0, 1, accounts),
    single.span(2, 9, single.put('x'), 'a'),
    single.span(2, 9, single.put('y'), 'b'),
    timedCall(3, 4, readOf({ a: 'x', b: '10' })),
    timedCall(3, 4, readOf({ a: '10', b: 'y' })),
  ],
  'a comparison held that cannot have': sequentialHistory(accounts, when([{ key: 'a', isAtLeast: 11 }], transfer)),
  'a comparison did not hold that must have': sequentialHistory(
    accounts,
    otherwise(
      when(
        [
          { key: 'a', isAtMost: 10 },
          { key: 'b', isNot: null },
        ],
        transfer,
      ),
    ),
  ),
  'a refused transaction changed something': [
    ...sequentialHistory(transactionOf([put('a', 'text')])),
    { ...timedCall(2, 3, transactionOf([remove('b'), add('a', 1)])), output: { kind: 'refused' } },
    timedCall(4, 5, readOf({ a: null })),
  ],
  'a possible operation was refused': [
    ...sequentialHistory(accounts),
    { ...timedCall(2, 3, transfer), output: { kind: 'refused' } },
  ],
};

for (const [name, history] of Object.entries(good))
  test(`linearizable: ${name}`, (t) => t.true(checkHistory(history).ok));
for (const [name, history] of Object.entries(bad))
  test(`not linearizable: ${name}`, (t) => t.false(checkHistory(history).ok));

test('only keys that transactions connect are checked together', (t) => {
  const fine = [
    timedCall(0, 1, readOf({ a: null, b: null })),
    timedCall(2, 3, readOf({ b: null, c: null })),
    timedCall(0, 1, readOf({ d: null })),
  ];
  t.deepEqual(checkHistory(fine), { ok: true, operations: 3, keys: 4 });
  const stale = single.span(2, 3, single.read('x'), 'd');
  const alone = checkHistory<unknown, HistoryRecord>([...fine, stale]);
  t.like(alone, { ok: false, key: 'd' });
  t.is(alone.ok === false ? alone.operations.at(-1) : undefined, stale);
  const result = checkHistory<unknown, HistoryRecord>([...fine, single.span(2, 3, single.read('x'), 'c')]);
  t.is(result.ok === false ? result.key : undefined, 'a,b,c');
});

test('a history with transactions reads back as it was written', async (t) => {
  const isSame = (history: HistoryRecord[]) => {
    t.deepEqual(decodeHistory(encodeHistory(history)), history);
  };
  await t.notThrowsAsync(fc.assert(fc.property(anyTransactions(5), isSame), { numRuns: 200 }));
});

test('a malformed transaction record is rejected', (t) => {
  const record = timedCall(0, 1, transactionOf([get('a')]));
  t.throws(() => checkHistory([{ ...record, output: { kind: 'ok', branch: 'then', outcomes: [] } }]), {
    message: /one outcome for each operation/,
  });
  t.throws(() => checkHistory([timedCall(0, 1, transactionOf([put('a', '1'), remove('a')]))]), {
    message: /thenDo writes a key twice/,
  });
  t.throws(() => checkHistory([timedCall(0, 1, transactionOf([put('a', '01')]))]), {
    message: /not written as an increment/,
  });
});
