/** A node's HTTP endpoints: metrics, liveness and readiness. */

import { metricsContentType, metricsText, type Page } from '../../protocol/metrics/index.js';
import type { NodeStatus } from '../../protocol/wire/index.js';

/** `status` is set only while the node is serving. */
export type NodeView = { readonly isStopping: () => boolean; status?: (() => NodeStatus) | undefined };

export const well: Page = { status: 200, text: 'ok' };
export const unready = (why: string): Page => ({ status: 503, text: why });

/** The reasons why the node is not ready. Empty if it participates in all of its shards. */
export function reasonsNotReady({ shards, counters }: NodeStatus): readonly string[] {
  const { leaderlessIncomplete = 0 } = counters;
  return [
    ...shards.flatMap(({ shardId, role, leaderNode }) => {
      if (role === 'damaged') return [`the replica of shard ${shardId} waits to be replaced`];
      return leaderNode === null ? [`shard ${shardId} has no leader that is known here`] : [];
    }),
    ...(leaderlessIncomplete > 0 ? [`${leaderlessIncomplete} leaderless copies are being filled`] : []),
  ];
}

export const nodePages = (view: NodeView) => ({
  '/metrics': async (): Promise<Page> =>
    view.status === undefined
      ? unready('the node is not serving')
      : { status: 200, text: await metricsText([view.status()]), type: metricsContentType },
  '/livez': (): Page => well,
  '/readyz': (): Page => {
    if (view.isStopping()) return unready('the node is stopping');
    if (view.status === undefined) return unready('the node is starting');
    const reasons = reasonsNotReady(view.status());
    return reasons.length === 0 ? well : unready(reasons.join('\n'));
  },
});
