/** A cluster under an even load, as `kvctl cluster advice` and the autoscaler see it. */

import type { LoadView, NodeView } from '../../../../src/protocol/wire/index.js';
import type { AutoscaleObservation } from '../../../../src/tools/autoscale/index.js';
import { aView } from '../../../support/builders/views.js';

/** One core serves 10,000 operations per second. */
export function seenWith(
  nodes: readonly NodeView[],
  perSecond: number,
  load: Partial<LoadView> = {},
  shards = 64,
): AutoscaleObservation {
  const up = nodes.filter(({ condition }) => condition === 'up');
  const operationsPerSecond = Math.floor(perSecond / up.length);
  const loads = up.map(({ id }) => ({ node: id, operationsPerSecond, processorShare: operationsPerSecond / 10_000 }));
  const view = aView(nodes, { load: { windowMs: 20_000, isComplete: true, nodes: loads, shards: [], ...load } });
  return { view, shards, replication: 3 };
}
