/**
 * kvctl node ready: checks that nodes have caught up and vote in all their shards. A rolling upgrade waits for this
 * between two nodes.
 */

import { parseNodeId } from '../../../../base/text/index.js';
import { fetchView, viewIfManaged, waitUntil } from '../../../../client/admin/index.js';
import { marginText, shortfallText } from '../../../../protocol/health/index.js';
import { fetchConfirmedHealth, reasonNotBack } from '../../../health/index.js';
import { exitCodes, json, startGauge, write } from '../../../terminal/index.js';
import { type Command, texts } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { parserRules } from '../../frame/yargs.js';
import { notBackText } from '../../parts/restart-steps.js';
import { waitAsked, waitOptions } from '../../parts/waiting.js';

/** `reason` is null if the node is ready. */
type Readiness = { readonly node: string; readonly reason: string | null };

type Found = {
  readonly ready: boolean;
  readonly nodes: readonly Readiness[];
  /** Only if no node is named. `reason` says which shards lack their full margin, and is null if none does. */
  readonly cluster?: { readonly margin: number; readonly reason: string | null };
};

/** A probe must not time out because the manager is unavailable. */
const maxManagerWaitMs = 2000;

/** Checks the named nodes alone, or the whole cluster if none is named. */
async function look(context: Context, asked: readonly string[]): Promise<Found> {
  const { clock, timeoutMs } = context;
  const client = await context.connect();
  const isWhole = asked.length === 0;
  const view = await (isWhole
    ? fetchView(client, timeoutMs)
    : viewIfManaged(client, Math.min(timeoutMs, maxManagerWaitMs)));
  const health = await fetchConfirmedHealth(client, clock, timeoutMs);
  const nodes = (isWhole ? health.expectedNodes : asked).map((node): Readiness => {
    const reason = reasonNotBack(node, health, view);
    return { node, reason: reason === undefined ? null : notBackText(reason) };
  });
  if (!isWhole) return { ready: nodes.every(isReady), nodes };
  const cluster = { margin: health.margin, reason: shortfallText(health) ?? null };
  return { ready: health.isReady && nodes.every(isReady), nodes, cluster };
}

const lineOf = ({ node, reason }: Readiness): string =>
  reason === null ? `${node} is ready` : `${node} is not ready: ${reason}`;

const isReady = ({ reason }: Readiness): boolean => reason === null;

/** What the lines of the nodes do not show. */
function clusterLines({ nodes, cluster }: Found): readonly string[] {
  if (cluster === undefined || !nodes.every(isReady)) return [];
  if (cluster.reason !== null) return [`the cluster is not ready: ${cluster.reason}`];
  return cluster.margin <= 0 ? [marginText(0)] : [];
}

async function report({ io, args }: Context, found: Found): Promise<void> {
  const lines = [...found.nodes.map(lineOf), ...clusterLines(found)];
  await write(io.out, args.output === 'json' ? json(found) : lines.map((line) => `${line}\n`).join(''));
}

/** Waits until the nodes are ready, even if the cluster is not up yet. Returns undefined after Ctrl-C. */
async function untilReady(
  context: Context,
  asked: readonly string[],
  timeoutMs: number | undefined,
): Promise<Found | undefined> {
  const gauge = startGauge(context.io, 'waiting', '');
  let found: Found | undefined;
  let obstacle = 'no node has responded yet';
  const meet = (met: string): void => {
    obstacle = met;
    gauge.show(0, undefined, met);
  };
  const isDone = await waitUntil(context, {
    timeoutMs,
    happened: 'no',
    unmet: () => obstacle,
    look: async () => {
      found = await look(context, asked);
      const missing = found.nodes.find((node) => !isReady(node));
      if (!found.ready) meet(missing === undefined ? clusterLines(found).join('; ') : lineOf(missing));
      return found.ready;
    },
    onSilence: meet,
  }).finally(gauge.stop);
  return isDone ? found : undefined;
}

export const ready: Command = {
  command: 'ready [nodes..]',
  describe: 'Check that nodes have caught up and vote in all their shards (exit code 1 if one is not ready)',
  builder: (parser) =>
    waitOptions(
      parser
        // Without this, yargs keeps only the last positional argument.
        .parserConfiguration({ ...parserRules, 'duplicate-arguments-array': true })
        .positional('nodes', {
          type: 'string',
          array: true,
          describe: 'Nodes to check [default: all nodes, and the replicas of every shard]',
        }),
      'Wait until the nodes are ready',
    )
      .example('$0 node ready', 'check all nodes before stopping one')
      .example('$0 node ready n2 --wait', 'wait for n2 after its restart, before stopping the next node'),
  async run(context, args) {
    const ids = texts(args, 'nodes').flatMap((list) => list.split(','));
    const asked = ids.map((id) => parseNodeId(id, 'the node'));
    const wait = waitAsked(args);
    const found = wait === undefined ? await look(context, asked) : await untilReady(context, asked, wait.timeoutMs);
    if (found === undefined) return exitCodes.interrupted;
    await report(context, found);
    return found.ready ? exitCodes.ok : exitCodes.error;
  },
};
