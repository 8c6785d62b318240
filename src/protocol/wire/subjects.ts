/** Every NATS subject of the system (docs/protocol.md). `cluster` and node ids are subject tokens by construction. */
import type { NodeId } from '../../base/index.js';

const internalRoot = '_kv.';
/** Whether nodes and administrators alone speak on it, of whatever cluster. */
export const isInternalSubject = (subject: string | undefined): boolean => subject?.startsWith(internalRoot) === true;

export const nodeSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.node.${node}`;
export const scanSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.scan.${node}`;
/** Of the shards that a node leads; asked by other nodes. */
export const readIndexSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.readindex.${node}`;
/** Of the shards that a node leads; asked by nodes that have watchers. */
export const changesSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.changes.${node}`;
/** Between the copies that nodes hold of leaderless buckets. */
export const copiesSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.copies.${node}`;
/** Public requests that another node received for this one. */
export const relaySubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.relay.${node}`;
export const mapSubject = (cluster: string): string => `_kv.${cluster}.map`;
export const raftSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.raft.${node}`;
/** For what is too long for one message. */
export const raftPartSubject = (cluster: string, to: NodeId, from: NodeId | '*'): string =>
  `_kv.${cluster}.raftpart.${to}.${from}`;
export const snapshotSubject = (cluster: string, node: NodeId, transfer: string): string =>
  `_kv.${cluster}.snap.${node}.${transfer}`;
export const adminSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.admin.${node}`;
/** Failure detection: one node's own subject. */
export const gossipSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.gossip.${node}`;
/** Failure detection: what every node is told at once, when one starts or leaves. */
export const gossipAllSubject = (cluster: string): string => `_kv.${cluster}.gossip`;
/** Queue group of everything any node may answer. */
export const queueGroup = 'kv';
/** The allocation manager: only the node that leads the system shard listens. */
export const managerSubject = (cluster: string): string => `_kv.${cluster}.manager`;
/** First token of what is announced of changed keys: no pattern of requests means it, so that who may ask cannot speak here. */
export const announcementRoot = (subjectPrefix: string): string => `${subjectPrefix}-changed`;
export const isAnnouncement = (subject: unknown, root: string): boolean =>
  typeof subject === 'string' && subject.startsWith(`${root}.`);
/** Every change of the cluster map, as it is made. */
export const mapChangeSubject = (cluster: string): string => `_kv.${cluster}.mapchange`;
/** A starting node asks here for a later generation than its own. Only the nodes of a recovered cluster listen. */
export const generationSubject = (cluster: string): string => `_kv.${cluster}.generation.ask`;
/** The nodes of a recovered cluster announce their generation here. */
export const generationAnnouncementSubject = (cluster: string): string => `_kv.${cluster}.generation.now`;
