/** The options and results of the TypeScript client. */
import type { ExactOptionsOf, MemberExpiries } from '../../base/index.js';
import type { OperationName, OperationNameIn, operations } from '../operations/index.js';
import { bucketLevels } from '../wire/index.js';
import type {
  callOptionKinds,
  connectOptionKinds,
  findOptionKinds,
  scanOptionKinds,
} from './options/option-descriptions.js';
import type { OptionKindsOf } from './options/request-option-kinds.js';
import type { ScanHooks } from './scans/scan-hooks.js';

export type { IndexConditions, Scalar as IndexedValue, Where } from '../indexes/index.js';

/** The consistency levels that a read can request. The result reports the level at which it was served. */
export const consistencies = bucketLevels;
export type Consistency = (typeof consistencies)[number];

/** Options of a read. Unknown or mistyped options are refused with BAD_REQUEST, and undefined counts as absent. */
export type ReadOptions = ExactOptionsOf<OptionKindsOf<OperationNameIn<'reads'>>>;

/**
 * Options of a write. At most one of `ifAbsent`, `ifRevision` and `ifValue` may be given. The condition is evaluated
 * when the write is applied, identically on every replica.
 */
export type WriteOptions = ExactOptionsOf<OptionKindsOf<OperationNameIn<'writes'>>>;

/** The metadata in every result from a leaderless bucket. */
export type Merged = {
  /** The causal context: an opaque token for the versions seen. Pass it to the write that is based on this result. */
  readonly context: string;
  /** The number of nodes that have the write, or that responded to the read. */
  readonly copies: number;
  /** `missed`: fewer of the key's own replicas took part than requested. */
  readonly quorum: 'met' | 'missed';
};

/** How a read was served. For a leaderless bucket it includes the fields of `Merged`. */
export type Served = Partial<Merged> & {
  /**
   * Leaderless buckets: whether the read and write quorums overlap, so that the read reflects every acknowledged write.
   */
  readonly overlap?: boolean;
  /** The level at which the read was actually served. */
  readonly consistency: Consistency;
  /** If false, the value was the newest at some moment between request and response. */
  readonly maybeStale: boolean;
  /** An upper bound of the staleness, if the value may be stale and a bound is known. */
  readonly stalenessMs?: number;
};

export type GetResult = Served & {
  readonly value: Buffer;
  /**
   * The revision of the key's last write. Leaderless buckets have no revisions and report 0, here and in all other
   * results.
   */
  readonly revision: number;
  /** Leaderless buckets: all concurrent values, if there are several. `value` is the first of them. */
  readonly siblings?: readonly Buffer[];
  /** The expiry time in milliseconds since 1970; absent if the key has no TTL. */
  readonly expiresAtMs?: number;
};
/** The result of a read together with how it was served, even if the key does not exist. */
export type LookUpResult = Served & { readonly item: GetResult | undefined };
/** A key's metadata, without its value. */
export type KeyFacts = Omit<GetResult, 'value' | 'siblings'>;

export type PutResult = Partial<Merged> & { readonly revision: number };
export type DeleteResult = Partial<Merged> & { readonly found: boolean; readonly revision: number };
export type TouchResult = Partial<Merged> & { readonly found: boolean; readonly revision: number };
/** `value` is the number after the increment. */
export type IncrementResult = Partial<Merged> & { readonly value: number; readonly revision: number };
/** The value that a write replaced or removed, and the revision of that write. */
export type OldValueResult = { readonly value: Buffer; readonly revision: number };
/** `bytes` is the length of the whole value after the append. */
export type AppendResult = { readonly bytes: number; readonly revision: number };

/** One entry in the history of a key. */
export type KeptVersion = {
  readonly revision: number;
  readonly op: 'put' | 'del' | 'expire';
  /** Empty for a deletion or an expiry. */
  readonly value: Buffer;
  /** Milliseconds since 1970, by the time in the shard's log; absent if the bucket kept no versions at that time. */
  readonly writtenAtMs?: number;
  /** Set if the deletion is the marker of a purge in an ordered bucket, which dropped the older versions. */
  readonly purged?: true;
  /** Set if earlier versions were dropped for their size, so that the key has fewer than its bucket's `history`. */
  readonly afterGap?: true;
};
export type HistoryResult = Served & {
  /** The versions, oldest first. */
  readonly versions: readonly KeptVersion[];
  /** The revision of the key's newest version. */
  readonly revision: number;
  /** Whether older versions did not fit into the response. Always false for `history`, which fetches all pages. */
  readonly more: boolean;
};

/** The result of an operation that only leaderless buckets have. It has no revision. */
type WithoutRevision = Merged & { readonly revision?: never };
/** `found` is whether the member is in the set. */
export type ContainsResult = Served & WithoutRevision & { readonly found: boolean };
/** All members of a set in byte order, or all siblings of a key. */
export type MembersResult = Served & WithoutRevision & { readonly members: readonly Buffer[] };
/** The result of a leaderless write that returns only metadata. */
export type DoneResult = WithoutRevision;

/** A part of an `edit`. In a map it needs a `field`: its own, or that of the edit's options. Its `ttlMs` overrides the edit's. */
export type Change<Value = Key> = { readonly field?: Key | undefined } & (
  | { readonly op: 'add'; readonly members: readonly Value[]; readonly ttlMs?: number | undefined }
  | { readonly op: 'remove'; readonly members: readonly Value[] }
  | { readonly op: 'put'; readonly value: Value; readonly ttlMs?: number | undefined }
  | { readonly op: 'incr'; readonly by?: number | undefined; readonly ttlMs?: number | undefined }
  | { readonly op: 'enable'; readonly ttlMs?: number | undefined }
  | { readonly op: 'disable' | 'delete' | 'del' }
);

export type LeaseResult = {
  /** The revision of the grant. It distinguishes this lease from others of the same name. */
  readonly revision: number;
  /** The time until the lease expires unless it is renewed. */
  readonly leftMs: number;
  readonly grantedMs: number;
  /** The attached keys, as many as fit into the response. `keyCount` is the total. */
  readonly keys: readonly Buffer[];
  readonly keyCount: number;
};

/** The method names of the single-key operations. */
export type MethodName = (typeof operations)[OperationName]['method'];
type CatalogueEntryOf<Name extends MethodName> = Extract<(typeof operations)[OperationName], { readonly method: Name }>;

/** The result types, by the kind of result that an operation returns. */
type Results = {
  readonly value: GetResult | undefined;
  readonly facts: KeyFacts | undefined;
  readonly revision: PutResult;
  readonly found: DeleteResult;
  readonly number: IncrementResult;
  readonly length: AppendResult;
  readonly oldValue: OldValueResult | undefined;
  readonly members: MembersResult;
  readonly membership: ContainsResult;
  readonly versions: HistoryResult | undefined;
  readonly done: DoneResult;
  readonly lease: LeaseResult | undefined;
};
/** The result type of a method. */
export type MethodResult<Name extends MethodName> = Results[CatalogueEntryOf<Name>['result']];

type ArgumentFields<Description> = Description extends { readonly argument: 'value' }
  ? { readonly value: Key }
  : Description extends { readonly argument: 'amount' }
    ? { readonly by?: number }
    : Description extends { readonly argument: 'member' }
      ? { readonly member: Key }
      : Description extends { readonly argument: 'changes' }
        ? { readonly changes: readonly Change[] }
        : unknown;
type OperationOptions<Description> = Description extends { readonly access: 'read' } ? ReadOptions : WriteOptions;

/** A single-key operation as data; `op` is the method name. A `touch` without `options.ttlMs` removes the TTL. */
export type BatchOperation = {
  readonly [Name in MethodName]: {
    readonly op: Name;
    readonly key: Key;
    readonly options?: OperationOptions<CatalogueEntryOf<Name>>;
  } & ArgumentFields<CatalogueEntryOf<Name>>;
}[MethodName];

type ServedOf<Description> = Description extends { readonly access: 'read' } ? { readonly served: Served } : unknown;

export type BatchResult = {
  readonly [Name in MethodName]: { readonly op: Name; readonly result: MethodResult<Name> } & ServedOf<
    CatalogueEntryOf<Name>
  >;
}[MethodName];

/** The outcome of one operation in a batch: its result or a `RingraftError`. Outcomes are in request order. */
export type Settled<T> = { readonly ok: true; readonly result: T } | { readonly ok: false; readonly error: Error };

export type ScanOptions = ExactOptionsOf<typeof scanOptionKinds> & ScanHooks;

/** The positions `[arcStart, arcEnd)` of the ring. */
export type RingRange = { readonly arcStart: number; readonly arcEnd: number };

export type ScanItem = {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly revision: number;
  /** Leaderless buckets: all concurrent values, if there are several. `value` is the first of them. */
  readonly siblings?: readonly Buffer[];
  /** The expiry time in milliseconds since 1970; absent if the key has no TTL. */
  readonly expiresAtMs?: number;
  /** @internal With `withExpiry`: the expiry times of a leaderless set's members or map's fields, if any has a TTL. */
  readonly memberExpiries?: MemberExpiries;
  /** @internal The stored size of the value. Only the scans that measure a bucket report it. */
  readonly valueBytes?: number;
  /** @internal The key's lease, with the revision of its grant. The NATS API reports it only with `withExpiry`. */
  readonly lease?: { readonly name: Buffer; readonly revision: number };
};

/** Options of an index query. Results are ordered by the indexed value, then by key. */
export type FindOptions = Omit<ScanOptions, 'filter' | 'gte' | 'lt' | 'withExpiry' | 'withOver' | 'snapshot'> &
  ExactOptionsOf<typeof findOptionKinds>;

export type FoundItem = ScanItem & {
  /** The item's position in the index order, if the nodes report it. */
  readonly place?: Buffer;
};

export type Key = string | Uint8Array;

type ClientOptions = { readonly cluster: string } & ExactOptionsOf<typeof callOptionKinds>;

export type ConnectOptions = ClientOptions & ExactOptionsOf<typeof connectOptionKinds>;
