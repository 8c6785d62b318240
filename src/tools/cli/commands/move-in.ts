/** kvctl move-in: copies a JetStream bucket with its history and revisions, follows it, and compares both. */
import { counted, formatAge, formatCount } from '../../../base/text/index.js';
import { type Difference, type MoveInResult, type MoveProgress, moveIn } from '../../move-in/index.js';
import { exitCodes, inOneLine, json, write } from '../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText, text } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { reportFailure, UsageError } from '../frame/failure.js';
import { nameArgument } from '../parts/bucket-settings.js';

const progressEveryMs = 2000;
const missingHint = `a possible cause of "only in JetStream": Ringraft drops a key's oldest versions once its history exceeds 900,000 bytes\n`;

function progressText({ phase, revision, last, lagMs }: MoveProgress): string {
  const reached = `${phase}: revision ${formatCount(revision)}`;
  if (phase === 'following' && revision === last) return `${reached}, caught up`;
  const lag = lagMs === undefined ? '' : `, ${formatCount(last - revision)} behind, lag ${formatAge(lagMs)}`;
  return `${reached} of ${formatCount(last)}${lag}`;
}

/** Writes a line at the start of each phase, and then at intervals if there is news. */
function progressLines({ io, clock }: Context): (progress: MoveProgress) => void {
  let shown = { phase: '', line: '', atMs: 0 };
  let hasFollowed = false;
  return (progress) => {
    const { phase } = progress;
    const [line, atMs] = [progressText(progress), clock.nowMs()];
    if (line === shown.line || (phase === shown.phase && atMs - shown.atMs < progressEveryMs)) return;
    shown = { phase, line, atMs };
    io.err.write(`${line}\n`);
    if (phase !== 'following' || hasFollowed) return;
    hasFollowed = true;
    io.err.write('to switch over, stop the writers of the source and press Ctrl-C\n');
  };
}

function differenceText({ revision, key, what }: Difference): string {
  const words = { missing: 'only in JetStream', extra: 'only in Ringraft' }[what as string] ?? `the ${what} differs`;
  return `  revision ${revision}, key ${inOneLine(key)}: ${words}\n`;
}

function resultText(name: string, result: MoveInResult): string {
  const { outcome, isCreated, resumedAfter, copied, dropped, equal, differenceCount, differences, revision } = result;
  const start = isCreated ? `created bucket ${name}` : `resumed bucket ${name} after revision ${resumedAfter}`;
  const work = `${start}: copied ${counted(copied, 'version')}, dropped ${formatCount(dropped)} that the source no longer has\n`;
  if (outcome === 'changing')
    return `${work}not compared: the source is still being written. Stop its writers, and run this again\n`;
  if (outcome === 'equal')
    return `${work}equal: ${counted(equal, 'version')} compared; the next write takes revision ${revision + 1}\n`;
  const more = differenceCount - differences.length;
  const list = `${differences.map(differenceText).join('')}${more > 0 ? `  and ${formatCount(more)} more\n` : ''}`;
  const hint = differences.some(({ what }) => what === 'missing') ? missingHint : '';
  return `${work}different: ${formatCount(differenceCount)} of ${counted(equal + differenceCount, 'version')}\n${list}${hint}`;
}

async function move(context: Context, args: Arguments, switchOver: AbortSignal | undefined): Promise<number> {
  const { io, clock, timeoutMs } = context;
  const name = text(args, 'name');
  if (context.isTyped('bucket') && context.args.bucket !== name)
    throw new UsageError(
      `--bucket ${context.args.bucket} conflicts with the bucket name ${name}. To name the JetStream bucket, use --source`,
    );
  const source = optionalText(args, 'source') ?? name;
  const stream = await context.jetStreamStream(
    { bucket: source, domain: optionalText(args, 'domain') },
    optionalText(args, 'from'),
    optionalText(args, 'credentials'),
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
        switchOver,
        stallMs: context.stallTimeoutMs,
        stop: switchOver === undefined ? io.signal : new AbortController().signal,
        onProgress: progressLines(context),
        onRetry: ({ code, message }) => io.err.write(`kvctl: ${code}: ${inOneLine(message)}; trying again\n`),
        note(note) {
          notes.push(note);
          io.err.write(`kvctl: ${inOneLine(note)}\n`);
        },
      }),
    )
    .finally(() => stream.close());
  const data = { cluster: context.cluster, bucket: name, source, ...result, notes };
  await write(io.out, context.args.output === 'json' ? json(data) : resultText(name, result));
  return result.outcome === 'equal' ? exitCodes.ok : exitCodes.error;
}

export const moveInCommand: Command = {
  command: 'move-in <name>',
  describe: 'Copy a JetStream bucket with its history and revisions; then compare both',
  builder: (parser) =>
    nameArgument(parser)
      .option('follow', { type: 'boolean', describe: 'Keep copying new writes until Ctrl-C, and only then compare' })
      .option('source', { type: 'string', requiresArg: true, describe: 'Name of the JetStream bucket, if it differs' })
      .option('from', {
        type: 'string',
        requiresArg: true,
        describe: 'NATS URLs of the source, or a name from "remotes" in --config [default: those of the cluster]',
      })
      .option('domain', { type: 'string', requiresArg: true, describe: 'JetStream domain of the source' })
      .option('credentials', { type: 'string', requiresArg: true, describe: 'NATS credentials file for the source' })
      .example('$0 move-in orders --follow', 'copy and follow; stop the writers, then press Ctrl-C to switch over')
      .example('$0 move-in orders --from nats://old:4222 --domain hub', 'copy from other servers, and compare'),
  async run(context, args) {
    if (!flag(args, 'follow')) return move(context, args, undefined);
    const { io } = context;
    context.outlastInterrupt();
    const announce = () =>
      io.err.write(
        'switching over: copying the last writes, then comparing. Press Ctrl-C again to abort; the command can be repeated\n',
      );
    io.signal.addEventListener('abort', announce);
    try {
      return await move(context, args, io.signal);
    } catch (error) {
      // After Ctrl-C, an error would otherwise pass for the interruption and not be shown.
      return reportFailure(error, { ...io, signal: new AbortController().signal }, context.args.output === 'json');
    } finally {
      io.signal.removeEventListener('abort', announce);
    }
  },
};
