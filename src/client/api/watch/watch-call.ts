/** The watch request, with a protobuf body or with the prefix in the subject, and the parsing of its response. */
import { isUtf8 } from 'node:buffer';
import { asBuffer, bytesOfField, emptyBytes, fromJsonBytes } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  encodePublicRequest,
  leaderHeader,
  lineageHeader,
  type Mark,
  markOfName,
  maxHeaderTokenLength,
  nodeHeader,
  type ResetReason,
  type RevisionGap,
  requestHeaders,
  resetReasonOf,
  strictLineage,
  traitsOf,
  updatesOnlyHeader,
  type VersionTraits,
  validateSubjectSuffix,
  versionsHeader,
  type WatchedSequence,
  type WatchedVersionMode,
} from '../../../protocol/wire/index.js';
import { cancelSubjectOf } from '../cancellation.js';
import { checkedResponse, DualFormCall, protobufHeaders } from '../dual-form-call.js';
import type { OutgoingMessage } from '../exchange/api-call.js';
import type { RequestForms } from '../request-forms.js';
import { type decodeResponse, invalidResponseError, parseObject } from '../responses.js';

/** Which keys are watched. */
export type WatchedKeyRange = {
  readonly bucket: string;
  readonly prefix: Buffer;
  /** Whether `prefix` is one whole key. */
  readonly isExact: boolean;
  /** The text of a `WildcardFilter`, which the keys with the prefix must also match. */
  readonly filter?: string | undefined;
  /** Return no change until every shard has confirmed that the token belongs to its history. */
  readonly isStrict?: boolean;
  /** Without a token, begin with the next change instead of the existing keys. */
  readonly isUpdatesOnly?: boolean;
  /** For an ordered bucket: see `versionsHeader`. */
  readonly versions?: WatchedVersionMode;
};

export type WatchedChange = {
  readonly op: 'put' | 'del' | 'expire';
  readonly key: Buffer;
  /** The value of a put; undefined if it did not fit into the response. */
  readonly value: Buffer | undefined;
  readonly revision: number;
  /** The expiry time in milliseconds since 1970; 0 if the key has no TTL. */
  readonly expiresAtMs: number;
  /** Leaderless buckets: all concurrent values, if there are several. */
  readonly siblings?: readonly Buffer[];
  /** The put attached the key to a lease. */
  readonly isLeased?: true;
  /** Present if the page has a `sequence`. */
  readonly version?: VersionTraits & {
    readonly writtenAtMs: number;
    readonly mark: Mark;
    readonly isSuperseded: boolean;
  };
};

/** One response to a watch request. */
export type ChangePage = {
  readonly changes: readonly WatchedChange[];
  /** The resume token for the next request. */
  readonly since: string;
  readonly isCaughtUp: boolean;
  /** The watch starts over, and all earlier changes are void. */
  readonly isReset: boolean;
  /** The reason for `isReset`. */
  readonly resetReason?: ResetReason;
  /** In an ordered bucket: where the page lacks changes that the history no longer retains. */
  readonly gap?: RevisionGap;
  /** In a response for another site: the bucket's CRDT type. Its presence means that values are in storage format. */
  readonly merge?: string;
  /** The node has no contact with the leader of a watched shard. */
  readonly isLeaderUnreachable?: true;
  /** Present if `versions` were asked for and the bucket is ordered, except with `isLeaderUnreachable`. */
  readonly sequence?: WatchedSequence;
  /** The node that has the changes first, if the responding node suggests one. */
  readonly leader?: string;
};

export type WatchParameters = {
  readonly since: string | undefined;
  /** Respond as soon as all changes committed before the request are reported, without waiting for a new one. */
  readonly isFresh: boolean;
  /** The request is from another site that also writes the bucket. */
  readonly isForSite?: boolean;
  /** With `isForSite`: the token up to which every node of the requesting site has received the changes. */
  readonly settledToken?: string | undefined;
};

const identities = new WeakMap<WatchedKeyRange, string>();

/** Cached, because a reader needs it for every page. Bucket names contain no space. */
function identityOf(watchedKeys: WatchedKeyRange): string {
  let identity = identities.get(watchedKeys);
  if (identity === undefined) {
    const { bucket, prefix, isExact, filter = '', isStrict, versions } = watchedKeys;
    identity = `${bucket} ${JSON.stringify(filter)} ${isExact} ${isStrict} ${versions} ${prefix.toString('latin1')}`;
    identities.set(watchedKeys, identity);
  }
  return identity;
}

/** Each of many equal watchers creates one for every page, and only one of them is sent. So it computes nothing early. */
export class WatchCall extends DualFormCall<[timeoutMs: number, beat: string, node: string | undefined]> {
  constructor(
    private readonly prefix: string,
    forms: RequestForms,
    private readonly watchedKeys: WatchedKeyRange,
    private readonly parameters: WatchParameters,
  ) {
    super(forms, watchedKeys.bucket);
  }

  protected get subject(): string {
    return `${this.prefix}.watch.${this.bucket}`;
  }

  /** Equal for two calls only if they ask for the same. Tokens contain no space. */
  get sharingKey(): string {
    const { since, isFresh, isForSite, settledToken } = this.parameters;
    return `${since} ${isFresh} ${isForSite} ${settledToken} ${identityOf(this.watchedKeys)}`;
  }

  /** False for a mirror, whose every request must be validated, and which writes large pages more cheaply. */
  get mayStream(): boolean {
    return (
      this.watchedKeys.isStrict !== true &&
      this.watchedKeys.versions === undefined &&
      this.parameters.isForSite !== true
    );
  }

  nextCall({ since }: ChangePage): WatchCall {
    return new WatchCall(this.prefix, this.forms, this.watchedKeys, { since, isFresh: false });
  }

  /** The subject and the headers that both forms have. */
  private addressTo(node: string | undefined) {
    const { isStrict, isUpdatesOnly, versions } = this.watchedKeys;
    const subject = node === undefined ? this.subject : `${this.prefix}.watch-at.${this.bucket}`;
    const lineage = isStrict === true ? strictLineage : 'true';
    const commonHeaders = {
      [lineageHeader]: lineage,
      ...(versions && { [versionsHeader]: versions }),
      ...(isUpdatesOnly && this.parameters.since === undefined && { [updatesOnlyHeader]: 'true' }),
      ...(node === undefined ? {} : { [nodeHeader]: node }),
    };
    return { subject, commonHeaders };
  }

  protected buildBodyForm(timeoutMs: number, heartbeatSubject: string, node: string | undefined): OutgoingMessage {
    const { subject, commonHeaders } = this.addressTo(node);
    const { prefix, isExact, filter } = this.watchedKeys;
    const { since, isFresh, isForSite, settledToken } = this.parameters;
    const fields = {
      prefix,
      exact: isExact,
      filter: filter ?? null,
      since: since ?? null,
      timeoutMs,
      fresh: isFresh,
      beat: heartbeatSubject,
      ...(isForSite && { forSite: true, settled: settledToken ?? null }),
    };
    return {
      subject,
      payload: encodePublicRequest('KvWatchRequest', fields),
      headers: { ...protobufHeaders, ...commonHeaders },
    };
  }

  protected buildKeyForm(
    timeoutMs: number,
    heartbeatSubject: string,
    node: string | undefined,
  ): OutgoingMessage | string {
    const { subject, commonHeaders } = this.addressTo(node);
    const { isExact, filter } = this.watchedKeys;
    const { since, isFresh } = this.parameters;
    const subjectSuffix = subjectSuffixOf(this.watchedKeys);
    if (subjectSuffix === undefined) return 'the watched key or prefix cannot be part of a subject';
    if (since !== undefined && since.length > maxHeaderTokenLength) return 'the resume token is too long for a header';
    const headers = {
      ...commonHeaders,
      [requestHeaders.timeoutMs]: String(timeoutMs),
      [requestHeaders.exact]: String(isExact),
      [requestHeaders.fresh]: String(isFresh),
      [requestHeaders.beat]: heartbeatSubject,
      ...(filter === undefined ? {} : { [requestHeaders.filter]: filter }),
      ...(since === undefined ? {} : { [requestHeaders.since]: since }),
    };
    return { subject: `${subject}.${subjectSuffix}`, payload: emptyBytes, headers };
  }

  /** Parses a page. Throws if the response is an error. */
  parseResponse(message: BusMessage): ChangePage {
    const { subject } = this;
    const body = checkedResponse('KvWatchAnswer', message, subject, this.bucket);
    const page = body === undefined ? parseJsonPage(message, subject) : parseProtobufPage(body, subject);
    // Without a token, the watch would restart from the beginning forever.
    if (page.since === '') throw invalidResponseError(subject, 'it has no resume token', false);
    const leader = message.headers?.[leaderHeader];
    return leader === undefined ? page : { ...page, leader };
  }

  cancelSubject(subject: string): string {
    return cancelSubjectOf(this.prefix, subject);
  }
}

/** The subject tokens after the bucket that select the watched keys; undefined if a subject cannot express them. */
export function subjectSuffixOf({ prefix, isExact }: Pick<WatchedKeyRange, 'prefix' | 'isExact'>): string | undefined {
  if (prefix.length === 0) return '>';
  if (!isUtf8(prefix)) return undefined;
  const text = prefix.toString();
  // A node would read the `>` as a wildcard.
  if (text === '>' || text.endsWith('.>')) return undefined;
  const tokens = !isExact && text.endsWith('.') ? text.slice(0, -1) : text;
  if (validateSubjectSuffix(tokens) !== undefined) return undefined;
  return tokens === text ? text : `${text}>`;
}

const parseEventOp = (op: unknown, subject: string): WatchedChange['op'] => {
  if (op === 'put' || op === 'del' || op === 'expire') return op;
  throw invalidResponseError(subject, 'an event has an unknown type', false);
};

function parseResetReason(reasonText: unknown): Pick<ChangePage, 'resetReason'> {
  const resetReason = resetReasonOf(reasonText);
  return resetReason === undefined ? {} : { resetReason };
}

function parseGap(gap: unknown): Pick<ChangePage, 'gap'> | undefined {
  if (gap == null) return undefined;
  const { fromRevision, toRevision } = gap as RevisionGap;
  return { gap: { fromRevision, toRevision } };
}

type VersionFields = Parameters<typeof traitsOf>[0] & {
  readonly writtenAtMs?: unknown;
  readonly marker?: unknown;
  readonly superseded?: unknown;
};

const parseVersion = ({
  writtenAtMs,
  marker,
  superseded,
  ...traits
}: VersionFields): Pick<WatchedChange, 'version'> => ({
  version: {
    writtenAtMs: Number(writtenAtMs ?? 0),
    mark: markOfName(marker),
    isSuperseded: superseded === true,
    ...traitsOf(traits),
  },
});

function parseProtobufPage(response: ReturnType<typeof decodeResponse<'KvWatchAnswer'>>, subject: string): ChangePage {
  const changes = (response.events ?? []).map((event): WatchedChange => {
    const { op, key, value, revision, expiresAtMs, siblings, leased } = event;
    const change = {
      op: parseEventOp(op, subject),
      key: key ? asBuffer(key) : emptyBytes,
      value: value ? asBuffer(value) : undefined,
      revision: revision ?? 0,
      expiresAtMs: expiresAtMs ?? 0,
    };
    const hasSiblings = siblings != null && siblings.length > 0;
    // Hot path: most events have no other fields, and spreading costs more than decoding.
    if (!hasSiblings && leased !== true && !response.sequence) return change;
    return {
      ...(response.sequence && parseVersion(event)),
      ...change,
      ...(hasSiblings && { siblings: siblings.map(asBuffer) }),
      ...(leased === true && { isLeased: leased }),
    };
  });
  return {
    changes,
    since: response.since ?? '',
    isCaughtUp: response.caughtUp ?? false,
    isReset: response.reset ?? false,
    ...parseResetReason(response.resetReason),
    ...parseGap(response.gap),
    ...(response.noLeader === true && { isLeaderUnreachable: true }),
    ...(response.merge && { merge: response.merge }),
    ...(response.sequence && { sequence: response.sequence as WatchedSequence }),
  };
}

function parseJsonPage(message: BusMessage, subject: string): ChangePage {
  const page = parseObject(message.payload);
  if (page === undefined || !Array.isArray(page.events))
    throw invalidResponseError(subject, 'it has no list of events', false);
  const sequence = page.sequence as WatchedSequence | undefined;
  const changes = page.events.map((event: unknown) => {
    const fields = (typeof event === 'object' && event !== null ? event : {}) as Readonly<Record<string, unknown>>;
    const key = bytesOfField(fields, 'key');
    if (key === undefined) throw invalidResponseError(subject, 'an event has no key', false);
    const { op, revision, expiresAtMs, siblings, leased } = fields;
    return {
      op: parseEventOp(op, subject),
      key,
      value: bytesOfField(fields, 'value'),
      revision: Number(revision ?? 0),
      expiresAtMs: Number(expiresAtMs ?? 0),
      ...(Array.isArray(siblings) ? { siblings: siblings.map((sibling) => fromJsonBytes(sibling) ?? emptyBytes) } : {}),
      ...(leased === true && { isLeased: true as const }),
      ...(sequence && parseVersion(fields)),
    };
  });
  const { since } = page;
  return {
    changes,
    since: typeof since === 'string' ? since : '',
    isCaughtUp: page.caughtUp === true,
    isReset: page.reset === true,
    ...(page.noLeader === true && { isLeaderUnreachable: true }),
    ...parseResetReason(page.resetReason),
    ...parseGap(page.gap),
    ...(sequence && { sequence }),
  };
}
