/** The first phase of a two-phase commit, and what the primary shard needs to know of its outcomes. */
import { isRingraftError, lowest, RingraftError } from '../../../base/index.js';
import {
  Branch,
  type KeyName,
  type OperationOutcome,
  okCode,
  type TransactionAnswer,
  TransactionStatus,
} from '../../../protocol/wire/index.js';
import { keyIn, type ShardPart } from './steps.js';

/** The maximum duration of an attempt. The primary shard remembers an aborted attempt for at least an hour. */
const maxAttemptMs = 1_800_000;
/** The tolerated clock skew between leaders. An attempt cannot commit this close to the expiry of one of its keys. */
const maxSkewMs = 200;

type Prepared = {
  readonly hold: boolean;
  readonly thenOutcomes: readonly OperationOutcome[];
  readonly elseOutcomes: readonly OperationOutcome[];
  readonly notAfterMs: number;
};

/**
 * Returns a key of each shard in which another transaction has a lock, or `outdated` if a required comparison does not
 * hold. If it rejects, nothing has happened.
 */
export async function prepareAll(
  others: readonly ShardPart[],
  prepare: (part: ShardPart) => Promise<TransactionAnswer>,
): Promise<Prepared | 'outdated' | { readonly blocked: readonly KeyName[] }> {
  // Wait for all of them: a step still in flight could lock keys after they were released.
  const settled = await Promise.allSettled(others.map(prepare));
  const answers: TransactionAnswer[] = [];
  for (const one of settled) {
    if (one.status === 'rejected') throw notHappened(one.reason);
    answers.push(one.value);
  }
  if (answers.some(({ status }) => status === TransactionStatus.Outdated)) return 'outdated';
  const blocked = others.filter((_, at) => answers[at]?.status !== TransactionStatus.Prepared).map(keyIn);
  if (blocked.length > 0) return { blocked };
  const ends = answers.map(({ expiresAtMs }) => expiresAtMs).filter((endMs) => endMs > 0);
  return {
    hold: answers.every(({ holds }) => holds),
    thenOutcomes: answers.flatMap(({ outcomes }) => outcomes),
    elseOutcomes: answers.flatMap(({ elseOutcomes }) => elseOutcomes),
    notAfterMs: Math.min(
      lowest(answers.map(({ timeMs }) => timeMs)) + maxAttemptMs,
      lowest(ends) - maxSkewMs,
      Number.MAX_SAFE_INTEGER,
    ),
  };
}

type OthersOutcomes = Pick<Prepared, 'thenOutcomes' | 'elseOutcomes'>;

export const hasValues = ({ thenOutcomes, elseOutcomes }: OthersOutcomes): boolean =>
  [thenOutcomes, elseOutcomes].some((outcomes) => outcomes.some(({ value }) => value.length > 0));

/**
 * Keeps only the failed outcomes of the other shards, which the primary shard needs for its decision. It would merely
 * store the successful ones on every replica and return them, which only a transaction with a request id needs.
 */
export const onlyImpossible = ({ thenOutcomes, elseOutcomes }: OthersOutcomes): OthersOutcomes => ({
  thenOutcomes: thenOutcomes.filter(({ code }) => code !== okCode),
  elseOutcomes: elseOutcomes.filter(({ code }) => code !== okCode),
});

/** Adds the outcomes that `onlyImpossible` withheld to the primary shard's response. */
export function withOthers(
  answer: TransactionAnswer,
  { thenOutcomes, elseOutcomes }: OthersOutcomes,
): TransactionAnswer {
  if (answer.status !== TransactionStatus.Done) return answer;
  const others = answer.branch === Branch.Then ? thenOutcomes : elseOutcomes;
  return { ...answer, outcomes: [...answer.outcomes, ...others] };
}

/** Sets `happened: 'no'` on the error of a step before the decision. */
export function notHappened(error: unknown): unknown {
  if (!isRingraftError(error) || error.happened === 'no') return error;
  return new RingraftError(error.code, error.message, { happened: 'no', fields: error.fields, cause: error });
}
