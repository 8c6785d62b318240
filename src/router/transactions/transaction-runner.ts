/** Implements `transact`: resolves the request's buckets, runs its loop and builds the result. */

import {
  concatLists,
  distinctItems,
  emptyBytes,
  isRingraftError,
  RingraftError,
  type Runtime,
  supports,
  toStoredKey,
} from '../../base/index.js';
import type { TransactionCall, TransactionResult } from '../../protocol/calls/index.js';
import {
  type BucketResolver,
  CallDeadline,
  checkFirstKey,
  conditionsOf,
  digestsOf,
  firstKeyOf,
  isBucketGone,
  isIdOfCall,
  referencedKeys,
  resolveTransaction,
  sessionOfRequestId,
  transactionResultOf,
} from '../../protocol/calls/index.js';
import {
  encodeBucketIds,
  featureLevelOf,
  formatScope,
  type KeyName,
  type MapBucket,
  OperationKind,
  scopeOfKeys,
  type TransactionStepResponse,
} from '../../protocol/wire/index.js';
import { type BucketNames, minMapRefetchAgeMs } from '../cluster-map/bucket-names.js';
import { checkKeepsLifetimes, keepsLifetimes } from '../cluster-map/level-gate.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import { newClientId } from '../pipeline/sequence-window.js';
import type { TransactionComponents } from './components.js';
import type { TransactionExecution } from './execution.js';
import { asNotHappened } from './prepare-phase.js';
import { type RefusableTransaction, throwIfRefused } from './recorded-refusals.js';
import { checkRecordedScope, keyScopeOf } from './recorded-scope.js';
import { claimHome, type HomeKey } from './request-home.js';
import { type RequestAnchor, RequestRecord } from './request-record.js';
import type { CallOrdering, RequestIdentity } from './steps.js';
import type { TransactionBatchMember } from './transaction-batch.js';
import { type ResolvedRequest, TransactionLoop } from './transaction-loop.js';

export type TransactionRunnerDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly routes: RoutingTable;
  readonly buckets: BucketNames;
  /**
   * Returns the coordinator and the other components that run transactions. They are replaced after a rollback or a new
   * bootstrap of the cluster.
   */
  readonly components: () => TransactionComponents;
  readonly callOrdering: CallOrdering;
};

type BucketsByName = ReadonlyMap<string, MapBucket>;
type TransactionRun = Pick<RefusableTransaction, 'execution' | 'batchMember'> & {
  readonly call: TransactionCall;
  readonly deadline: CallDeadline;
  readonly bucketNames: readonly string[];
  /** The identity under which the caller may repeat the request. */
  readonly identity: RequestIdentity | undefined;
  /** Set if the request id stands for the call. Otherwise the outcome is recorded with the request's own first key. */
  home: HomeKey | undefined;
  digests: RefusableTransaction['digests'];
};

const isSameHome = (a: HomeKey, b: HomeKey): boolean => a.bucket === b.bucket && a.key.equals(b.key);

/** A sequence that is used again must not show one key's counter as that of another. */
function mayReturnOtherCounter({ do: thenBranch = [], else: elseBranch = [] }: TransactionCall['request']): boolean {
  const operations = concatLists(thenBranch, elseBranch);
  return operations.length > 1 && operations.some(({ op }) => op === 'incr' || op === 'append');
}

const hasKeepLifetime = ({ do: thenBranch = [], else: elseBranch = [] }: TransactionCall['request']): boolean =>
  concatLists(thenBranch, elseBranch).some((work) => 'keepLifetime' in work && work.keepLifetime === true);

function digestsFor({ call, home }: TransactionRun): TransactionRun['digests'] {
  const { request, options, session } = call;
  // The attempts that share a receipt may name different keys, and have no results.
  const needsDigests = options.requestId === undefined ? session && mayReturnOtherCounter(request) : !request.receipt;
  if (!needsDigests) return undefined;
  const firstKey = home && firstKeyOf(request, call.bucket);
  return digestsOf(call, firstKey && !isSameHome(home, firstKey) ? firstKey : undefined);
}

const writesOf = ({ thenDo, elseDo }: RefusableTransaction): readonly KeyName[] =>
  concatLists(thenDo, elseDo).filter(({ kind }) => kind !== OperationKind.Get);

export class TransactionRunner {
  constructor(private readonly deps: TransactionRunnerDeps) {}

  async run(
    call: TransactionCall,
    execution: TransactionExecution,
    batchMember: TransactionBatchMember | undefined,
  ): Promise<TransactionResult> {
    const { request } = call;
    const { requestId } = call.options;
    const deadline = new CallDeadline(this.deps.clock, call.timeoutMs, call.deadlineMs - call.timeoutMs);
    const { routes, buckets } = this.deps;
    if (!routes.isServed) await buckets.waitUntilServed(deadline.remainingMs);
    if (!keepsLifetimes(routes.map) && hasKeepLifetime(request)) {
      await buckets.confirm(deadline.remainingMs);
      checkKeepsLifetimes(routes.map);
    }
    const run: TransactionRun = {
      call,
      deadline,
      execution,
      batchMember,
      bucketNames: bucketNamesOf(call),
      identity: requestId === undefined ? call.session : sessionOfRequestId(requestId),
      digests: undefined,
      home: undefined,
    };
    let response: TransactionStepResponse;
    try {
      if (!call.hasSessionId && isIdOfCall(requestId, request, call.bucket)) run.home = await this.homeOf(run);
      run.digests = digestsFor(run);
      response = await new TransactionLoop(await this.resolve(run), call.deadlineMs).run();
    } catch (error) {
      const earlierResponse = isRingraftError(error, 'NOT_FOUND') ? await this.outcomeAtAnchor(run) : undefined;
      response = earlierResponse ?? deadline.rethrowWithCallTimeout(error);
    }
    checkRecordedScope(response, call, run.home?.bucket ?? (requestId && firstKeyOf(request, call.bucket)?.bucket));
    checkFirstKey(response, run.digests);
    const result = transactionResultOf(throwIfRefused(response), call, run.digests);
    return run.bucketNames.some(this.isMirror) ? this.withMirrorReadsMarked(result) : result;
  }

  private readonly isMirror = (name: string): boolean => this.deps.buckets.known(name)?.mirror !== undefined;

  private withMirrorReadsMarked(result: TransactionResult): TransactionResult {
    const results = result.results.map((outcome) =>
      outcome.op === 'get' && this.isMirror(outcome.bucket) ? { ...outcome, maybeStale: true as const } : outcome,
    );
    return { ...result, results };
  }

  private async homeOf({ call, execution, bucketNames, identity }: TransactionRun): Promise<HomeKey | undefined> {
    const firstKey = firstKeyOf(call.request, call.bucket);
    if (firstKey === undefined || identity === undefined) return firstKey;
    const { coordinator } = this.deps.components();
    try {
      const request = { identity, firstKey, bucketNames, subjectPrefixes: call.subjectPrefixes };
      const home = await claimHome(request, coordinator.recordLookUp(execution, false, call.deadlineMs));
      if (isSameHome(home, firstKey)) return home;
      // A coordinator of release 0.6 makes no claim, and records the outcome with the first key.
      const bucket = this.deps.buckets.known(firstKey.bucket);
      if (bucket === undefined || bucket.merging !== undefined) return home;
      const ownKey = { bucketId: bucket.id, key: toStoredKey(bucket, firstKey.key) };
      const lookUp = coordinator.recordLookUp(execution, true, call.deadlineMs);
      const ownRecord = await lookUp(ownKey, identity).catch((error: unknown) => {
        if (!isBucketGone(error)) throw error;
      });
      return ownRecord === undefined ? home : firstKey;
    } catch (error) {
      throw asNotHappened(error);
    }
  }

  /** Resolves the request in the buckets that have its names now. */
  private async resolve(run: TransactionRun): Promise<ResolvedRequest> {
    const { call, deadline, execution, batchMember, identity, home } = run;
    const { bucket, request } = call;
    const bucketsByName = await this.resolveBucketsInTime(run);
    for (const mapBucket of bucketsByName.values()) this.deps.buckets.checkHistory(mapBucket);
    const resolveBucket: BucketResolver = (name = bucket) => bucketsByName.get(name) as MapBucket;
    const deps = this.deps.components();
    const conditions = conditionsOf(request, resolveBucket);
    const hasScope = bucketsByName.size > 1 && identity !== undefined;
    const { comparisons, thenDo, elseDo, primaryKey, receipt } = resolveTransaction(request, resolveBucket, home);
    // Hot path: spreads are measurably slower here.
    const transaction = {
      comparisons,
      thenDo,
      elseDo,
      primaryKey,
      receipt,
      maxJsonBytes: call.maxJsonBytes,
      digests: run.digests,
      scope: hasScope ? formatScope(scopeOfKeys(referencedKeys(request, bucket))) : undefined,
      keyScope:
        home && supports(featureLevelOf(this.deps.routes.map), 'outcomeOwners')
          ? keyScopeOf(call, home.bucket)
          : undefined,
      execution,
      batchMember,
    };
    if (batchMember !== undefined) batchMember.writtenKeys = writesOf(transaction);
    else if (call.needsFence)
      await this.deps.callOrdering.fenceKeys(
        writesOf(transaction),
        call,
        deadline.remainingMs(),
        execution.preparationScope,
      );
    const record =
      identity === undefined
        ? batchMember && new RequestRecord(this.newIdentity())
        : new RequestRecord(identity, this.anchorOf(run, transaction), primaryKey);
    const inNewBuckets = async () =>
      (await this.isAnyBucketRecreated(bucketsByName, deadline)) ? this.resolve(run) : undefined;
    const uniqueness = batchMember === undefined ? 'unchecked' : 'speculative';
    return { deps, transaction, conditions, uniqueness, record, inNewBuckets };
  }

  private async isAnyBucketRecreated(bucketsByName: BucketsByName, deadline: CallDeadline): Promise<boolean> {
    const { buckets } = this.deps;
    await buckets.confirm(deadline.remainingMs);
    return [...bucketsByName.values()].some((bucket) => !buckets.isSame(bucket, buckets.known(bucket.name) ?? bucket));
  }

  /**
   * A request needs an anchor if it writes another bucket than its first. An attempt with a receipt may write less than the
   * one that committed, so it looks there too. For the writes of one ordered bucket that would cost a step, which is saved.
   */
  private anchorOf(
    { call, bucketNames, home }: TransactionRun,
    transaction?: RefusableTransaction,
  ): RequestAnchor | undefined {
    const { request } = call;
    const hasReceipt = request.receipt !== undefined;
    if (bucketNames.length === 1 && !hasReceipt) return undefined;
    const { bucket, key } = home ?? (firstKeyOf(request, call.bucket) as HomeKey);
    const writes = concatLists(request.do ?? [], request.else ?? []).filter(({ op }) => op !== 'get');
    if (writes.some((write) => (write.bucket ?? call.bucket) !== bucket)) {
      const bucketIds = new Set((transaction ? writesOf(transaction) : []).map(({ bucketId }) => bucketId));
      return { bucket, key, writtenBuckets: encodeBucketIds([...bucketIds]) };
    }
    const isSaved = bucketNames.length === 1 && writes.length > 0 && this.deps.buckets.known(bucket)?.ordered;
    return hasReceipt && !isSaved ? { bucket, key, writtenBuckets: emptyBytes } : undefined;
  }

  /** The outcome of an earlier attempt of a request, one of whose buckets no longer exists. */
  private async outcomeAtAnchor(run: TransactionRun): Promise<TransactionStepResponse | undefined> {
    const { call, execution, identity } = run;
    if (identity === undefined) return undefined;
    const lookUp = this.deps.components().coordinator.recordLookUp(execution, true, call.deadlineMs);
    for (const record = new RequestRecord(identity, this.anchorOf(run)); ; record.advance()) {
      const response = await record.askAnchor(lookUp);
      const verdict = response && execution.recordResponse(response);
      if (verdict?.type !== 'unchecked') return verdict?.type === 'decided' ? response : undefined;
    }
  }

  private newIdentity(): RequestIdentity {
    return { clientId: Buffer.from(newClientId(this.deps.random), 'latin1'), sequence: 1 };
  }

  /** A call with little time still waits for one fresh map, so that it learns whether a bucket exists. */
  private resolveBucketsInTime(run: TransactionRun): BucketsByName | Promise<BucketsByName> {
    const { buckets, clock } = this.deps;
    const { call, execution, deadline, bucketNames: names } = run;
    const onlyBucket = names.length === 1 ? buckets.known(names[0] as string) : undefined;
    if (onlyBucket !== undefined && onlyBucket.merging === undefined)
      return new Map<string, MapBucket>().set(names[0] as string, onlyBucket);
    const bucketsByName = this.findBuckets(names, deadline);
    if (names.every((name) => buckets.known(name) !== undefined)) return bucketsByName;
    return execution
      .waitFor(bucketsByName, Math.max(4 * minMapRefetchAgeMs, call.deadlineMs - clock.nowMs()))
      .then((isInTime) => {
        if (isInTime) return bucketsByName;
        throw new RingraftError('UNREACHABLE', `no node sent the cluster map within ${Math.round(call.timeoutMs)} ms`);
      });
  }

  private async findBuckets(names: readonly string[], deadline: CallDeadline): Promise<BucketsByName> {
    const { buckets } = this.deps;
    const bucketsByName = new Map<string, MapBucket>();
    for (const name of names) {
      // The client refuses a transaction on a leaderless bucket itself, so no node would report that the bucket was
      // recreated with another mode.
      if (buckets.known(name)?.merging !== undefined) await buckets.confirm(deadline.remainingMs);
      const mapBucket = buckets.known(name) ?? (await buckets.find(name));
      if (mapBucket.merging !== undefined) {
        throw new RingraftError(
          'BAD_REQUEST',
          `bucket ${name} is leaderless, and leaderless buckets do not support transactions`,
        );
      }
      bucketsByName.set(name, mapBucket);
    }
    return bucketsByName;
  }
}

function bucketNamesOf({ bucket, request }: TransactionCall): readonly string[] {
  const operations = concatLists(request.do ?? [], request.else ?? []);
  const parts = concatLists(concatLists(request.if ?? [], operations), request.receipt ? [request.receipt] : []);
  return distinctItems(
    parts.map((part) => part.bucket ?? bucket),
    Object.is,
    String,
  );
}
