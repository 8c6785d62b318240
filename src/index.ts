/**
 * The public API of the `ringraft` and `ringraft-client` packages. Every export here is a compatibility promise, so
 * each is listed by name. The folders' own index files export more, for internal use only.
 */
export {
  ConflictError,
  type ErrorCode,
  type ErrorDetails,
  type FieldsOf,
  type Happened,
  isRingraftError,
  RingraftError,
} from './base/index.js';
export type {
  AppendResult,
  BatchOperation,
  BatchResult,
  BusHeaders,
  Change,
  ClientOptions,
  ConnectOptions,
  Consistency,
  ContainsResult,
  DeleteResult,
  DoneResult,
  FindOptions,
  FoundItem,
  GetResult,
  HistoryResult,
  IncrementResult,
  IndexConditions,
  IndexedValue,
  KeptVersion,
  Key,
  KeyClient,
  KeyFacts,
  LeaderlessOptions,
  LookUpResult,
  MembersResult,
  Merged,
  MethodName,
  OldValueResult,
  PutResult,
  ReadOptions,
  ResultOf,
  Results,
  RingraftClient,
  ScanItem,
  ScanOptions,
  Served,
  Settled,
  TouchResult,
  TransactionComparison,
  TransactionOptions,
  TransactionOutcome,
  TransactionReceipt,
  TransactionRequest,
  TransactionResult,
  TransactionWork,
  Where,
  WriteOptions,
} from './client/core/index.js';
export { consistencies } from './client/core/index.js';
export { connectClient, type Submit } from './client/direct/index.js';
export type { Elected, Held, KeptLease } from './client/locks/index.js';
export * from './client/sdk/index.js';
export { type Bus, connectNats, type Lane, type NatsClient, type NatsOptions } from './protocol/transport/index.js';
