/** Waits for the nodes after a fault. */
import { pause, systemClock } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import type { ChaosLimits } from './limits.js';

const pollMs = 50;

/**
 * Waits until every node responds, because a restarted node must be up before the next fault. Returns the reason on a
 * timeout.
 */
export async function waitUntilAllRespond(
  nodes: readonly string[],
  client: DirectClient,
  { recoveryMs, attemptMs }: ChaosLimits,
  signal: AbortSignal,
): Promise<string | undefined> {
  const deadlineMs = systemClock.nowMs() + recoveryMs;
  let silentNodes = nodes;
  while (silentNodes.length > 0 && !signal.aborted) {
    if (systemClock.nowMs() > deadlineMs) return `${silentNodes.join(', ')} do not answer`;
    const results = await Promise.allSettled(silentNodes.map((node) => client.admin.nodeStatus(node, attemptMs)));
    silentNodes = silentNodes.filter((_, index) => results[index]?.status === 'rejected');
    if (silentNodes.length > 0) await pause(systemClock, pollMs);
  }
  return undefined;
}
