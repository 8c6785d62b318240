/** kvctl autoscale: adds and removes nodes according to the load, by running shell commands that the user supplies. */

import { failoverCodes, hasCode, isNodeId, isRingraftError, RingraftError } from '../../../base/index.js';
import { formatTime, parseCount, parseDuration, parseZone } from '../../../base/text/index.js';
import { fetchBucket, fetchMap, order } from '../../../client/admin/index.js';
import { type Held, lock } from '../../../client/locks/index.js';
import { shortfallText } from '../../../protocol/health/index.js';
import {
  Autoscaler,
  type AutoscalerParts,
  adviceFor,
  nextStep,
  type Policy,
  type Seen,
  type Step,
  stepIn,
  stepWords,
} from '../../autoscale/index.js';
import { fetchHealth } from '../../health/index.js';
import { exitCodes, json, jsonLine, write } from '../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText, text, texts } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { lockParts, releaseQuietly } from '../parts/held-locks.js';
import { loadPoller, targetOptions, targetsOf } from '../parts/load-targets.js';
import { runMachineCommand } from '../parts/machine-command.js';

const lockName = '{ringraft-autoscale}';
const stepKey = `${lockName}/step`;
const lockTtlMs = 15_000;
const retryMs = 1000;
/** The maximum length of `--prefix`. It leaves space in a node name for the number that is appended. */
const maxPrefixLength = 40;

type Commands = Readonly<Record<'add' | 'remove', string>>;

const bad = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

function policyOf(args: Arguments): Policy {
  const minNodes = parseCount(text(args, 'min'), '--min', 1);
  const prefix = text(args, 'prefix');
  if (!isNodeId(prefix) || prefix.length > maxPrefixLength)
    throw bad(`--prefix must be at most ${maxPrefixLength} lower-case letters, digits, - and _, not ${prefix}`);
  return {
    minNodes,
    maxNodes: parseCount(text(args, 'max'), '--max', minNodes),
    targets: targetsOf(args),
    prefix,
    zones: texts(args, 'zones').map((zone) => parseZone(zone, '--zones')),
    growAfterMs: parseDuration(text(args, 'growAfter')),
    shrinkAfterMs: parseDuration(text(args, 'shrinkAfter')),
    stepTimeoutMs: parseDuration(text(args, 'stepTimeout')),
  };
}

function commandsOf(args: Arguments): Commands {
  const [add = '', remove = ''] = [optionalText(args, 'add'), optionalText(args, 'remove')];
  if (add.trim() !== '' && remove.trim() !== '') return { add, remove };
  throw bad(
    'autoscale requires --add and --remove, the shell commands that start and stop a node. To preview without them, use --dry-run',
  );
}

/** Rejects a cluster, policy or bucket that autoscaling cannot work with, before anything changes. */
async function checkCluster(context: Context, seen: Seen, policy: Policy): Promise<void> {
  const { replication } = seen;
  if (policy.minNodes < replication)
    throw bad(`--min must be at least ${replication}, the replication factor of the cluster`);
  const client = await context.connect();
  const { nodes } = await fetchMap(client, context.timeoutMs);
  if (nodes.some(({ region }) => region !== undefined))
    throw bad('autoscale does not support clusters with regions. Add and remove nodes manually');
  const { bucket } = await fetchBucket(client, context.cluster, context.args.bucket, context.timeoutMs);
  const { name, mode, ttlMs, maxBytes } = bucket;
  if (mode === 'leaderless' || ttlMs > 0 || maxBytes !== undefined)
    throw bad(
      `autoscale cannot store its state in bucket ${name}, which is leaderless or has a TTL or size limit. Choose another with --bucket`,
    );
}

async function keptStep(context: Context, policy: Policy): Promise<Step | undefined> {
  const found = await (await context.connect()).get(context.args.bucket, stepKey, { consistency: 'linearizable' });
  if (found === undefined) return undefined;
  try {
    const kept = JSON.parse(found.value.toString());
    // The stored scaling step may be another cluster's, copied here by a restore or an import.
    return kept.cluster === context.cluster ? stepIn(kept, policy) : undefined;
  } catch {
    return undefined;
  }
}

async function printNextStep(context: Context, seen: Seen, policy: Policy): Promise<void> {
  const advice = adviceFor(seen, policy.targets);
  const begun = await keptStep(context, policy);
  const { step, why } =
    begun === undefined ? nextStep(seen, policy, advice) : { step: begun, why: 'this step is already in progress' };
  const verdict = `would ${step === undefined ? 'do nothing' : stepWords(step)}: ${why}`;
  const lines = [verdict, ...advice.reasons.map((reason) => `  ${reason}`), ...advice.hints];
  const isJson = context.args.output === 'json';
  await write(context.io.out, isJson ? json({ step: step ?? null, why, ...advice }) : `${lines.join('\n')}\n`);
}

const loggerFor =
  ({ io, clock, args }: Context) =>
  (message: string): void => {
    const atMs = clock.wallMs();
    io.out.write(args.output === 'json' ? jsonLine({ atMs, message }) : `${formatTime(atMs)}  ${message}\n`);
  };

async function partsFor(context: Context, policy: Policy, commands: Commands, held: Held): Promise<AutoscalerParts> {
  const { clock, cluster, timeoutMs } = context;
  const { bucket } = context.args;
  const client = await context.connect();
  const signal = AbortSignal.any([context.signal, held.signal]);
  return {
    clock,
    signal,
    say: loggerFor(context),
    look: loadPoller(client, timeoutMs),
    shortfall: async () => shortfallText(await fetchHealth(client, timeoutMs)),
    order: (request) => order(client, request, timeoutMs),
    keptStep: () => keptStep(context, policy),
    async keepStep(step) {
      if (step === undefined) await client.delete(bucket, stepKey);
      else await client.put(bucket, stepKey, JSON.stringify({ cluster, ...step }));
    },
    runCommand(command, { node, zone }) {
      const variables = { KV_NODE: node, KV_ZONE: zone, KV_CLUSTER: cluster };
      return runMachineCommand(context, {
        text: commands[command],
        variables,
        timeoutMs: policy.stepTimeoutMs,
        signal,
      });
    },
  };
}

/** Waits for the lock that allows only one autoscaler to act. Returns undefined after Ctrl-C. */
async function acquireLock(context: Context): Promise<Held | undefined> {
  const { clock, signal } = context;
  const waitNotice = clock.after(2 * retryMs, () =>
    loggerFor(context)(`waiting for the lock ${lockName}: only one autoscaler can be active at a time`),
  );
  try {
    while (!signal.aborted) {
      try {
        return await lock(await lockParts(context, lockName), lockName, { ttlMs: lockTtlMs, signal });
      } catch (error) {
        if (!signal.aborted && !hasCode(error, failoverCodes) && !isRingraftError(error, 'LEASE_OVER')) throw error;
        await context.pause(retryMs);
      }
    }
    return undefined;
  } finally {
    waitNotice.cancel();
  }
}

async function scaleUntilStopped(context: Context, policy: Policy, commands: Commands): Promise<void> {
  for (let held = await acquireLock(context); held !== undefined; held = await acquireLock(context)) {
    try {
      await new Autoscaler(await partsFor(context, policy, commands, held), policy).run();
    } finally {
      await releaseQuietly(held);
    }
    if (!context.signal.aborted)
      loggerFor(context)(`lost the lock ${lockName}; scaling pauses until it is acquired again`);
  }
}

const valued = { type: 'string', requiresArg: true } as const;

export const autoscale: Command = {
  command: 'autoscale',
  describe: 'Add and remove nodes automatically based on load: one node at a time, until Ctrl-C',
  builder: (parser) =>
    targetOptions(parser)
      .option('min', { ...valued, demandOption: true, describe: 'Minimum number of nodes' })
      .option('max', { ...valued, demandOption: true, describe: 'Maximum number of nodes' })
      .option('add', { ...valued, describe: 'Shell command that starts node $KV_NODE in zone $KV_ZONE' })
      .option('remove', { ...valued, describe: 'Shell command that shuts down $KV_NODE after it has left the cluster' })
      .option('prefix', {
        ...valued,
        default: 'auto',
        describe: 'Name prefix for new nodes; only nodes with this prefix are ever removed',
      })
      .option('zones', { ...valued, describe: 'Comma-separated zones for new nodes [default: the zones in use]' })
      .option('grow-after', {
        ...valued,
        default: '1m',
        describe: 'How long the load must stay high before a node is added',
      })
      .option('shrink-after', {
        ...valued,
        default: '10m',
        describe: 'How long the load must stay low before a node is removed',
      })
      .option('step-timeout', {
        ...valued,
        default: '10m',
        describe: 'Timeout for each shell command, and for a new node to join',
      })
      .option('dry-run', { type: 'boolean', describe: 'Print the next scaling step and exit' })
      .example('$0 autoscale --min 3 --max 9 --dry-run', 'show what it would do')
      .example('$0 autoscale --min 3 --max 9 --add ./add.sh --remove ./remove.sh', 'scale between 3 and 9 nodes'),
  async run(context, args) {
    context.runAsService();
    const policy = policyOf(args);
    const commands = flag(args, 'dryRun') ? undefined : commandsOf(args);
    const seen = await loadPoller(await context.connect(), context.timeoutMs)();
    await checkCluster(context, seen, policy);
    if (commands === undefined) {
      await printNextStep(context, seen, policy);
      return exitCodes.ok;
    }
    await scaleUntilStopped(context, policy, commands);
    return exitCodes.interrupted;
  },
};
