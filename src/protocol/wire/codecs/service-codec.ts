/**
 * The protobuf bodies of the NATS API. A decoded request has only the fields that were sent, and records whether it had
 * unknown fields. Responses are plain objects with the schema's field names.
 */
import { encodeWith, messages, readerKeepingUnknownFields } from '../../proto/index.js';
import { decode } from './message-codec.js';

const requestCodecs = {
  KvRequest: messages.KvRequest,
  KvBatchRequest: messages.KvBatchRequest,
  KvKeyBatchRequest: messages.KvKeyBatchRequest,
  KvScanRequest: messages.KvScanRequest,
  KvFindRequest: messages.KvFindRequest,
  KvWatchRequest: messages.KvWatchRequest,
  KvTransactionRequest: messages.KvTransactionRequest,
} as const;
const responseCodecs = {
  KvAnswer: messages.KvAnswer,
  KvBatchAnswer: messages.KvBatchAnswer,
  KvScanAnswer: messages.KvScanAnswer,
  KvWatchAnswer: messages.KvWatchAnswer,
  KvTransactionAnswer: messages.KvTransactionAnswer,
} as const;

export type PublicRequestName = keyof typeof requestCodecs;
export type PublicResponseName = keyof typeof responseCodecs;

/** Throws BAD_REQUEST for malformed input. */
export const decodePublicRequest = (name: PublicRequestName, payload: Buffer): object =>
  decode<object>(requestCodecs[name], readerKeepingUnknownFields(payload), `the body is not a valid protobuf ${name}`);

/** Whether the message had fields with an unknown number or a wrong wire type. Nested messages are not examined. */
export const hasUnknownFields = (message: object): boolean =>
  ((message as { readonly $unknowns?: readonly unknown[] }).$unknowns?.length ?? 0) > 0;

export const encodePublicResponse = (name: PublicResponseName, fields: object): Buffer =>
  encodeWith((writer) => responseCodecs[name].encode(fields as never, writer));

type RequestMessages = {
  readonly KvRequest: messages.IKvRequest;
  readonly KvBatchRequest: messages.IKvBatchRequest;
  readonly KvKeyBatchRequest: messages.IKvKeyBatchRequest;
  readonly KvScanRequest: messages.IKvScanRequest;
  readonly KvFindRequest: messages.IKvFindRequest;
  readonly KvWatchRequest: messages.IKvWatchRequest;
  readonly KvTransactionRequest: messages.IKvTransactionRequest;
};
type ResponseMessages = {
  readonly KvAnswer: messages.IKvAnswer;
  readonly KvBatchAnswer: messages.IKvBatchAnswer;
  readonly KvScanAnswer: messages.IKvScanAnswer;
  readonly KvWatchAnswer: messages.IKvWatchAnswer;
  readonly KvTransactionAnswer: messages.IKvTransactionAnswer;
};
export type PublicSingleKeyRequest = messages.IKvRequest;
export type PublicSingleKeyResponse = messages.IKvAnswer;
export type PublicError = messages.IKvError;

/** Encodes a request on the client side. */
export const encodePublicRequest = <Name extends PublicRequestName>(
  name: Name,
  fields: RequestMessages[Name],
): Buffer => encodeWith((writer) => requestCodecs[name].encode(fields as never, writer));

/** Throws BAD_REQUEST for malformed input. Decoded bytes are views of the input, and unknown fields are skipped. */
export const decodePublicResponse = <Name extends PublicResponseName>(
  name: Name,
  payload: Buffer,
): ResponseMessages[Name] =>
  decode<ResponseMessages[Name]>(responseCodecs[name], payload, `the response is not a valid protobuf ${name}`);
