/** The request for one page of a scan, with a protobuf body or with the key prefix in the subject. */
import { isUtf8 } from 'node:buffer';
import { asBuffer, emptyBytes, fromJsonBytes, withAdviceIfDenied } from '../../../base/index.js';
import type { ScanBounds } from '../../../protocol/calls/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  encodeLease,
  encodePublicRequest,
  requestHeaders,
  type ScanPair,
  scanWeight,
  validateSubjectSuffix,
} from '../../../protocol/wire/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import { checkedResponse, DualFormCall, protobufHeaders } from '../dual-form-call.js';
import type { ApiCall, OutgoingMessage } from '../exchange/api-call.js';
import { type decodeResponse, invalidResponseError, parseObject } from '../responses.js';

export type ScanPageParameters = {
  readonly bounds: ScanBounds;
  /** The common prefix of all keys of the scan. */
  readonly prefix: Buffer;
  /** The text of a `WildcardFilter`. */
  readonly filter?: string | undefined;
  readonly reverse: boolean;
  readonly keysOnly: boolean;
  readonly limit: number;
  readonly consistency: 'linearizable' | 'one' | undefined;
  readonly available: boolean | undefined;
  readonly lifetimes: boolean;
  /** `true` takes a new snapshot, and an id continues in that one. */
  readonly snapshot?: true | string | undefined;
};

export type ScanResponsePage = {
  readonly pairs: ScanPair[];
  /** The key after which the next page begins; undefined for the last page. */
  readonly resumeAfter: Buffer | undefined;
  readonly level: 'linearizable' | 'one';
  /** Set if the page is from a snapshot, and not the last one. */
  readonly snapshotId?: string | undefined;
};

/** The maximum length of the prefix in the subject. The bounds in the headers cover the rest. */
const maxSubjectPrefixBytes = 2000;

/** The leading whole tokens of a prefix that are valid in a subject, each followed by its dot. */
export function subjectTokensOf(prefix: Buffer): string {
  const end = prefix.subarray(0, maxSubjectPrefixBytes).lastIndexOf('.');
  const completeTokens = prefix.subarray(0, end + 1);
  if (!isUtf8(completeTokens)) return subjectTokensOf(completeTokens.subarray(0, end));
  let tokens = '';
  for (const token of completeTokens.toString().split('.').slice(0, -1)) {
    if (validateSubjectSuffix(token) !== undefined) break;
    tokens += `${token}.`;
  }
  return tokens;
}

export class ScanCall extends DualFormCall implements ApiCall<ScanResponsePage> {
  readonly isWrite = false;
  readonly isRepeatable = true;
  readonly weight: number;
  readonly timeoutFactor: number;
  protected readonly subject: string;

  constructor(
    { prefix, bucket, requestForms }: ApiBucketTarget,
    private readonly request: ScanPageParameters,
  ) {
    super(requestForms, bucket);
    this.weight = scanWeight(request.limit);
    // Each copy of a request takes its own snapshot, so this one is resent only after a node's time for a page is over.
    this.timeoutFactor = request.snapshot === true ? 8 : 4;
    this.subject = `${prefix}.scan.${bucket}`;
  }

  protected buildBodyForm(timeoutMs: number): OutgoingMessage {
    const { bounds, filter, reverse, keysOnly, limit, lifetimes, consistency, available, snapshot } = this.request;
    const fields = {
      reverse,
      keysOnly,
      limit,
      timeoutMs,
      lifetimes: lifetimes || null,
      consistency: consistency ?? null,
      available: available ?? null,
      gte: bounds.gte,
      lt: bounds.lt ?? null,
      filter: filter ?? null,
      ...snapshotFields(snapshot),
    };
    return { subject: this.subject, payload: encodePublicRequest('KvScanRequest', fields), headers: protobufHeaders };
  }

  protected buildKeyForm(timeoutMs: number): OutgoingMessage {
    const { prefix, filter, reverse, keysOnly, limit, lifetimes, consistency, available, snapshot } = this.request;
    const { gte, lt } = this.request.bounds;
    const headers: Record<string, string> = {
      [requestHeaders.timeoutMs]: String(timeoutMs),
      [requestHeaders.limit]: String(limit),
      [requestHeaders.reverse]: String(reverse),
      [requestHeaders.keysOnly]: String(keysOnly),
    };
    if (filter !== undefined) headers[requestHeaders.filter] = filter;
    if (lifetimes) headers[requestHeaders.lifetimes] = 'true';
    if (consistency !== undefined) headers[requestHeaders.consistency] = consistency;
    if (available !== undefined) headers[requestHeaders.available] = String(available);
    if (snapshot !== undefined) headers[requestHeaders[snapshot === true ? 'snapshot' : 'snapshotId']] = `${snapshot}`;
    if (gte.length > 0) headers[`${requestHeaders.gte}-B64`] = gte.toString('base64');
    if (lt !== undefined) headers[`${requestHeaders.lt}-B64`] = lt.toString('base64');
    return { subject: `${this.subject}.${subjectTokensOf(prefix)}>`, payload: emptyBytes, headers };
  }

  parseResponse(message: BusMessage): ScanResponsePage {
    return parseScanPage(message, this.subject, this.bucket);
  }
}

const snapshotFields = (snapshot: ScanPageParameters['snapshot']) =>
  typeof snapshot === 'string' ? { snapshotId: snapshot } : { snapshot: snapshot ?? null };

/** Renews or releases a snapshot. The subject has the scan's prefix, which a user with rights to some keys needs. */
export class SnapshotRenewOrReleaseCall implements ApiCall<ScanResponsePage> {
  readonly isWrite = false;
  readonly isRepeatable = true;
  readonly timeoutFactor = 1;
  private readonly subject: string;

  constructor(
    private readonly target: ApiBucketTarget,
    prefix: Buffer,
    private readonly snapshotId: string,
    private readonly notice: 'renew' | 'release',
  ) {
    this.subject = `${target.prefix}.scan.${target.bucket}.${subjectTokensOf(prefix)}>`;
  }

  buildMessage(): OutgoingMessage {
    const headers = { [requestHeaders.snapshotId]: this.snapshotId, [requestHeaders[this.notice]]: 'true' };
    return { subject: this.subject, payload: emptyBytes, headers };
  }

  parseResponse(message: BusMessage): ScanResponsePage {
    return parseScanPage(message, this.subject, this.target.bucket);
  }

  tryOtherForm(): boolean {
    return false;
  }
}

/** Parses a page. Throws if the response is an error. */
export function parseScanPage(message: BusMessage, subject: string, bucket: string): ScanResponsePage {
  const response = checkedResponse('KvScanAnswer', message, subject, bucket) ?? parseJsonPage(message, subject);
  const pairs = (response.items ?? []).map(
    ({ key, value, revision, siblings, expiresAtMs, lease, leaseRevision, memberExpiries }) => ({
      key: key ? asBuffer(key) : emptyBytes,
      value: value ? asBuffer(value) : emptyBytes,
      revision: revision ?? 0,
      expiresAtMs: expiresAtMs ?? 0,
      lease: lease ? encodeLease({ name: asBuffer(lease), revision: leaseRevision ?? 0 }) : null,
      memberExpiries: memberExpiries ?? null,
      beside: siblings?.length ? toWireSiblings(siblings.map(asBuffer)) : null,
    }),
  );
  const { resumeAfter } = response;
  // Without `resumeAfter`, the scan would restart from the beginning forever.
  if (response.more && !resumeAfter) throw invalidResponseError(subject, 'it has no position to resume from', false);
  return {
    pairs,
    resumeAfter: response.more && resumeAfter ? asBuffer(resumeAfter) : undefined,
    level: response.consistency === 'one' ? 'one' : 'linearizable',
    ...(response.snapshotId ? { snapshotId: response.snapshotId } : {}),
  };
}

/** Converts all siblings of a key to the wire form, which omits the first because it is the pair's value. */
export const toWireSiblings = (siblings: readonly Buffer[] | undefined): NonNullable<ScanPair['beside']> | null =>
  siblings === undefined ? null : { values: siblings.slice(1) };

type JsonItem = Readonly<Record<string, unknown>>;

/** Like `bytesOfField`, which is slow for the many items of a page because it computes the name of a field. */
function bytesOf(text: unknown, base64: unknown): Buffer | null {
  if (typeof text === 'string') return Buffer.from(text);
  return typeof base64 === 'string' ? Buffer.from(base64, 'base64') : null;
}

function parseJsonPage(message: BusMessage, subject: string): ReturnType<typeof decodeResponse<'KvScanAnswer'>> {
  const page = parseObject(message.payload);
  if (page === undefined || !Array.isArray(page.items))
    throw invalidResponseError(subject, 'it is not a scan page', false);
  const items = page.items.map((item: unknown) => {
    const fields = (typeof item === 'object' && item !== null ? item : {}) as JsonItem;
    const key = bytesOf(fields.key, fields.keyB64);
    if (key === null) throw invalidResponseError(subject, 'an item has no key', false);
    const { revision, expiresAtMs, leaseRevision, memberExpiries, siblings } = fields;
    // Hot path: spreading would cost more than parsing.
    return {
      key,
      value: bytesOf(fields.value, fields.valueB64),
      revision: Number(revision ?? 0),
      expiresAtMs: Number(expiresAtMs ?? 0),
      lease: bytesOf(fields.lease, fields.leaseB64),
      leaseRevision: Number(leaseRevision ?? 0),
      memberExpiries: memberExpiries === undefined ? null : JSON.stringify(memberExpiries),
      siblings: Array.isArray(siblings) ? siblings.map((sibling) => fromJsonBytes(sibling) ?? emptyBytes) : null,
    };
  });
  return {
    items,
    more: page.more === true,
    resumeAfter: bytesOf(page.resumeAfter, page.resumeAfterB64),
    consistency: typeof page.consistency === 'string' ? page.consistency : null,
    snapshotId: typeof page.snapshotId === 'string' ? page.snapshotId : null,
  };
}

/** Adds a hint about permitted prefixes to the error for a scan that NATS denied. */
export const withPrefixAdvice = (error: unknown): unknown =>
  withAdviceIfDenied(error, 'a login with a key prefix must list by a prefix of whole tokens, such as "web."');
