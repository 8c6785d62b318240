/** kvctl move-in: copies a JetStream bucket with its history and revisions, follows it, and compares both. */
import { formatAge, formatCount, pluralize } from '../../../../base/text/index.js';
import { type MoveInProgress, type MoveInResult, moveIn, type VersionDifference } from '../../../move-in/index.js';
import { escapeToOneLine, exitCodes } from '../../../terminal/index.js';
import { type Arguments, flag, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { reportFailure, UsageError } from '../../frame/failure.js';
import { bucketOperand } from '../../options/bucket-settings.js';

const progressEveryMs = 2000;
const missingVersionHint = `a possible cause of "only in JetStream": Ringraft drops a key's oldest versions once its history exceeds 900,000 bytes\n`;

/** Both mistakes are silent while the source exists, because JetStream still acknowledges writes and serves reads. */
const switchOverNote = (
  bucket: string,
): string => `next, before you start the programs (docs/jetstream-kv.md#moving-a-bucket-in):
  - If they use the same NATS as before, give every one the cluster's JetStream domain. Otherwise it goes on reading the source.
  - For Python and .NET, also map $KV.${bucket}.> into that domain. Otherwise they go on writing to the source.
`;

function progressText({ phase, revision, last, lagMs }: MoveInProgress): string {
  const revisionText = `${phase}: revision ${formatCount(revision)}`;
  if (phase === 'following' && revision === last) return `${revisionText}, caught up`;
  const lagText = lagMs === undefined ? '' : `, ${formatCount(last - revision)} behind, lag ${formatAge(lagMs)}`;
  return `${revisionText} of ${formatCount(last)}${lagText}`;
}

/** Writes a line at the start of each phase, and then at intervals if there is news. */
function progressPrinter({ io, clock }: Context): (progress: MoveInProgress) => void {
  let lastPrinted = { phase: '', line: '', atMs: 0 };
  let hasFollowed = false;
  return (progress) => {
    const { phase } = progress;
    const [line, atMs] = [progressText(progress), clock.nowMs()];
    if (line === lastPrinted.line || (phase === lastPrinted.phase && atMs - lastPrinted.atMs < progressEveryMs)) return;
    lastPrinted = { phase, line, atMs };
    io.err.write(`${line}\n`);
    if (phase !== 'following' || hasFollowed) return;
    hasFollowed = true;
    io.err.write('to switch over, stop the writers of the source and press Ctrl-C\n');
  };
}

function differenceText({ revision, key, what }: VersionDifference): string {
  const description =
    { missing: 'only in JetStream', extra: 'only in Ringraft' }[what as string] ?? `the ${what} differs`;
  return `  revision ${revision}, key ${escapeToOneLine(key)}: ${description}\n`;
}

function resultText(name: string, result: MoveInResult): string {
  const { outcome, isCreated, resumedAfter, copied, dropped, equal, differenceCount, differences, revision } = result;
  const openingText = isCreated ? `created bucket ${name}` : `resumed bucket ${name} after revision ${resumedAfter}`;
  const summary = `${openingText}: copied ${pluralize(copied, 'version')}, dropped ${formatCount(dropped)} that the source no longer has\n`;
  if (outcome === 'changing')
    return `${summary}not compared: the source is still being written. Stop its writers, and run this again\n`;
  if (outcome === 'equal')
    return `${summary}equal: ${pluralize(equal, 'version')} compared; the next write takes revision ${revision + 1}\n`;
  const omittedCount = differenceCount - differences.length;
  const differenceList = `${differences.map(differenceText).join('')}${omittedCount > 0 ? `  and ${formatCount(omittedCount)} more\n` : ''}`;
  const hint = differences.some(({ what }) => what === 'missing') ? missingVersionHint : '';
  return `${summary}different: ${formatCount(differenceCount)} of ${pluralize(equal + differenceCount, 'version')}\n${differenceList}${hint}`;
}

async function runMoveIn(
  context: Context,
  args: MoveInArgs,
  switchOverSignal: AbortSignal | undefined,
): Promise<number> {
  const { io, clock, timeoutMs } = context;
  const { name } = args;
  if (context.isOnCommandLine('bucket') && context.args.bucket !== name)
    throw new UsageError(
      `--bucket ${context.args.bucket} conflicts with the bucket name ${name}. To name the JetStream bucket, use --source`,
    );
  const source = args.source ?? name;
  const stream = await context.openJetStreamStream(
    { bucket: source, domain: args.domain },
    args.from,
    args.credentials,
  );
  const notes: string[] = [];
  const result = await context
    .connect()
    .then((client) =>
      moveIn({
        client,
        stream,
        clock,
        name,
        timeoutMs,
        switchOverSignal,
        stallMs: context.stallTimeoutMs,
        stopSignal: switchOverSignal === undefined ? io.signal : new AbortController().signal,
        onProgress: progressPrinter(context),
        onRetry: ({ code, message }) => io.err.write(`kvctl: ${code}: ${escapeToOneLine(message)}; trying again\n`),
        warn(note) {
          notes.push(note);
          io.err.write(`kvctl: ${escapeToOneLine(note)}\n`);
        },
      }),
    )
    .finally(() => stream.close());
  const { withExtras, ...resultFields } = result;
  const data = { cluster: context.cluster, bucket: name, source, ...resultFields, notes };
  await context.print(data, resultText(name, result));
  if (result.outcome !== 'equal') return exitCodes.error;
  context.remark(switchOverNote(name));
  return withExtras > 0 ? exitCodes.incomplete : exitCodes.ok;
}

const moveInArgs = {
  name: bucketOperand,
  follow: flag('Keep copying new writes until Ctrl-C, and only then compare'),
  source: option('Name of the JetStream bucket, if it differs', { selects: true }),
  from: option('NATS URLs of the source, or a name from "remotes" in --config [default: those of the cluster]', {
    selects: true,
  }),
  domain: option('JetStream domain of the source'),
  credentials: option('NATS credentials file for the source'),
};

type MoveInArgs = Arguments<typeof moveInArgs>;

export const moveInCommand = defineCommand({
  name: 'move-in',
  describe: 'Copy a JetStream bucket with its history and revisions; then compare both',
  takesData: true,
  args: moveInArgs,
  examples: [
    ['kvctl move-in orders --follow', 'copy and follow; stop the writers, then press Ctrl-C to switch over'],
    ['kvctl move-in orders --from nats://old:4222 --domain hub', 'copy from other servers, and compare'],
  ],
  async run(context, args) {
    if (!args.follow) return runMoveIn(context, args, undefined);
    const { io } = context;
    context.disableInterruptTimeout();
    const announceSwitchOver = () =>
      io.err.write(
        'switching over: copying the last writes, then comparing. Press Ctrl-C again to abort; the command can be repeated\n',
      );
    io.signal.addEventListener('abort', announceSwitchOver);
    try {
      return await runMoveIn(context, args, io.signal);
    } catch (error) {
      // After Ctrl-C, an error would otherwise pass for the interruption and not be shown.
      return reportFailure(error, { ...io, signal: new AbortController().signal }, context.wantsJson);
    } finally {
      io.signal.removeEventListener('abort', announceSwitchOver);
    }
  },
});
