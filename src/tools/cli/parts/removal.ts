/** `kvctl del --prefix`: deletes all keys with a prefix. */
import { afterEffect } from '../../../base/index.js';
import { counted } from '../../../base/text/index.js';
import type { KeyClient, Settled, WriteOptions } from '../../../client/core/index.js';
import { exitCodeOf, exitCodes, inOneLine, json, startProgress, write } from '../../terminal/index.js';
import { confirmed } from '../frame/confirm.js';
import type { Context } from '../frame/context.js';
import { keyFields } from './key-options.js';

/** The number of keys per delete request. */
const keysPerBatch = 1000;

type Removal = { readonly isAgreed: boolean; readonly isDryRun: boolean; readonly options: WriteOptions };

/** Returns the error with the highest exit code, or undefined if every delete succeeded. */
function worstOf(settled: readonly Settled<unknown>[]): Error | undefined {
  const errors = settled.flatMap((one) => (one.ok ? [] : [one.error]));
  return errors.sort((a, b) => exitCodeOf(b) - exitCodeOf(a))[0];
}

/** Deletes the keys in batches, and calls `onRemoved` with the number deleted by each. Stops early at Ctrl-C. */
async function removeAll(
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
    const settled = await client.deleteMany(bucket, batch, options);
    batch = [];
    onRemoved(settled.filter((one) => one.ok && one.result.found).length);
    const failure = worstOf(settled);
    if (failure !== undefined) throw failure;
  };
  for await (const { key } of client.scan(bucket, { prefix, keysOnly: true, timeoutMs, stallTimeoutMs })) {
    if (io.signal.aborted) return;
    batch.push(key);
    if (batch.length === keysPerBatch) await flush();
  }
  if (batch.length > 0 && !io.signal.aborted) await flush();
}

/** `name` is the prefix as the user typed it. It must not be empty. */
export async function removeBelow(
  context: Context,
  name: string,
  { isAgreed, isDryRun, options }: Removal,
): Promise<number> {
  const { io, timeoutMs, stallTimeoutMs } = context;
  const { bucket, output } = context.args;
  const prefix = context.key(name);
  const client = await context.connectKeys();
  const found = await client.count(bucket, { prefix, timeoutMs, stallTimeoutMs });
  const { key, keyB64 }: { key?: string; keyB64?: string } = keyFields(prefix);
  const told = key === undefined ? { prefixB64: keyB64 } : { prefix: key };
  const what = `${counted(found, 'key')} with prefix ${inOneLine(name)}`;
  if (isDryRun) {
    await write(io.out, output === 'json' ? json({ ...told, found, removed: 0 }) : `${what}\n`);
    io.err.write('nothing was removed: --dry-run\n');
    return exitCodes.ok;
  }
  if (found > 0 && !isAgreed && !(await confirmed(io, `Permanently remove ${what} from bucket ${bucket}?`))) {
    io.err.write('nothing was removed\n');
    return io.signal.aborted ? exitCodes.interrupted : exitCodes.error;
  }
  let removed = 0;
  const progress = startProgress(io, 'removing', found > keysPerBatch ? found : undefined, 'keys');
  try {
    await removeAll(context, client, prefix, options, (keys) => {
      removed += keys;
      progress.advance(keys);
    });
  } catch (error) {
    progress.stop();
    io.err.write(`removed ${counted(removed, 'key')} before the error; run the command again to remove the rest\n`);
    throw removed > 0 ? afterEffect(error, 'some keys were removed') : error;
  }
  progress.stop();
  await write(io.out, output === 'json' ? json({ ...told, found, removed }) : `removed ${counted(removed, 'key')}\n`);
  return io.signal.aborted ? exitCodes.interrupted : exitCodes.ok;
}
