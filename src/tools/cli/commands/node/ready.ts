/**
 * kvctl node ready: checks that nodes have caught up and vote in all their shards. A rolling upgrade waits for this
 * between two nodes.
 */

import { isRingraftError } from '../../../../base/index.js';
import { parseNodeId } from '../../../../base/text/index.js';
import { marginText, shortfallText } from '../../../../protocol/health/index.js';
import { fetchView, tryFetchView, waitUntil } from '../../../../router/admin-tasks/index.js';
import { fetchConfirmedHealth, notRejoinedReason } from '../../../health/index.js';
import { exitCodes, startProgressGauge } from '../../../terminal/index.js';
import { operands } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { parseWaitOptions, waitOptions } from '../../options/wait-options.js';
import { notRejoinedText } from './restart-steps.js';

/** `reason` is null if the node is ready. */
type Readiness = { readonly node: string; readonly reason: string | null };

type ReadinessReport = {
  readonly ready: boolean;
  readonly nodes: readonly Readiness[];
  /** Only if no node is named. `reason` says which shards lack their full margin, and is null if none does. */
  readonly cluster?: { readonly margin: number; readonly reason: string | null };
};

/** A probe must not time out because the manager is unavailable. */
const maxManagerWaitMs = 2000;

/** Checks the named nodes alone, or the whole cluster if none is named. */
async function checkReadiness(context: Context, requestedNodes: readonly string[]): Promise<ReadinessReport> {
  const { clock, timeoutMs } = context;
  const client = await context.connect();
  const isWholeCluster = requestedNodes.length === 0;
  const view = await (isWholeCluster
    ? fetchView(client, timeoutMs)
    : tryFetchView(client, Math.min(timeoutMs, maxManagerWaitMs)));
  const health = await fetchConfirmedHealth(client, clock, timeoutMs);
  const nodes = (isWholeCluster ? health.expectedNodes : requestedNodes).map((node): Readiness => {
    const reason = notRejoinedReason(node, health, view);
    return { node, reason: reason === undefined ? null : notRejoinedText(reason) };
  });
  if (!isWholeCluster) return { ready: nodes.every(isReady), nodes };
  const cluster = { margin: health.margin, reason: shortfallText(health) ?? null };
  return { ready: health.isReady && nodes.every(isReady), nodes, cluster };
}

const lineOf = ({ node, reason }: Readiness): string =>
  reason === null ? `${node} is ready` : `${node} is not ready: ${reason}`;

const isReady = ({ reason }: Readiness): boolean => reason === null;

/** What the lines of the nodes do not show. */
function clusterLines({ nodes, cluster }: ReadinessReport): readonly string[] {
  if (cluster === undefined || !nodes.every(isReady)) return [];
  if (cluster.reason !== null) return [`the cluster is not ready: ${cluster.reason}`];
  return cluster.margin <= 0 ? [marginText(0)] : [];
}

async function printReadiness(context: Context, readiness: ReadinessReport): Promise<void> {
  const lines = [...readiness.nodes.map(lineOf), ...clusterLines(readiness)];
  await context.print(readiness, lines.map((line) => `${line}\n`).join(''));
}

/** Waits until the nodes are ready, even if the cluster is not up yet. Returns undefined after Ctrl-C. */
async function waitUntilReady(
  context: Context,
  requestedNodes: readonly string[],
  timeoutMs: number | undefined,
): Promise<ReadinessReport | undefined> {
  const gauge = startProgressGauge(context.io, 'waiting', '');
  let readiness: ReadinessReport | undefined;
  let blocker = 'no node has responded yet';
  const onBlocked = (reason: string): void => {
    blocker = reason;
    gauge.show(0, undefined, reason);
  };
  const isDone = await waitUntil(context, {
    timeoutMs,
    happened: 'no',
    describeUnmet: () => blocker,
    poll: async () => {
      readiness = await checkReadiness(context, requestedNodes).catch((error: unknown) => {
        // The level rises by itself once all nodes run this release.
        if (!isRingraftError(error) || error.fields.featureLevel === undefined) throw error;
        onBlocked(error.message);
        return undefined;
      });
      if (readiness === undefined) return false;
      const unreadyNode = readiness.nodes.find((node) => !isReady(node));
      if (!readiness.ready)
        onBlocked(unreadyNode === undefined ? clusterLines(readiness).join('; ') : lineOf(unreadyNode));
      return readiness.ready;
    },
    onTransientError: onBlocked,
  }).finally(gauge.stop);
  return isDone ? readiness : undefined;
}

export const ready = defineCommand({
  name: 'ready',
  describe: 'Check that nodes have caught up and vote in all their shards (exit code 1 if one is not ready)',
  args: {
    nodes: operands('Nodes to check [default: all nodes, and the replicas of every shard]'),
    ...waitOptions('Wait until the nodes are ready'),
  },
  examples: [
    ['kvctl node ready', 'check all nodes before stopping one'],
    ['kvctl node ready n2 --wait', 'wait for n2 after its restart, before stopping the next node'],
  ],
  async run(context, args) {
    const ids = args.nodes.flatMap((list) => list.split(','));
    const requestedNodes = ids.map((id) => parseNodeId(id, 'the node'));
    const wait = parseWaitOptions(args);
    const readiness =
      wait === undefined
        ? await checkReadiness(context, requestedNodes)
        : await waitUntilReady(context, requestedNodes, wait.timeoutMs);
    if (readiness === undefined) return exitCodes.interrupted;
    await printReadiness(context, readiness);
    return readiness.ready ? exitCodes.ok : exitCodes.error;
  },
});
