/** The transactions of a store, on the keys that its other calls use. */
import { isRingraftError } from '../../../src/base/index.js';
import { text } from '../../../src/client/sdk/codecs.js';
import type { Store } from '../../../src/client/sdk/store.js';
import type { Transaction, TransactionDone, TransactionEntry } from '../../../src/client/sdk/transaction.js';
import type { Context } from './context.js';
import {
  appendIntent,
  deleteIntent,
  exists,
  incrIntent,
  isAppendable,
  isCounter,
  putIntent,
  shows,
} from './intents.js';
import type { Access, Intent, Target } from './ledger.js';
import { type Fits, recordFailure } from './recording.js';

type Operation = {
  readonly intent: Intent;
  readonly addTo: (transaction: Transaction<string>, key: string) => unknown;
  readonly fits: Fits<TransactionEntry<string>>;
};

function drawOperation(context: Context, target: Target): Operation {
  const kind = context.world.pick(['get', 'delete', 'put', 'modify', 'modify']);
  if (kind === 'get') return { intent: { text: 'get' }, addTo: (to, key) => to.get(key), fits: shows };
  if (kind === 'delete')
    return {
      intent: deleteIntent,
      addTo: (to, key) => to.delete(key),
      fits: ({ found }, before) => found === exists(before),
    };
  if (kind === 'modify' && isCounter(target)) {
    const intent = incrIntent(context);
    return {
      intent,
      addTo: (to, key) => to.incr(key, intent.by),
      fits: ({ number }, _, after) => String(number) === after.value,
    };
  }
  const fits: Operation['fits'] = ({ revision }, _, after) => revision === undefined || revision === after.revision;
  if (kind === 'modify' && isAppendable(target)) {
    const intent = appendIntent(context);
    return { intent, addTo: (to, key) => to.append(key, intent.marker), fits };
  }
  const intent = putIntent(context, target);
  return { intent, addTo: (to, key) => to.put(key, intent.value), fits };
}

const summaryOf = ({ results }: TransactionDone<string>): string =>
  JSON.stringify(results, ['key', 'op', 'value', 'number', 'found']);

/** Runs a transaction on distinct keys. Some are repeated under their request id, with the same or with other keys. */
export async function transact(context: Context, store: Store, bucket: string, keys: readonly string[]): Promise<void> {
  const { world, ledger } = context;
  const name = `transaction-${ledger.nextNumber()}`;
  const id = world.chance(0.4) ? { requestId: name } : undefined;
  const operations = keys.map((key) => ({ key, ...drawOperation(context, { bucket, key }) }));
  // A request id is stored with the first key that is written.
  const firstWrite = operations.findIndex(({ intent }) => intent.effect !== undefined);
  const build = (suffix = ''): Transaction<string> => {
    const transaction = store.bucket(bucket, { codec: text }).transaction();
    for (const [at, { key, addTo }] of operations.entries()) addTo(transaction, at === firstWrite ? key : key + suffix);
    return transaction;
  };
  const begin = (): Access[] =>
    operations.map(({ key, intent }) =>
      ledger.begin({ bucket, key }, { ...intent, text: `${intent.text} ${id ? 'as' : 'in'} ${name}` }),
    );
  const attempt = async (accesses: readonly Access[]): Promise<TransactionDone<string> | undefined> => {
    const limits = context.limits();
    const done = await build()
      .run({ ...limits, ...id })
      .catch((error: unknown) => void recordFailure(context, accesses, error, limits));
    for (const [at, { key, fits }] of done === undefined ? [] : operations.entries()) {
      const result = done?.results[at];
      ledger.succeed(
        accesses[at] as Access,
        result,
        (before, after) => result?.key === key && fits(result, before, after),
      );
    }
    return done;
  };
  const accesses = begin();
  ledger.expectAtomic(accesses);
  const first = await attempt(accesses);
  if (id === undefined) return;
  if (first === undefined) {
    // Only markers show which of the two calls took effect.
    if (accesses.every(({ marker }) => marker !== undefined)) await attempt(begin());
    return;
  }
  if (firstWrite < 0) return;
  const suffix = world.pick(['', '-other']);
  const again = await build(suffix)
    .run(id)
    .catch((error: unknown) =>
      suffix !== '' && isRingraftError(error, 'BAD_REQUEST')
        ? undefined
        : context.excuse(`the repeat of ${name}`, error),
    );
  if (again !== undefined && summaryOf(again) !== summaryOf(first))
    throw ledger.violation(
      'result',
      accesses[0] as Access,
      `gave ${summaryOf(first)}, and its repeat ${summaryOf(again)}`,
    );
}
