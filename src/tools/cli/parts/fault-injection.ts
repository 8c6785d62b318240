/** Shared code of the `kvctl fault` commands: injects a fault, reports it and heals it. */
import { formatDuration, notInCluster, RingraftError } from '../../../base/index.js';
import { parseDuration } from '../../../base/text/index.js';
import { type FaultSpec, type FaultTarget, type Injection, injectFault, removeFault } from '../../faults/index.js';
import { mapWithLeaders } from '../../health/index.js';
import { localFaultTarget } from '../../local-cluster/index.js';
import { exitCodes, json, write } from '../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText, text } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import type { Argv } from '../frame/yargs.js';
import { leaderOf, undoText } from './fault-arguments.js';
import { requireLocal } from './local-cluster.js';

/** The timeout for evidence that the fault works. It suffices for faults that take effect immediately. */
const seenTimeoutMs = 5000;

const longMs = 3_600_000;

export const faultGroundOf = (context: Context): FaultTarget =>
  localFaultTarget(context.stateDirectory, requireLocal(context, 'start one with `kvctl up`'), context);

/** Resolves a node argument. `leader-of:7` means the current leader of shard 7. */
export async function nodeMeant(context: Context, word: string): Promise<string> {
  const shard = leaderOf(word);
  if (shard === undefined) return word;
  const { map, leaders } = await mapWithLeaders(await context.connect(), context.timeoutMs);
  const at = map.shards.findIndex(({ id }) => id === shard);
  if (at < 0) throw notInCluster(map.cluster, 'shard', shard);
  const leader = leaders[at] ?? null;
  if (leader === null)
    throw new RingraftError('NO_LEADER', `shard ${shard} has no leader at the moment. Try again, or name a node`);
  return leader;
}

export const lastOptions = (parser: Argv): Argv =>
  parser
    .option('for', {
      type: 'string',
      requiresArg: true,
      describe: 'Heal the fault after this duration [default: at Ctrl-C]',
    })
    .option('detach', { type: 'boolean', describe: 'Exit and leave the fault active' })
    .conflicts('for', 'detach');

/** Injects the fault and prints how to undo it. Unless `--detach` is given, waits and then heals it. */
export async function inject(context: Context, args: Arguments, spec: FaultSpec): Promise<number> {
  const { io } = context;
  const ground = faultGroundOf(context);
  const lasting = optionalText(args, 'for');
  const forMs = lasting === undefined ? undefined : parseDuration(lasting);
  const injection = await injectFault(ground, spec, { seenTimeoutMs, mustShow: false, signal: io.signal });
  await report(context, injection);
  const isOver = spec.kind === 'reset';
  if (isOver || flag(args, 'detach')) {
    if (isOver) await removeFault(ground, injection);
    return exitCodes.ok;
  }
  io.err.write(
    forMs === undefined
      ? 'press Ctrl-C to heal the fault\n'
      : `the fault is healed after ${formatDuration(forMs)}, or when you press Ctrl-C\n`,
  );
  if (forMs !== undefined) await context.pause(forMs);
  // The timer keeps the event loop alive; nothing else does.
  else while (!io.signal.aborted) await context.pause(longMs);
  await removeFault(ground, injection);
  if (context.args.output !== 'json') await write(io.out, `healed ${injection.id}\n`);
  return exitCodes.ok;
}

async function report(context: Context, { id, spec, description, evidence }: Injection): Promise<void> {
  const undo = undoText(spec, id);
  if (context.args.output === 'json') {
    await write(context.io.out, json({ id, fault: spec, description, seen: evidence ?? null, undo }));
    return;
  }
  const seen = evidence ?? 'no effect yet; some faults take effect only under load';
  await write(context.io.out, `${id}: ${description}\nseen:  ${seen}\nundo:  ${undo}\n`);
}

export const nodeWords = 'Node name, or leader-of:SHARD';

/** Builds the command for a fault that affects one node. */
export const ofNode = (
  kind: 'isolate' | 'bridge' | 'slow-consumer' | 'kill' | 'pause' | 'broker-restart' | 'disk-full',
  describe: string,
  example: readonly [string, string],
): Command => ({
  command: `${kind} <node>`,
  describe,
  builder: (parser) =>
    lastOptions(parser.positional('node', { type: 'string', describe: nodeWords })).example(
      `$0 fault ${kind} ${example[0]}`,
      example[1],
    ),
  async run(context, args) {
    return inject(context, args, { kind, node: await nodeMeant(context, text(args, 'node')) });
  },
});

/** The arguments of a fault that affects the link between two nodes, in both directions. */
export const pairArguments = (parser: Argv): Argv =>
  lastOptions(
    parser
      .positional('a', { type: 'string', describe: nodeWords })
      .positional('b', { type: 'string', describe: nodeWords }),
  );

export const pairOf = async (context: Context, args: Arguments): Promise<readonly [string, string]> => [
  await nodeMeant(context, text(args, 'a')),
  await nodeMeant(context, text(args, 'b')),
];
