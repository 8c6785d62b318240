/**
 * The protobuf bodies of the NATS API. A decoded request has only the fields that were sent, and records whether it had
 * unknown fields. Responses are plain objects with the schema's field names.
 */
import { encoded, messages, strictReader } from '../proto/index.js';
import { decode } from './message-codec.js';

const requests = {
  KvRequest: messages.KvRequest,
  KvBatchRequest: messages.KvBatchRequest,
  KvKeyBatchRequest: messages.KvKeyBatchRequest,
  KvScanRequest: messages.KvScanRequest,
  KvFindRequest: messages.KvFindRequest,
  KvWatchRequest: messages.KvWatchRequest,
  KvTransactionRequest: messages.KvTransactionRequest,
} as const;
const answers = {
  KvAnswer: messages.KvAnswer,
  KvBatchAnswer: messages.KvBatchAnswer,
  KvScanAnswer: messages.KvScanAnswer,
  KvWatchAnswer: messages.KvWatchAnswer,
  KvTransactionAnswer: messages.KvTransactionAnswer,
} as const;

export type PublicRequestName = keyof typeof requests;
export type PublicAnswerName = keyof typeof answers;

/** Throws BAD_REQUEST for malformed input. */
export const decodePublicRequest = (name: PublicRequestName, payload: Buffer): object =>
  decode<object>(requests[name], strictReader(payload), `the body is not a valid protobuf ${name}`);

/** Whether the message had fields with an unknown number or a wrong wire type. Nested messages are not examined. */
export const hasUnknownFields = (message: object): boolean =>
  ((message as { readonly $unknowns?: readonly unknown[] }).$unknowns?.length ?? 0) > 0;

export const encodePublicAnswer = (name: PublicAnswerName, fields: object): Buffer =>
  encoded((writer) => answers[name].encode(fields as never, writer));

type Requests = {
  readonly KvRequest: messages.IKvRequest;
  readonly KvBatchRequest: messages.IKvBatchRequest;
  readonly KvKeyBatchRequest: messages.IKvKeyBatchRequest;
  readonly KvScanRequest: messages.IKvScanRequest;
  readonly KvFindRequest: messages.IKvFindRequest;
  readonly KvWatchRequest: messages.IKvWatchRequest;
  readonly KvTransactionRequest: messages.IKvTransactionRequest;
};
type Answers = {
  readonly KvAnswer: messages.IKvAnswer;
  readonly KvBatchAnswer: messages.IKvBatchAnswer;
  readonly KvScanAnswer: messages.IKvScanAnswer;
  readonly KvWatchAnswer: messages.IKvWatchAnswer;
  readonly KvTransactionAnswer: messages.IKvTransactionAnswer;
};
export type PublicKeyRequest = messages.IKvRequest;
export type PublicKeyAnswer = messages.IKvAnswer;
export type PublicScanRequest = messages.IKvScanRequest;
export type PublicError = messages.IKvError;

/** Encodes a request on the client side. */
export const encodePublicRequest = <Name extends PublicRequestName>(name: Name, fields: Requests[Name]): Buffer =>
  encoded((writer) => requests[name].encode(fields as never, writer));

/** Throws BAD_REQUEST for malformed input. Decoded bytes are views of the input, and unknown fields are skipped. */
export const decodePublicAnswer = <Name extends PublicAnswerName>(name: Name, payload: Buffer): Answers[Name] =>
  decode<Answers[Name]>(answers[name], payload, `the response is not a valid protobuf ${name}`);
