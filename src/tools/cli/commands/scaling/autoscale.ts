/** kvctl autoscale: adds and removes nodes according to the load, by running shell commands that the user supplies. */

import { failoverCodes, hasCode, isNodeId, isRingraftError, RingraftError } from '../../../../base/index.js';
import { formatTime, parseCount, parseZone } from '../../../../base/text/index.js';
import { type Held, lock } from '../../../../client/locks/index.js';
import { CallDeadline } from '../../../../protocol/calls/index.js';
import { shortfallText } from '../../../../protocol/health/index.js';
import {
  createBucketIfMissing,
  fetchBucket,
  fetchMap,
  hasBucket,
  runAdminCommand,
} from '../../../../router/admin-tasks/index.js';
import {
  type AutoscaleObservation,
  type AutoscalePolicy,
  Autoscaler,
  type AutoscalerDeps,
  type AutoscaleStep,
  describeStep,
  nextStep,
  parseStep,
  scalingAdviceFor,
} from '../../../autoscale/index.js';
import { fetchHealth } from '../../../health/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { type Arguments, flag, listOption, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { countFrom, durationMs } from '../../options/parsers.js';
import { lockDeps, releaseQuietly } from '../locks/held-locks.js';
import { clusterLoadPoller, parseLoadTargets, targetOptions } from './load-targets.js';
import { runMachineCommand } from './machine-command.js';

const ownBucket = 'ringraft-autoscale';
const lockName = '{ringraft-autoscale}';
const stepKey = `${lockName}/step`;
const lockTtlMs = 15_000;
const retryMs = 1000;
/** The maximum length of `--prefix`. It leaves space in a node name for the number that is appended. */
const maxPrefixLength = 40;

type ScalingCommands = Readonly<Record<'add' | 'remove', string>>;

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

/** A client that may write to this bucket can make the autoscaler run its commands. */
const stateBucketOf = (context: Context): string =>
  context.isOnCommandLine('bucket') ? context.args.bucket : ownBucket;

function parseNamePrefix(prefix: string): string {
  if (isNodeId(prefix) && prefix.length <= maxPrefixLength) return prefix;
  throw badRequest(`--prefix must be at most ${maxPrefixLength} lower-case letters, digits, - and _, not ${prefix}`);
}

function parseAutoscalePolicy(args: AutoscaleArgs): AutoscalePolicy {
  const { min: minNodes, prefix } = args;
  return {
    minNodes,
    maxNodes: parseCount(args.max, '--max', minNodes),
    targets: parseLoadTargets(args),
    prefix,
    zones: args.zones.map((zone) => parseZone(zone, '--zones')),
    growAfterMs: args.growAfter,
    shrinkAfterMs: args.shrinkAfter,
    stepTimeoutMs: args.stepTimeout,
  };
}

function parseScalingCommands(args: AutoscaleArgs): ScalingCommands {
  const { add = '', remove = '' } = args;
  if (add.trim() !== '' && remove.trim() !== '') return { add, remove };
  throw badRequest(
    'autoscale requires --add and --remove, the shell commands that start and stop a node. To preview without them, use --dry-run',
  );
}

/** Rejects a cluster or policy that autoscaling cannot work with, before anything changes. */
async function checkAutoscaleSupported(
  context: Context,
  observation: AutoscaleObservation,
  policy: AutoscalePolicy,
): Promise<void> {
  const { replication } = observation;
  if (policy.minNodes < replication)
    throw badRequest(`--min must be at least ${replication}, the replication factor of the cluster`);
  const client = await context.connect();
  const { nodes } = await fetchMap(client, context.timeoutMs);
  if (nodes.some(({ region }) => region !== undefined))
    throw badRequest('autoscale does not support clusters with regions. Add and remove nodes manually');
}

/** Creates the autoscaler's own bucket if it is missing, and rejects a bucket that could lose the state. */
async function prepareStateBucket(context: Context): Promise<void> {
  const { clock, timeoutMs } = context;
  const client = await context.connect();
  const name = stateBucketOf(context);
  const { bucket } =
    name === ownBucket
      ? await createBucketIfMissing(client, name, {}, new CallDeadline(clock, timeoutMs))
      : await fetchBucket(client, context.cluster, name, timeoutMs);
  const { mode, ttlMs, maxBytes } = bucket;
  if (mode === 'leaderless' || ttlMs > 0 || maxBytes !== undefined)
    throw badRequest(
      `autoscale cannot store its state in bucket ${name}, which is leaderless or has a TTL or size limit. Choose another with --bucket`,
    );
}

async function loadStoredStep(context: Context, policy: AutoscalePolicy): Promise<AutoscaleStep | undefined> {
  const entry = await (await context.connect()).get(stateBucketOf(context), stepKey, { consistency: 'linearizable' });
  if (entry === undefined) return undefined;
  try {
    const storedStep = JSON.parse(entry.value.toString());
    // The stored scaling step may be another cluster's, copied here by a restore or an import.
    return storedStep.cluster === context.cluster ? parseStep(storedStep, policy) : undefined;
  } catch {
    return undefined;
  }
}

async function printNextStep(
  context: Context,
  observation: AutoscaleObservation,
  policy: AutoscalePolicy,
): Promise<void> {
  const advice = scalingAdviceFor(observation, policy.targets);
  const hasState = hasBucket(stateBucketOf(context))(await fetchMap(await context.connect(), context.timeoutMs));
  const stepInProgress = hasState ? await loadStoredStep(context, policy) : undefined;
  const { step, why } =
    stepInProgress === undefined
      ? nextStep(observation, policy, advice)
      : { step: stepInProgress, why: 'this step is already in progress' };
  const verdict = `would ${step === undefined ? 'do nothing' : describeStep(step)}: ${why}`;
  const lines = [verdict, ...advice.reasons.map((reason) => `  ${reason}`), ...advice.hints];
  await context.print({ step: step ?? null, why, ...advice }, `${lines.join('\n')}\n`);
}

const loggerFor =
  (context: Context) =>
  (message: string): void => {
    const atMs = context.clock.wallMs();
    context.printEvent({ atMs, message }, `${formatTime(atMs)}  ${message}\n`);
  };

async function autoscalerDeps(
  context: Context,
  policy: AutoscalePolicy,
  commands: ScalingCommands,
  heldLock: Held,
): Promise<AutoscalerDeps> {
  const { clock, cluster, timeoutMs } = context;
  const bucket = stateBucketOf(context);
  const client = await context.connect();
  const signal = AbortSignal.any([context.signal, heldLock.signal]);
  return {
    clock,
    signal,
    log: loggerFor(context),
    observe: clusterLoadPoller(client, timeoutMs),
    describeUnderReplication: async () => shortfallText(await fetchHealth(client, timeoutMs)),
    sendAdminCommand: (request) => runAdminCommand(client, request, timeoutMs),
    loadStep: () => loadStoredStep(context, policy),
    async saveStep(step) {
      if (step === undefined) await client.delete(bucket, stepKey);
      else await client.put(bucket, stepKey, JSON.stringify({ cluster, ...step }));
    },
    runMachineCommand(command, { node, zone }) {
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
  const waitNoticeTimer = clock.after(2 * retryMs, () =>
    loggerFor(context)(`waiting for the lock ${lockName}: only one autoscaler can be active at a time`),
  );
  try {
    while (!signal.aborted) {
      try {
        return await lock(await lockDeps(context, lockName, stateBucketOf(context)), lockName, {
          ttlMs: lockTtlMs,
          signal,
        });
      } catch (error) {
        if (!signal.aborted && !hasCode(error, failoverCodes) && !isRingraftError(error, 'LEASE_OVER')) throw error;
        await context.pause(retryMs);
      }
    }
    return undefined;
  } finally {
    waitNoticeTimer.cancel();
  }
}

async function scaleUntilStopped(context: Context, policy: AutoscalePolicy, commands: ScalingCommands): Promise<void> {
  for (let heldLock = await acquireLock(context); heldLock !== undefined; heldLock = await acquireLock(context)) {
    try {
      await new Autoscaler(await autoscalerDeps(context, policy, commands, heldLock), policy).run();
    } finally {
      await releaseQuietly(heldLock);
    }
    if (!context.signal.aborted)
      loggerFor(context)(`lost the lock ${lockName}; scaling pauses until it is acquired again`);
  }
}

const autoscaleArgs = {
  ...targetOptions,
  min: option('Minimum number of nodes', { isRequired: true, parse: countFrom(1) }),
  max: option('Maximum number of nodes', { isRequired: true }),
  add: option('Shell command that starts node $KV_NODE in zone $KV_ZONE', { selects: true }),
  remove: option('Shell command that shuts down $KV_NODE after it has left the cluster', { selects: true }),
  prefix: option('Name prefix for new nodes; only nodes with this prefix are ever removed', {
    default: 'auto',
    selects: true,
    parse: parseNamePrefix,
  }),
  zones: listOption('Comma-separated zones for new nodes [default: the zones in use]', { selects: true }),
  growAfter: option('How long the load must stay high before a node is added', { default: '1m', parse: durationMs }),
  shrinkAfter: option('How long the load must stay low before a node is removed', {
    default: '10m',
    parse: durationMs,
  }),
  stepTimeout: option('Timeout for each shell command, and for a new node to join', {
    default: '10m',
    parse: durationMs,
  }),
  dryRun: flag('Print the next scaling step and exit'),
};

type AutoscaleArgs = Arguments<typeof autoscaleArgs>;

export const autoscale = defineCommand({
  name: 'autoscale',
  describe: 'Add and remove nodes automatically based on load: one node at a time, until Ctrl-C',
  args: autoscaleArgs,
  examples: [
    ['kvctl autoscale --min 3 --max 9 --dry-run', 'show what it would do'],
    ['kvctl autoscale --min 3 --max 9 --add ./add.sh --remove ./remove.sh', 'scale between 3 and 9 nodes'],
  ],
  async run(context, args) {
    context.runAsService();
    const policy = parseAutoscalePolicy(args);
    const commands = args.dryRun ? undefined : parseScalingCommands(args);
    if (stateBucketOf(context) === 'default')
      throw badRequest(
        `autoscale cannot keep its state in bucket default, which applications may write. Omit --bucket to use ${ownBucket}`,
      );
    const observation = await clusterLoadPoller(await context.connect(), context.timeoutMs)();
    await checkAutoscaleSupported(context, observation, policy);
    if (commands !== undefined || stateBucketOf(context) !== ownBucket) await prepareStateBucket(context);
    if (commands === undefined) {
      await printNextStep(context, observation, policy);
      return exitCodes.ok;
    }
    await scaleUntilStopped(context, policy, commands);
    return exitCodes.interrupted;
  },
});
