/**
 * The checker of locks. It uses the reports of holders and waiters, and the accesses that the guarded resource accepted
 * or rejected:
 * 1. Mutual exclusion: no two clients are sure of a lock at the same time (`locking/contender.ts` defines *sure*). The
 *    later holder has the higher fencing token, and no token is issued twice.
 * 2. A holder that renews in time keeps the lock, and a holder that has lost it is notified. A waiter that loses its
 *    place joins the queue again.
 * 3. The guarded resource never rejects a client that is sure of the lock. It keeps all accepted writes in order, so
 *    each holder continues where the previous one stopped.
 * 4. After the last fault, a client acquires the lock within its timeout.
 */
import {
  formatSeconds,
  groupByKey,
  type HistoryViolation,
  keyName,
  type LockCall,
} from '../../../../src/tools/checker/index.js';
import type { LockOperation } from '../operation-kinds.js';

type LockOperationOf<Op extends LockCall['op']> = LockOperation & { readonly call: Extract<LockCall, { op: Op }> };

const hasOp =
  <Op extends LockCall['op']>(op: Op) =>
  (operation: LockOperation): operation is LockOperationOf<Op> =>
    operation.call.op === op;

type LockFinding = readonly [what: string, ...operations: readonly LockOperation[]];

/** Accesses to the guarded resource must be in the order in which they reached it. */
export function checkLocks(operations: readonly LockOperation[]): HistoryViolation[] {
  const violations: HistoryViolation[] = [];
  for (const [key, keyOperations] of groupByKey(operations) as ReadonlyMap<string, readonly LockOperation[]>) {
    const holds = keyOperations.filter(hasOp('hold')).sort((a, b) => a.startMs - b.startMs);
    const accesses = keyOperations.filter(hasOp('guard'));
    const acquisitions = keyOperations.filter(hasOp('lock'));
    for (const findings of [
      checkFencingTokens(acquisitions),
      checkMutualExclusion(holds),
      checkHoldEnds(holds),
      checkAccesses(accesses, holds),
      checkAcquisitions(acquisitions),
    ]) {
      for (const [description, ...evidence] of findings) {
        violations.push({
          workload: 'lock',
          key,
          description: `Lock ${keyName(key)}: ${description}.`,
          operations: evidence,
        });
      }
    }
  }
  return violations;
}

const nameOf = ({ client, call }: LockOperationOf<'hold'> | LockOperationOf<'guard'>): string =>
  `${client} (#${call.fencing})`;

function* checkFencingTokens(acquisitions: readonly LockOperationOf<'lock'>[]): Generator<LockFinding> {
  const byToken = new Map<number, LockOperationOf<'lock'>>();
  for (const acquisition of acquisitions) {
    if (acquisition.outcome.kind !== 'ok') continue;
    const { revision } = acquisition.outcome;
    const previous = byToken.get(revision);
    if (previous !== undefined)
      yield [`${previous.client} and ${acquisition.client} both got it as #${revision}`, previous, acquisition];
    byToken.set(revision, acquisition);
  }
}

function* checkMutualExclusion(holds: readonly LockOperationOf<'hold'>[]): Generator<LockFinding> {
  /** Among the earlier holds: the one that ended last, and the one with the highest fencing token. */
  let [latestHold, highestTokenHold] = [holds[0], holds[0]];
  for (const hold of holds.slice(1)) {
    if (latestHold !== undefined && hold.startMs < latestHold.endMs) {
      const durationMs = Math.min(latestHold.endMs, hold.endMs) - hold.startMs;
      yield [
        `${nameOf(latestHold)} and ${nameOf(hold)} were both sure of it for ${formatSeconds(durationMs)}`,
        latestHold,
        hold,
      ];
    }
    if (highestTokenHold !== undefined && hold.call.fencing <= highestTokenHold.call.fencing) {
      yield [`${nameOf(hold)} got it after ${nameOf(highestTokenHold)}: numbers do not rise`, highestTokenHold, hold];
    }
    if (latestHold === undefined || hold.endMs > latestHold.endMs) latestHold = hold;
    if (highestTokenHold === undefined || hold.call.fencing > highestTokenHold.call.fencing) highestTokenHold = hold;
  }
}

function* checkHoldEnds(holds: readonly LockOperationOf<'hold'>[]): Generator<LockFinding> {
  for (const hold of holds) {
    const { end } = hold.call;
    if (end === 'cutShort') yield [`${nameOf(hold)} had renewed it in time, and a node said that it is over`, hold];
    if (end === 'unsaid') yield [`${nameOf(hold)} had lost it, and its signal did not say so`, hold];
  }
}

function* checkAccesses(
  accesses: readonly LockOperationOf<'guard'>[],
  holds: readonly LockOperationOf<'hold'>[],
): Generator<LockFinding> {
  const holdByToken = new Map(holds.map((hold) => [hold.call.fencing, hold]));
  let guardedNumber = 0;
  let lastAccepted: LockOperationOf<'guard'> | undefined;
  for (const access of accesses) {
    const { what, fencing } = access.call;
    const previous = lastAccepted === undefined ? [] : [lastAccepted];
    if (access.outcome.kind !== 'ok') {
      const hold = holdByToken.get(fencing);
      const isSure = hold !== undefined && hold.startMs <= access.startMs && access.startMs < hold.endMs;
      if (isSure)
        yield [`the ${what} of ${nameOf(access)} was refused while he was sure of it`, ...previous, access, hold];
      continue;
    }
    if (lastAccepted !== undefined && fencing < lastAccepted.call.fencing) {
      yield [`a ${what} of ${nameOf(access)} was taken after one of ${nameOf(lastAccepted)}`, lastAccepted, access];
    }
    const expectedNumber = what === 'write' ? guardedNumber + 1 : guardedNumber;
    if (access.call.number !== expectedNumber) {
      yield [
        `${nameOf(access)} has ${what === 'write' ? 'written' : 'read'} ${access.call.number}, not ${expectedNumber}`,
        ...previous,
        access,
      ];
    }
    guardedNumber = access.call.number;
    lastAccepted = access;
  }
}

function* checkAcquisitions(acquisitions: readonly LockOperationOf<'lock'>[]): Generator<LockFinding> {
  const finalAttempts = new Map<string, LockOperationOf<'lock'>[]>();
  for (const acquisition of acquisitions) {
    const { client, call, outcome } = acquisition;
    if (outcome.kind === 'failed' && outcome.code === 'LEASE_OVER') {
      yield [`${client} lost its place in line, and did not take a new one`, acquisition];
    }
    if (call.isLast === true) finalAttempts.set(client, [...(finalAttempts.get(client) ?? []), acquisition]);
  }
  for (const [client, attempts] of finalAttempts) {
    if (attempts.some(({ outcome }) => outcome.kind === 'ok')) continue;
    const durationMs =
      (attempts.at(-1) as LockOperationOf<'lock'>).endMs - (attempts[0] as LockOperationOf<'lock'>).startMs;
    yield [`all faults were over, and ${client} did not get it within ${formatSeconds(durationMs)}`, ...attempts];
  }
}
