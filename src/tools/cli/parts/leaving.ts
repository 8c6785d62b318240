/** How far a node is that hands over all it holds. */

import type { NodeView } from '../../../protocol/wire/index.js';
import { startGauge } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';

export const toGo = ({ replicas, leaving }: NodeView): number => replicas + leaving;

/** A bar over the replicas a node still has to hand over. Its total grows when more than thought are to go. */
export function leavingGauge(context: Context, what: string) {
  const gauge = startGauge(context.io, what, 'replicas');
  let total: number | undefined;
  let left = 0;
  const show = (note: string): void => gauge.show((total ?? 0) - left, total, note);
  return {
    look(node: NodeView): void {
      left = toGo(node);
      total = Math.max(total ?? 0, left);
      const gone = node.liveness === 'alive' ? '' : `the node is ${node.liveness}`;
      show(left === 0 ? '' : gone);
    },
    silent: show,
    stop: gauge.stop,
  };
}

/** Told once each: they stand in the view for as long as they last. */
export function problemTeller({ io }: Context): (problems: readonly string[]) => void {
  const told = new Set<string>();
  return (problems) => {
    for (const problem of problems) {
      if (!told.has(problem)) io.err.write(`problem: ${problem}\n`);
      told.add(problem);
    }
  };
}
