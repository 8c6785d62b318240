/** Goal: an `undefined` that widens a call is accepted with a warning. */
import test from '#ava';
import { checkedOptions, knownOptions, optionKinds, warningIfUndefined } from '../../../../src/base/index.js';
import { knownKvOptions } from '../../../../src/client/nats-kv/options.js';
import { acceptedOptions } from '../../../../src/client/sdk/options.js';
import { acceptedTransactionOptions } from '../../../../src/client/sdk/transaction-options.js';
import { warningWith } from '../../../support/warnings.js';

test('the warning says what undefined means', async (t) => {
  for (const [accepted, name, meaning] of [
    [acceptedOptions.put, 'ifRevision', 'no condition'],
    [acceptedOptions.delete, 'ifValue', 'no condition'],
    [acceptedTransactionOptions.write, 'ifAbsent', 'no condition'],
    [knownKvOptions.put, 'previousSeq', 'no condition'],
    [acceptedOptions.watch, 'key', 'all keys'],
    [acceptedOptions.watch, 'filter', 'all keys'],
    [acceptedOptions.replica, 'prefix', 'all keys'],
  ] as const) {
    checkedOptions({ [name]: undefined }, accepted);
    t.truthy(await warningWith(`${name} is undefined, which means "${meaning}"`), name);
  }
});

test('there is no warning if another option restricts the call', async (t) => {
  const condition = warningIfUndefined(optionKinds.flag, 'no condition');
  const accepted = knownOptions({ ifOdd: condition, ifEven: condition });
  checkedOptions({ ifOdd: undefined, ifEven: true }, accepted);
  t.is(await warningWith('ifOdd'), undefined);
  checkedOptions({ ifOdd: undefined, ifEven: false }, accepted);
  t.truthy(await warningWith('ifOdd'));
});
