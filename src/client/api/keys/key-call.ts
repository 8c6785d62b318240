/** The request for one single-key operation, with a protobuf body or with the key in the subject. */
import { type OperationName, operations } from '../../../protocol/operations/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  decodeMergeMetadata,
  encodePublicRequest,
  isReadKind,
  leaderlessHeaders,
  type OperationResult,
  type PublicSingleKeyRequest,
  type PublicSingleKeyResponse,
} from '../../../protocol/wire/index.js';
import { DualFormCall, isProtobuf, protobufHeaders } from '../dual-form-call.js';
import type { ApiCall, OutgoingMessage } from '../exchange/api-call.js';
import type { BucketSessions } from '../exchange/bucket-sessions.js';
import type { RequestForms } from '../request-forms.js';
import { decodeResponse, invalidResponseError, parseKeyFormResponse, resultOf } from '../responses.js';
import {
  bodyOf,
  estimateBytes,
  headersOf,
  isIdempotent,
  type SingleKeyRequest,
  toPublicRequest,
  validateKeyForm,
} from './key-request.js';

/** The destination of a request, one bucket under one subject prefix, and what responses have shown about it. */
export type ApiBucketTarget = {
  readonly prefix: string;
  readonly bucket: string;
  readonly requestForms: RequestForms;
  readonly sessions: BucketSessions;
  /** Before this time, values are expected to be too large for a session to remember the results of reads. */
  hasLargeValuesUntilMs: number;
  isLeaderless: boolean;
  /** Before this time, nodes are expected to refuse a key's batch. */
  keyBatchesRefusedUntilMs: number;
  /** A node has said that the cluster keeps the order of calls. */
  keepsCallOrder: boolean;
  noMixedBatchesUntilMs: number;
};

/** The frequent operations whose results are usually small. */
const smallResultOperations: ReadonlySet<OperationName> = new Set(['get', 'exists', 'put', 'del', 'incr']);

export class KeyApiCall
  extends DualFormCall<[timeoutMs: number, session?: string]>
  implements ApiCall<OperationResult>
{
  readonly isWrite: boolean;
  readonly isRepeatable: boolean;
  readonly hasSmallResult: boolean;
  readonly bytes: number;
  readonly timeoutFactor = 1;
  private readsSiblings = false;

  constructor(
    readonly target: ApiBucketTarget,
    public request: SingleKeyRequest,
  ) {
    super(target.requestForms, target.bucket);
    this.isWrite = !isReadKind(request.operation.kind);
    this.isRepeatable = isIdempotent(request);
    this.hasSmallResult = smallResultOperations.has(request.name);
    this.bytes = estimateBytes(request);
  }

  protected get subject(): string {
    return `${this.target.prefix}.${this.request.name}.${this.bucket}`;
  }

  get sessions(): BucketSessions {
    return this.target.sessions;
  }

  /** Whether it is a read whose result a session can remember. */
  get isCurrentRead(): boolean {
    const { name, options } = this.request;
    return (name === 'get' || name === 'exists') && options.revision === undefined;
  }

  get returnsValue(): boolean {
    return !this.isWrite || this.request.name === 'getdel';
  }

  /** Like `message`, as an operation of a batch. */
  toBatchOperation(timeoutMs: number): PublicSingleKeyRequest {
    const operation = toPublicRequest(this.request, !this.isWrite, timeoutMs);
    operation.op = this.request.name;
    return operation;
  }

  protected buildBodyForm(timeoutMs: number, session?: string): OutgoingMessage {
    const request = toPublicRequest(this.request, !this.isWrite, timeoutMs);
    if (session !== undefined) request.session = session;
    const payload = encodePublicRequest('KvRequest', request);
    return { subject: this.subject, payload, headers: protobufHeaders };
  }

  protected buildKeyForm(timeoutMs: number, session?: string): OutgoingMessage | string {
    const { subject, request } = this;
    return (
      validateKeyForm(request, subject) ?? {
        subject: `${subject}.${request.operation.key.toString()}`,
        payload: bodyOf(request),
        headers: headersOf(request, !this.isWrite, timeoutMs, session),
      }
    );
  }

  /** A `get` in the key form returns only one of a key's siblings. `members` returns them all. */
  needsFollowUp({ headers }: BusMessage): boolean {
    if (this.request.name !== 'get' || headers?.[leaderlessHeaders.siblings] === undefined) return false;
    this.request = { ...this.request, name: 'members' };
    this.readsSiblings = true;
    return true;
  }

  parseResponse(message: BusMessage): OperationResult {
    return this.parseResult(
      isProtobuf(message)
        ? decodeResponse('KvAnswer', message, this.subject, this.isWrite)
        : parseKeyFormResponse(message, operations[this.request.name]),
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
