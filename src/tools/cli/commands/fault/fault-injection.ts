/** Shared code of the `kvctl fault` commands: injects a fault, reports it and heals it. */
import { formatDuration, notInClusterError, RingraftError } from '../../../../base/index.js';
import { type FaultSpec, type FaultTarget, type Injection, injectFault, removeFault } from '../../../faults/index.js';
import { mapWithLeaders } from '../../../health/index.js';
import { localFaultTarget } from '../../../local-cluster/index.js';
import { write } from '../../../terminal/index.js';
import { requireLocalCluster } from '../../connection/local-cluster.js';
import { type Arguments, type Declarations, flag, option } from '../../frame/arguments.js';
import { type CliCommand, type CommandExample, defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { durationMs } from '../../options/parsers.js';
import { parseLeaderOf, undoText } from './fault-arguments.js';

/** The timeout for evidence that the fault works. It suffices for faults that take effect immediately. */
const evidenceTimeoutMs = 5000;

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

const durationOptions = {
  for: option('Heal the fault after this duration [default: at Ctrl-C]', { parse: durationMs }),
  detach: flag('Exit and leave the fault active'),
};

type FaultDefinition<Declared extends Declarations> = {
  readonly name: FaultSpec['kind'];
  readonly describe: string;
  /** The arguments besides `--for` and `--detach`. */
  readonly args: Declared;
  readonly examples?: readonly CommandExample[];
  readonly specOf: (context: Context, args: Arguments<Declared>) => FaultSpec | Promise<FaultSpec>;
};

/** Defines the command that injects a fault. */
export const defineFault = <Declared extends Declarations>({
  args: ownArgs,
  specOf,
  ...help
}: FaultDefinition<Declared>): CliCommand =>
  defineCommand({
    ...help,
    args: { ...durationOptions, ...(ownArgs as object) },
    conflicts: ['for', 'detach'],
    run: async (context, args) => injectAndHealFault(context, args, await specOf(context, args as Arguments<Declared>)),
  });

/** Injects the fault and prints how to undo it. Unless `--detach` is given, waits and then heals it. */
async function injectAndHealFault(
  context: Context,
  args: Arguments<typeof durationOptions>,
  spec: FaultSpec,
): Promise<void> {
  const { io } = context;
  const faultTarget = faultTargetOf(context);
  const activeMs = args.for;
  const injection = await injectFault(faultTarget, spec, {
    evidenceTimeoutMs,
    requiresEvidence: false,
    signal: io.signal,
  });
  await printInjection(context, injection);
  const isOneShot = spec.kind === 'reset';
  if (isOneShot || args.detach) {
    if (isOneShot) await removeFault(faultTarget, injection);
    return;
  }
  io.err.write(
    activeMs === undefined
      ? 'press Ctrl-C to heal the fault\n'
      : `the fault is healed after ${formatDuration(activeMs)}, or when you press Ctrl-C\n`,
  );
  await (activeMs === undefined ? context.waitForInterrupt() : context.pause(activeMs));
  await removeFault(faultTarget, injection);
  // The JSON output is one document, which was printed at the injection.
  if (!context.wantsJson) await write(io.out, `healed ${injection.id}\n`);
}

async function printInjection(context: Context, { id, spec, description, evidence }: Injection): Promise<void> {
  const undo = undoText(spec, id);
  const seen = evidence ?? 'no effect yet; some faults take effect only under load';
  await context.print(
    { id, fault: spec, description, seen: evidence ?? null, undo },
    `${id}: ${description}\nseen:  ${seen}\nundo:  ${undo}\n`,
  );
}
