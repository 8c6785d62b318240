/** The request for one single-key operation, with a protobuf body or with the key in the subject. */
import { type OperationName, operations } from '../../protocol/operations/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  decodeMergeFacts,
  encodePublicRequest,
  isReadKind,
  mergedHeaders,
  type OperationResult,
  type PublicKeyAnswer,
  type PublicKeyRequest,
} from '../../protocol/wire/index.js';
import type { ApiCall, Outgoing } from './api-call.js';
import { FormCall, isProtobuf, protobufHeaders } from './form-call.js';
import { bodyOf, bytesOf, headersOf, type KeyRequest, mayRepeat, requestOf, unfitForKeyForm } from './key-request.js';
import type { RequestForms } from './request-forms.js';
import { answerIn, decodeAnswer, resultOf, senseless } from './responses.js';

/** The destination of a request, one bucket under one subject prefix, and what responses have shown about it. */
export type Place = {
  readonly prefix: string;
  readonly bucket: string;
  readonly forms: RequestForms;
  isLeaderless: boolean;
  /** Before this time, nodes are expected to refuse a key's batch. */
  keyBatchesDueMs: number;
};

/** The frequent operations whose results are usually small. */
const withSmallResults: ReadonlySet<OperationName> = new Set(['get', 'exists', 'put', 'del', 'incr']);

export class KeyApiCall extends FormCall implements ApiCall<OperationResult> {
  readonly isWrite: boolean;
  readonly isRepeatable: boolean;
  readonly hasSmallResult: boolean;
  readonly bytes: number;
  readonly timeoutFactor = 1;
  private readsSiblings = false;

  constructor(
    readonly place: Place,
    public request: KeyRequest,
  ) {
    super(place.forms, place.bucket);
    this.isWrite = !isReadKind(request.operation.kind);
    this.isRepeatable = mayRepeat(request);
    this.hasSmallResult = withSmallResults.has(request.name);
    this.bytes = bytesOf(request);
  }

  protected get subject(): string {
    return `${this.place.prefix}.${this.request.name}.${this.bucket}`;
  }

  get returnsValue(): boolean {
    return !this.isWrite || this.request.name === 'getdel';
  }

  /** Like `message`, as an operation of a batch. */
  operation(timeoutMs: number): PublicKeyRequest {
    const operation = requestOf(this.request, !this.isWrite, timeoutMs);
    operation.op = this.request.name;
    return operation;
  }

  protected bodyForm(timeoutMs: number): Outgoing {
    const payload = encodePublicRequest('KvRequest', requestOf(this.request, !this.isWrite, timeoutMs));
    return { subject: this.subject, payload, headers: protobufHeaders };
  }

  protected keyForm(timeoutMs: number): Outgoing | string {
    const { subject, request } = this;
    return (
      unfitForKeyForm(request, subject) ?? {
        subject: `${subject}.${request.operation.key.toString()}`,
        payload: bodyOf(request),
        headers: headersOf(request, !this.isWrite, timeoutMs),
      }
    );
  }

  /** A `get` in the key form returns only one of a key's siblings. `members` returns them all. */
  needsFollowUp({ headers }: BusMessage): boolean {
    if (this.request.name !== 'get' || headers?.[mergedHeaders.siblings] === undefined) return false;
    this.request = { ...this.request, name: 'members' };
    this.readsSiblings = true;
    return true;
  }

  read(message: BusMessage): OperationResult {
    return this.readResult(
      isProtobuf(message)
        ? decodeAnswer('KvAnswer', message, this.subject, this.isWrite)
        : answerIn(message, operations[this.request.name]),
    );
  }

  /** Like `read`, for the operation's result in a batch. */
  readResult(answer: PublicKeyAnswer): OperationResult {
    if (!answer.error && answer.revision == null && answer.found == null && answer.context == null) {
      throw senseless(this.subject, 'it has no revision', this.isWrite);
    }
    const result = resultOf(answer, this.bucket);
    this.place.isLeaderless = result.merged.length > 0;
    if (!this.readsSiblings) return result;
    const [value] = decodeMergeFacts(result.merged)?.values ?? [];
    result.found = value !== undefined;
    if (value !== undefined) result.value = value;
    return result;
  }
}
