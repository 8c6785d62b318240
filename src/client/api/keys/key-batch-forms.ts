/** Chooses the message in which calls on one key travel together, among those that the login permits. */
import { type RingraftError, takeWhile } from '../../../base/index.js';
import { isAllowedInTransaction } from '../../../protocol/wire/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import type { RequestAttempt } from '../exchange/attempt.js';
import type { PendingKeyRequest } from '../exchange/pending-request.js';
import { validateKeyForm } from './key-request.js';

/** The round trips that a batch may spend on keeping its reads repeatable. */
const maxExtraRoundTrips = 4;

export type KeyRequests = readonly PendingKeyRequest[];
export type OrderedBatchMessage = {
  readonly subject: string;
  readonly requests: KeyRequests;
};

export const isWrite = ({ apiCall }: PendingKeyRequest): boolean => apiCall.isWrite;
export const isPlainRead = ({ apiCall, session }: PendingKeyRequest): boolean =>
  !apiCall.isWrite && session === undefined;
const isRememberedRead = (pending: PendingKeyRequest): boolean => !isWrite(pending) && !isPlainRead(pending);

/**
 * A plain read cannot be repeated if it shares a message with a later write. If it costs few round trips, the message ends
 * before that write.
 */
function limitToRepeatable(dueRequests: KeyRequests): KeyRequests {
  const splitIndexes: number[] = [];
  let followsPlainRead = false;
  dueRequests.forEach((pending, index) => {
    if (isWrite(pending) && followsPlainRead) splitIndexes.push(index);
    if (!isRememberedRead(pending)) followsPlainRead = !isWrite(pending);
  });
  return splitIndexes.length > maxExtraRoundTrips ? dueRequests : dueRequests.slice(0, splitIndexes[0]);
}

export class KeyBatchForms {
  /** The subjects that NATS has denied, or on which no node listens. */
  private readonly unusableSubjects = new Set<string>();

  constructor(private readonly target: ApiBucketTarget) {}

  /** Records that the attempt has reached no node. Returns whether another form is worth trying. */
  onUndelivered({ subject, requests }: RequestAttempt, error: RingraftError): boolean {
    const { prefix, bucket, requestForms } = this.target;
    const { name, key } = (requests[0] as PendingKeyRequest).apiCall;
    const operationSubject = `${prefix}.${name}.${bucket}`;
    const keySubject = `${operationSubject}.${key.toString()}`;
    const isOperationSubject = subject === operationSubject || subject === keySubject;
    if (error.code !== 'DENIED') {
      // Another NATS account may import only some subjects.
      if (!isOperationSubject) this.unusableSubjects.add(subject);
    } else if (subject === keySubject) this.unusableSubjects.add(subject);
    else if (subject === operationSubject) requestForms.recordBucketDenial(bucket, subject);
    else requestForms.recordDeniedSubject(subject);
    return (
      error.code === 'DENIED' &&
      (!isOperationSubject || this.mayUseSubject(operationSubject) || this.mayUseSubject(keySubject))
    );
  }

  /** A message with the first of the requests, on the subject that carries the most among those that may be permitted. */
  messageFor(candidateRequests: KeyRequests): OrderedBatchMessage | undefined {
    const dueRequests = limitToRepeatable(candidateRequests);
    const { prefix, bucket, requestForms } = this.target;
    const { name, key } = (dueRequests[0] as PendingKeyRequest).apiCall;
    const isKeyRestricted = requestForms.isKeyRestricted(bucket);
    const sameOperation = takeWhile(
      dueRequests,
      (pending) => pending.apiCall.name === name && !isRememberedRead(pending),
    );
    const bodyFormStep = (operationName: string, requests: KeyRequests): OrderedBatchMessage => ({
      subject: `${prefix}.${operationName}.${bucket}`,
      requests,
    });
    const keyFormStep = (operationName: string, requests: KeyRequests): OrderedBatchMessage => {
      const baseSubject = `${prefix}.${operationName}.${bucket}`;
      const fittingRequests = takeWhile(requests, ({ apiCall }) => validateKeyForm(apiCall, baseSubject) === undefined);
      return { subject: `${baseSubject}.${key.toString()}`, requests: fittingRequests };
    };
    const transactionalRequests = (): KeyRequests =>
      takeWhile(dueRequests, ({ apiCall }) => isAllowedInTransaction(apiCall.name, apiCall.options));
    const candidates = [
      () => (isKeyRestricted ? keyFormStep(name, sameOperation) : bodyFormStep(name, sameOperation)),
      () => (isKeyRestricted ? bodyFormStep(name, sameOperation) : keyFormStep(name, sameOperation)),
      () => bodyFormStep('batch', dueRequests),
      () => keyFormStep('txn', this.target.isLeaderless ? [] : transactionalRequests()),
    ];
    let bestStep: OrderedBatchMessage | undefined;
    for (const candidate of candidates) {
      const step = candidate();
      if (this.mayUseSubject(step.subject) && step.requests.length > (bestStep?.requests.length ?? 0)) bestStep = step;
      if (bestStep?.requests.length === dueRequests.length) break;
    }
    return bestStep;
  }

  private mayUseSubject(subject: string): boolean {
    return !this.unusableSubjects.has(subject) && !this.target.requestForms.isDenied(subject);
  }
}
