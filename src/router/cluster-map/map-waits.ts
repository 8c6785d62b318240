/**
 * Lets calls wait for a newer cluster map: for their bucket, or for a feature level.
 *
 * Invariants:
 * 1. A wait ends with its call's deadline or cancellation.
 * 2. Calls that were made together share each lookup and its outcome, however late they are dispatched.
 * 3. A lookup that began before a call was made never tells it that there is no bucket.
 */
import { type Clock, isRingraftError, RingraftError } from '../../base/index.js';
import { CallDeadline, type KeyCall, type Settled } from '../../protocol/calls/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import type { RoutedCall } from '../routed-call.js';
import { type BucketNames, minMapRefetchAgeMs } from './bucket-names.js';
import { keepsLifetimes, unservedLevelError } from './level-gate.js';
import type { MapSource } from './map-source.js';
import type { RoutingTable } from './routing-table.js';

export type MapWaitsDeps = {
  readonly clock: Clock;
  readonly maps: MapSource;
  readonly routes: RoutingTable;
  readonly buckets: BucketNames;
  readonly isClosed: () => boolean;
};

const lookupErrors = new WeakSet<Error>();

function asLookupError(error: Error): Error {
  lookupErrors.add(error);
  return error;
}

const hadNoEffect = (outcome: Settled<unknown>): outcome is Settled<unknown> & { readonly ok: false } =>
  !outcome.ok && !(isRingraftError(outcome.error) && outcome.error.happened !== 'no');

export const isBadRequestOutcome = (outcome: Settled<unknown>): boolean =>
  hadNoEffect(outcome) && isRingraftError(outcome.error, 'BAD_REQUEST');

/** A multi-key call is rejected as a whole if its bucket could not be looked up. */
export const findLookupError = (outcomes: readonly Settled<unknown>[]): Error | undefined =>
  outcomes.every(hadNoEffect) ? outcomes.find(({ error }) => lookupErrors.has(error))?.error : undefined;

/** A call that is made later than this after a lookup began gets its own, since a node's map may lag. */
const lookupSharingWindowMs = 50;
const maxCachedLookups = 256;

type Lookup = {
  readonly outcome: Promise<MapBucket | undefined>;
  readonly startedAtMs: number;
  /** It serves the calls that were made before this time. */
  joinableUntilMs: number;
  isRunning: boolean;
};
type ResumeCall = (bucket: MapBucket) => void;

export class MapWaits {
  private readonly lookups = new Map<string, Lookup>();

  constructor(private readonly deps: MapWaitsDeps) {}

  /** The call's bucket, unless the call needs a newer map. */
  cachedBucketFor(call: KeyCall): MapBucket | undefined {
    return this.lacksLevelFor(call) ? undefined : this.deps.routes.bucket(call.bucket);
  }

  private lacksLevelFor({ options }: KeyCall): boolean {
    return options.keepLifetime === true && !keepsLifetimes(this.deps.routes.map);
  }

  /** Waits for the call's bucket. If the call needs a higher feature level, it first asks whether that has been reached. */
  waitForBucket(routedCall: RoutedCall, resume: ResumeCall): void {
    const { clock, maps, routes, buckets } = this.deps;
    const { call } = routedCall;
    const lacksLevel = this.lacksLevelFor(call);
    // Such a lookup must last as long as its call, and no longer.
    const ownTimeoutMs = lacksLevel || !routes.isServed ? call.timeoutMs : undefined;
    const startMs = clock.nowMs();
    const waitForBucket = async (): Promise<MapBucket> => {
      const stepMs = ownTimeoutMs === undefined ? undefined : new CallDeadline(clock, ownTimeoutMs).remainingMs;
      if (lacksLevel) await buckets.confirm(stepMs);
      return buckets.find(call.bucket, undefined, stepMs);
    };
    const makeTimeoutError = (): Error => {
      if (!routes.isServed) return asLookupError(unservedLevelError(routes.map));
      const hasNodeResponded =
        routes.bucket(call.bucket) === undefined && maps.ageMs() <= clock.nowMs() - startMs + minMapRefetchAgeMs;
      const message = `no node sent the cluster map within ${Math.round(call.timeoutMs)} ms`;
      return asLookupError(hasNodeResponded ? buckets.noManager() : new RingraftError('UNREACHABLE', message));
    };
    const lookup = () => waitForBucket().catch((error: Error) => Promise.reject(asLookupError(error)));
    this.wait(routedCall, `find ${lacksLevel} ${ownTimeoutMs} ${call.bucket}`, lookup, makeTimeoutError, resume);
  }

  /** After a node has reported that the bucket is gone. Fails the call with that error unless the name has a new bucket. */
  resumeInSuccessorOfRemoved(routedCall: RoutedCall, removedBucket: MapBucket, error: Error, resume: ResumeCall): void {
    const lookup = () => this.deps.buckets.after(removedBucket);
    this.wait(routedCall, `removed ${removedBucket.id}`, lookup, () => error, resume);
  }

  /** After the client has refused the call for this kind of bucket, which no node could then report as gone. */
  resumeIfBucketReplaced(routedCall: RoutedCall, bucket: MapBucket, error: Error, resume: ResumeCall): void {
    const lookup = () => this.deps.buckets.successorOf(bucket);
    this.wait(routedCall, `refused ${bucket.id}`, lookup, () => error, resume);
  }

  private wait(
    routedCall: RoutedCall,
    lookupKey: string,
    lookup: () => Promise<MapBucket | undefined>,
    makeError: () => Error,
    resume: ResumeCall,
  ): void {
    const { clock, routes, isClosed } = this.deps;
    const { call, scope } = routedCall;
    const finish = (bucket?: MapBucket, error?: Error): void => {
      timer.cancel();
      if (call.isSettled) return;
      if (isClosed()) routedCall.reject(asLookupError(new RingraftError('CLOSED', 'the client was closed')));
      else if (bucket === undefined) routedCall.reject(error ?? makeError());
      else if (routes.isLost(bucket)) this.waitForBucket(routedCall, resume);
      else resume(bucket);
    };
    const timer = clock.after(Math.max(0, call.deadlineMs - clock.nowMs()), () => finish());
    scope.addCancelCallback(() => timer.cancel());
    this.shareLookup(call, `${lookupKey} ${routes.generation}`, lookup).then(finish, (error: Error) =>
      finish(undefined, error),
    );
  }

  private shareLookup(call: KeyCall, lookupKey: string, start: () => Lookup['outcome']): Lookup['outcome'] {
    const lookups = this.lookups;
    const { clock } = this.deps;
    const calledAtMs = Math.min(clock.nowMs(), call.bulkGroup?.submittedMs ?? call.deadlineMs - call.timeoutMs);
    const existingLookup = lookups.get(lookupKey);
    // An unordered read is the copy of an earlier one, which it only tries to speed up.
    const isCopy = !call.isWrite && call.access !== call;
    if (existingLookup !== undefined && calledAtMs <= existingLookup.startedAtMs) return existingLookup.outcome;
    if (
      existingLookup !== undefined &&
      (calledAtMs < existingLookup.joinableUntilMs || (isCopy && existingLookup.isRunning))
    ) {
      const lookUpAgain = (): Lookup['outcome'] => {
        if (lookups.get(lookupKey) === existingLookup) lookups.delete(lookupKey);
        return this.shareLookup(call, lookupKey, start);
      };
      return existingLookup.outcome.then(
        (bucket) => bucket ?? lookUpAgain(),
        (error: unknown) => (isRingraftError(error, 'NOT_FOUND') ? lookUpAgain() : Promise.reject(error)),
      );
    }
    const onEnd = (): void => {
      lookup.isRunning = false;
      lookup.joinableUntilMs = Math.min(lookup.joinableUntilMs, clock.nowMs());
    };
    const lookup: Lookup = {
      startedAtMs: clock.nowMs(),
      outcome: start().finally(onEnd),
      isRunning: true,
      joinableUntilMs: clock.nowMs() + lookupSharingWindowMs,
    };
    if (lookups.size === maxCachedLookups) lookups.clear();
    lookups.set(lookupKey, lookup);
    return lookup.outcome;
  }
}
