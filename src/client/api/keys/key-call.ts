/** The request for one single-key operation, with a protobuf body or with the key in the subject. */

import type { KeyCall } from '../../../protocol/calls/index.js';
import { type OperationName, operations } from '../../../protocol/operations/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  decodeMergeMetadata,
  encodePublicRequest,
  leaderlessHeaders,
  type OperationResult,
  type PublicSingleKeyRequest,
  type PublicSingleKeyResponse,
} from '../../../protocol/wire/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import { DualFormCall, isProtobuf, protobufHeaders } from '../dual-form-call.js';
import type { ApiCall, OutgoingMessage } from '../exchange/api-call.js';
import { decodeResponse, invalidResponseError, parseKeyFormResponse, resultOf } from '../responses.js';
import {
  bodyOf,
  checkKeyCall,
  estimateBytes,
  headersOf,
  isIdempotent,
  type SingleKeyRequest,
  toPublicRequest,
  validateKeyForm,
} from './key-request.js';

/** The frequent operations whose results are usually small. */
const smallResultOperations: ReadonlySet<OperationName> = new Set(['get', 'exists', 'put', 'del', 'incr']);

export class KeyApiCall
  extends DualFormCall<[timeoutMs: number, session?: string]>
  implements ApiCall<OperationResult>, SingleKeyRequest
{
  name: OperationName;
  readonly key: Buffer;
  readonly value: Buffer;
  readonly options: KeyCall['options'];
  readonly isWrite: boolean;
  readonly isRepeatable: boolean;
  readonly hasSmallResult: boolean;
  readonly bytes: number;
  readonly timeoutFactor = 1;
  private readsSiblings = false;

  /** Throws BAD_REQUEST or TOO_LARGE. */
  constructor(
    readonly target: ApiBucketTarget,
    call: KeyCall,
    maxPayloadBytes: number,
  ) {
    super(target.requestForms, target.bucket);
    checkKeyCall(call, maxPayloadBytes);
    this.name = call.method.name;
    this.key = call.key;
    this.value = call.value;
    this.options = call.options;
    this.isWrite = call.isWrite;
    this.isRepeatable = isIdempotent(call);
    this.hasSmallResult = smallResultOperations.has(this.name);
    this.bytes = estimateBytes(call);
  }

  protected get subject(): string {
    return `${this.target.prefix}.${this.name}.${this.bucket}`;
  }

  get mayBeLeaderless(): boolean {
    return this.target.isLeaderless !== false;
  }

  /** Whether it is a read whose result a session can remember. */
  get isCurrentRead(): boolean {
    const { name, options } = this;
    return (name === 'get' || name === 'exists') && options.revision === undefined;
  }

  get returnsValue(): boolean {
    return !this.isWrite || this.name === 'getdel';
  }

  /** Like `message`, as an operation of a batch. */
  toBatchOperation(timeoutMs: number): PublicSingleKeyRequest {
    const operation = toPublicRequest(this, timeoutMs);
    operation.op = this.name;
    return operation;
  }

  protected buildBodyForm(timeoutMs: number, session?: string): OutgoingMessage {
    const request = toPublicRequest(this, timeoutMs);
    if (session !== undefined) request.session = session;
    const payload = encodePublicRequest('KvRequest', request);
    return { subject: this.subject, payload, headers: protobufHeaders };
  }

  protected buildKeyForm(timeoutMs: number, session?: string): OutgoingMessage | string {
    const { subject } = this;
    return (
      validateKeyForm(this, subject) ?? {
        subject: `${subject}.${this.key.toString()}`,
        payload: bodyOf(this),
        headers: headersOf(this, timeoutMs, session),
      }
    );
  }

  /** A `get` in the key form returns only one of a key's siblings. `members` returns them all. */
  needsFollowUp({ headers }: BusMessage): boolean {
    if (this.name !== 'get' || headers?.[leaderlessHeaders.siblings] === undefined) return false;
    this.name = 'members';
    this.readsSiblings = true;
    return true;
  }

  parseResponse(message: BusMessage): OperationResult {
    return this.parseResult(
      isProtobuf(message)
        ? decodeResponse('KvAnswer', message, this.subject, this.isWrite)
        : parseKeyFormResponse(message, operations[this.name]),
    );
  }

  /** Like `parseResponse`, for the operation's result in a batch. */
  parseResult(response: PublicSingleKeyResponse): OperationResult {
    if (!response.error && response.revision == null && response.found == null && response.context == null) {
      throw invalidResponseError(this.subject, 'it has no revision', this.isWrite);
    }
    const result = resultOf(response, this.bucket);
    this.target.isLeaderless = result.merged.length > 0;
    if (!this.readsSiblings) return result;
    const [value] = decodeMergeMetadata(result.merged)?.values ?? [];
    result.found = value !== undefined;
    if (value !== undefined) result.value = value;
    return result;
  }
}
