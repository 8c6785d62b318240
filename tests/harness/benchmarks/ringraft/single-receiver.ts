/** A new cluster serves before its nodes have left the requests to one receiver. A measurement waits for that. */
import { pause, systemClock } from '../../../../src/base/index.js';
import type { Connect, LocalState } from '../../../../src/tools/local-cluster/index.js';

const timeoutMs = 15_000;
const pollMs = 100;

/** Returns false if several nodes still receive after the timeout. */
export async function waitForSingleReceiver(state: LocalState, connect: Connect): Promise<boolean> {
  const client = await connect(state, timeoutMs);
  try {
    const deadlineMs = systemClock.nowMs() + timeoutMs;
    while (systemClock.nowMs() < deadlineMs) {
      const statuses = await Promise.all(state.nodes.map(({ id }) => client.admin.nodeStatus(id)));
      if (statuses.filter(({ reception }) => reception?.role !== 'standby').length === 1) return true;
      await pause(systemClock, pollMs);
    }
    return false;
  } finally {
    await client.close();
  }
}
