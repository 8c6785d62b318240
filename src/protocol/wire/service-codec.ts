/**
 * The public API's protobuf bodies. Requests come out with only the fields that were sent, and say whether they held
 * anything this version does not know; answers are plain objects with the fields' names.
 */
import { encoded, messages, strictReader } from '../proto/index.js';
import { decode } from './message-codec.js';

const requests = {
  KvRequest: messages.KvRequest,
  KvBatchRequest: messages.KvBatchRequest,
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

/** Throws BAD_REQUEST for bytes that are no such message. */
export const decodePublicRequest = (name: PublicRequestName, payload: Buffer): object =>
  decode<object>(requests[name], strictReader(payload), `the body is no ${name}`);

/** Whether the message, itself and not what it contains, had fields of another version or of another type. */
export const hasUnknownFields = (message: object): boolean =>
  ((message as { readonly $unknowns?: readonly unknown[] }).$unknowns?.length ?? 0) > 0;

export const encodePublicAnswer = (name: PublicAnswerName, fields: object): Buffer =>
  encoded((writer) => answers[name].encode(fields as never, writer));

type Requests = {
  readonly KvRequest: messages.IKvRequest;
  readonly KvBatchRequest: messages.IKvBatchRequest;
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

/** The other way round, for those who ask. */
export const encodePublicRequest = <Name extends PublicRequestName>(name: Name, fields: Requests[Name]): Buffer =>
  encoded((writer) => requests[name].encode(fields as never, writer));

/** Throws BAD_REQUEST for bytes that are no such message. Bytes in it are views; what a later version adds is passed over. */
export const decodePublicAnswer = <Name extends PublicAnswerName>(name: Name, payload: Buffer): Answers[Name] =>
  decode<Answers[Name]>(answers[name], payload, `the answer is no ${name}`);
