/** Queries and admin commands for the allocation manager. */
import { failoverCodes, hasCode, RingraftError } from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import type { ClusterMap, ClusterView, ManagerRequest, MapChange, NodeView } from '../../protocol/wire/index.js';

export const unexpectedResponse = (): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    'unexpected response from the manager, probably a bug: please report it. If this was a change, `kvctl cluster history` shows whether it took effect',
  );

export async function fetchView(client: RingraftClient, timeoutMs: number): Promise<ClusterView> {
  const response = await client.manage({ op: 'view' }, timeoutMs);
  if ('view' in response) return response.view;
  throw unexpectedResponse();
}

export async function fetchMap(client: Pick<RingraftClient, 'manage'>, timeoutMs: number): Promise<ClusterMap> {
  const response = await client.manage({ op: 'map' }, timeoutMs);
  if ('map' in response) return response.map;
  throw unexpectedResponse();
}

/**
 * The map with every change that was confirmed before the call, by which the client then also routes. Every answer that
 * says "exists", "not found" or "differs" must follow from it.
 *
 * While no manager responds, it is a node's copy if that `suffices`, and otherwise the call rejects with NO_LEADER. A copy
 * may describe what it has, but cannot show that something is missing or different.
 */
export async function latestMap(
  client: Pick<RingraftClient, 'map' | 'latestMap'>,
  suffices?: (nodeMap: ClusterMap) => boolean,
  timeoutMs?: number,
): Promise<ClusterMap> {
  return client.latestMap?.(suffices, timeoutMs) ?? (await client.map(timeoutMs)).map;
}

export async function fetchMapHistory(
  client: RingraftClient,
  limit: number,
  before: number | undefined,
  timeoutMs: number,
): Promise<readonly MapChange[]> {
  const request: ManagerRequest = { op: 'history', limit, ...(before === undefined ? {} : { before }) };
  const response = await client.manage(request, timeoutMs);
  if ('changes' in response) return response.changes;
  throw unexpectedResponse();
}

/** Runs an admin command, and returns the epoch of the map that contains the change. */
export async function runAdminCommand(
  client: RingraftClient,
  request: ManagerRequest,
  timeoutMs: number,
  onWarning?: (warning: string) => void,
): Promise<number> {
  const response = await client.manage(request, timeoutMs);
  if ('warning' in response) onWarning?.(response.warning);
  if ('done' in response) return response.epoch;
  throw unexpectedResponse();
}

/** The cluster view, or undefined if no manager responds at the moment. */
export async function tryFetchView(client: RingraftClient, timeoutMs: number): Promise<ClusterView | undefined> {
  try {
    return await fetchView(client, timeoutMs);
  } catch (error) {
    if (hasCode(error, failoverCodes)) return undefined;
    throw error;
  }
}

export function findNode(view: ClusterView, id: string): NodeView | undefined {
  return view.nodes.find((node) => node.id === id);
}

/** The number of replicas that are being moved or wait to be. */
export const remainingMoveCount = ({ moves, waitingMoves }: ClusterView): number => moves.length + waitingMoves;
