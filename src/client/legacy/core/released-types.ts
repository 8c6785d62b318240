/**
 * The operation catalogue in the shape in which releases 0.2 and 0.3 exported its types. The public `ResultOf` is
 * built on them, and src/client/legacy/deprecated-types.ts lists the others. No code uses them.
 */
import type {
  ArgumentKind,
  OperationName,
  operations,
  ResponseBody,
  ResultKind,
} from '../../../protocol/operations/index.js';
import type { MergeKind, OperationKind } from '../../../protocol/wire/index.js';
import type { Change, Key, MethodName, Results } from '../../core/types.js';

export type AnswerBody = ResponseBody;

export type OperationDescription = {
  readonly about: string;
  readonly method: string;
  readonly kind: OperationKind;
  readonly access: 'read' | 'write';
  readonly takes?: ArgumentKind;
  readonly taken?: string;
  readonly condition?: 'needed' | 'absent';
  readonly hasNoTimeToLive?: true;
  readonly mayKeepTtl?: true;
  readonly readsVersions?: true;
  readonly mayHang?: true;
  readonly isOfLease?: true;
  readonly mayPurge?: true;
  readonly tells: ResultKind;
  readonly answerBody?: AnswerBody;
  readonly tellsOfMissingKeys?: true;
  readonly merges?: readonly MergeKind[];
  readonly isOfLeaderless?: true;
};

export type Described = {
  [Name in OperationName]: OperationDescription &
    Pick<(typeof operations)[Name], 'method' | 'kind' | 'access'> & {
      readonly tells: (typeof operations)[Name]['result'];
    } & ((typeof operations)[Name] extends { readonly argument: infer Kind } ? { readonly takes: Kind } : unknown);
}[OperationName];

export type DescriptionOf<Name extends MethodName> = Extract<Described, { readonly method: Name }>;

/** The result type of a method. */
export type ResultOf<Name extends MethodName> = Results[DescriptionOf<Name>['tells']];

export type Taken<Description> = Description extends { readonly takes: 'value' }
  ? { readonly value: Key }
  : Description extends { readonly takes: 'amount' }
    ? { readonly by?: number }
    : Description extends { readonly takes: 'member' }
      ? { readonly member: Key }
      : Description extends { readonly takes: 'changes' }
        ? { readonly changes: readonly Change[] }
        : unknown;
