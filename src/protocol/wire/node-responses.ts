/**
 * Parses the JSON responses that a node gets from other nodes and from the manager. Anything may respond on a reply
 * subject, so the parser never throws. It checks each known field as deeply as nodes descend into it. It ignores unknown
 * fields, so that versions can be mixed.
 */
import type { ErrorBody, FoundingState, MapMembers, NodeStatus } from './admin.js';
import { withNormalizedBuckets } from './buckets/buckets.js';
import type { ClusterMap } from './cluster/cluster-map.js';
import {
  isNonNegativeInteger,
  isObject,
  isPositiveInteger,
  isReplicaId,
  isText,
  type JsonRequestFields,
  listOf,
} from './request-checks.js';
import type { DigestResponse } from './status/comparisons.js';

/** The fields of `AdminResponse` that nodes read. */
type ResponseFields = {
  readonly error?: ErrorBody;
  /** Its buckets are normalized. */
  readonly map?: ClusterMap;
  readonly status?: NodeStatus;
  readonly digest?: DigestResponse;
  readonly member?: number;
  readonly level?: number;
  readonly prepared?: number;
  readonly founding?: FoundingState;
  readonly clusterId?: string | null;
  readonly dataFormat?: number;
  readonly members?: MapMembers;
};

export type NodeResponse = ResponseFields & {
  /** The request's subject has no subscriber. No other field is set. */
  readonly noResponders?: true;
  /** What is wrong with a malformed response, such as "is not valid JSON". No other field is set. */
  readonly problem?: string;
};

const isObjectList = listOf(isObject);
const isShardDetail = (detail: unknown): boolean =>
  isObject(detail) &&
  [detail.voters, detail.learners].every(listOf(isReplicaId)) &&
  isObject(detail.nodes) &&
  isObjectList(detail.followers);
const isShardStatus = (shard: JsonRequestFields): boolean => shard.detail === undefined || isShardDetail(shard.detail);

const fieldChecks: Readonly<Record<keyof ResponseFields, (value: unknown) => boolean>> = {
  error: (error) => isObject(error) && isText(error.code),
  map: (map) =>
    isObject(map) && isNonNegativeInteger(map.epoch) && isObjectList(map.nodes) && isObjectList(map.buckets),
  status: (status) =>
    isObject(status) &&
    isObjectList(status.shards) &&
    status.shards.every(isShardStatus) &&
    isObject(status.counters) &&
    (status.sendingSnapshots === undefined || isObjectList(status.sendingSnapshots)),
  digest: (digest) => isObject(digest) && isReplicaId(digest.replicaId) && isText(digest.state),
  member: isReplicaId,
  level: isPositiveInteger,
  prepared: isPositiveInteger,
  founding: (state) => state === 'new' || state === 'founding' || state === 'established',
  clusterId: (id) => id === null || isText(id),
  dataFormat: isPositiveInteger,
  members: (members) => isObject(members) && isNonNegativeInteger(members.epoch) && listOf(isText)(members.nodes),
};

export function parseNodeResponse(message: { readonly payload: Buffer; readonly noResponders: boolean }): NodeResponse {
  if (message.noResponders) return { noResponders: true };
  let json: unknown;
  try {
    json = JSON.parse(message.payload.toString());
  } catch {
    return { problem: 'is not valid JSON' };
  }
  if (!isObject(json)) return { problem: 'is not a JSON object' };
  const fields: Record<string, unknown> = {};
  for (const [name, check] of Object.entries(fieldChecks)) {
    if (json[name] === undefined) continue;
    if (!check(json[name])) return { problem: `has an invalid field ${name}` };
    fields[name] = json[name];
  }
  const response: ResponseFields = fields;
  return response.map === undefined ? response : { ...response, map: withNormalizedBuckets(response.map) };
}

/** The map in a response. Undefined if there is none, or if the node only computed it from its configuration. */
export const establishedMapOf = ({ map }: NodeResponse): ClusterMap | undefined =>
  map !== undefined && map.epoch > 0 ? map : undefined;
