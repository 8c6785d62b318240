/** A node's HTTP endpoints: metrics, liveness and readiness. */

import { notReadyText, ownReasons } from '../../protocol/health/index.js';
import { metricsContentType, metricsText, type Page } from '../../protocol/metrics/index.js';
import type { NodeStatus } from '../../protocol/wire/index.js';

/** `status` is set only while the node is serving, and `withdrawal` only while it is a withdrawn stray. */
export type NodeView = {
  readonly isStopping: () => boolean;
  status?: (() => NodeStatus) | undefined;
  withdrawal?: string | undefined;
};

export const well: Page = { status: 200, text: 'ok' };
export const unready = (why: string): Page => ({ status: 503, text: why });

/** The reasons why the node is not ready. Empty if it votes and has caught up in all of its shards. */
export const reasonsNotReady = (status: NodeStatus): readonly string[] => ownReasons(status).map(notReadyText);

export const nodePages = (view: NodeView) => ({
  '/metrics': async (): Promise<Page> =>
    view.status === undefined
      ? unready('the node is not serving')
      : { status: 200, text: await metricsText([view.status()]), type: metricsContentType },
  '/livez': (): Page => well,
  '/readyz': (): Page => {
    if (view.isStopping()) return unready('the node is stopping');
    if (view.status === undefined) return unready(view.withdrawal ?? 'the node is starting');
    const reasons = reasonsNotReady(view.status());
    return reasons.length === 0 ? well : unready(reasons.join('\n'));
  },
});
