/** Shared code of the `kvctl fault` commands: injects a fault, reports it and heals it. */
import { formatDuration, notInClusterError, RingraftError } from '../../../../base/index.js';
import { parseDuration } from '../../../../base/text/index.js';
import { type FaultSpec, type FaultTarget, type Injection, injectFault, removeFault } from '../../../faults/index.js';
import { mapWithLeaders } from '../../../health/index.js';
import { localFaultTarget } from '../../../local-cluster/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { requireLocalCluster } from '../../connection/local-cluster.js';
import { type Arguments, type CliCommand, flagArg, optionalStringArg, stringArg } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import type { Argv } from '../../frame/yargs.js';
import { parseLeaderOf, undoText } from './fault-arguments.js';

/** The timeout for evidence that the fault works. It suffices for faults that take effect immediately. */
const evidenceTimeoutMs = 5000;

const keepAliveMs = 3_600_000;

export const faultTargetOf = (context: Context): FaultTarget =>
  localFaultTarget(context.stateDirectory, requireLocalCluster(context, 'start one with `kvctl up`'), context);

/** Resolves a node argument. `leader-of:7` means the current leader of shard 7. */
export async function resolveNode(context: Context, argument: string): Promise<string> {
  const shard = parseLeaderOf(argument);
  if (shard === undefined) return argument;
  const { map, leaders } = await mapWithLeaders(await context.connect(), context.timeoutMs);
  const shardIndex = map.shards.findIndex(({ id }) => id === shard);
  if (shardIndex < 0) throw notInClusterError(map.cluster, 'shard', shard);
  const leader = leaders[shardIndex] ?? null;
  if (leader === null)
    throw new RingraftError('NO_LEADER', `shard ${shard} has no leader at the moment. Try again, or name a node`);
  return leader;
}

export const withDurationOptions = (parser: Argv): Argv =>
  parser
    .option('for', {
      type: 'string',
      requiresArg: true,
      describe: 'Heal the fault after this duration [default: at Ctrl-C]',
    })
    .option('detach', { type: 'boolean', describe: 'Exit and leave the fault active' })
    .conflicts('for', 'detach');

/** Injects the fault and prints how to undo it. Unless `--detach` is given, waits and then heals it. */
export async function injectAndHealFault(context: Context, args: Arguments, spec: FaultSpec): Promise<number> {
  const { io } = context;
  const faultTarget = faultTargetOf(context);
  const durationText = optionalStringArg(args, 'for');
  const durationMs = durationText === undefined ? undefined : parseDuration(durationText);
  const injection = await injectFault(faultTarget, spec, {
    evidenceTimeoutMs,
    requiresEvidence: false,
    signal: io.signal,
  });
  await printInjection(context, injection);
  const isOneShot = spec.kind === 'reset';
  if (isOneShot || flagArg(args, 'detach')) {
    if (isOneShot) await removeFault(faultTarget, injection);
    return exitCodes.ok;
  }
  io.err.write(
    durationMs === undefined
      ? 'press Ctrl-C to heal the fault\n'
      : `the fault is healed after ${formatDuration(durationMs)}, or when you press Ctrl-C\n`,
  );
  if (durationMs !== undefined) await context.pause(durationMs);
  // The timer keeps the event loop alive; nothing else does.
  else while (!io.signal.aborted) await context.pause(keepAliveMs);
  await removeFault(faultTarget, injection);
  if (context.args.output !== 'json') await write(io.out, `healed ${injection.id}\n`);
  return exitCodes.ok;
}

async function printInjection(context: Context, { id, spec, description, evidence }: Injection): Promise<void> {
  const undo = undoText(spec, id);
  if (context.args.output === 'json') {
    await write(context.io.out, json({ id, fault: spec, description, seen: evidence ?? null, undo }));
    return;
  }
  const seen = evidence ?? 'no effect yet; some faults take effect only under load';
  await write(context.io.out, `${id}: ${description}\nseen:  ${seen}\nundo:  ${undo}\n`);
}

export const nodeArgumentHelp = 'Node name, or leader-of:SHARD';

/** Builds the command for a fault that affects one node. */
export const nodeFaultCommand = (
  kind: 'isolate' | 'bridge' | 'slow-consumer' | 'kill' | 'pause' | 'broker-restart' | 'disk-full',
  describe: string,
  example: readonly [string, string],
): CliCommand => ({
  command: `${kind} <node>`,
  describe,
  builder: (parser) =>
    withDurationOptions(parser.positional('node', { type: 'string', describe: nodeArgumentHelp })).example(
      `$0 fault ${kind} ${example[0]}`,
      example[1],
    ),
  async run(context, args) {
    return injectAndHealFault(context, args, { kind, node: await resolveNode(context, stringArg(args, 'node')) });
  },
});

/** The arguments of a fault that affects the link between two nodes, in both directions. */
export const withNodePair = (parser: Argv): Argv =>
  withDurationOptions(
    parser
      .positional('a', { type: 'string', describe: nodeArgumentHelp })
      .positional('b', { type: 'string', describe: nodeArgumentHelp }),
  );

export const resolveNodePair = async (context: Context, args: Arguments): Promise<readonly [string, string]> => [
  await resolveNode(context, stringArg(args, 'a')),
  await resolveNode(context, stringArg(args, 'b')),
];
