/**
 * The client's method table, derived from the operation descriptions: wire kind, accepted options and result
 * conversion.
 */
import {
  type ArgumentKind,
  type CatalogueEntry,
  type OperationName,
  operationNames,
  operations,
  type ResultKind,
} from '../operations/index.js';
import type { MergeKind, OperationKind, OperationResult } from '../wire/index.js';
import { optionsOf, type TakenOptions } from './options/accepted-options.js';
import {
  toAppendResult,
  toContainsResult,
  toFoundResult,
  toGetResult,
  toHistoryResult,
  toIncrementResult,
  toKeyMetadata,
  toLeaderlessWriteResult,
  toLeaseResult,
  toMembersResult,
  toOldValueResult,
  toPutResult,
} from './results.js';
import type { MethodName, MethodResult } from './types.js';

export type Method<T> = {
  /** If several operations share one method and differ only in options, this is the name of the first. */
  readonly name: OperationName;
  readonly kind: OperationKind;
  readonly isRead: boolean;
  readonly takes: ArgumentKind | undefined;
  readonly options: TakenOptions;
  readonly tellsOldValue: boolean;
  /** The CRDT types that support the operation. */
  readonly merges: readonly MergeKind[] | undefined;
  readonly isOfLeaderless: boolean;
  readonly isOfLease: boolean;
  readonly convert: (result: OperationResult) => T;
};

const conversions = {
  value: toGetResult,
  facts: toKeyMetadata,
  revision: toPutResult,
  found: toFoundResult,
  number: toIncrementResult,
  length: toAppendResult,
  oldValue: toOldValueResult,
  members: toMembersResult,
  membership: toContainsResult,
  versions: toHistoryResult,
  done: toLeaderlessWriteResult,
  lease: toLeaseResult,
} as const satisfies Record<ResultKind, unknown>;

function methodOf(name: OperationName): Method<unknown> {
  const { kind, access, argument, result, merges, isLeaderlessOnly, isLeaseOperation }: CatalogueEntry =
    operations[name];
  return {
    name,
    kind,
    isRead: access === 'read',
    takes: argument,
    options: optionsOf(name),
    tellsOldValue: result === 'oldValue',
    merges,
    isOfLeaderless: isLeaderlessOnly === true,
    isOfLease: isLeaseOperation === true,
    convert: conversions[result],
  };
}

const isFirstOfMethod = (name: OperationName): boolean =>
  operationNames.find((otherName) => operations[otherName].method === operations[name].method) === name;

export const methods = Object.fromEntries(
  operationNames.filter(isFirstOfMethod).map((name) => [operations[name].method, methodOf(name)]),
) as { readonly [Name in MethodName]: Method<MethodResult<Name>> };
