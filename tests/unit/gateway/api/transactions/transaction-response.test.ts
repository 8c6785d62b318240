/** Goal: the JSON response of a transaction uses base64 only for values that it could not return as text. */
import test from '#ava';
import { transactionResponse } from '../../../../../src/gateway/api/transactions/transaction-response.js';
import type { TransactionResult } from '../../../../../src/protocol/calls/index.js';

const maxPayloadBytes = 20_000;
const zeros = (bytes: number): Buffer => Buffer.alloc(bytes);
const read = (value: Buffer) => ({ op: 'get', key: Buffer.from('k'), found: true, value });
const write = (keyBytes: number) => ({ op: 'put', key: Buffer.alloc(keyBytes, 'k'), revision: 1 });

function resultsOf(...results: readonly object[]): readonly object[] {
  const { payload } = transactionResponse('json', { succeeded: true, results } as TransactionResult, maxPayloadBytes);
  return JSON.parse(payload.toString()).results;
}

test('the keys are dropped before a value becomes base64', (t) => {
  t.deepEqual(resultsOf(write(1000), read(zeros(3200))), [{ revision: 1 }, { found: true, value: '\0'.repeat(3200) }]);
});

test('values that fit as text stay text, and the others take the remaining space as base64', (t) => {
  t.deepEqual(resultsOf(write(1), read(zeros(9000)), read(zeros(4000)), read(zeros(2000))), [
    { revision: 1 },
    { found: true, bytes: 9000, valueOmitted: true },
    { found: true, valueB64: zeros(4000).toString('base64') },
    { found: true, value: '\0'.repeat(2000) },
  ]);
});

test('a transaction that only reads is refused only if base64 does not fit either', (t) => {
  t.deepEqual(resultsOf(read(zeros(4000))), [{ key: 'k', found: true, valueB64: zeros(4000).toString('base64') }]);
  t.throws(() => resultsOf(read(zeros(15_000))), { code: 'TOO_LARGE' });
});
