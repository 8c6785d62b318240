/**
 * The gossip message format: JSON, at a few messages per second. Incoming messages are validated field by field, and an
 * invalid one is dropped whole. Unknown fields are ignored, so that a later version may add some.
 *
 * Wire form:
 * `{"v":1,"type":"ping","mapEpoch":3,"sequence":12,"target":"n2","sender":{record},"news":[{record},...],"heartbeats":[["n1",life,heartbeat],...]}`.
 * A record omits empty accusers and absent facts.
 */
import { isNodeId, type NodeId } from '../../../base/index.js';
import type { NodeFacts } from '../../../protocol/wire/index.js';
import { type MemberRecord, type MemberState, maxAccusers, memberStates } from './record.js';

/**
 * - `ping`, `ack`: a probe and its response. An `ack` names the live node: its sender, or the node that its sender
 *   probed.
 * - `pingRequest`: asks the receiver to probe the target on the sender's behalf.
 * - `sync`: the sender's full state, and a request for the receiver's. `state`: all or part of the sender's state.
 * - `hello`, `goodbye`: broadcast when a node starts or leaves.
 * - `echo`: sent by a node to itself, to prove that its own connection works.
 */
export const gossipTypes = ['ping', 'ack', 'pingRequest', 'hello', 'goodbye', 'sync', 'state', 'echo'] as const;
export type GossipType = (typeof gossipTypes)[number];

export type GossipHeartbeat = { readonly nodeId: NodeId; readonly life: number; readonly heartbeat: number };

export type GossipHead = {
  readonly type: GossipType;
  /** Echoed in the response. It is 0 if no response is expected. */
  readonly sequence: number;
  /** The probed node, for `ack` and `pingRequest`. */
  readonly target: NodeId | undefined;
};

export type GossipMessage = GossipHead & {
  /** The sender's own record, without facts. Its state is `alive` or `left`. */
  readonly sender: MemberRecord;
  readonly mapEpoch: number;
  readonly news: readonly MemberRecord[];
  readonly heartbeats: readonly GossipHeartbeat[];
};

const formatVersion = 1;
/** The highest accepted refutation number. It is far below 2^53, so that incrementing it stays exact. */
export const maxRefutation = 2 ** 40;
const maxListLength = 4096;
const maxTextLength = 128;
const maxPayloadBytes = 1024 * 1024;

export function encodeRecord(record: MemberRecord, withMetadata: boolean): string {
  const { nodeId, life, refutation, state, heartbeat, accusers, factsVersion, facts } = record;
  return JSON.stringify({
    nodeId,
    life,
    refutation,
    state,
    heartbeat,
    ...(accusers.length === 0 ? {} : { accusers }),
    ...(withMetadata && facts !== undefined ? { factsVersion, facts } : {}),
  });
}

export const encodeHeartbeat = ({ nodeId, life, heartbeat }: MemberRecord): string =>
  `["${nodeId}",${life},${heartbeat}]`;

/** `news` and `heartbeats` are already encoded, because the caller needed their sizes. */
export function encodeMessage(
  head: GossipHead,
  sender: MemberRecord,
  mapEpoch: number,
  news: readonly string[] = [],
  heartbeats: readonly string[] = [],
): Buffer {
  const { type, sequence, target } = head;
  const headJson = JSON.stringify({
    v: formatVersion,
    type,
    mapEpoch,
    sequence,
    ...(target === undefined ? {} : { target }),
  });
  const bodyJson = `"sender":${encodeRecord(sender, false)},"news":[${news.join()}],"heartbeats":[${heartbeats.join()}]`;
  return Buffer.from(`${headJson.slice(0, -1)},${bodyJson}}`);
}

type GossipJsonObject = Readonly<Record<string, unknown>>;

const isJsonObject = (value: unknown): value is GossipJsonObject =>
  typeof value === 'object' && value !== null && !Array.isArray(value);
const isCount = (value: unknown, max = Number.MAX_SAFE_INTEGER): value is number =>
  Number.isSafeInteger(value) && (value as number) >= 0 && (value as number) <= max;
const isText = (value: unknown): value is string => typeof value === 'string' && value.length <= maxTextLength;
const isNonNegative = (value: unknown): value is number => Number.isFinite(value) && (value as number) >= 0;
const isValidNodeId = (value: unknown): value is NodeId => typeof value === 'string' && isNodeId(value);
const isOneOf = <T extends string>(choices: readonly T[], value: unknown): value is T =>
  (choices as readonly unknown[]).includes(value);

/** Returns a copy with only the known fields, in a fixed order, or undefined if a required one is invalid. */
export function parseNodeMetadata(value: unknown): NodeFacts | undefined {
  if (!isJsonObject(value)) return undefined;
  const { version, zone, weight, groups, leaders, diskFreeBytes, diskUsedBytes, mapEpoch, startedAtMs } = value;
  if (!isText(version) || !isText(zone) || !isNonNegative(weight) || !isNonNegative(startedAtMs)) return undefined;
  if (!isCount(groups) || !isCount(leaders) || !isCount(mapEpoch)) return undefined;
  if (!(diskFreeBytes === null || isNonNegative(diskFreeBytes))) return undefined;
  if (!(diskUsedBytes === null || isNonNegative(diskUsedBytes))) return undefined;
  const facts = { version, zone, weight, groups, leaders, diskFreeBytes, diskUsedBytes, mapEpoch, startedAtMs };
  const { diskRoom, leaderlessCopies, differingShards, diskSpareBytes, machineId } = value;
  return {
    ...facts,
    ...(isOneOf(['nearlyFull', 'full'], diskRoom) ? { diskRoom } : {}),
    ...(isCount(leaderlessCopies) ? { leaderlessCopies } : {}),
    ...(isCount(differingShards) ? { differingShards } : {}),
    ...(isNonNegative(diskSpareBytes) ? { diskSpareBytes } : {}),
    ...(isText(machineId) ? { machineId } : {}),
  };
}

function parseAccusers(value: unknown, state: MemberState): readonly NodeId[] | undefined {
  if (value === undefined) return [];
  if (!Array.isArray(value) || value.length > maxAccusers || !value.every(isValidNodeId)) return undefined;
  return state === 'suspect' ? [...new Set(value)].sort() : [];
}

/** The state `unknown` is never gossiped. A member that was never heard from (`life` 0) can only be suspect or dead. */
const mayBeGossiped = (state: MemberState, life: number): boolean =>
  state !== 'unknown' && (life > 0 || state === 'suspect' || state === 'dead');

function parseMemberRecord(value: unknown): MemberRecord | undefined {
  if (!isJsonObject(value)) return undefined;
  const { nodeId, life, refutation, state, heartbeat, factsVersion = 0 } = value;
  if (!isValidNodeId(nodeId) || !isCount(life) || !isCount(refutation, maxRefutation) || !isCount(heartbeat)) {
    return undefined;
  }
  if (!isOneOf(memberStates, state) || !mayBeGossiped(state, life) || !isCount(factsVersion)) return undefined;
  const accusers = parseAccusers(value.accusers, state);
  const facts = parseNodeMetadata(value.facts);
  // Facts and their version come together or not at all.
  if (accusers === undefined || (facts === undefined) !== (factsVersion === 0)) return undefined;
  if (facts === undefined && value.facts !== undefined) return undefined;
  return { nodeId, life, refutation, state, accusers, heartbeat, factsVersion, facts };
}

function parseHeartbeat(value: unknown): GossipHeartbeat | undefined {
  if (!Array.isArray(value) || value.length !== 3) return undefined;
  const [nodeId, life, heartbeat] = value as readonly unknown[];
  return isValidNodeId(nodeId) && isCount(life) && life > 0 && isCount(heartbeat)
    ? { nodeId, life, heartbeat }
    : undefined;
}

/** Returns all items, or undefined if any is invalid. */
function parseList<T>(value: unknown, read: (item: unknown) => T | undefined): readonly T[] | undefined {
  if (!Array.isArray(value) || value.length > maxListLength) return undefined;
  const items: T[] = [];
  for (const rawItem of value) {
    const item = read(rawItem);
    if (item === undefined) return undefined;
    items.push(item);
  }
  return items;
}

function readJson(payload: Buffer): unknown {
  if (payload.length > maxPayloadBytes) return undefined;
  try {
    return JSON.parse(payload.toString());
  } catch {
    return undefined;
  }
}

/** Returns undefined if the payload is not a valid gossip message. */
export function decodeMessage(payload: Buffer): GossipMessage | undefined {
  const value = readJson(payload);
  if (!isJsonObject(value) || value.v !== formatVersion) return undefined;
  const { type, sequence, target, mapEpoch } = value;
  if (!isOneOf(gossipTypes, type) || !isCount(sequence) || !isCount(mapEpoch)) return undefined;
  if (!(target === undefined || isValidNodeId(target))) return undefined;
  if (target === undefined && (type === 'ack' || type === 'pingRequest')) return undefined;
  const sender = parseMemberRecord(value.sender);
  if (sender === undefined || sender.life === 0 || !(sender.state === 'alive' || sender.state === 'left')) {
    return undefined;
  }
  const news = parseList(value.news, parseMemberRecord);
  const heartbeats = parseList(value.heartbeats, parseHeartbeat);
  if (news === undefined || heartbeats === undefined) return undefined;
  return { type, sequence, target, sender, mapEpoch, news, heartbeats };
}
