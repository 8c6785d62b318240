/** What a process reports about itself when it claims a node's name, and how two such processes compare. */
import {
  type ClusterMap,
  clusterIdOf,
  generationOf,
  isCount,
  isFlag,
  isText,
  optional,
  parseRequest,
  required,
} from '../../protocol/wire/index.js';

/** Where an operator finds a process. Releases before 0.4 report only the pid. */
export type ProcessLocation = { readonly host?: string; readonly pid?: number; readonly directory?: string };

export type ClusterPosition = {
  /** Undefined while the cluster has no identity. */
  readonly clusterId: string | undefined;
  readonly generation: number;
  readonly epoch: number;
};

export type Claimant = ProcessLocation &
  ClusterPosition & {
    /** Random, and new at every start. */
    readonly startId: string;
    /** Copies of a data directory share it. Undefined before the first incarnation. */
    readonly directoryId: string | undefined;
    /** `opening` means that the process has the name, and no incarnation yet. */
    readonly phase: 'checking' | 'opening' | 'running';
    /** Before the phase `running`, it is the last incarnation of the data directory, or 0. */
    readonly incarnation: number;
    readonly isStopping: boolean;
  };

/** A response has the `startId` of the claim that caused it in `inResponseTo`. */
export type Claim = Claimant & { readonly inResponseTo?: string | undefined };

const text = optional('a string', isText);
const count = required('a whole number', isCount);
const flag = required('true or false', isFlag);
const checks = {
  claim: {
    startId: required('a string', isText),
    phase: required('a string', isText),
    clusterId: text,
    directoryId: text,
    host: text,
    directory: text,
    inResponseTo: text,
    generation: count,
    epoch: count,
    incarnation: count,
    isStopping: flag,
    pid: optional('a process id', isCount),
  },
};

export const encodeClaim = (claim: Claim): Buffer => Buffer.from(JSON.stringify({ op: 'claim', ...claim }));

/** Returns undefined if the payload is malformed. */
export function decodeClaim(payload: Buffer): Claim | undefined {
  try {
    return parseRequest(payload, 'a claim', checks, () => false) as unknown as Claim;
  } catch {
    return undefined;
  }
}

export const positionIn = (map: ClusterMap): ClusterPosition => ({
  clusterId: clusterIdOf(map),
  generation: generationOf(map),
  epoch: map.epoch,
});

/**
 * Whether a starting process must assume that the other one is in its cluster. Two processes that are both about to
 * bootstrap compete, whatever ids they have drawn. A committed map without an id may be an old copy of any cluster's.
 */
export const mayShareCluster = (own: ClusterPosition, other: ClusterPosition): boolean =>
  own.clusterId === other.clusterId || (own.epoch === 0 ? other.epoch === 0 : own.clusterId === undefined);

/**
 * A total order that is constant within a phase. Of two running processes it prefers the one that the peers follow, and
 * of two starting ones the one whose directory was used last.
 */
export function outranks(one: Claimant, other: Claimant): boolean {
  const order = one.generation - other.generation || one.incarnation - other.incarnation;
  return order === 0 ? one.startId > other.startId : order > 0;
}

/** Describes the other process for an error message. */
export function describeProcess({ pid, host, directory, directoryId }: Partial<Claimant>, own: Claimant): string {
  const isCopy = directoryId !== undefined && directoryId === own.directoryId;
  return [
    pid === undefined ? 'another process' : `process ${pid}`,
    ...(host === undefined ? [] : [`on ${host}`]),
    ...(directory === undefined ? [] : [`with data directory ${directory}`]),
    ...(isCopy ? ['(one of the two directories is a copy of the other)'] : []),
  ].join(' ');
}
