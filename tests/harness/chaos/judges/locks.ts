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
import { byKey, type Locking, type LockOperation, type Violation } from '../operation.js';
import { keyName, seconds } from '../operation-text.js';

type Of<Op extends Locking['op']> = LockOperation & { readonly call: Extract<Locking, { op: Op }> };

const isOf =
  <Op extends Locking['op']>(op: Op) =>
  (operation: LockOperation): operation is Of<Op> =>
    operation.call.op === op;

type Fault = readonly [what: string, ...operations: readonly LockOperation[]];

/** Accesses to the guarded resource must be in the order in which they reached it. */
export function judgeLocks(operations: readonly LockOperation[]): Violation[] {
  const found: Violation[] = [];
  for (const [key, ofKey] of byKey(operations) as ReadonlyMap<string, readonly LockOperation[]>) {
    const holds = ofKey.filter(isOf('hold')).sort((one, other) => one.startMs - other.startMs);
    const uses = ofKey.filter(isOf('guard'));
    const takes = ofKey.filter(isOf('lock'));
    for (const faults of [
      wrongNumbers(takes),
      wrongHolds(holds),
      wrongEnds(holds),
      wrongUses(uses, holds),
      wrongRefusals(takes),
    ]) {
      for (const [what, ...shown] of faults) {
        found.push({ workload: 'lock', key, what: `Lock ${keyName(key)}: ${what}.`, operations: shown });
      }
    }
  }
  return found;
}

const nameOf = ({ client, call }: Of<'hold'> | Of<'guard'>): string => `${client} (#${call.fencing})`;

function* wrongNumbers(takes: readonly Of<'lock'>[]): Generator<Fault> {
  const given = new Map<number, Of<'lock'>>();
  for (const take of takes) {
    if (take.outcome.kind !== 'ok') continue;
    const { revision } = take.outcome;
    const before = given.get(revision);
    if (before !== undefined) yield [`${before.client} and ${take.client} both got it as #${revision}`, before, take];
    given.set(revision, take);
  }
}

function* wrongHolds(holds: readonly Of<'hold'>[]): Generator<Fault> {
  /** Among the earlier holds: the one that ended last, and the one with the highest fencing token. */
  let [last, greatest] = [holds[0], holds[0]];
  for (const hold of holds.slice(1)) {
    if (last !== undefined && hold.startMs < last.endMs) {
      const forMs = Math.min(last.endMs, hold.endMs) - hold.startMs;
      yield [`${nameOf(last)} and ${nameOf(hold)} were both sure of it for ${seconds(forMs)}`, last, hold];
    }
    if (greatest !== undefined && hold.call.fencing <= greatest.call.fencing) {
      yield [`${nameOf(hold)} got it after ${nameOf(greatest)}: numbers do not rise`, greatest, hold];
    }
    if (last === undefined || hold.endMs > last.endMs) last = hold;
    if (greatest === undefined || hold.call.fencing > greatest.call.fencing) greatest = hold;
  }
}

function* wrongEnds(holds: readonly Of<'hold'>[]): Generator<Fault> {
  for (const hold of holds) {
    const { end } = hold.call;
    if (end === 'cutShort') yield [`${nameOf(hold)} had renewed it in time, and a node said that it is over`, hold];
    if (end === 'unsaid') yield [`${nameOf(hold)} had lost it, and its signal did not say so`, hold];
  }
}

function* wrongUses(uses: readonly Of<'guard'>[], holds: readonly Of<'hold'>[]): Generator<Fault> {
  const holdOf = new Map(holds.map((hold) => [hold.call.fencing, hold]));
  let number = 0;
  let last: Of<'guard'> | undefined;
  for (const use of uses) {
    const { what, fencing } = use.call;
    const before = last === undefined ? [] : [last];
    if (use.outcome.kind !== 'ok') {
      const hold = holdOf.get(fencing);
      const isSure = hold !== undefined && hold.startMs <= use.startMs && use.startMs < hold.endMs;
      if (isSure) yield [`the ${what} of ${nameOf(use)} was refused while he was sure of it`, ...before, use, hold];
      continue;
    }
    if (last !== undefined && fencing < last.call.fencing) {
      yield [`a ${what} of ${nameOf(use)} was taken after one of ${nameOf(last)}`, last, use];
    }
    const wanted = what === 'write' ? number + 1 : number;
    if (use.call.number !== wanted) {
      yield [
        `${nameOf(use)} has ${what === 'write' ? 'written' : 'read'} ${use.call.number}, not ${wanted}`,
        ...before,
        use,
      ];
    }
    number = use.call.number;
    last = use;
  }
}

function* wrongRefusals(takes: readonly Of<'lock'>[]): Generator<Fault> {
  const last = new Map<string, Of<'lock'>[]>();
  for (const take of takes) {
    const { client, call, outcome } = take;
    if (outcome.kind === 'failed' && outcome.code === 'LEASE_OVER') {
      yield [`${client} lost its place in line, and did not take a new one`, take];
    }
    if (call.isLast === true) last.set(client, [...(last.get(client) ?? []), take]);
  }
  for (const [client, tries] of last) {
    if (tries.some(({ outcome }) => outcome.kind === 'ok')) continue;
    const forMs = (tries.at(-1) as Of<'lock'>).endMs - (tries[0] as Of<'lock'>).startMs;
    yield [`all faults were over, and ${client} did not get it within ${seconds(forMs)}`, ...tries];
  }
}
