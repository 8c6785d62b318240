/** kvctl cluster recover: forced recovery from the surviving replicas after a majority is permanently lost. */
import { isNodeId, isRingraftError, type NodeId, RingraftError, systemRandom } from '../../../../base/index.js';
import type { DirectClient } from '../../../../client/direct/index.js';
import { type ClusterMap, generationOf } from '../../../../protocol/wire/index.js';
import { describeDuplicates, runAdminCommand } from '../../../../router/admin-tasks/index.js';
import { checkPostRecoveryState } from '../../../health/index.js';
import { recordNodeRemoved } from '../../../local-cluster/index.js';
import {
  checkLostNodesDown,
  ForcedRecovery,
  findUniqueIndexViolations,
  type RecoveryPlan,
  type UniqueIndexViolation,
} from '../../../recovery/index.js';
import { escapeToOneLine, exitCodes } from '../../../terminal/index.js';
import { findingText } from '../../diagnostics/findings.js';
import { type Arguments, flag, listOption } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { planAsJson, planAsText } from './recovery-plan.js';

/** The timeout for the cluster to serve again. The survivors must restart and apply their logs first. */
const servingTimeoutMs = 120_000;
const minRequestTimeoutMs = 10_000;
/** The servers of lost machines are usually lost too, and a long timeout would be spent on them. */
const maxLoginWaitMs = 10_000;

function parseLostNodes(args: RecoverArgs): readonly NodeId[] {
  const names = args.lost.map((name) => name.trim());
  const invalidName = names.find((name) => !isNodeId(name));
  if (invalidName !== undefined)
    throw new RingraftError(
      'BAD_REQUEST',
      `--lost must be a comma-separated list of node names, not ${JSON.stringify(invalidName)}`,
    );
  return [...new Set(names as NodeId[])];
}

async function releaseLocks(context: Context, args: RecoverArgs): Promise<number> {
  if (args.lost.length > 0 || args.empty)
    throw new RingraftError(
      'BAD_REQUEST',
      '--release-locks cannot be combined with --lost or --empty. Run it separately, after the recovery',
    );
  const epoch = await runAdminCommand(await context.connect(), { op: 'releaseLocks' }, context.timeoutMs);
  await context.printLine({ epoch, locksHeld: false }, 'locks can be acquired again');
  return exitCodes.ok;
}

function checkRecoveryNeeded({ isNeeded, lost, survey }: RecoveryPlan, namedNodes: readonly NodeId[]): void {
  if (isNeeded) return;
  const [node] = lost;
  if (node !== undefined) {
    const message = `every shard has a majority, so no recovery is needed. To replace ${node}, add a node and run \`kvctl node decommission ${node} --force --wait\``;
    throw new RingraftError('CONFLICT', message);
  }
  if (namedNodes.length === 0 && survey.map.recovery === undefined)
    throw new RingraftError('CONFLICT', 'every shard has a majority: there is nothing to recover');
}

function postRecoveryLines(
  map: ClusterMap,
  duplicates: readonly UniqueIndexViolation[],
  wallMs: number,
): readonly string[] {
  const lines = [`the cluster is available again (forced recovery number ${generationOf(map)})`];
  for (const duplicate of duplicates) {
    const detail = 'problem' in duplicate ? `not checked: ${duplicate.problem}` : describeDuplicates(duplicate);
    lines.push(`unique index ${duplicate.index} of bucket ${duplicate.bucket}: ${escapeToOneLine(detail)}`);
  }
  return [...lines, ...checkPostRecoveryState(map, wallMs).map(findingText)];
}

/** Returns a client that stays at this server. Throws CONFLICT if a lost node responds there. */
async function connectWithoutLostNodes(
  context: Context,
  server: string,
  lost: readonly NodeId[],
): Promise<DirectClient> {
  const client = await context.connectThrough(server, Math.min(context.timeoutMs, maxLoginWaitMs));
  try {
    await checkLostNodesDown(client, lost);
    return client;
  } catch (error) {
    await client.close();
    throw error;
  }
}

/** Returns a client that stays at the first server through which a node responds, but none of the lost ones. */
async function connectToSurvivors(context: Context, lost: readonly NodeId[]): Promise<DirectClient> {
  let failure: unknown;
  for (const server of context.connectionSettings.servers) {
    try {
      return await connectWithoutLostNodes(context, server, lost);
    } catch (error) {
      if (!isRingraftError(failure, 'CONFLICT')) failure = error;
    }
  }
  throw failure;
}

/** Each server gets a login of its own, because a client's spares give up on one that is slow or refuses them. */
async function checkThroughEveryServer(context: Context, lost: readonly NodeId[]): Promise<void> {
  const { servers } = context.connectionSettings;
  if (lost.length === 0 || servers.length === 1) return;
  const outcomes = await Promise.allSettled(
    servers.map(async (server) => (await connectWithoutLostNodes(context, server, lost)).close()),
  );
  for (const [index, outcome] of outcomes.entries()) {
    if (outcome.status === 'fulfilled') continue;
    const { reason } = outcome;
    if (!isRingraftError(reason) || reason.code === 'CONFLICT') throw reason;
    const problem = `could not ask through nats-server ${index + 1} of ${servers.length}: ${reason.message}`;
    // A server that refuses the login runs, and so may the nodes behind it.
    if (reason.code === 'DENIED')
      throw new RingraftError('DENIED', `${problem}. Repair the login, or see --ignore-other-side`);
    context.warn(problem);
  }
}

/** A node reports `nats` only if its server has routes. */
async function warnIfOneSideWasAsked(client: DirectClient, context: Context, { survey, lost }: RecoveryPlan) {
  const [survivor] = survey.survivors;
  if (survivor === undefined || lost.length === 0 || context.connectionSettings.servers.length > 1) return;
  const status = await client.admin.nodeStatus(survivor.nodeId, context.timeoutMs).catch(() => undefined);
  if (status?.nats === undefined) return;
  context.warn(
    `only one nats-server was asked about ${lost.join(', ')}. If they still run behind a partition, both sides would accept writes. Give kvctl all servers`,
  );
}

async function run(context: Context, args: RecoverArgs): Promise<number> {
  if (args.releaseLocks) return releaseLocks(context, args);
  const lostNodes = parseLostNodes(args);
  if (args.ignoreOtherSide) {
    const client = await connectToSurvivors(context, lostNodes);
    return recoverThrough(client, context, args, lostNodes).finally(() => client.close());
  }
  const client = await context.connect();
  await checkThroughEveryServer(context, lostNodes);
  return recoverThrough(client, context, args, lostNodes);
}

async function recoverThrough(
  client: DirectClient,
  context: Context,
  args: RecoverArgs,
  lostNodes: readonly NodeId[],
): Promise<number> {
  const { io, clock, signal } = context;
  const timeoutMs = Math.max(minRequestTimeoutMs, context.timeoutMs);
  const recovery = new ForcedRecovery({
    client,
    clock,
    signal,
    timeoutMs,
    random: systemRandom,
    lost: lostNodes,
    mayEmptyLostShards: args.empty,
  });
  const keyText = (key: Buffer): string => context.keyText(key);
  let plan = await recovery.plan();
  checkRecoveryNeeded(plan, lostNodes);
  if (plan.isNeeded && !args.ignoreOtherSide) await warnIfOneSideWasAsked(client, context, plan);
  if (plan.isNeeded && !args.yes) {
    const text = `${planAsText(plan, clock.wallMs(), keyText)}nothing was changed. To execute this plan, add --yes`;
    await context.printLine({ ...planAsJson(plan, keyText), recovered: false }, text);
    return exitCodes.ok;
  }
  const generation = generationOf(plan.survey.map) + Number(plan.isNeeded);
  // The final plan goes to stderr at once, so that the operator has it even if the command is interrupted.
  if (plan.isNeeded)
    plan = await recovery.execute(plan, (finalPlan) => io.err.write(planAsText(finalPlan, clock.wallMs(), keyText)));
  // Record the lost nodes as removed, so that `kvctl up` does not start them.
  if (context.localCluster !== undefined) for (const node of plan.lost) recordNodeRemoved(context.stateDirectory, node);
  const map = await recovery.waitUntilServing(generation, servingTimeoutMs);
  if (map === undefined) {
    io.err.write(
      'stopped waiting, but the recovery is committed and continues. Run the same command again to see its result\n',
    );
    return exitCodes.interrupted;
  }
  // The client fetches the map again by itself if this fails.
  await client.map().catch(() => {});
  const duplicates = await findUniqueIndexViolations(client, map);
  const locksHeldUntilMs = map.recovery?.locksHeldUntilMs ?? 0;
  const json = { ...planAsJson(plan, keyText), recovered: true, generation, duplicates, locksHeldUntilMs };
  await context.printLine(json, postRecoveryLines(map, duplicates, clock.wallMs()).join('\n'));
  return exitCodes.ok;
}

const recoverArgs = {
  lost: listOption('Comma-separated nodes that are permanently lost', { ignoresEnvironment: true }),
  yes: flag('Execute the plan; without this option nothing changes', { ignoresEnvironment: true }),
  empty: flag('Recreate ranges with no surviving replica as empty', { ignoresEnvironment: true }),
  ignoreOtherSide: flag(
    'Also give up nodes that still run on the other side of a partition. Both sides may then accept writes',
    { ignoresEnvironment: true },
  ),
  releaseLocks: flag('After a recovery: grant locks again without waiting 24 hours', { ignoresEnvironment: true }),
};

type RecoverArgs = Arguments<typeof recoverArgs>;

export const recover = defineCommand({
  name: 'recover',
  describe: 'Force recovery after the permanent loss of a majority',
  args: recoverArgs,
  examples: [
    ['kvctl cluster recover --lost n2,n3', 'show the plan and what would be lost'],
    ['kvctl cluster recover --lost n2,n3 --yes', 'execute the plan'],
    ['kvctl cluster recover --release-locks', 'run this once no client holds a lock from before the recovery'],
  ],
  run,
});
