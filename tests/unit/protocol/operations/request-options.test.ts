/**
 * Goal: each row of the table of request options is complete. What the table cannot derive, the .proto files and the
 * functions of write-flags.ts, agrees with it, so that no layer drops an option silently.
 */
import test from '#ava';
import { writeOperation } from '../../../../src/protocol/calls/index.js';
import { headersByField, requestOptions, writeFlagOptions } from '../../../../src/protocol/operations/index.js';
import { messages } from '../../../../src/protocol/proto/index.js';
import { copyWriteFlags, hasWriteFlags, OperationKind } from '../../../../src/protocol/wire/index.js';
import { isAllowedInTransaction } from '../../../../src/protocol/wire/nats-api/order-header.js';

test('every option of the NATS API has a field in service.proto, and a header unless it is a condition', (t) => {
  for (const { name, field, header, isCondition } of requestOptions) {
    if (field === undefined) continue;
    t.true(field in messages.KvRequest.prototype, name);
    t.true(header !== undefined || isCondition === true, name);
  }
  t.is(new Set(headersByField.values()).size, headersByField.size, 'no two fields share a header');
});

test('every write flag is set in the operation, detected and copied', (t) => {
  t.false(hasWriteFlags(writeOperation(OperationKind.Put, 1 as never, 'k', 'v', {})));
  for (const { name, wireField } of writeFlagOptions) {
    const operation = writeOperation(OperationKind.Put, 1 as never, 'k', 'v', { [name]: true });
    t.true(hasWriteFlags(operation), name);
    t.deepEqual(copyWriteFlags(operation, {}), { [wireField]: true }, name);
  }
});

test('every write flag is a field of each message of kv.proto that carries a write', (t) => {
  for (const { name, wireField } of writeFlagOptions)
    for (const message of ['Operation', 'Command', 'TransactionOperation'] as const)
      t.true(wireField in messages[message].prototype, `${name} in ${message}`);
});

const optionsOf = (operation: string): readonly string[] =>
  requestOptions
    .filter(({ field }) => field !== undefined)
    .filter(({ operations }) => typeof operations !== 'string' && operations.some((name) => name === operation))
    .map(({ name }) => name);

test('operations whose SDK methods share one description of options take the same options', (t) => {
  const groups = ['incr append', 'getdel touch', 'add edit enable', 'remove disable'];
  for (const [first = '', ...others] of groups.map((group) => group.split(' ')))
    for (const other of others) t.deepEqual(optionsOf(other), optionsOf(first), `${other}: see sdk/options.ts`);
});

test('a login that may only send transactions cannot use an option that transactions lack', (t) => {
  // `leaseRevision` has no effect without `lease`.
  const harmless = ['leaseRevision'];
  const operations = ['get', 'exists', 'put', 'del', 'incr', 'append', 'touch'];
  for (const { name, type } of requestOptions) {
    if (type === 'writeFlag' || harmless.includes(name)) continue;
    for (const operation of operations.filter((candidate) => optionsOf(candidate).includes(name)))
      t.false(isAllowedInTransaction(operation, { [name]: true }), `${name} of ${operation}`);
  }
});
