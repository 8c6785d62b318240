/**
 * The interface to a system under comparison. A `BenchmarkPeer` starts a three-member cluster on this machine and tracks its
 * processes. A `PeerClient` runs in a load process and sends it requests. Each adapter is a folder with a peer.ts and a
 * client.ts.
 */
import type { RingraftError } from '../../../src/base/index.js';
import type { ServerProcess } from './server-processes.js';
import type { BenchmarkWorkload, Dataset, ReadLevel } from './workload.js';

/**
 * The systems with equal guarantees come first. `plain` is Ringraft by plain NATS requests, `application` by the
 * TypeScript client with an application's login, and `ringraft` by the direct client. `ordered` is an ordered bucket of
 * Ringraft through the client of JetStream.
 */
export const peerNames = [
  'plain',
  'application',
  'ringraft',
  'ordered',
  'etcd',
  'jetstream-sync',
  'jetstream',
] as const;
type BasePeerName = (typeof peerNames)[number];

/** The counterparts of Ringraft's peers in another build, and in a cluster without leaf links. They are driven alike. */
export const otherBuildPeers = {
  'before-plain': 'plain',
  'before-application': 'application',
  before: 'ringraft',
  'before-ordered': 'ordered',
} as const;
export const noLeafPeers = { 'no-leaf-plain': 'plain', 'no-leaf-ordered': 'ordered' } as const;
/** An application has TLS, so it is compared with an etcd that has TLS too. */
export const tlsPeers = { 'etcd-tls': 'etcd' } as const;
const counterparts = { ...otherBuildPeers, ...noLeafPeers, ...tlsPeers };
type CounterpartName = keyof typeof counterparts;

export type PeerName = BasePeerName | CounterpartName | 'bare';

const isCounterpart = (name: PeerName): name is CounterpartName => name in counterparts;

/** The peer of which this one is a counterpart, or else the peer itself. */
export const basePeerOf = (name: PeerName): BasePeerName | 'bare' => (isCounterpart(name) ? counterparts[name] : name);

/** The etcd with which a peer is compared. */
export const etcdPeerFor = (name: PeerName): PeerName => (basePeerOf(name) === 'application' ? 'etcd-tls' : 'etcd');

export const usesJetStreamClient = (name: PeerName): boolean =>
  ['ordered', 'jetstream', 'jetstream-sync'].includes(basePeerOf(name));

export const isRingraft = (name: PeerName): boolean => ['plain', 'application', 'ringraft'].includes(basePeerOf(name));

/** What a load process needs to reach a cluster. */
export type PeerTarget = {
  readonly peer: PeerName;
  /** The `host:port` or URL of each server. */
  readonly servers: readonly string[];
  /** The configuration file with the client's login, if the cluster is secured. */
  readonly configFile?: string;
  /** The certificate of the authority that has signed those of etcd's members, if they have TLS. */
  readonly authorityPem?: string;
  /** The checkout of another build, if its clients are to be used. */
  readonly buildRoot?: string;
  /** Whether a JetStream client is nats.js itself. */
  readonly usesNatsJs?: boolean;
};

export type PeerStartOptions = {
  /** An empty directory for this cluster's data and logs. */
  readonly directory: string;
  /** Ignored by systems without shards. */
  readonly shards: number;
};

export type BenchmarkPeer = {
  readonly name: PeerName;
  readonly title: string;
  /** Describes how the system is deployed, and the durability of an acknowledged write. */
  readonly deployment: string;
  /** Describes the client that the load processes use. */
  readonly client: string;
  /** Why the system cannot run on this machine, or undefined if it can. */
  unavailableReason(): string | undefined;
  version(): string;
  /** Why the system cannot run this workload, or undefined if it can. */
  unsupportedReason(workload: BenchmarkWorkload): string | undefined;
  /** A note on how the system's behaviour differs for this workload, if it does. */
  caveatFor(workload: BenchmarkWorkload): string | undefined;
  /** Resolves once the cluster serves requests. */
  start(request: PeerStartOptions): Promise<PeerTarget>;
  /** The processes of the running cluster. */
  servers(): readonly ServerProcess[];
  /** Stops everything that was started, even if `start` is still running or has failed. */
  stop(): Promise<void>;
};

export type PeerClient = {
  /** The routing strategies that a user could choose from. The fastest is measured. Never empty. */
  readonly routes: readonly string[];
  /** Uses this route for all later requests. */
  useRoute(route: string): Promise<void>;
  put(key: string, value: Buffer): Promise<void>;
  /** Returns undefined if the key does not exist. */
  get(key: string, level: ReadLevel): Promise<Uint8Array | undefined>;
  /** Uses the system's own way of batching. Rejects if any put fails. */
  putMany(keys: readonly string[], value: Buffer): Promise<void>;
  /** Returns how many of the keys exist. */
  getMany(keys: readonly string[]): Promise<number>;
  /** Atomically puts all of `keys` if all of `requiredKeys` exist, and rejects otherwise. */
  transact(requiredKeys: readonly string[], keys: readonly string[], value: Buffer): Promise<void>;
  /** Reads a decimal number, or 0 for a missing key, and writes the next one. It retries until no other write came between. */
  increment(key: string): Promise<void>;
  /** Scans up to `limit` items of the dataset in key order, starting at `from`. Returns how many it found. */
  scan(dataset: Dataset, from: string, limit: number): Promise<number>;
  /**
   * Opens `watchers` watches on the dataset. Once this resolves, each watch receives every put and calls `onPut` for
   * it. Resolves with a function that closes the watches.
   */
  watch(dataset: Dataset, watchers: number, onPut: (key: string) => void): Promise<() => Promise<void>>;
  close(): Promise<void>;
};

/** An error from a system under comparison. Errors are counted by `code`. */
export class PeerError extends Error {
  /** The benchmark never checks whether a failed operation took effect in another system. */
  readonly happened = 'unknown';

  constructor(
    readonly code: string,
    message: string,
  ) {
    super(message);
  }
}

/** Like `isRingraftError`, but it also recognizes the errors of another build's client, which are of another class. */
export const isErrorOfAnyBuild = (error: unknown): error is RingraftError =>
  error instanceof Error && 'code' in error && 'happened' in error && 'mayRetry' in error;
