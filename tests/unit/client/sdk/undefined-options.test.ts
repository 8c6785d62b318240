/** Goal: an `undefined` that would widen a call is refused by every client, and any other counts as absent. */
import test from '#ava';
import { checkedOptions } from '../../../../src/base/index.js';
import { knownKvOptions } from '../../../../src/client/nats-kv/options.js';
import { acceptedOptions } from '../../../../src/client/sdk/options.js';
import { acceptedTransactionOptions } from '../../../../src/client/sdk/transaction-options.js';
import { findOptions, optionsOf, scanOptions } from '../../../../src/protocol/calls/options/accepted-options.js';
import { checkTransaction } from '../../../../src/protocol/calls/transactions/fields.js';

const conditions = ['ifRevision', 'ifValue', 'ifAbsent'];
const rangeOptions = ['prefix', 'filter', 'gte', 'lt'];

test('a condition or a selection that is undefined is refused by name', (t) => {
  for (const [accepted, names] of [
    [acceptedOptions.put, [...conditions, 'context', 'field']],
    [acceptedOptions.delete, [...conditions, 'context', 'field']],
    [acceptedOptions.modify, conditions],
    [acceptedOptions.remove, conditions],
    [acceptedOptions.update, ['field']],
    [acceptedOptions.keys, rangeOptions],
    [acceptedOptions.scan, rangeOptions],
    [acceptedOptions.count, rangeOptions],
    [acceptedOptions.find, ['prefix']],
    [acceptedOptions.findRange, ['prefix']],
    [acceptedOptions.watch, ['key', 'prefix', 'filter']],
    [acceptedOptions.replica, ['prefix', 'filter']],
    [acceptedTransactionOptions.write, conditions],
    [acceptedTransactionOptions.conditions, conditions],
    [optionsOf('put').withLeader, conditions],
    [optionsOf('del').leaderless, [...conditions, 'context', 'field']],
    [optionsOf('revoke').either, ['ifRevision']],
    [scanOptions, rangeOptions],
    [findOptions, ['prefix']],
    [knownKvOptions.put, ['previousSeq']],
    [knownKvOptions.delete, ['previousSeq']],
    [knownKvOptions.purge, ['previousSeq']],
    [knownKvOptions.purgeBucket, ['filter']],
    [knownKvOptions.history, ['key']],
    [knownKvOptions.watch, ['key']],
  ] as const) {
    for (const option of names) {
      const error = t.throws(() => checkedOptions({ [option]: undefined }, accepted), undefined, option);
      t.like(error, { code: 'BAD_REQUEST', fields: { option } });
    }
  }
  t.throws(() => checkedOptions({ ifRevision: undefined }, acceptedOptions.put), {
    message: /^the option ifRevision is undefined\. Use revision 0 for a key that must not exist, or leave it out/,
  });
});

test('null is no way around it', (t) => {
  t.throws(() => checkedOptions({ ifAbsent: null }, optionsOf('put').either), { code: 'BAD_REQUEST' });
  t.throws(() => checkedOptions({ previousSeq: null }, knownKvOptions.delete), { code: 'BAD_REQUEST' });
});

test('another condition or the other bound keeps the call narrow', (t) => {
  const { put, scan } = acceptedOptions;
  t.notThrows(() => checkedOptions({ ifRevision: undefined, ifAbsent: true }, put));
  t.notThrows(() => checkedOptions({ ifRevision: undefined, ifValue: null }, put));
  t.notThrows(() => checkedOptions({ gte: undefined, lt: 'b', after: undefined, limit: undefined }, scan));
  t.throws(() => checkedOptions({ ifRevision: undefined, ifAbsent: false }, put), { code: 'BAD_REQUEST' });
  t.throws(() => checkedOptions({ gte: undefined, lt: undefined }, scan), { code: 'BAD_REQUEST' });
  t.throws(() => checkedOptions({ prefix: undefined, filter: 'a.*' }, scan), { code: 'BAD_REQUEST' });
});

test('a transaction of the direct client refuses a condition that is undefined', (t) => {
  const write = { op: 'put', key: 'k', value: 'v' };
  t.throws(() => checkTransaction({ if: undefined, do: [write] }, undefined), { code: 'BAD_REQUEST' });
  for (const name of conditions)
    t.throws(() => checkTransaction({ do: [{ ...write, [name]: undefined }] }, undefined), { code: 'BAD_REQUEST' });
});
