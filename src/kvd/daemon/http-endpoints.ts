/** A node's HTTP endpoints: metrics, liveness and readiness. */

import { notReadyText, selfReportedReasons } from '../../protocol/health/index.js';
import { metricsContentType, metricsText, type TextPage } from '../../protocol/metrics/index.js';
import type { NodeStatus } from '../../protocol/wire/index.js';

/** `status` is set only while the node is serving, and `notServingReason` only while it is a withdrawn stray or waits for an upgrade. */
export type NodeHealthSource = {
  readonly isStopping: () => boolean;
  status?: (() => NodeStatus) | undefined;
  notServingReason?: string | undefined;
};

export const okPage: TextPage = { status: 200, text: 'ok' };
export const notReadyPage = (reason: string): TextPage => ({ status: 503, text: reason });

/**
 * The reasons why the node is not ready. Empty if it votes and has caught up in all of its shards. A fault of several nodes
 * does not count, because it would keep a rolling restart from bringing the repair.
 */
export const reasonsNotReady = (status: NodeStatus): readonly string[] => [
  ...selfReportedReasons(status).map(notReadyText),
  ...(status.unserved ?? []).filter(({ isOwnFault }) => isOwnFault).map(({ text }) => `it does not serve ${text}`),
];

export const nodePages = (healthSource: NodeHealthSource) => ({
  '/metrics': async (): Promise<TextPage> =>
    healthSource.status === undefined
      ? notReadyPage('the node is not serving')
      : { status: 200, text: await metricsText([healthSource.status()]), type: metricsContentType },
  '/livez': (): TextPage => okPage,
  '/readyz': (): TextPage => {
    if (healthSource.isStopping()) return notReadyPage('the node is stopping');
    if (healthSource.status === undefined) return notReadyPage(healthSource.notServingReason ?? 'the node is starting');
    const reasons = reasonsNotReady(healthSource.status());
    return reasons.length === 0 ? okPage : notReadyPage(reasons.join('\n'));
  },
});
