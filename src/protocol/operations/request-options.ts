/**
 * The options of single-key operations, each described once. Derived from a row are: the types and checks of the direct
 * client, the SDK and transactions, the request that a client sends to the NATS API and its parser on the node, the
 * flag of kvctl, and the request fields in docs/api.md.
 *
 * The name of a row is the option's name in the direct client. The comment on a row is what an editor shows to a user of
 * either client. Help texts and error messages list the options in the order of the rows.
 */
import type { MeaningOfUndefined } from '../../base/index.js';
import { type PublicSingleKeyRequest, requestHeaders, type WriteFlags } from '../wire/index.js';
import { type CatalogueEntry, type OperationName, operations } from './catalogue.js';

export type RequestOptionType =
  /** True or false, where false means the same as absent and is not sent. */
  | 'flag'
  /** A flag that travels in the log to the state machine. Transactions take it too. See `writeFlag`. */
  | 'writeFlag'
  /** True or false, where absent means a default. */
  | 'boolean'
  /** An integer of at least 1. */
  | 'count'
  /** An integer of at least 0. */
  | 'revision'
  /** Milliseconds, at least 1. */
  | 'duration'
  | 'text'
  /** Text or bytes, like a key. */
  | 'name'
  | 'bytes'
  | 'consistency';

/**
 * The operations that take an option. Every operation knows an option of `reads` or `writes`, and ignores it or refuses
 * it with a reason. An option with a list is unknown to other operations.
 */
type RequestOptionScope = 'all' | 'reads' | 'writes' | readonly OperationName[];

type RequestOptionRow = {
  readonly type: RequestOptionType;
  readonly operations: RequestOptionScope;
  /** The deletes and operations on an existing lease that refuse this option of `writes`. */
  readonly refusedBy?: readonly OperationName[];
  /** The field in JSON and in `KvRequest` of service.proto. Absent: only the direct client has the option. */
  readonly field?: keyof PublicSingleKeyRequest;
  /** The header for a request with the key in the subject. Only a condition may have a field and no header. */
  readonly header?: string;
  /** The flag of kvctl. Absent: kvctl has none, or a global one. */
  readonly flag?: { readonly name: string; readonly alias?: string; readonly help: string };
  /** The direct client takes null as absent. */
  readonly acceptsNull?: true;
  /** A write may have at most one condition. */
  readonly isCondition?: true;
  /** Without the option the operation does more, so it must not be named and left without a value. */
  readonly meaningOfUndefined?: MeaningOfUndefined;
  /** A read ignores this option of `writes`, because that weakens no guarantee. */
  readonly isIgnoredByReads?: true;
  readonly isLeaderlessOnly?: true;
  /** Why a leaderless bucket refuses the option, to follow its name. kvctl recognizes the option by this text. */
  readonly leaderlessRefusal?: string;
  /** What kvctl says instead. The refusal cannot be reworded, because kvctl of release 0.6 recognizes it by its text. */
  readonly leaderlessExplanation?: string;
};

type WriteFlagRow = Required<Pick<RequestOptionRow, 'field' | 'header' | 'flag'>> & {
  readonly leaderlessRefusal?: string;
  readonly operations: readonly OperationName[];
  readonly wireField: keyof WriteFlags;
  /** A node's error message for the flag on another kind of operation. */
  readonly wrongKindMessage: string;
};

/** The result type has only what the option types are derived from, since it is part of the package's declarations. */
const option = <const Type extends RequestOptionType, const Scope extends RequestOptionScope>(
  row: RequestOptionRow & { readonly type: Type; readonly operations: Scope },
): { readonly type: Type; readonly operations: Scope } => row;

const writeFlag = <const Scope extends readonly OperationName[]>(row: WriteFlagRow & { readonly operations: Scope }) =>
  option<'writeFlag', Scope>({ ...row, type: 'writeFlag', acceptsNull: true });

const condition = {
  operations: 'writes',
  isCondition: true,
  meaningOfUndefined: 'no condition',
  leaderlessRefusal: 'is no condition of a leaderless bucket: give the context of a read',
} as const;
const noVersionsRefusal = 'is not for a leaderless bucket: it keeps no older versions';
const noLeasesRefusal = 'is not for a leaderless bucket: leases need a leader';

export const requestOptionTable = {
  /** Writes only if the key does not exist. */
  ifAbsent: option({
    ...condition,
    type: 'flag',
    field: 'ifAbsent',
    flag: { name: 'absent', help: 'Write only if the key does not exist' },
  }),
  /** Writes only if the key has this revision; 0: only if it does not exist. */
  ifRevision: option({
    ...condition,
    type: 'revision',
    field: 'expectedRevision',
    header: requestHeaders.expectedRevision,
    flag: { name: 'revision', help: 'Only if the key still has this revision' },
  }),
  /** Writes only if the key has this value. */
  ifValue: option({ ...condition, type: 'bytes', field: 'expectedValue' }),
  /** The key's TTL, counted from now. Default: the bucket's TTL, if it has one. */
  ttlMs: option({
    type: 'duration',
    operations: 'writes',
    refusedBy: ['del', 'getdel', 'renew', 'revoke', 'remove', 'disable'],
    field: 'ttlMs',
    header: requestHeaders.ttlMs,
    flag: { name: 'ttl', help: 'Expire the key after this duration (10s, 5m, 1h)' },
  }),
  /**
   * Makes the write idempotent: it takes effect once, however often and by whichever client it is sent with this id.
   * The shard remembers an id for at least an hour after its last use. Without an id, the retries within one call are
   * deduplicated, but a second call is a second write. In a multi-key call the id applies to each key separately.
   */
  requestId: option({
    type: 'text',
    operations: 'writes',
    field: 'requestId',
    header: requestHeaders.requestId,
    flag: { name: 'request-id', help: 'Idempotency key: the write is applied once, even if it is retried' },
    isIgnoredByReads: true,
    leaderlessRefusal: 'is not for a leaderless bucket: it does not remember what writes came to',
    leaderlessExplanation:
      'is not for a leaderless bucket: it keeps no request ids, so a retried increment may count twice',
  }),
  /** The consistency level of the read. Default: the bucket's level. */
  consistency: option({
    type: 'consistency',
    operations: 'reads',
    field: 'consistency',
    header: requestHeaders.consistency,
    acceptsNull: true,
  }),
  /**
   * The number of replicas that must respond. At level `quorum` the default is a majority, and with fewer the result may
   * be stale. In a leaderless bucket the default is the bucket's setting.
   */
  readQuorum: option({
    type: 'count',
    operations: 'reads',
    field: 'readQuorum',
    header: 'Kv-Read-Quorum',
    flag: {
      name: 'read-quorum',
      alias: 'R',
      help: 'With --consistency quorum or a leaderless bucket: replicas that must respond [default: a majority]',
    },
  }),
  /** Level `one`: the maximum age of the data. A replica that cannot guarantee it refuses the read. */
  maxStalenessMs: option({
    type: 'duration',
    operations: 'reads',
    field: 'maxStalenessMs',
    header: 'Kv-Max-Staleness',
    flag: { name: 'max-staleness', help: 'With --consistency one: maximum staleness (500ms, 5s)' },
    leaderlessRefusal: 'is not for a leaderless bucket: no node knows what it lacks',
    leaderlessExplanation: 'is not for a leaderless bucket: its replicas cannot tell how stale they are',
  }),
  /** Without a leader, fall back to `quorum` and then to `one`. Default: the bucket's mode. */
  available: option({
    type: 'boolean',
    operations: 'reads',
    field: 'available',
    header: requestHeaders.available,
    flag: {
      name: 'available',
      help: 'Fall back to a possibly stale read if there is no leader [default: set by the bucket mode]',
    },
    acceptsNull: true,
  }),
  /** Timeout of the call, including all retries. Default: the client's timeout. */
  timeoutMs: option({
    type: 'duration',
    operations: 'all',
    field: 'timeoutMs',
    header: requestHeaders.timeoutMs,
    acceptsNull: true,
  }),
  /**
   * For `get`: reads the version with this revision, or rejects with NOT_FOUND if it is not retained. For `history`:
   * the newest revision to return.
   */
  revision: option({
    type: 'count',
    operations: ['get', 'history'],
    field: 'atRevision',
    header: requestHeaders.atRevision,
    flag: { name: 'revision', help: 'Read the value written at this revision' },
    leaderlessRefusal: noVersionsRefusal,
  }),
  /** For `put`: the name of the lease to attach the key to. If the lease has ended, the write fails with LEASE_OVER. */
  lease: option({
    type: 'name',
    operations: ['put', 'putIfAbsent', 'cas'],
    field: 'lease',
    header: 'Kv-Lease',
    flag: { name: 'lease', help: 'Attach the key to this lease; it is deleted when the lease ends' },
    leaderlessRefusal: noLeasesRefusal,
  }),
  /** The revision of the lease's grant, which distinguishes it from a later lease of the same name. */
  leaseRevision: option({
    type: 'count',
    operations: ['put', 'putIfAbsent', 'cas'],
    field: 'leaseRevision',
    header: 'Kv-Lease-Revision',
    leaderlessRefusal: noLeasesRefusal,
  }),
  /**
   * For `put`, `incr` and `append`: an existing key keeps its expiry time, or its lack of one. The TTL of the call and
   * that of the bucket then apply only if the write creates the key. Not for leaderless buckets.
   */
  keepTtl: writeFlag({
    operations: ['put', 'cas', 'incr', 'append'],
    field: 'keepTtl',
    header: 'Kv-Keep-Ttl',
    flag: {
      name: 'keep-ttl',
      help: "An existing key keeps its expiry time; --ttl and the bucket's TTL apply only to a new key",
    },
    leaderlessRefusal: 'is not for a leaderless bucket: its replicas may disagree on the expiry time',
    wireField: 'keepsTtl',
    wrongKindMessage: 'only a put, an increment or an append can keep a TTL',
  }),
  /**
   * For `put`: changes only the value of an existing key, as `update` and `incr` do. The key keeps its lease and a TTL
   * that it was given, and the bucket's TTL restarts. Needs feature level 19.
   */
  keepLifetime: writeFlag({
    operations: ['put', 'cas'],
    field: 'keepLifetime',
    header: 'Kv-Keep-Lifetime',
    flag: { name: 'keep-lifetime', help: 'Change only the value: an existing key keeps its lease and its own TTL' },
    wireField: 'keepsLifetime',
    wrongKindMessage: "only a put has the option to keep a key's lifetime",
  }),
  /** For `delete`: also removes all versions of the key, even if the key is already deleted. */
  purge: option({
    type: 'flag',
    operations: ['del'],
    field: 'purge',
    header: requestHeaders.purge,
    flag: { name: 'purge', help: 'Also delete the history of the key, even if the key is already deleted' },
    acceptsNull: true,
    leaderlessRefusal: noVersionsRefusal,
  }),
  /**
   * For a write that returns the old value: if the old value is larger, the write fails with TOO_LARGE and changes
   * nothing. Default: what fits into a message.
   */
  maxOldValueBytes: option({ type: 'count', operations: ['getdel'] }),
  /** Leaderless buckets: the field to read or write, if the value is a map. */
  field: option({
    type: 'name',
    operations: 'all',
    field: 'field',
    header: 'Kv-Field',
    flag: { name: 'field', help: 'Leaderless: the map field to operate on' },
    meaningOfUndefined: 'all keys',
    isLeaderlessOnly: true,
  }),
  /** Strict quorum: fail if fewer of the key's own replicas take part than requested. Default: the bucket's setting. */
  strict: option({
    type: 'boolean',
    operations: 'all',
    field: 'strict',
    header: 'Kv-Strict',
    flag: { name: 'strict', help: "Leaderless: strict quorum; fail if too few of the key's own replicas respond" },
    isLeaderlessOnly: true,
  }),
  /** Leaderless buckets: the causal context of an earlier response. The write replaces exactly the values that it covers. */
  context: option({
    type: 'text',
    operations: 'writes',
    field: 'context',
    header: 'Kv-Context',
    flag: {
      name: 'context',
      help: 'Leaderless: causal context from a read; replaces only the values that the read returned',
    },
    meaningOfUndefined: 'no context',
    isIgnoredByReads: true,
    isLeaderlessOnly: true,
  }),
  /**
   * Leaderless buckets: the number of nodes that must have the write before it is acknowledged. Default: the bucket's
   * setting.
   */
  writeQuorum: option({
    type: 'count',
    operations: 'writes',
    field: 'writeQuorum',
    header: 'Kv-Write-Quorum',
    flag: {
      name: 'write-quorum',
      alias: 'W',
      help: 'Leaderless: replicas that must acknowledge the write [default: set by the bucket]',
    },
    isIgnoredByReads: true,
    isLeaderlessOnly: true,
  }),
};

type RequestOptionTable = typeof requestOptionTable;
export type RequestOptionName = keyof RequestOptionTable;

export type OperationNameIn<Scope> = {
  [Name in OperationName]: Scope extends 'all' | `${(typeof operations)[Name]['access']}s`
    ? Name
    : Name & (Scope extends readonly (infer Listed)[] ? Listed : never);
}[OperationName];

/** The names of the options of this type that one of these operations takes. */
export type OptionNameOf<Operations extends OperationName, Type = RequestOptionType> = {
  [Name in RequestOptionName]: RequestOptionTable[Name]['type'] extends Type
    ? [Extract<OperationNameIn<RequestOptionTable[Name]['operations']>, Operations>] extends [never]
      ? never
      : Name
    : never;
}[RequestOptionName];

export type RequestOption = RequestOptionRow & { readonly name: RequestOptionName };
type WriteFlagOption = RequestOption & WriteFlagRow;

/** Option values by the name of their row, such as `WriteOptions`. */
export type OptionValues = { readonly [Name in RequestOptionName]?: unknown };

export const requestOptions = Object.entries(requestOptionTable).map(([name, row]) => ({
  name,
  ...row,
})) as readonly RequestOption[];

export const writeFlagOptions = requestOptions.filter((row): row is WriteFlagOption => row.type === 'writeFlag');

/** The options in whose scope the operation is, including those that it refuses (`refusedBy`). */
export function requestOptionsOf(name: OperationName): readonly RequestOption[] {
  const { access, condition }: CatalogueEntry = operations[name];
  const isInScope = (scope: RequestOptionScope): boolean =>
    typeof scope === 'string' ? scope === 'all' || scope === `${access}s` : scope.includes(name);
  return requestOptions.filter((row) => isInScope(row.operations) && !(row.isCondition && condition === 'absent'));
}

export const writeFlagsOf = (name: OperationName): readonly WriteFlagOption[] =>
  writeFlagOptions.filter((row) => row.operations.includes(name));

/** Whether the value of an option says anything. */
export const isOptionSet = ({ type }: RequestOption, value: unknown): boolean =>
  value !== undefined && value !== null && (value !== false || type === 'boolean');

/** Sets the wire field of each write flag that is among the options. Returns `write`. */
export function applyWriteFlags<Write extends WriteFlags>(options: OptionValues, write: Write): Write {
  for (const { name, wireField } of writeFlagOptions) if (options[name] === true) write[wireField] = true;
  return write;
}

/** The JSON field of an option. Any other name is returned as it is. */
export const fieldOfOption = (name: string): string => requestOptions.find((row) => row.name === name)?.field ?? name;

/**
 * In the raw response to `exists`: the cluster has the feature level for the option `keepLifetime`. A `get` with this
 * header asks the same, and reads nothing.
 */
export const keepsLifetimesHeader = 'Ringraft-Keeps-Lifetimes';

/** Every request header of the NATS API, by its JSON field. */
export const headersByField: ReadonlyMap<string, string> = new Map([
  ...Object.entries(requestHeaders),
  ...requestOptions.flatMap(({ field, header }) => (field && header ? [[field, header] as const] : [])),
]);
