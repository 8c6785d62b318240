/** The request for one single-key operation, with a protobuf body or with the key in the subject. */
import { RingraftError } from '../../base/index.js';
import { type OperationName, operations } from '../../protocol/operations/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  contentTypeHeader,
  decodeMergeFacts,
  encodePublicRequest,
  isReadKind,
  mergedHeaders,
  type OperationResult,
  type PublicKeyAnswer,
  type PublicKeyRequest,
} from '../../protocol/wire/index.js';
import type { ApiCall, BatchableCall, Outgoing } from './api-call.js';
import { bodyOf, bytesOf, headersOf, type KeyRequest, mayRepeat, requestOf, unfitForKeyForm } from './key-request.js';
import { FormChoice, type RequestForms } from './request-forms.js';
import { answerIn, decodeAnswer, resultOf, senseless } from './responses.js';

export const protobufHeaders = { [contentTypeHeader]: 'application/protobuf' } as const;

/**
 * Whether a response is protobuf. Its own header decides, because it may answer an earlier attempt that used the other
 * request form.
 */
export const isProtobuf = ({ headers }: BusMessage): boolean =>
  headers?.[contentTypeHeader] === protobufHeaders[contentTypeHeader];

const hasSiblings = ({ headers }: BusMessage): boolean => headers?.[mergedHeaders.siblings] !== undefined;

/** The destination of a request: one bucket under one subject prefix. */
export type Place = {
  readonly prefix: string;
  readonly bucket: string;
  readonly forms: RequestForms;
  /** Sends a follow-up request that a response makes necessary. */
  readonly ask: <T>(apiCall: ApiCall<T>, timeoutMs: number | undefined) => Promise<T>;
};

/** The frequent operations whose results are usually small. */
const batchableNames: ReadonlySet<OperationName> = new Set(['get', 'exists', 'put', 'del', 'incr']);
/** A larger request gains nothing from sharing a message. */
const maxBatchableBytes = 4096;

export class KeyCall<T> implements ApiCall<T>, BatchableCall<T> {
  readonly isWrite: boolean;
  readonly isRepeatable: boolean;
  readonly weight = 1;
  readonly timeoutFactor = 1;
  /** The subject without the key. */
  private readonly subject: string;
  private readonly form: FormChoice;

  constructor(
    private readonly place: Place,
    private readonly asked: KeyRequest,
    private readonly convert: (result: OperationResult) => T,
  ) {
    const { prefix, bucket, forms } = place;
    this.isWrite = !isReadKind(asked.operation.kind);
    this.isRepeatable = mayRepeat(asked);
    this.subject = `${prefix}.${asked.name}.${bucket}`;
    this.form = new FormChoice(forms, bucket, this.subject);
  }

  get batchable(): BatchableCall<T> | undefined {
    const { asked, place } = this;
    const isFit = batchableNames.has(asked.name) && bytesOf(asked) <= maxBatchableBytes;
    return isFit && !place.forms.isLimited(place.bucket) ? this : undefined;
  }

  get bucket(): string {
    return this.place.bucket;
  }

  operation(timeoutMs: number): PublicKeyRequest {
    const request = requestOf(this.asked, !this.isWrite, timeoutMs);
    request.op = this.asked.name;
    return request;
  }

  message(timeoutMs: number): Outgoing {
    const { subject, form, isWrite } = this;
    const asked = this.asked;
    const unfit = form.isInSubject ? unfitForKeyForm(asked, subject) : undefined;
    if (unfit !== undefined && !form.tryOther(false)) {
      const { bucket } = this.place;
      const what = `NATS lets this user name keys of bucket ${bucket} in subjects alone, and ${unfit}`;
      throw new RingraftError('DENIED', what, { fields: { bucket } });
    }
    if (!form.isInSubject) {
      const payload = encodePublicRequest('KvRequest', requestOf(asked, !isWrite, timeoutMs));
      return { subject, payload, headers: protobufHeaders };
    }
    const headers = headersOf(asked, !isWrite, timeoutMs);
    // Copy the payload, because the socket may hold it after the caller has stopped waiting.
    return { subject: `${subject}.${asked.operation.key.toString()}`, payload: Buffer.from(bodyOf(asked)), headers };
  }

  read(message: BusMessage): T | Promise<T> {
    const { asked, subject, isWrite } = this;
    if (asked.name === 'get' && hasSiblings(message)) return this.readAll();
    const answer = isProtobuf(message)
      ? decodeAnswer('KvAnswer', message, subject, isWrite)
      : answerIn(message, operations[asked.name]);
    return this.readResult(answer);
  }

  readResult(answer: PublicKeyAnswer): T {
    const { subject, isWrite, place } = this;
    if (!answer.error && answer.revision == null && answer.found == null && answer.context == null) {
      throw senseless(subject, 'it tells no revision', isWrite);
    }
    return this.convert(resultOf(answer, place.bucket));
  }

  /** The key has siblings, and a `get` in the key form returns only one of them. `members` returns them all. */
  private readAll(): Promise<T> {
    const { place, asked } = this;
    const convert = (result: OperationResult): T => {
      const [value] = decodeMergeFacts(result.merged)?.values ?? [];
      result.found = value !== undefined;
      if (value !== undefined) result.value = value;
      return this.convert(result);
    };
    return place.ask(new KeyCall(place, { ...asked, name: 'members' }, convert), asked.options.timeoutMs);
  }

  tryOtherForm(): boolean {
    return this.form.tryOther(true);
  }
}
