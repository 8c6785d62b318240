/** What a process reports about itself when it claims a node's name, and how two such processes compare. */
import {
  type ClusterMap,
  clusterIdOf,
  generationOf,
  isNonNegativeInteger,
  isText,
  optional,
  parseRequest,
  required,
  requiredFlag,
} from '../../../protocol/wire/index.js';

/** Where an operator finds a process. */
export type ProcessLocation = { readonly host?: string; readonly pid?: number; readonly directory?: string };

export type ClusterMapVersion = {
  /** Undefined while the cluster has no identity. */
  readonly clusterId: string | undefined;
  readonly generation: number;
  readonly epoch: number;
};

export type Claimant = ProcessLocation &
  ClusterMapVersion & {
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
export type NameClaimMessage = Claimant & { readonly inResponseTo?: string | undefined };

const optionalText = optional('a string', isText);
const requiredCount = required('a whole number', isNonNegativeInteger);
const claimFields = {
  startId: required('a string', isText),
  phase: required('a string', isText),
  clusterId: optionalText,
  directoryId: optionalText,
  host: optionalText,
  directory: optionalText,
  inResponseTo: optionalText,
  generation: requiredCount,
  epoch: requiredCount,
  incarnation: requiredCount,
  isStopping: requiredFlag,
  pid: optional('a process id', isNonNegativeInteger),
};

export const encodeClaim = (claim: NameClaimMessage): Buffer => Buffer.from(JSON.stringify({ op: 'claim', ...claim }));

/** Returns undefined if the payload is malformed. */
export function decodeClaim(payload: Buffer): NameClaimMessage | undefined {
  try {
    return parseRequest(payload, 'a claim', { claim: { fields: claimFields } }) as NameClaimMessage;
  } catch {
    return undefined;
  }
}

export const clusterMapVersionOf = (map: ClusterMap): ClusterMapVersion => ({
  clusterId: clusterIdOf(map),
  generation: generationOf(map),
  epoch: map.epoch,
});

/**
 * Whether a starting process must assume that the other one is in its cluster. Two processes that are both about to
 * bootstrap compete, whatever ids they have drawn. A committed map without an id may be an old copy of any cluster's.
 */
export const mayShareCluster = (self: ClusterMapVersion, other: ClusterMapVersion): boolean =>
  self.clusterId === other.clusterId || (self.epoch === 0 ? other.epoch === 0 : self.clusterId === undefined);

/**
 * A total order that is constant within a phase. Of two running processes it prefers the one that the peers follow, and
 * of two starting ones the one whose directory was used last.
 */
export function outranks(claimant: Claimant, other: Claimant): boolean {
  const comparison = claimant.generation - other.generation || claimant.incarnation - other.incarnation;
  return comparison === 0 ? claimant.startId > other.startId : comparison > 0;
}

/** Describes the other process for an error message. */
export function describeProcess({ pid, host, directory, directoryId }: Claimant, self: Claimant): string {
  const isCopy = directoryId !== undefined && directoryId === self.directoryId;
  return [
    pid === undefined ? 'another process' : `process ${pid}`,
    ...(host === undefined ? [] : [`on ${host}`]),
    ...(directory === undefined ? [] : [`with data directory ${directory}`]),
    ...(isCopy ? ['(one of the two directories is a copy of the other)'] : []),
  ].join(' ');
}
