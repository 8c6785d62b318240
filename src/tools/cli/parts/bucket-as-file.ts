/** Hints for users of `nats kv`, where the first argument is the bucket. For import and export it is the file. */
import { isRingraftError } from '../../../base/index.js';
import { shellWord } from '../../../base/text/index.js';
import { completionOption } from '../frame/completion.js';
import type { Context } from '../frame/context.js';
import { UsageError } from '../frame/failure.js';
import { isPlaceholder } from '../frame/operands.js';
import { bucketFacts } from './bucket-facts.js';

const bucketName = /^\w[\w-]*$/;

/** Whether the file argument is the name of another bucket than the command uses. A failure to find out counts as no. */
export async function namesOtherBucket(context: Context, path: string | undefined): Promise<boolean> {
  if (path === undefined || !bucketName.test(path) || path === context.args.bucket || context.isTyped('bucket'))
    return false;
  try {
    return (await bucketFacts(context, path)).bucket !== undefined;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return false;
  }
}

/** Refuses `kvctl import users users.csv` with a hint, before yargs calls the second word an unknown argument. */
export function refuseBucketBeforeFile(parsed: {
  readonly _: readonly unknown[];
  readonly [name: string]: unknown;
}): void {
  const [, second, ...others] = parsed._.map(String);
  const { file, bucket } = parsed;
  if (second === undefined || others.length > 0 || completionOption.slice(2) in parsed) return;
  if (typeof file !== 'string' || !bucketName.test(file) || bucket !== 'default') return;
  const command = `kvctl import -b ${file} ${isPlaceholder(second) ? 'FILE' : shellWord(second)}`;
  throw new UsageError(
    `import takes only one argument, the file. If ${file} is the bucket, name it with -b: ${command}`,
  );
}
