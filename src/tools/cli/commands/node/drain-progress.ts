/** Shows the progress of a node drain. */

import { isRingraftError } from '../../../../base/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import { stopBlockerText } from '../../../../protocol/health/index.js';
import type { NodeView } from '../../../../protocol/wire/index.js';
import { fetchConfirmedHealth } from '../../../health/index.js';
import { startProgressGauge } from '../../../terminal/index.js';
import { livenessText } from '../../diagnostics/findings.js';
import type { Context } from '../../frame/context.js';

export const replicasRemaining = ({ replicas, leaving }: NodeView): number => replicas + leaving;

/** A progress bar for the replicas that a node still has to hand over. Its total grows if more replicas turn up. */
export function drainGauge(context: Context, label: string) {
  const gauge = startProgressGauge(context.io, label, 'replicas');
  let total: number | undefined;
  let remaining = 0;
  const show = (note: string): void => gauge.show((total ?? 0) - remaining, total, note);
  return {
    /** `copiedText` describes the bytes that were copied so far. */
    update(node: NodeView, copiedText: string): void {
      remaining = replicasRemaining(node);
      total = Math.max(total ?? 0, remaining);
      const livenessNote = node.liveness === 'alive' ? '' : `the node is ${livenessText(node.liveness)}`;
      show(remaining === 0 ? '' : [copiedText, livenessNote].filter((note) => note !== '').join('; '));
    },
    silent: show,
    stop: gauge.stop,
  };
}

/** Returns a function that prints each problem once, although every poll reports it for as long as it lasts. */
export function problemPrinter({ io }: Context): (problems: readonly string[]) => void {
  const reportedProblems = new Set<string>();
  return (problems) => {
    for (const problem of problems) {
      if (!reportedProblems.has(problem)) io.err.write(`problem: ${problem}\n`);
      reportedProblems.add(problem);
    }
  };
}

/** Warns if a shard depends on a node that is being drained. The drain itself is safe: a voter leaves only for a caught-up one. */
export async function warnIfNodeRequired(
  { io, clock, timeoutMs }: Context,
  client: ClusterClient,
  id: string,
): Promise<void> {
  try {
    const health = await fetchConfirmedHealth(client, clock, timeoutMs);
    const reasonToKeep = health.isUp(id) ? health.stopBlockerOf(id) : undefined;
    if (reasonToKeep !== undefined)
      io.err.write(`warning: keep ${id} running until it is drained: ${stopBlockerText(reasonToKeep)}\n`);
  } catch (error) {
    // The drain has begun, so a failed survey must not be reported as a failed command.
    if (!isRingraftError(error)) throw error;
  }
}
