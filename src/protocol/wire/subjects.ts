/**
 * Every NATS subject of the system (docs/internals/protocol.md). `cluster` and node ids are subject tokens by
 * construction.
 */
import type { NodeId } from '../../base/index.js';

const internalRoot = '_kv.';
/** Whether the subject is reserved for the nodes and administrators of any cluster. */
export const isInternalSubject = (subject: string | undefined): boolean => subject?.startsWith(internalRoot) === true;

/** A generated admin login may publish only below `node`, `scan` and `admin`, so these two subjects move there. */
const scopedSubjectKinds: Readonly<Record<string, string>> = { map: 'node.', manager: 'admin.' };

/**
 * The form of an internal subject that only the cluster with this id uses. The id is appended to the fourth token, or
 * to the third if that is the last. No name contains `@`, so a subject that does is scoped already.
 */
export function scopedSubject(subject: string, clusterId: string): string {
  if (subject.includes('@')) return subject;
  const [root, cluster, kind = '', target, ...trailingTokens] = subject.split('.');
  const address = target === undefined ? (scopedSubjectKinds[kind] ?? kind) : `${kind}.${target}`;
  return [root, cluster, `${address}@${clusterId}`, ...trailingTokens].join('.');
}

export const nodeOperationsSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.node.${node}`;
export const scanSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.scan.${node}`;
/** Other nodes send ReadIndex requests here, for the shards that the node leads. */
export const readIndexSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.readindex.${node}`;
/** Other nodes confirm linearizable reads here. */
export const termCheckSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.terms.${node}`;
/** Nodes with watchers request changes here, for the shards that the node leads. */
export const changesSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.changes.${node}`;
/** Messages between the replicas of leaderless buckets. */
export const leaderlessSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.copies.${node}`;
/** Public requests that another node received for this one. */
export const relaySubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.relay.${node}`;
/** Every node polls here. A node subscribes while it is the receiver of JetStream writes. */
export const writeReceiverSubject = (cluster: string): string => `_kv.${cluster}.writer`;
/** The steps in which the receiver of JetStream writes hands them over. */
export const handOverSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.handover.${node}`;
/** The JetStream writes that the former receiver gets during a hand-over. */
export const forwardedWriteSubject = (cluster: string, node: NodeId, sequence: string): string =>
  `_kv.${cluster}.writes.${node}.${sequence}`;
/** Probes of a node's queue subscriptions: on whichever client connection it has, or on a certain one. */
export const receptionSubject = (cluster: string, node: NodeId, connection = 'any'): string =>
  `_kv.${cluster}.reception.${node}.${connection}`;
/** Requests for a JetStream consumer that another node received. The node that has the consumer subscribes. */
export const consumerSubject = (cluster: string, bucket: string, name: string): string =>
  `_kv.${cluster}.consumer.${bucket}.${name}`;
/** Requests for the names of the JetStream consumers that one node has. */
export const consumerNamesSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.consumers.${node}`;
/**
 * The prefix, with its trailing dot, that a reply subject shares with the other inboxes of its client. Clients append one
 * or two tokens to their inbox prefix, so two are cut, but never a token that names a user of `kvctl init --secure`.
 */
export function inboxRootOf(replyTo: string): string {
  const loginPrefix = /^_INBOX\.(?:app\.[^.]+|admin|node)\./.exec(replyTo)?.[0];
  const tokens = replyTo.split('.');
  return loginPrefix ?? `${tokens.slice(0, Math.max(1, tokens.length - 2)).join('.')}.`;
}
/** Whether only an application's login of `kvctl init --secure` may subscribe to the subject. */
export const isApplicationInbox = (subject: string): boolean => subject.startsWith('_INBOX.app.');
/**
 * NATS checks a watcher's permission only when the watcher publishes, because the changes go to its own inbox. So a node sends
 * changes for at most this long after the watcher's last message.
 */
export const maxPermissionAgeMs = 30_000;
export const mapSubject = (cluster: string): string => `_kv.${cluster}.map`;
export const raftSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.raft.${node}`;
/** The parts of a Raft envelope that is too large for one message. */
export const raftPartSubject = (cluster: string, to: NodeId, from: NodeId | '*'): string =>
  `_kv.${cluster}.raftpart.${to}.${from}`;
export const snapshotSubject = (cluster: string, node: NodeId, transferId: string): string =>
  `_kv.${cluster}.snap.${node}.${transferId}`;
export const adminSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.admin.${node}`;
/** Where the upgrade barrier finds a node that waits to join. It leaves the admin subject to any running node of its name. */
export const joiningSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.joining.${node}`;
/** Failure detection: gossip addressed to one node. */
export const gossipSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.gossip.${node}`;
/** Failure detection: broadcasts to all nodes when a node starts or leaves. */
export const gossipAllSubject = (cluster: string): string => `_kv.${cluster}.gossip`;
/** One node announces here the nats-server at which the Raft lanes meet. */
export const raftRendezvousSubject = (cluster: string): string => `_kv.${cluster}.meet`;
/** The queue group for requests that any node may serve. */
export const queueGroup = 'kv';
/** The allocation manager's subject. Only the leader of the system shard subscribes. */
export const managerSubject = (cluster: string): string => `_kv.${cluster}.manager`;
/**
 * The first token of change announcements. No request pattern matches it, so the permission to send requests does not
 * allow forging announcements.
 */
export const announcementRoot = (subjectPrefix: string): string => `${subjectPrefix}-changed`;
export const isAnnouncement = (subject: unknown, root: string): boolean =>
  typeof subject === 'string' && subject.startsWith(`${root}.`);
/** Every change to the cluster map is published here when it is made. */
export const mapChangeSubject = (cluster: string): string => `_kv.${cluster}.mapchange`;
/**
 * A starting node checks here whether the cluster has had a later forced recovery (generation) than the node knows.
 * Only the nodes of a recovered cluster subscribe.
 */
export const generationSubject = (cluster: string): string => `_kv.${cluster}.generation.ask`;
/** The nodes of a recovered cluster announce their generation (the number of forced recoveries) here. */
export const generationAnnouncementSubject = (cluster: string): string => `_kv.${cluster}.generation.now`;
/** The processes that have or want a node's name send their claims here. */
export const nameClaimSubject = (cluster: string, node: NodeId): string => `_kv.${cluster}.name.${node}`;
/** Every running node forwards these claims to `nameClaimSubject`. */
export const nameRelaySubject = (cluster: string, node: NodeId | '*'): string => `_kv.${cluster}.namerelay.${node}`;
/** The nodes of all clusters with this name report themselves here. It never contains a cluster id. */
export const censusSubject = (cluster: string): string => `_kv.${cluster}.census`;
