/** Writes that a shard refused, because they bring in a value which may exist once: done as transactions that look for it first. */
import {
  type Clock,
  emptyBytes,
  GrowingRest,
  isRingraftError,
  pause,
  type Random,
  RingraftError,
} from '../../base/index.js';
import {
  Branch,
  blankResult,
  ComparedPart,
  type Comparison,
  ConditionKind,
  codeNumber,
  isKeptUnique,
  type Operation,
  OperationKind,
  type OperationResult,
  type TransactionAnswer,
  type TransactionOperation,
  TransactionStatus,
} from '../../wire/index.js';
import type { MapSource } from '../map-source.js';
import { conflictAt } from '../outcome.js';
import type { RoutingTable } from '../routing-table.js';
import type { Coordinator } from '../transactions/coordinator.js';
import type { KnownTransaction } from '../transactions/request.js';
import type { Identity } from '../transactions/steps.js';
import { type Checked, notUnique, revisionIs, type UniqueChecks } from './checks.js';
import { nextIdentity } from './identity.js';

/** The nodes know of a unique index before this client does. */
const mapPauseMs = 100;
const refusedCode = codeNumber('NOT_UNIQUE');

export type UniqueWritesParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly maps: MapSource;
  readonly routes: RoutingTable;
  readonly checks: UniqueChecks;
  readonly coordinator: Pick<Coordinator, 'run'>;
};

/** The shard wants to know that nobody else has the value. */
export const isUnlookedFor = (error: unknown): error is RingraftError =>
  isRingraftError(error, 'NOT_UNIQUE') && error.fields.index === undefined;

/** The same of an operation of a transaction. */
export const isUnlookedForIn = ({ status, outcomes }: TransactionAnswer): boolean =>
  status === TransactionStatus.Impossible && outcomes[0]?.code === refusedCode;

export class UniqueWrites {
  constructor(private readonly parts: UniqueWritesParts) {}

  /** `asked`: what a shard has refused. Its name, if it has one, stands for that refusal, so this goes on under the next one. */
  async run(asked: KnownTransaction, identity: Identity | undefined, timeoutMs: number): Promise<TransactionAnswer> {
    const { clock, random, checks, coordinator } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const leftMs = (): number => {
      const left = deadlineMs - clock.nowMs();
      if (left > 0) return left;
      throw new RingraftError('BUSY', 'others write the same values at the same time; nothing was changed');
    };
    await this.untilMapKnows(asked, leftMs);
    const name = identity === undefined ? undefined : nextIdentity(identity);
    const between = new GrowingRest(clock, random);
    for (;;) {
      const checked = await checks.check(asked, leftMs());
      const answer = await coordinator.run(checked.transaction, name, leftMs());
      if (answer.status !== TransactionStatus.Outdated) return notTaken(answer, asked, checked);
      await between.rest();
    }
  }

  private async untilMapKnows({ thenDo, elseDo }: KnownTransaction, leftMs: () => number): Promise<void> {
    const { clock, maps, routes } = this.parts;
    const written = new Set([...thenDo, ...elseDo].map(({ bucketId }) => bucketId));
    const isKnown = (): boolean =>
      routes.map.buckets.some(({ id, indexes = [] }) => written.has(id) && indexes.some(isKeptUnique));
    while (!isKnown()) {
      await maps.fetch(leftMs());
      if (!isKnown()) await pause(clock, mapPauseMs);
    }
  }

  /** The same as the operation, which was refused. */
  async write(operation: Operation, deadlineMs: number): Promise<OperationResult> {
    const { kind, bucketId, key, value, ttlMs, maxOldValueBytes, lease, clientId, sequence } = operation;
    if (lease !== undefined) {
      const message = 'a key that hangs on a lease brings in no value that may exist once: put it without the lease';
      throw new RingraftError('BAD_REQUEST', message);
    }
    const sized = { maxValueBytes: 0, maxVersions: 0 };
    const write: TransactionOperation = { kind, bucketId, key, value, ttlMs, place: 0, ...sized };
    const read = { ...write, kind: OperationKind.Get, value: emptyBytes, ttlMs: 0, place: 1 };
    const { clock, checks } = this.parts;
    const tellsOld = maxOldValueBytes > 0;
    let identity = clientId.length === 0 ? undefined : { clientId, sequence };
    for (;;) {
      const seen = tellsOld ? await checks.read(operation, deadlineMs - clock.nowMs()) : undefined;
      if (seen !== undefined && seen.value.length > maxOldValueBytes) {
        throw new RingraftError('TOO_LARGE', `the old value has ${seen.value.length} bytes; nothing was changed`);
      }
      const transaction = {
        comparisons: [...conditionOf(operation), ...(seen === undefined ? [] : [revisionIs(operation, seen.revision)])],
        thenDo: tellsOld ? [write, read] : [write],
        elseDo: [read],
        home: { bucketId, key },
      };
      const { branch, outcomes } = await this.run(transaction, identity, deadlineMs - clock.nowMs());
      const [written, before] = [0, 1].map((place) => outcomes.find((outcome) => outcome.place === place));
      if (branch === Branch.Then) {
        const done = { ...blankResult(), found: true, revision: written?.revision ?? 0, number: written?.number ?? 0 };
        return before === undefined ? done : { ...done, found: before.found, value: before.value };
      }
      if (seen === undefined || before?.revision === seen.revision) throw conflictAt(before?.revision ?? 0);
      // Another value by now: is it short enough? The name stands for this answer.
      if (identity !== undefined) identity = nextIdentity(identity);
    }
  }
}

function conditionOf(operation: Operation): readonly Comparison[] {
  const { condition, expectedRevision, expectedValue } = operation;
  if (condition === ConditionKind.None) return [];
  if (condition !== ConditionKind.Value) return [revisionIs(operation, expectedRevision)];
  return [{ ...revisionIs(operation, 0), part: ComparedPart.Value, value: expectedValue }];
}

function notTaken(
  answer: TransactionAnswer,
  { thenDo, elseDo }: KnownTransaction,
  { taken }: Checked,
): TransactionAnswer {
  const { branch, outcomes } = answer;
  if (!isUnlookedForIn(answer)) return answer;
  const operation = (branch === Branch.Then ? thenDo : elseDo)[outcomes[0]?.place ?? 0];
  const index = operation === undefined ? undefined : taken.get(operation);
  if (index !== undefined) throw notUnique(index);
  throw new RingraftError('BUSY', 'the unique indexes of the bucket are being changed; nothing was changed');
}
