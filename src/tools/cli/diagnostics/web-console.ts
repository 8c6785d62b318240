/** Starts the web console with kvctl's messages for findings and hot keys. */

import type { ClusterClient } from '../../../protocol/calls/index.js';
import { bucketNameById, fetchTraffic } from '../../../router/admin-tasks/index.js';
import { type ConsoleDeps, type HotKeysReport, startConsole } from '../../console/index.js';
import { findingText } from './findings.js';
import { hotSpotAdvice, summarizeTraffic } from './hot-keys.js';

/**
 * The timeout for traffic statistics. It is short so that an unresponsive node does not stall the console's polling.
 */
const trafficTimeoutMs = 1000;
const maxHotKeys = 8;

async function fetchHotKeys(client: ClusterClient, timeoutMs: number): Promise<HotKeysReport> {
  const { map, nodes } = await fetchTraffic(client, timeoutMs);
  const traffic = summarizeTraffic(nodes);
  const keys = traffic.keys.slice(0, maxHotKeys);
  return {
    keys: keys.map(({ bucketId, ...rates }) => ({ ...rates, bucket: bucketNameById(map, bucketId) })),
    advice: hotSpotAdvice(traffic, map, (key) => key.toString()),
  };
}

/** Port 0 selects any free port. */
export function openConsole(
  deps: Omit<ConsoleDeps, 'formatFinding' | 'fetchHotKeys'>,
  port: number,
): ReturnType<typeof startConsole> {
  return startConsole(
    { ...deps, formatFinding: findingText, fetchHotKeys: () => fetchHotKeys(deps.client, trafficTimeoutMs) },
    port,
  );
}
