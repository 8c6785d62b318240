/** `kvctl del --prefix`: deletes all keys with a prefix. */
import { withUnknownOutcome } from '../../../../base/index.js';
import { pluralize } from '../../../../base/text/index.js';
import type { KeyClient } from '../../../../client/core/index.js';
import type { Settled, WriteOptions } from '../../../../protocol/calls/index.js';
import { escapeToOneLine, exitCodeOf, exitCodes, startProgress } from '../../../terminal/index.js';
import { askConfirmation } from '../../frame/confirm.js';
import type { Context } from '../../frame/context.js';
import { keyFields } from '../../options/key-options.js';

/** The number of keys per delete request. */
const keysPerBatch = 1000;

type PrefixDeleteOptions = {
  readonly isConfirmed: boolean;
  readonly isDryRun: boolean;
  readonly options: WriteOptions;
};

/** Returns the error with the highest exit code, or undefined if every delete succeeded. */
function worstError(outcomes: readonly Settled<unknown>[]): Error | undefined {
  const errors = outcomes.flatMap((outcome) => (outcome.ok ? [] : [outcome.error]));
  return errors.sort((a, b) => exitCodeOf(b) - exitCodeOf(a))[0];
}

/** Deletes the keys in batches, and calls `onRemoved` with the number deleted by each. Stops early at Ctrl-C. */
async function deleteInBatches(
  context: Context,
  client: KeyClient,
  prefix: Buffer,
  options: WriteOptions,
  onRemoved: (keys: number) => void,
): Promise<void> {
  const { timeoutMs, stallTimeoutMs, io } = context;
  const { bucket } = context.args;
  let batch: Buffer[] = [];
  const flush = async (): Promise<void> => {
    const outcomes = await client.deleteMany(bucket, batch, options);
    batch = [];
    onRemoved(outcomes.filter((outcome) => outcome.ok && outcome.result.found).length);
    const failure = worstError(outcomes);
    if (failure !== undefined) throw failure;
  };
  for await (const { key } of client.scan(bucket, { prefix, keysOnly: true, timeoutMs, stallTimeoutMs })) {
    if (io.signal.aborted) return;
    batch.push(key);
    if (batch.length === keysPerBatch) await flush();
  }
  if (batch.length > 0 && !io.signal.aborted) await flush();
}

/** `prefixText` is the prefix as the user typed it. It must not be empty. */
export async function deleteWithPrefix(
  context: Context,
  prefixText: string,
  { isConfirmed, isDryRun, options }: PrefixDeleteOptions,
): Promise<number> {
  const { io, timeoutMs, stallTimeoutMs } = context;
  const { bucket } = context.args;
  const prefix = context.parseKey(prefixText);
  const client = await context.connectKeyClient();
  const matchCount = await client.count(bucket, { prefix, timeoutMs, stallTimeoutMs });
  const { key, keyB64 }: { key?: string; keyB64?: string } = keyFields(prefix);
  const prefixFields = key === undefined ? { prefixB64: keyB64 } : { prefix: key };
  const description = `${pluralize(matchCount, 'key')} with prefix ${escapeToOneLine(prefixText)}`;
  if (isDryRun) {
    await context.print({ ...prefixFields, found: matchCount, removed: 0 }, `${description}\n`);
    io.err.write('nothing was removed: --dry-run\n');
    return exitCodes.ok;
  }
  if (
    matchCount > 0 &&
    !isConfirmed &&
    !(await askConfirmation(io, `permanently remove ${description} from bucket ${bucket}`))
  ) {
    io.err.write('nothing was removed\n');
    return io.signal.aborted ? exitCodes.interrupted : exitCodes.error;
  }
  let removedCount = 0;
  const progress = startProgress(io, 'removing', matchCount > keysPerBatch ? matchCount : undefined, 'keys');
  try {
    await deleteInBatches(context, client, prefix, options, (keys) => {
      removedCount += keys;
      progress.advance(keys);
    });
  } catch (error) {
    progress.stop();
    io.err.write(
      `removed ${pluralize(removedCount, 'key')} before the error; run the command again to remove the rest\n`,
    );
    throw removedCount > 0 ? withUnknownOutcome(error, 'some keys were removed') : error;
  }
  progress.stop();
  await context.print(
    { ...prefixFields, found: matchCount, removed: removedCount },
    `removed ${pluralize(removedCount, 'key')}\n`,
  );
  return io.signal.aborted ? exitCodes.interrupted : exitCodes.ok;
}
