/** kvctl watch: prints the current keys, then streams their changes. */
import { isUtf8 } from 'node:buffer';
import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { type ChangePage, type WatchedKeyRange, WatchPosition } from '../../../../client/connection/index.js';
import { escapeToOneLine, exitCodes, write } from '../../../terminal/index.js';
import { warnIfPrefixIsBucket } from '../../connection/bucket-hints.js';
import { lookUpBucket } from '../../connection/bucket-lookup.js';
import { type Arguments, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { filterOption } from '../../options/key-filter.js';
import { countFrom } from '../../options/parsers.js';
import { parsePrefixOption, prefixArgs } from '../../options/prefix.js';
import { warnOfPattern } from '../../options/prefix-hints.js';
import { formatKeyCell } from '../../output/table-cells.js';
import { changeLine, reportWatchEvent } from './change-output.js';
import { runExecCommand } from './exec-command.js';
import { SinceFile } from './since-file.js';

function parseWatchedKeyRange(context: Context, args: WatchArgs): Omit<WatchedKeyRange, 'bucket'> {
  const { prefix } = parsePrefixOption(context, args);
  const { key, filter } = args;
  if (filter !== undefined && key !== undefined)
    throw new RingraftError('BAD_REQUEST', '--filter cannot be combined with --key. Use one of them');
  if (filter !== undefined) return { prefix: filter.narrowPrefix(prefix), isExact: false, filter: filter.text };
  if (key === undefined) return { prefix: prefix ?? Buffer.alloc(0), isExact: false };
  if (prefix === undefined) return { prefix: context.parseKey(key), isExact: true };
  throw new RingraftError('BAD_REQUEST', '--key cannot be combined with a prefix. Use one of them');
}

/** Runs the `--exec` command for each change in order. Returns the exit code of the first failure, or 0. */
async function execForChanges(
  context: Context,
  command: string,
  { changes, isReset, resetReason }: ChangePage,
  position: WatchPosition,
): Promise<number> {
  for (const change of isReset ? [undefined, ...changes] : changes) {
    const exitCode = await runExecCommand(context, command, change, resetReason, position.takeGap());
    if (exitCode === exitCodes.ok) continue;
    const subject = change === undefined ? 'reset' : `${change.op} ${escapeToOneLine(context.keyText(change.key))}`;
    if (!context.signal.aborted) {
      context.io.err.write(
        `kvctl: the watch stopped, because the --exec command exited with code ${exitCode} for ${subject}\n`,
      );
    }
    return exitCode;
  }
  return exitCodes.ok;
}

/**
 * Starts the watch of `kvctl watch --after-revision`. The revision is sent as a resume token, which only an ordered
 * bucket accepts. Any other bucket reports an invalid token, so its error is replaced by one that names the option.
 */
async function* changesAfterRevision(
  context: Context,
  keys: Omit<WatchedKeyRange, 'bucket'>,
  revision: string,
): AsyncGenerator<ChangePage> {
  try {
    yield* context.watchChanges(keys, revision);
  } catch (cause) {
    if (!isRingraftError(cause, 'BAD_REQUEST')) throw cause;
    // A failure here must not hide the original error.
    const bucket = (await lookUpBucket(context, context.args.bucket, keys.prefix).catch(() => undefined))?.bucket;
    if (bucket === undefined || bucket.ordered === true) throw cause;
    const problem = `--after-revision requires an ordered bucket, and bucket ${bucket.name} is not ordered`;
    throw new RingraftError('BAD_REQUEST', `${problem}. To resume a watch, use --since-file FILE`, { cause });
  }
}

/**
 * Warns if `-o raw` prints U+FFFD in place of bytes that are not UTF-8. The other output formats and `--exec` keep such
 * bytes.
 */
function warnOfNonUtf8Output(context: Context, { changes }: ChangePage): void {
  const { output, keyEncoding, valueEncoding } = context.args;
  if (output !== 'raw') return;
  for (const { key, value } of changes) {
    const isKeyGarbled = keyEncoding === 'utf8' && !isUtf8(key);
    if (!isKeyGarbled && (valueEncoding !== 'utf8' || value === undefined || isUtf8(value))) continue;
    const subject = `${isKeyGarbled ? 'key' : 'the value of'} ${escapeToOneLine(formatKeyCell(context, key))}`;
    context.io.err.write(
      `kvctl: ${subject} is not UTF-8, and is printed with replacement characters. Use -o json for the exact bytes\n`,
    );
  }
}

async function run(context: Context, args: WatchArgs): Promise<number> {
  const { exec: command, sinceFile: path } = args;
  const sinceFile = path === undefined ? undefined : new SinceFile(path);
  const keys = parseWatchedKeyRange(context, args);
  const startRevision = args.afterRevision?.toString();
  warnOfPattern(context, args.PREFIX);
  await warnIfPrefixIsBucket(context, args.PREFIX ?? '');
  let isCaughtUp = false;
  const savedToken = await sinceFile?.read();
  const position = new WatchPosition(savedToken ?? startRevision);
  const isAfterRevision = savedToken === undefined && startRevision !== undefined;
  const pages = isAfterRevision
    ? changesAfterRevision(context, keys, startRevision)
    : context.watchChanges(keys, position.nodeToken);
  for await (const receivedPage of pages) {
    const changes = position.beginPage(receivedPage);
    const { reset } = position;
    const isReset = reset !== undefined;
    const page = { ...receivedPage, changes, isReset, ...(reset?.reason && { resetReason: reset.reason }) };
    // If this run ends within the first page of a listing, the next must begin with a reset.
    await sinceFile?.write(position.since);
    if (isReset) isCaughtUp = false;
    const hasJustCaughtUp = page.isCaughtUp && !isCaughtUp;
    isCaughtUp ||= page.isCaughtUp;
    const resetText = isReset ? reportWatchEvent(context, 'reset', page.resetReason) : '';
    if (command === undefined) {
      warnOfNonUtf8Output(context, page);
      await write(
        context.io.out,
        resetText + changes.map((change) => changeLine(context, change, position.takeGap())).join(''),
      );
    } else {
      const exitCode = await execForChanges(context, command, page, position);
      if (exitCode !== exitCodes.ok) return exitCode;
    }
    const caughtUpText = hasJustCaughtUp ? reportWatchEvent(context, 'caughtUp') : '';
    if (command === undefined) await write(context.io.out, caughtUpText);
    position.endPage(page);
    await sinceFile?.write(position.since);
  }
  return exitCodes.interrupted;
}

const watchArgs = {
  ...prefixArgs,
  filter: filterOption,
  key: option('Watch only this key', { selects: true }),
  sinceFile: option('Save the resume token in this file, and resume from it on the next run'),
  afterRevision: option('Ordered buckets: begin with the change after this revision, unless --since-file has a token', {
    parse: countFrom(0),
  }),
  exec: option(
    'Run this command for each change, with KV_OP, KV_KEY, KV_REVISION and KV_BUCKET set and the value on standard input',
    { selects: true },
  ),
};

type WatchArgs = Arguments<typeof watchArgs>;

export const watch = defineCommand({
  name: 'watch',
  describe: 'Watch keys for changes: prints the current keys first, and runs until Ctrl-C',
  takesData: true,
  onlyReads: true,
  args: watchArgs,
  examples: [
    ['kvctl watch -b cities FR/', 'print the keys with the prefix FR/, then their changes'],
    ['kvctl watch --key leader -o json', 'watch one key, with one JSON object per line'],
    ['kvctl watch jobs/ --since-file seen --exec ./work', 'process each job at least once, even across restarts'],
  ],
  epilogue:
    'A line has the time of arrival, the operation (put, del or expire), the key, its revision and its ' +
    'value. With -o json, {"op":"caughtUp"} follows the existing keys. The operation reset means that ' +
    'all earlier events are void, and that the keys are printed again. In an ordered bucket, a change ' +
    'has the field gap, or the variable KV_GAP=FROM-TO, if changes at these revisions may be missing.\n\n' +
    'The command of --exec runs for one change at a time. A key that is not text is in KV_KEY_B64. ' +
    'For a reset there is no key, and the command should discard what it derived from earlier changes. ' +
    'If the command fails, the watch exits with its code and does not advance --since-file, so changes ' +
    'that arrived together may all be repeated.',
  run,
});
