/** Queries and admin commands for the allocation manager. */
import { failoverCodes, hasCode, RingraftError } from '../../base/index.js';
import type { WithAdmin } from '../../protocol/calls/index.js';
import type { ClusterMap, ClusterView, ManagerRequest, MapChange, NodeView } from '../../protocol/wire/index.js';

export const unexpectedResponse = (): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    'unexpected response from the manager, probably a bug: please report it. If this was a change, `kvctl cluster history` shows whether it took effect',
  );

export async function fetchView(client: WithAdmin<'manage'>, timeoutMs: number): Promise<ClusterView> {
  const response = await client.admin.manage({ op: 'view' }, timeoutMs);
  if ('view' in response) return response.view;
  throw unexpectedResponse();
}

export async function fetchMap(client: WithAdmin<'manage'>, timeoutMs: number): Promise<ClusterMap> {
  const response = await client.admin.manage({ op: 'map' }, timeoutMs);
  if ('map' in response) return response.map;
  throw unexpectedResponse();
}

export async function fetchMapHistory(
  client: WithAdmin<'manage'>,
  limit: number,
  before: number | undefined,
  timeoutMs: number,
): Promise<readonly MapChange[]> {
  const request: ManagerRequest = { op: 'history', limit, ...(before === undefined ? {} : { before }) };
  const response = await client.admin.manage(request, timeoutMs);
  if ('changes' in response) return response.changes;
  throw unexpectedResponse();
}

/** Runs an admin command, and returns the epoch of the map that contains the change. */
export async function runAdminCommand(
  client: WithAdmin<'manage'>,
  request: ManagerRequest,
  timeoutMs: number,
  onWarning?: (warning: string) => void,
): Promise<number> {
  const response = await client.admin.manage(request, timeoutMs);
  if ('warning' in response) onWarning?.(response.warning);
  if ('done' in response) return response.epoch;
  throw unexpectedResponse();
}

/** The cluster view, or undefined if no manager responds at the moment. */
export async function tryFetchView(client: WithAdmin<'manage'>, timeoutMs: number): Promise<ClusterView | undefined> {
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
