/**
 * The feature levels that a transaction needs before its buckets are resolved.
 * src/protocol/operations/level-requirements.ts has those of its steps.
 */
import type { Feature } from '../../../base/index.js';
import { type OptionValues, writeFlagOptions } from '../../../protocol/operations/index.js';
import type { TransactionCall } from '../../core/index.js';

type TransactionRequirement = {
  readonly feature: Feature;
  readonly appliesTo: (call: TransactionCall) => boolean;
  /** Follows "is needed" in the refusal. */
  readonly purpose: string;
  readonly maxWaitMs?: number;
};

const operationsOf = ({ request }: TransactionCall) => [...(request.do ?? []), ...(request.else ?? [])];

export const transactionRequirements: readonly TransactionRequirement[] = [
  { feature: 'transactions', appliesTo: () => true, purpose: 'for transactions' },
  ...writeFlagOptions.map(({ name, feature }) => ({
    feature,
    appliesTo: (call: TransactionCall) => operationsOf(call).some((options: OptionValues) => options[name] === true),
    purpose: `for ${name}`,
  })),
  {
    feature: 'scopedTransactions',
    appliesTo: ({ allowedScope = [] }) => allowedScope.length > 1,
    purpose: "for an application's transaction over several buckets",
    // After a long wait the application would have resent its request, and could not tell that nothing has happened.
    maxWaitMs: 500,
  },
];
