/** The first phase of a two-phase commit, and what the primary shard needs to know of its outcomes. */
import { concatLists, emptyBytes, flatMapLists, isRingraftError, RingraftError } from '../../base/index.js';
import {
  Branch,
  type KeyName,
  type OperationOutcome,
  okCode,
  StepKind,
  TransactionStatus,
  type TransactionStep,
  type TransactionStepResponse,
} from '../../protocol/wire/index.js';
import type { RefusableTransaction } from './recorded-refusals.js';
import { withScope } from './recorded-scope.js';
import { anyKeyOf, type DecideStep, type ShardPart } from './steps.js';

/** The maximum duration of an attempt. The primary shard remembers an aborted attempt for at least an hour. */
const maxAttemptMs = 1_800_000;
/** The tolerated clock skew between leaders. An attempt cannot commit this close to the expiry of one of its keys. */
const maxSkewMs = 200;

type PrepareOutcome = {
  readonly comparisonsHold: boolean;
  readonly thenOutcomes: readonly OperationOutcome[];
  readonly elseOutcomes: readonly OperationOutcome[];
  readonly notAfterMs: number;
};

type PrepareResult = PrepareOutcome | 'outdated' | { readonly blocked: readonly KeyName[] };

/**
 * Returns a key of each shard in which another transaction has a lock, or `outdated` if a required comparison does not
 * hold. If it rejects, nothing has happened.
 */
export function prepareAll(
  otherParts: readonly ShardPart[],
  prepare: (part: ShardPart) => Promise<TransactionStepResponse>,
): Promise<PrepareResult> {
  if (otherParts.length === 1)
    return prepare(otherParts[0] as ShardPart).then(
      (response) => combineResponses(otherParts, [response]),
      throwAsNotHappened,
    );
  // Wait for all of them: a step still in flight could lock keys after they were released.
  return Promise.allSettled(otherParts.map(prepare)).then((results) =>
    combineResponses(
      otherParts,
      results.map((result) => (result.status === 'rejected' ? throwAsNotHappened(result.reason) : result.value)),
    ),
  );
}

function throwAsNotHappened(error: unknown): never {
  throw asNotHappened(error);
}

function combineResponses(parts: readonly ShardPart[], responses: readonly TransactionStepResponse[]): PrepareResult {
  if (responses.some(({ status }) => status === TransactionStatus.Outdated)) return 'outdated';
  const blockedParts = parts.filter((_, index) => responses[index]?.status !== TransactionStatus.Prepared);
  if (blockedParts.length > 0) return { blocked: blockedParts.map(anyKeyOf) };
  let notAfterMs = Number.MAX_SAFE_INTEGER;
  for (const { timeMs, expiresAtMs } of responses) {
    notAfterMs = Math.min(notAfterMs, timeMs + maxAttemptMs);
    if (expiresAtMs > 0) notAfterMs = Math.min(notAfterMs, expiresAtMs - maxSkewMs);
  }
  return {
    comparisonsHold: responses.every(({ holds }) => holds),
    thenOutcomes: flatMapLists(responses, ({ outcomes }) => outcomes),
    elseOutcomes: flatMapLists(responses, ({ elseOutcomes }) => elseOutcomes),
    notAfterMs,
  };
}

type ParticipantOutcomes = Pick<PrepareOutcome, 'thenOutcomes' | 'elseOutcomes'>;

export const hasValues = ({ thenOutcomes, elseOutcomes }: ParticipantOutcomes): boolean =>
  concatLists(thenOutcomes, elseOutcomes).some(({ value }) => value.length > 0);

/**
 * Keeps only the failed outcomes of the other shards, which the primary shard needs for its decision. It would merely
 * store the successful ones on every replica and return them, which only a transaction with a request id needs.
 */
export const onlyFailedOutcomes = ({ thenOutcomes, elseOutcomes }: ParticipantOutcomes): ParticipantOutcomes => ({
  thenOutcomes: thenOutcomes.filter(({ code }) => code !== okCode),
  elseOutcomes: elseOutcomes.filter(({ code }) => code !== okCode),
});

/** `keys` are those that the attempt has locked. The step has no identity yet. */
export function decideStepOf(
  transaction: RefusableTransaction,
  primaryPart: ShardPart,
  { attempt, keys }: Pick<TransactionStep, 'attempt' | 'keys'>,
  { notAfterMs, comparisonsHold }: PrepareOutcome,
  { thenOutcomes, elseOutcomes }: ParticipantOutcomes,
): DecideStep {
  const { maxJsonBytes = 0, thenRefusals = [], elseRefusals = [], receipt, digests } = transaction;
  return {
    kind: StepKind.Decide,
    attempt,
    comparisons: primaryPart.comparisons,
    thenDo: primaryPart.thenDo,
    elseDo: primaryPart.elseDo,
    thenDigest: digests?.thenDigest ?? emptyBytes,
    elseDigest: digests?.elseDigest ?? emptyBytes,
    requestClient: emptyBytes,
    requestSequence: 0,
    notAfterMs,
    othersHold: comparisonsHold,
    othersThen: withScope(concatLists(thenOutcomes, receipt ? [...thenRefusals, receipt] : thenRefusals), transaction),
    othersElse: withScope(concatLists(elseOutcomes, elseRefusals), transaction),
    keys,
    maxJsonBytes,
    keyScope: transaction.keyScope ?? emptyBytes,
  };
}

/** Adds the outcomes that `onlyFailedOutcomes` withheld to the primary shard's response. */
export function addParticipantOutcomes(
  response: TransactionStepResponse,
  { thenOutcomes, elseOutcomes }: ParticipantOutcomes,
): void {
  if (response.status !== TransactionStatus.Done) return;
  const otherOutcomes = response.branch === Branch.Then ? thenOutcomes : elseOutcomes;
  Object.assign(response, { outcomes: concatLists(response.outcomes, otherOutcomes) });
}

/** Sets `happened: 'no'` on the error of a step before the decision. */
export function asNotHappened(error: unknown): unknown {
  if (!isRingraftError(error) || error.happened === 'no') return error;
  return new RingraftError(error.code, error.message, { happened: 'no', fields: error.fields, cause: error });
}
