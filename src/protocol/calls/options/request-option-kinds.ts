/**
 * The type and the run-time check of each option of a single-key operation, derived from the table of request options.
 *
 * The types select from `RequestOptionKinds` with `Pick`, and are combined by intersection. An object spread would lose
 * the comments of the rows in the package's declarations.
 */
import { type OptionKind, oneOf, optionKinds, orNull, restricting } from '../../../base/index.js';
import {
  type OperationName,
  type OptionNameOf,
  type RequestOption,
  type RequestOptionType,
  requestOptions,
  requestOptionsOf,
  type requestOptionTable,
  writeFlagsOf,
} from '../../operations/index.js';
import { bucketLevels } from '../../wire/index.js';

const { flag, number, milliseconds, text, textOrBytes, bytes } = optionKinds;

/** The operation builder checks the ranges of numbers. */
const kindsByType = {
  flag,
  writeFlag: flag,
  boolean: flag,
  count: number,
  revision: number,
  duration: milliseconds,
  text,
  name: textOrBytes,
  bytes,
  consistency: oneOf(bucketLevels),
} satisfies Record<RequestOptionType, OptionKind>;

export type RequestOptionKinds = {
  [Name in keyof typeof requestOptionTable]: (typeof kindsByType)[(typeof requestOptionTable)[Name]['type']];
};

export type OptionKindsOf<Name extends OperationName> = Pick<RequestOptionKinds, OptionNameOf<Name>>;
export type WriteFlagKindsOf<Name extends OperationName> = Pick<RequestOptionKinds, OptionNameOf<Name, 'writeFlag'>>;

/** The SDK accepts no null. */
const sdkKindOf = ({ type, meaningOfUndefined }: RequestOption): OptionKind =>
  meaningOfUndefined === undefined ? kindsByType[type] : restricting<unknown>(kindsByType[type], meaningOfUndefined);
const clientKindOf = (optionSpec: RequestOption): OptionKind =>
  optionSpec.acceptsNull ? orNull(sdkKindOf(optionSpec)) : sdkKindOf(optionSpec);

export const describeOptions = (
  optionSpecs: readonly RequestOption[],
  kindOf = clientKindOf,
): Record<string, OptionKind> =>
  Object.fromEntries(optionSpecs.map((optionSpec) => [optionSpec.name, kindOf(optionSpec)]));

export const clientOptionKinds = describeOptions(requestOptions) as RequestOptionKinds;

export const clientWriteFlagKinds = <Name extends OperationName>(name: Name) =>
  describeOptions(writeFlagsOf(name)) as WriteFlagKindsOf<Name>;

/** `Extract` resolves to a list of names in the package's declarations, so they need not contain the catalogue. */
export const sdkWriteFlagKinds = <Name extends OperationName>(name: Name) =>
  describeOptions(writeFlagsOf(name), sdkKindOf) as Pick<
    RequestOptionKinds,
    Extract<keyof RequestOptionKinds, OptionNameOf<Name, 'writeFlag'>>
  >;

export const sdkOptionKinds = <Name extends OperationName>(name: Name) =>
  describeOptions(requestOptionsOf(name), sdkKindOf) as OptionKindsOf<Name>;
