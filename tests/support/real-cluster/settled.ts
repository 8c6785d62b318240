/** The state in which a test may begin, or go on after a restart: nothing in the cluster is about to change by itself. */

import type { DirectClient } from '../../../src/client/direct/index.js';
import { featureLevelOf } from '../../../src/protocol/wire/index.js';
import { fetchView } from '../../../src/router/admin-tasks/index.js';
import { areLeadersBalanced, fetchHealth, notRejoinedReason } from '../../../src/tools/health/index.js';

const requestTimeoutMs = 2000;

/**
 * Throws, with the reason, unless the feature level has risen as far as it can, no replica is moving, the preferred
 * nodes lead, and the maps and replicas of these nodes have caught up. By default that is all nodes. Use it with `until`.
 */
export async function checkSettled(client: DirectClient, nodeIds?: readonly string[]): Promise<true> {
  const view = await fetchView(client, requestTimeoutMs);
  const health = await fetchHealth(client, requestTimeoutMs);
  const { map, nodes } = health;
  const ids = nodeIds ?? nodes.map(({ id }) => id);
  for (const id of ids) {
    const notReadyReason = notRejoinedReason(id, health, view);
    if (notReadyReason !== undefined) throw new Error(`${id} is not ready: ${JSON.stringify(notReadyReason)}`);
    if ((await client.admin.mapEpoch(id, requestTimeoutMs)) < view.epoch)
      throw new Error(`${id} lacks the manager's map`);
  }
  if (view.level !== undefined) {
    const { current, highest, heldAt, behind } = view.level;
    // A stopped node holds the level where it is. A running one is about to report its own.
    const supportedLevels = behind.map(({ node, level }) => level ?? (ids.includes(node) ? highest : current));
    if (featureLevelOf(map) < Math.min(highest, heldAt ?? highest, ...supportedLevels))
      throw new Error('the feature level is rising');
  }
  if (view.moves.length + view.waitingMoves > 0) throw new Error('replicas are moving');
  if (!areLeadersBalanced(health)) throw new Error('leaderships are moving to the preferred nodes');
  return true;
}
