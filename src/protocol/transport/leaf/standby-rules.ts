/**
 * When nats-server treats a leaf connection's queue subscription as a standby (`processMsgResults` in its
 * server/client.go), and which subjects it sends there. Pure.
 *
 * A server prefers its own clients to its leaf connections. Other servers of its cluster can tell the two apart from
 * 2.10.23 on, if the leaf connection has named a cluster of its own.
 */
import type { ServerInfo, SubjectPermission } from '../connections/connection.js';
import { coversSubject, overlapsSubject } from '../subject-patterns.js';

export function supportsRemoteStandbys({ version = '' }: ServerInfo): boolean {
  const [major = 0, minor = 0, patch = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  return (major - 2 || minor - 10 || patch - 23) >= 0;
}

/** The value of `Bus.serverOf`: the server's id, and its cluster if a standby may be anywhere in that. */
export function serverKey(info: ServerInfo): string | undefined {
  const { server_id: id, cluster } = info;
  return id && cluster && supportsRemoteStandbys(info) ? `${id}@${cluster}` : id;
}

export const standbyFitness = { none: 0, usable: 1, best: 2 } as const;

/** How well a server suits a standby behind `receiver`, a `serverKey`. Another server is best, since it fails apart. */
export function fitnessOf(info: ServerInfo, receiver: string): number {
  const [, id, cluster] = /^([^@]*)(?:@(.*))?$/s.exec(receiver) ?? [];
  if (id === info.server_id) return cluster === undefined ? standbyFitness.best : standbyFitness.usable;
  return cluster !== undefined && cluster === info.cluster && supportsRemoteStandbys(info)
    ? standbyFitness.best
    : standbyFitness.none;
}

/**
 * Like `fitnessOf`, where NATS may have servers from before 2.10.23. Those keep one entry for a newer server's client
 * and its leaf connection, and delete it when either unsubscribes. Without a receiver, any server is best.
 */
export function fitnessWithOldServers(hasOldServers: boolean, info: ServerInfo, receiver?: string): number {
  if (hasOldServers && supportsRemoteStandbys(info)) return standbyFitness.none;
  if (receiver === undefined) return standbyFitness.best;
  return fitnessOf(info, receiver);
}

/** Whether all of `subject` is permitted. On a leaf connection, an entry with a queue name allows nothing. */
export const permitsSubject = (subject: string, { allow, deny = [] }: SubjectPermission = {}): boolean =>
  (allow?.some((entry) => coversSubject(entry, subject)) ?? true) &&
  !deny.some((entry) => overlapsSubject(entry.split(/\s/)[0] as string, subject));

/** A server keeps these from leaf connections, without saying so, unless its `default_js_domain` is empty. */
export const isDefaultJetStreamSubject = (subject: string): boolean =>
  ['$JS.API.>', '$KV.>', '$OBJ.>'].some((reservedSubject) => overlapsSubject(reservedSubject, subject));
