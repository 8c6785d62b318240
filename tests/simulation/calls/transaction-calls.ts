/** The transactions of a store, on the keys that its other calls use. */
import { isRingraftError } from '../../../src/base/index.js';
import { text } from '../../../src/client/sdk/codecs.js';
import type { Store } from '../../../src/client/sdk/store.js';
import type { Transaction, TransactionDone, TransactionEntry } from '../../../src/client/sdk/transaction.js';
import type { CallsContext } from './context.js';
import {
  appendIntent,
  deleteIntent,
  exists,
  incrIntent,
  isAppendable,
  isCounter,
  matchesState,
  putIntent,
} from './intents.js';
import type { CallIntent, CallTarget, LedgerAccess } from './ledger.js';
import { type ResultMatcher, recordFailure } from './recording.js';

type PlannedOperation = {
  readonly intent: CallIntent;
  readonly addTo: (transaction: Transaction<string>, key: string) => unknown;
  readonly matches: ResultMatcher<TransactionEntry<string>>;
};

function drawOperation(context: CallsContext, target: CallTarget): PlannedOperation {
  const kind = context.world.pick(['get', 'delete', 'put', 'modify', 'modify']);
  if (kind === 'get')
    return { intent: { text: 'get' }, addTo: (transaction, key) => transaction.get(key), matches: matchesState };
  if (kind === 'delete')
    return {
      intent: deleteIntent,
      addTo: (transaction, key) => transaction.delete(key),
      matches: ({ found }, before) => found === exists(before),
    };
  if (kind === 'modify' && isCounter(target)) {
    const intent = incrIntent(context);
    return {
      intent,
      addTo: (transaction, key) => transaction.incr(key, intent.by),
      matches: ({ number }, _, after) => String(number) === after.value,
    };
  }
  const matches: PlannedOperation['matches'] = ({ revision }, _, after) =>
    revision === undefined || revision === after.revision;
  if (kind === 'modify' && isAppendable(target)) {
    const intent = appendIntent(context);
    return { intent, addTo: (transaction, key) => transaction.append(key, intent.marker), matches };
  }
  const intent = putIntent(context, target);
  return { intent, addTo: (transaction, key) => transaction.put(key, intent.value), matches };
}

const summaryOf = ({ results }: TransactionDone<string>): string =>
  JSON.stringify(results, ['op', 'value', 'number', 'found']);

/** Runs a transaction on distinct keys. Some are repeated under their request id, with the same or with other keys. */
export async function transact(
  context: CallsContext,
  store: Store,
  bucket: string,
  keys: readonly string[],
): Promise<void> {
  const { world, ledger } = context;
  const name = `transaction-${ledger.nextSerial()}`;
  const requestIdOption = world.chance(0.4) ? { requestId: name } : undefined;
  const operations = keys.map((key) => ({ key, ...drawOperation(context, { bucket, key }) }));
  // A request id is stored with the first key that is written.
  const firstWriteIndex = operations.findIndex(({ intent }) => intent.effect !== undefined);
  const build = (suffix = ''): Transaction<string> => {
    const transaction = store.bucket(bucket, { codec: text }).transaction();
    for (const [index, { key, addTo }] of operations.entries())
      addTo(transaction, index === firstWriteIndex ? key : key + suffix);
    return transaction;
  };
  const beginAccesses = (): LedgerAccess[] =>
    operations.map(({ key, intent }) =>
      ledger.begin({ bucket, key }, { ...intent, text: `${intent.text} ${requestIdOption ? 'as' : 'in'} ${name}` }),
    );
  const attempt = async (accesses: readonly LedgerAccess[]): Promise<TransactionDone<string> | undefined> => {
    const limits = context.drawLimits();
    const outcome = await build()
      .run({ ...limits, ...requestIdOption })
      .catch((error: unknown) => void recordFailure(context, accesses, error, limits));
    for (const [index, { key, matches }] of outcome === undefined ? [] : operations.entries()) {
      const result = outcome?.results[index];
      ledger.recordSuccess(
        accesses[index] as LedgerAccess,
        result,
        (before, after) => result?.key === key && matches(result, before, after),
      );
    }
    return outcome;
  };
  const accesses = beginAccesses();
  ledger.expectAtomic(accesses);
  const firstOutcome = await attempt(accesses);
  if (requestIdOption === undefined) return;
  if (firstOutcome === undefined) {
    // Only markers show which of the two calls took effect.
    if (accesses.every(({ marker }) => marker !== undefined)) await attempt(beginAccesses());
    return;
  }
  if (firstWriteIndex < 0) return;
  const suffix = world.pick(['', '-other']);
  const showsOtherKey =
    suffix !== '' &&
    firstOutcome.results.some(({ op }, index) => index !== firstWriteIndex && (op === 'get' || op === 'incr'));
  const repeatOutcome = await build(suffix)
    .run(requestIdOption)
    .catch((error: unknown) =>
      showsOtherKey && isRingraftError(error, 'BAD_REQUEST') && error.happened === 'unknown'
        ? undefined
        : context.assertExplained(`the repeat of ${name}`, error),
    );
  if (repeatOutcome !== undefined && (showsOtherKey || summaryOf(repeatOutcome) !== summaryOf(firstOutcome)))
    throw ledger.violation(
      'result',
      accesses[0] as LedgerAccess,
      `gave ${summaryOf(firstOutcome)}, and its repeat ${summaryOf(repeatOutcome)}`,
    );
}
