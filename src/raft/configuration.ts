/**
 * Group membership: voters and learners, their encoding, and the transitions between configurations (joint consensus,
 * thesis §4.3).
 */
import { type ReplicaId, RingraftError } from '../base/index.js';
import type { Configuration, MembershipTarget } from './types.js';

/** Version 1 has no node names and is only read. Version 3 is written if there is an epoch, otherwise version 2. */
const versionWithoutNodes = 1;
const versionWithoutEpoch = 2;
const versionWithEpoch = 3;
const epochBytes = 6;

/** Caches encodings, since configurations are immutable and are written often. */
const encodingCache = new WeakMap<Configuration, Buffer>();

/** The cached result of `writeConfiguration`. Callers must not modify it. */
export function encodeConfiguration(configuration: Configuration): Buffer {
  const cachedBytes = encodingCache.get(configuration);
  if (cachedBytes !== undefined) return cachedBytes;
  const bytes = writeConfiguration(configuration);
  encodingCache.set(configuration, bytes);
  return bytes;
}

/**
 * The format, big-endian: a version byte; four lists, each a u16 count and u32 replica ids; a u16 count of nodes, each
 * a u32 replica id, a u8 length and the name; and in version 3 the epoch as u48.
 */
function writeConfiguration(configuration: Configuration): Buffer {
  const idLists = [configuration.voters, configuration.outgoing, configuration.learners, configuration.learnersNext];
  const nodes = Object.entries(configuration.nodes ?? {}).map(([id, name]) => [Number(id), Buffer.from(name)] as const);
  const listBytes = idLists.reduce((sum, list) => sum + 2 + 4 * list.length, 0);
  const epoch = configuration.epoch ?? 0;
  const nodeBytes = nodes.reduce((sum, [, name]) => sum + 5 + name.length, 0);
  const bytes = Buffer.alloc(1 + listBytes + 2 + nodeBytes + (epoch > 0 ? epochBytes : 0));
  let offset = bytes.writeUInt8(epoch > 0 ? versionWithEpoch : versionWithoutEpoch, 0);
  for (const list of idLists) {
    offset = bytes.writeUInt16BE(list.length, offset);
    for (const id of list) offset = bytes.writeUInt32BE(id, offset);
  }
  offset = bytes.writeUInt16BE(nodes.length, offset);
  for (const [id, name] of nodes) {
    offset = bytes.writeUInt32BE(id, offset);
    offset = bytes.writeUInt8(name.length, offset);
    offset += name.copy(bytes, offset);
  }
  if (epoch > 0) bytes.writeUIntBE(epoch, offset, epochBytes);
  return bytes;
}

/** Throws CORRUPT for anything `encodeConfiguration` cannot have written. */
export function decodeConfiguration(bytes: Buffer): Configuration {
  const version = bytes[0] ?? 0;
  if (version < versionWithoutNodes || version > versionWithEpoch) {
    throw new RingraftError('CORRUPT', `unknown Raft configuration format ${version}`);
  }
  let offset = 1;
  const requireBytes = (count: number): void => {
    if (offset + count > bytes.length) throw new RingraftError('CORRUPT', 'a Raft configuration is truncated');
  };
  const readCount = (): number => {
    requireBytes(2);
    offset += 2;
    return bytes.readUInt16BE(offset - 2);
  };
  const readIdList = (): ReplicaId[] => {
    const ids: ReplicaId[] = [];
    for (let remaining = readCount(); remaining > 0; remaining--, offset += 4) {
      requireBytes(4);
      ids.push(bytes.readUInt32BE(offset) as ReplicaId);
    }
    return ids;
  };
  const configuration = {
    voters: readIdList(),
    outgoing: readIdList(),
    learners: readIdList(),
    learnersNext: readIdList(),
  };
  const nodes: Record<number, string> = {};
  let nodeCount = 0;
  for (let remaining = version === versionWithoutNodes ? 0 : readCount(); remaining > 0; remaining--, nodeCount++) {
    requireBytes(5);
    const length = bytes.readUInt8(offset + 4);
    requireBytes(5 + length);
    nodes[bytes.readUInt32BE(offset)] = bytes.toString('utf8', offset + 5, offset + 5 + length);
    offset += 5 + length;
  }
  let epoch = 0;
  if (version === versionWithEpoch) {
    requireBytes(epochBytes);
    epoch = bytes.readUIntBE(offset, epochBytes);
    offset += epochBytes;
  }
  if (offset !== bytes.length) throw new RingraftError('CORRUPT', 'a Raft configuration has trailing bytes');
  return { ...configuration, ...(nodeCount === 0 ? {} : { nodes }), ...(epoch === 0 ? {} : { epoch }) };
}

export const isJoint = (configuration: Configuration): boolean => configuration.outgoing.length > 0;

export const isVoter = (configuration: Configuration, id: ReplicaId): boolean =>
  configuration.voters.includes(id) || configuration.outgoing.includes(id);

/** All replicas that receive entries, without duplicates. */
export const membersOf = (configuration: Configuration): readonly ReplicaId[] => [
  ...new Set([
    ...configuration.voters,
    ...configuration.outgoing,
    ...configuration.learners,
    ...configuration.learnersNext,
  ]),
];

/** Returns `configuration` with the node name of each member, taken from `knownNodes` or else from `addedNodes`. */
function withNodes(
  configuration: Configuration,
  knownNodes: Readonly<Record<number, string>> | undefined,
  addedNodes: Readonly<Record<number, string>> | undefined,
): Configuration {
  if (knownNodes === undefined && addedNodes === undefined) return configuration;
  const nodes: Record<number, string> = {};
  for (const id of membersOf(configuration)) {
    const name = knownNodes?.[id] ?? addedNodes?.[id];
    if (name !== undefined) nodes[id] = name;
  }
  return { ...configuration, nodes };
}

/**
 * Returns the next configuration on the way from `current` (not joint) to the target: the final one if the voters stay
 * the same, otherwise a joint one. Returns undefined for an invalid target: one without voters, or with an id that is 0
 * or listed twice.
 */
export function enterConfiguration(current: Configuration, target: MembershipTarget): Configuration | undefined {
  const memberIds = [...target.voters, ...target.learners];
  if (target.voters.length === 0 || new Set(memberIds).size !== memberIds.length || memberIds.some((id) => id === 0))
    return undefined;
  const newestEpoch = target.epoch ?? current.epoch;
  const epoch = newestEpoch === undefined ? {} : { epoch: newestEpoch };
  const hasSameVoters =
    target.voters.length === current.voters.length && target.voters.every((id) => current.voters.includes(id));
  if (hasSameVoters) {
    const nextConfiguration = {
      ...epoch,
      voters: current.voters,
      outgoing: [],
      learners: target.learners,
      learnersNext: [],
    };
    return withNodes(nextConfiguration, current.nodes, target.nodes);
  }
  // An outgoing voter cannot be a learner as well before the joint configuration is left.
  const learnersNext = target.learners.filter((id) => current.voters.includes(id));
  const nextConfiguration = {
    ...epoch,
    voters: target.voters,
    outgoing: current.voters,
    learners: target.learners.filter((id) => !learnersNext.includes(id)),
    learnersNext,
  };
  return withNodes(nextConfiguration, current.nodes, target.nodes);
}

/** Returns the final configuration that follows a joint one. */
export const leaveConfiguration = (joint: Configuration): Configuration =>
  withNodes(
    {
      ...(joint.epoch === undefined ? {} : { epoch: joint.epoch }),
      voters: joint.voters,
      outgoing: [],
      learners: [...joint.learners, ...joint.learnersNext],
      learnersNext: [],
    },
    joint.nodes,
    undefined,
  );
