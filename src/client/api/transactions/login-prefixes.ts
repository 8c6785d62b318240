/**
 * Learns the key prefixes of the client's login. A transaction's request id belongs to the prefixes of its subject, so
 * that logins do not share ids. All attempts must therefore have the same prefixes, whatever their keys are, and those of the
 * login are the only ones that hold for all.
 */
import { emptyBytes, isRingraftError } from '../../../base/index.js';
import type { TransactionCall } from '../../../protocol/calls/index.js';
import { prefixOfTokens, type ScopePart, type TransactionScope } from '../../../protocol/wire/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import type { ApiCall } from '../exchange/api-call.js';
import type { Exchange } from '../exchange/exchange.js';
import { streamedHeaders } from '../keys/auto-batcher.js';

type Candidate = { readonly subject: string; readonly part: ScopePart };

/** The widest subject for the keys of `part` that is not known to be denied. */
function widestCandidateOf(
  { prefix, requestForms }: ApiBucketTarget,
  { bucket, tokens }: ScopePart,
): Candidate | undefined {
  const bucketSubject = `${prefix}.txn.${bucket}`;
  if (!requestForms.isDenied(bucketSubject)) return { subject: bucketSubject, part: { bucket, tokens: [] } };
  for (let depth = 0; depth <= tokens.length; depth++) {
    const part = { bucket, tokens: tokens.slice(0, depth) };
    const subject = `${bucketSubject}.${prefixOfTokens(part.tokens)}>`;
    if (!requestForms.isDenied(subject)) return { subject, part };
  }
  return undefined;
}

function nextUntriedCandidateOf(target: ApiBucketTarget, scope: TransactionScope): Candidate | undefined {
  return scope
    .map((part) => widestCandidateOf(target, part))
    .find((candidate) => candidate !== undefined && !target.requestForms.isPermitted(candidate.subject));
}

export const knowsLoginPrefixes = (target: ApiBucketTarget, scope: TransactionScope): boolean =>
  nextUntriedCandidateOf(target, scope) === undefined;

/** An empty batch. Any response shows that NATS permits the subject. */
const probeOf = (subject: string): ApiCall<void> => ({
  isWrite: false,
  isRepeatable: true,
  timeoutFactor: 1,
  buildMessage: () => ({ subject, payload: emptyBytes, headers: streamedHeaders }),
  parseResponse: () => {},
  tryOtherForm: () => false,
});

/** Tries the subjects for each part of the scope, from the widest on. Rejects as a read within the call's time does. */
export async function learnLoginPrefixes(
  exchange: Exchange,
  target: ApiBucketTarget,
  scope: TransactionScope,
  call: TransactionCall,
): Promise<void> {
  const { requestForms } = target;
  for (
    let next = nextUntriedCandidateOf(target, scope);
    next && !call.isSettled;
    next = nextUntriedCandidateOf(target, scope)
  ) {
    const { subject, part } = next;
    try {
      await exchange.requestForCall(probeOf(subject), call);
      requestForms.recordPermittedSubject(subject);
    } catch (error) {
      if (!isRingraftError(error, 'DENIED') || error.fields.subject !== subject) throw error;
      requestForms.recordBucketDenial(part.bucket, subject);
    }
  }
}

/** Shortens the scope's prefixes to those of the login. A part that the login does not allow stays as it is. */
export const widenToLogin = (target: ApiBucketTarget, scope: TransactionScope): TransactionScope =>
  scope.map((part) => widestCandidateOf(target, part)?.part ?? part);
