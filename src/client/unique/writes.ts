/** Writes that a shard refused, because they bring in a value which may exist once: done as transactions that look for it first. */
import { type Clock, emptyBytes, GrowingRest, isRingraftError, type Random, RingraftError } from '../../base/index.js';
import {
  Branch,
  blankResult,
  ComparedPart,
  type Comparison,
  ConditionKind,
  codeNumber,
  codeOf,
  isKeptUnique,
  type Operation,
  OperationKind,
  type OperationOutcome,
  type OperationResult,
  refusalWords,
  type TransactionAnswer,
  type TransactionOperation,
  TransactionStatus,
} from '../../wire/index.js';
import type { MapSource } from '../map-source.js';
import { conflictAt } from '../outcome.js';
import type { RoutingTable } from '../routing-table.js';
import type { Coordinator } from '../transactions/coordinator.js';
import type { RefusableTransaction } from '../transactions/recorded-refusals.js';
import type { KnownTransaction } from '../transactions/request.js';
import type { Identity } from '../transactions/steps.js';
import { revisionIs, type UniqueChecks } from './checks.js';
import { nextIdentity } from './identity.js';

const refusedCode = codeNumber('NOT_UNIQUE');

export type UniqueWritesParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly maps: MapSource;
  readonly routes: RoutingTable;
  readonly checks: UniqueChecks;
  readonly coordinator: Pick<Coordinator, 'run'>;
  /** Throws once the client has a map of another history. */
  readonly checkHistory: () => void;
};

/** The shard wants to know that nobody else has the value. */
export const isUnlookedFor = (error: unknown): error is RingraftError =>
  isRingraftError(error, 'NOT_UNIQUE') && error.fields.index === undefined;

/** The same of an operation of a transaction. */
export const isUnlookedForIn = ({ status, outcomes }: TransactionAnswer): boolean =>
  status === TransactionStatus.Impossible && outcomes[0]?.code === refusedCode;

export class UniqueWrites {
  constructor(private readonly parts: UniqueWritesParts) {}

  /**
   * `asked`: what a shard has refused. Its identity, if it has one, stands for that refusal, so this goes on under the next one.
   *
   * The outcome comes from the home shard alone, never from what the index holds now: a repeated request gets its first response.
   */
  async run(
    asked: RefusableTransaction,
    identity: Identity | undefined,
    timeoutMs: number,
  ): Promise<TransactionAnswer> {
    const { clock, random, maps, coordinator } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    let obstacle = 'others write the same values at the same time';
    const leftMs = (): number => {
      const left = deadlineMs - clock.nowMs();
      if (left > 0) return left;
      throw new RingraftError('BUSY', `${obstacle}; nothing was changed`);
    };
    if (!this.knowsUniqueIndex(asked)) await maps.fetch(leftMs());
    let name = identity && nextIdentity(identity);
    // An outdated comparison may be one of the caller's, which only the caller can renew.
    const hasNeeds = asked.comparisons.some(({ isNeeded }) => isNeeded);
    const between = new GrowingRest(clock, random);
    for (;;) {
      this.parts.checkHistory();
      const checked = await this.check(asked, leftMs());
      const answer = checked && (await coordinator.run(checked, name, leftMs()));
      if (answer === undefined || isUnlookedForIn(answer)) {
        // The shards and this client's map disagree about the indexes. A shard's refusal uses up the identity.
        obstacle = 'the unique indexes of the bucket are being changed';
        if (answer !== undefined) name &&= nextIdentity(name);
        await maps.fetch(leftMs());
      } else if (answer.status !== TransactionStatus.Outdated || hasNeeds) return answer;
      await between.rest();
    }
  }

  /** undefined: an index or a bucket of this client's map is gone. */
  private async check(asked: RefusableTransaction, timeoutMs: number): Promise<RefusableTransaction | undefined> {
    try {
      return await this.parts.checks.check(asked, timeoutMs);
    } catch (error) {
      if (isRingraftError(error, 'NOT_FOUND')) return undefined;
      throw error;
    }
  }

  private knowsUniqueIndex({ thenDo, elseDo }: KnownTransaction): boolean {
    const written = new Set([...thenDo, ...elseDo].map(({ bucketId }) => bucketId));
    return this.parts.routes.map.buckets.some(({ id, indexes = [] }) => written.has(id) && indexes.some(isKeptUnique));
  }

  /** The same as the operation, which was refused: a put, an increment or an append. */
  async write(operation: Operation, deadlineMs: number): Promise<OperationResult> {
    const { kind, bucketId, key, value, ttlMs, lease, clientId, sequence } = operation;
    if (lease !== undefined) {
      const message = 'a key that hangs on a lease brings in no value that may exist once: put it without the lease';
      throw new RingraftError('BAD_REQUEST', message);
    }
    const sized = { maxValueBytes: 0, maxVersions: 0 };
    const write: TransactionOperation = { kind, bucketId, key, value, ttlMs, place: 0, ...sized };
    const read = { ...write, kind: OperationKind.Get, value: emptyBytes, ttlMs: 0, place: 1 };
    const transaction = {
      comparisons: conditionOf(operation),
      thenDo: [write],
      elseDo: [read],
      home: { bucketId, key },
    };
    const identity = clientId.length === 0 ? undefined : { clientId, sequence };
    const { status, branch, outcomes } = await this.run(transaction, identity, deadlineMs - this.parts.clock.nowMs());
    if (status === TransactionStatus.Impossible) {
      const [{ code }] = outcomes as readonly [OperationOutcome];
      const refusal = codeOf(code) ?? 'BAD_REQUEST';
      throw new RingraftError(refusal, `nothing was written: ${refusalWords(code) ?? refusal}`);
    }
    // The other outcomes are those of gates.
    const { revision = 0, number = 0 } = outcomes.find(({ place }) => place <= read.place) ?? {};
    if (branch !== Branch.Then) throw conflictAt(revision);
    return { ...blankResult(), found: true, revision, number };
  }
}

function conditionOf(operation: Operation): readonly Comparison[] {
  const { condition, expectedRevision, expectedValue } = operation;
  if (condition === ConditionKind.None) return [];
  if (condition !== ConditionKind.Value) return [revisionIs(operation, expectedRevision)];
  return [{ ...revisionIs(operation, 0), part: ComparedPart.Value, value: expectedValue }];
}
