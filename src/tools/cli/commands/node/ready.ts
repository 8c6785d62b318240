/**
 * kvctl node ready: checks that nodes have caught up and vote in all their shards. A rolling upgrade waits for this
 * between two nodes.
 */

import { parseNodeId } from '../../../../base/text/index.js';
import { waitUntil } from '../../../../client/admin/index.js';
import { missingOf } from '../../../health/index.js';
import { situationOf } from '../../../local-cluster/index.js';
import { exitCodes, json, startGauge, write } from '../../../terminal/index.js';
import { type Command, texts } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { parserRules } from '../../frame/yargs.js';
import { notBackText } from '../../parts/restart-steps.js';
import { waitAsked, waitOptions } from '../../parts/waiting.js';

/** `reason` is null if the node is ready. */
type Readiness = { readonly node: string; readonly reason: string | null };

/** Checks the named nodes, or every node of the map if none is named. */
async function look(context: Context, asked: readonly string[]): Promise<readonly Readiness[]> {
  const situation = await situationOf(await context.connect(), context.timeoutMs);
  const members = situation.map.nodes.map(({ id }): string => id);
  return (asked.length > 0 ? asked : members).map((node) => {
    const lack = members.includes(node) ? missingOf(node, situation) : ({ type: 'notInMap' } as const);
    return { node, reason: lack === undefined ? null : notBackText(lack) };
  });
}

const lineOf = ({ node, reason }: Readiness): string =>
  reason === null ? `${node} is ready` : `${node} is not ready: ${reason}`;

const isReady = ({ reason }: Readiness): boolean => reason === null;

async function report({ io, args }: Context, nodes: readonly Readiness[]): Promise<void> {
  const data = { ready: nodes.every(isReady), nodes };
  await write(io.out, args.output === 'json' ? json(data) : nodes.map((node) => `${lineOf(node)}\n`).join(''));
}

/** Waits until the nodes are ready, even if the cluster is not up yet. Returns undefined after Ctrl-C. */
async function untilReady(
  context: Context,
  asked: readonly string[],
  timeoutMs: number | undefined,
): Promise<readonly Readiness[] | undefined> {
  const gauge = startGauge(context.io, 'waiting', '');
  let nodes: readonly Readiness[] = [];
  let obstacle = 'nobody has answered yet';
  const meet = (met: string): void => {
    obstacle = met;
    gauge.show(0, undefined, met);
  };
  const isDone = await waitUntil(context, {
    timeoutMs,
    happened: 'no',
    unmet: () => obstacle,
    look: async () => {
      nodes = await look(context, asked);
      const missing = nodes.find((node) => !isReady(node));
      if (missing !== undefined) meet(lineOf(missing));
      return missing === undefined;
    },
    onSilence: meet,
  }).finally(gauge.stop);
  return isDone ? nodes : undefined;
}

export const ready: Command = {
  command: 'ready [nodes..]',
  describe: 'Check that nodes have caught up and vote in all their shards (exit code 1 if one is not ready)',
  builder: (parser) =>
    waitOptions(
      parser
        // Without this, yargs keeps only the last positional argument.
        .parserConfiguration({ ...parserRules, 'duplicate-arguments-array': true })
        .positional('nodes', { type: 'string', array: true, describe: 'Nodes to check [default: all]' }),
      'Wait until the nodes are ready',
    )
      .example('$0 node ready', 'check all nodes before stopping one')
      .example('$0 node ready n2 --wait', 'wait for n2 after its restart, before stopping the next node'),
  async run(context, args) {
    const ids = texts(args, 'nodes').flatMap((list) => list.split(','));
    const asked = ids.map((id) => parseNodeId(id, 'the node'));
    const wait = waitAsked(args);
    const nodes = wait === undefined ? await look(context, asked) : await untilReady(context, asked, wait.timeoutMs);
    if (nodes === undefined) return exitCodes.interrupted;
    await report(context, nodes);
    return nodes.every(isReady) ? exitCodes.ok : exitCodes.error;
  },
};
