/** Starts the web console with kvctl's messages for findings and hot keys. */
import { askTraffic, bucketNameIn } from '../../../client/admin/index.js';
import type { RingraftClient } from '../../../client/core/index.js';
import { type BusyKeys, type ConsoleParts, startConsole } from '../../console/index.js';
import { findingText } from './findings.js';
import { adviceOn, trafficOf } from './hot-keys.js';

/**
 * The timeout for traffic statistics. It is short so that an unresponsive node does not stall the console's polling.
 */
const maxTrafficMs = 1000;
const maxBusyKeys = 8;

async function askBusyKeys(client: RingraftClient, timeoutMs: number): Promise<BusyKeys> {
  const { map, nodes } = await askTraffic(client, timeoutMs);
  const traffic = trafficOf(nodes);
  const keys = traffic.keys.slice(0, maxBusyKeys);
  return {
    keys: keys.map(({ bucketId, ...one }) => ({ ...one, bucket: bucketNameIn(map, bucketId) })),
    advice: adviceOn(traffic, map, (key) => key.toString()),
  };
}

/** Port 0 selects any free port. */
export function openConsole(
  parts: Omit<ConsoleParts, 'words' | 'busyKeys'>,
  port: number,
): ReturnType<typeof startConsole> {
  return startConsole({ ...parts, words: findingText, busyKeys: () => askBusyKeys(parts.client, maxTrafficMs) }, port);
}
