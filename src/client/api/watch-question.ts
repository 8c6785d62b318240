/** A request for changes, with a protobuf body or with the prefix in the subject, and what its answer tells. */
import { isUtf8 } from 'node:buffer';
import { asBuffer, bytesOfShown, emptyBytes, RingraftError } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  encodePublicRequest,
  lineageHeader,
  nodeHeader,
  type ResetReason,
  requestHeaders,
  resetReasonOf,
  strictLineage,
  unfitForSubject,
} from '../../protocol/wire/index.js';
import { bytesIn, decodeAnswer, errorIn, errorOf, parseObject, senseless } from './answers.js';
import { FormChoice, type Forms } from './forms.js';
import { isProtobuf, protobufHeaders } from './key-question.js';
import type { Outgoing } from './question.js';

/** Which keys are watched. */
export type Watched = {
  readonly bucket: string;
  readonly prefix: Buffer;
  /** The prefix is one whole key. */
  readonly isExact: boolean;
  /** No change is wanted until every shard has proven the history of the token. */
  readonly isStrict?: boolean;
};

export type WatchedChange = {
  readonly op: 'put' | 'del' | 'expire';
  readonly key: Buffer;
  /** Of a put; undefined: the answer had no room for it. */
  readonly value: Buffer | undefined;
  readonly revision: number;
  /** Milliseconds since 1970; 0: never. */
  readonly expiresAtMs: number;
  /** Of a leaderless bucket: all values, where several stand side by side. */
  readonly siblings?: readonly Buffer[];
  /** The put attached the key to a lease. Nodes of release 0.2 do not report it. */
  readonly isLeased?: true;
};

/** One answer. */
export type ChangePage = {
  readonly changes: readonly WatchedChange[];
  /** Where the next request goes on. */
  readonly since: string;
  readonly isCaughtUp: boolean;
  /** What was told before counts no more. */
  readonly isReset: boolean;
  /** With `isReset`. A node of release 0.2 gives none. */
  readonly resetReason?: ResetReason;
  /** Of an answer for another site: how the bucket merges, and that values are as nodes keep them. */
  readonly merge?: string;
  /** The node hears no leader of a watched shard. A node of release 0.2 does not say so. */
  readonly lacksLeader?: true;
};

export type WatchAsked = Watched & {
  readonly since: string | undefined;
  /** Answered as soon as everything is told that was committed when it was asked. */
  readonly isFresh: boolean;
  /** Another site asks that writes the bucket as well. */
  readonly isForSite?: boolean;
  /** With that: every node here has had what was told up to this token. */
  readonly settled?: string | undefined;
};

export class WatchQuestion {
  /** Of the form with a body. */
  private readonly subject: string;
  private readonly subjectAtNode: string;
  private readonly form: FormChoice;

  constructor(
    prefix: string,
    forms: Forms,
    private readonly asked: WatchAsked,
  ) {
    this.subject = `${prefix}.watch.${asked.bucket}`;
    this.subjectAtNode = `${prefix}.watch-at.${asked.bucket}`;
    this.form = new FormChoice(forms, asked.bucket, this.subject);
  }

  /** `beat`: where the node says that it has the request. `node`: who is to answer; undefined: anyone. Throws what no form can carry. */
  message(timeoutMs: number, beat: string, node: string | undefined): Outgoing {
    const { form, asked } = this;
    const subject = node === undefined ? this.subject : this.subjectAtNode;
    const lineage = asked.isStrict === true ? strictLineage : 'true';
    const named = { [lineageHeader]: lineage, ...(node === undefined ? {} : { [nodeHeader]: node }) };
    const { prefix, isExact, since, isFresh, bucket, isForSite, settled } = asked;
    const behind = form.isInSubject ? behindBucket(asked) : undefined;
    if (form.isInSubject && behind === undefined && !form.tryOther(false)) {
      const what = `NATS lets this user name keys of bucket ${bucket} in subjects alone, and these do not fit there`;
      throw new RingraftError('DENIED', what, { fields: { bucket } });
    }
    if (behind === undefined) {
      const fields = {
        prefix,
        exact: isExact,
        since: since ?? null,
        timeoutMs,
        fresh: isFresh,
        beat,
        ...(isForSite && { forSite: true, settled: settled ?? null }),
      };
      return {
        subject,
        payload: encodePublicRequest('KvWatchRequest', fields),
        headers: { ...protobufHeaders, ...named },
      };
    }
    const headers = {
      ...named,
      [requestHeaders.timeoutMs]: String(timeoutMs),
      [requestHeaders.exact]: String(isExact),
      [requestHeaders.fresh]: String(isFresh),
      [requestHeaders.beat]: beat,
      ...(since === undefined ? {} : { [requestHeaders.since]: since }),
    };
    return { subject: `${subject}.${behind}`, payload: emptyBytes, headers };
  }

  /** Throws the error that the answer is. */
  read(message: BusMessage): ChangePage {
    const { subject } = this;
    const { bucket } = this.asked;
    const hasProtobuf = isProtobuf(message);
    const error = hasProtobuf ? undefined : errorIn(message);
    if (error !== undefined) throw errorOf(error, bucket);
    const page = hasProtobuf ? protobufPage(message, subject, bucket) : jsonPage(message, subject);
    // Without it everything would come again, for ever.
    if (page.since === '') throw senseless(subject, 'it does not tell where to go on', false);
    return page;
  }

  /** NATS refused the last message. True: there is another form to try. */
  tryOtherForm(): boolean {
    return this.form.tryOther(true);
  }
}

/** What stands for the keys behind the bucket in a subject; undefined: nothing can. */
function behindBucket({ prefix, isExact }: Watched): string | undefined {
  if (prefix.length === 0) return '>';
  if (!isUtf8(prefix)) return undefined;
  const text = prefix.toString();
  // To a node these are whole tokens, and anything behind them.
  if (text === '>' || text.endsWith('.>')) return undefined;
  const tokens = !isExact && text.endsWith('.') ? text.slice(0, -1) : text;
  if (unfitForSubject(tokens) !== undefined) return undefined;
  return tokens === text ? text : `${text}>`;
}

const operationOf = (op: unknown, subject: string): WatchedChange['op'] => {
  if (op === 'put' || op === 'del' || op === 'expire') return op;
  throw senseless(subject, 'an event is of no known kind', false);
};

function reasonIn(word: unknown): Pick<ChangePage, 'resetReason'> {
  const resetReason = resetReasonOf(word);
  return resetReason === undefined ? {} : { resetReason };
}

function protobufPage(message: BusMessage, subject: string, bucket: string): ChangePage {
  const answer = decodeAnswer('KvWatchAnswer', message, subject, false);
  if (answer.error) throw errorOf(answer.error, bucket);
  const changes = (answer.events ?? []).map(({ op, key, value, revision, expiresAtMs, siblings, leased }) => ({
    op: operationOf(op, subject),
    key: key ? asBuffer(key) : emptyBytes,
    value: value ? asBuffer(value) : undefined,
    revision: revision ?? 0,
    expiresAtMs: expiresAtMs ?? 0,
    ...(siblings && siblings.length > 0 ? { siblings: siblings.map(asBuffer) } : {}),
    ...(leased === true && { isLeased: leased }),
  }));
  return {
    changes,
    since: answer.since ?? '',
    isCaughtUp: answer.caughtUp ?? false,
    isReset: answer.reset ?? false,
    ...reasonIn(answer.resetReason),
    ...(answer.noLeader === true && { lacksLeader: true }),
    ...(answer.merge && { merge: answer.merge }),
  };
}

function jsonPage(message: BusMessage, subject: string): ChangePage {
  const page = parseObject(message.payload);
  if (page === undefined || !Array.isArray(page.events)) throw senseless(subject, 'it tells no events', false);
  const changes = page.events.map((event: unknown) => {
    const fields = (typeof event === 'object' && event !== null ? event : {}) as Readonly<Record<string, unknown>>;
    const key = bytesIn(fields, 'key');
    if (key === undefined) throw senseless(subject, 'an event has no key', false);
    const { op, revision, expiresAtMs, siblings, leased } = fields;
    return {
      ...{ op: operationOf(op, subject), key, value: bytesIn(fields, 'value') },
      ...{ revision: Number(revision ?? 0), expiresAtMs: Number(expiresAtMs ?? 0) },
      ...(Array.isArray(siblings) ? { siblings: siblings.map((one) => bytesOfShown(one) ?? emptyBytes) } : {}),
      ...(leased === true && { isLeased: true as const }),
    };
  });
  const { since } = page;
  return {
    changes,
    since: typeof since === 'string' ? since : '',
    isCaughtUp: page.caughtUp === true,
    isReset: page.reset === true,
    ...(page.noLeader === true && { lacksLeader: true }),
    ...reasonIn(page.resetReason),
  };
}
