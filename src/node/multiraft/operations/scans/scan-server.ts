/**
 * Serves the pages of scans: the keys, in order, of the requested shards that have a replica on this node.
 *
 * Invariants:
 * 1. Every shard in a page has passed the read barrier during that page's request. At level `one`, a
 *    complete local replica is enough, even one that has not applied a split yet. Any other shard is listed in
 *    `notLed`, and none of its keys is in the page.
 * 2. No replica's state was replaced, even in part, while the page was read.
 * 3. Shards are interpreted by the client's map. A shard that was split since is served with all its halves, or not at
 *    all.
 * 4. A page is admitted by `ScanAdmission` only after the leaders have responded, so an admitted page never waits for
 *    another node.
 */

import { emptyBytes, isRingraftError, RingraftError, type ShardId, userKeyOf } from '../../../../base/index.js';
import { ringHash } from '../../../../protocol/ring/index.js';
import {
  type BusMessage,
  type BusSubscription,
  type LargeResponsePacer,
  minLargeResponseBytes,
} from '../../../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  checkServedLevel,
  codeNumber,
  decodeScanRequest,
  emptyScanPage,
  encodeScanPage,
  lockPrefixOf,
  parseFilterField,
  responseTooLargeAdvice,
  type ScanRequest,
  type ShardScanPage,
  scanSubject,
} from '../../../../protocol/wire/index.js';
import type { PageBudget, ScanPageResult, ScanQuery } from '../../../../storage/state-machine/index.js';
import type { LeaderlessBucket, LeaderlessService } from '../../../leaderless/index.js';
import type { ScanSnapshots } from '../../backups/scan-snapshots.js';
import type { HostContext } from '../../context.js';
import type { RaftGroup } from '../../groups/group.js';
import { MapHistoryCheck, otherHistoryMessage } from '../../map/history-check.js';
import type { ReadBarrier } from '../reads/read-barrier.js';
import { damagedReadMessage } from '../results.js';
import { validateKeyPrefix } from '../validation/ordered-checks.js';
import { IndexQueries, type ResolvedIndexQuery } from './index-queries.js';
import { ScanAdmission } from './scan-admission.js';

/** The space reserved in a message for everything but the key-value pairs. */
const pageOverheadBytes = 16 * 1024;
const maxPageKeys = 10_000;
/**
 * A time at which no TTL has expired yet, for scans that include expired keys. The record of a deleted key has an even
 * earlier expiry, and stays hidden.
 */
const beforeAnyExpiryMs = 1;
/** The assumed fraction of index entries that match the key prefix of a find, or the filter of a scan. */
const assumedFilterSelectivity = 1 / 16;
const maxKeyBytesInError = 200;

export type ScanServerDeps = HostContext & {
  readonly largeResponses: LargeResponsePacer;
  readonly readBarrier: Pick<ReadBarrier, 'confirm'>;
  readonly scanSnapshots: Pick<ScanSnapshots, 'acquire'>;
  readonly leaderless: () => LeaderlessService | undefined;
  /** A count that rises with every point operation. */
  readonly pointOperationCount: () => number;
};

type RespondWithPage = (page: ShardScanPage) => void;

/**
 * A received request. `whenAdmitted` runs `read` once the request is admitted, and the admission lasts until the page is
 * answered.
 */
type ReceivedScan = {
  readonly request: ScanRequest;
  readonly respond: RespondWithPage;
  readonly whenAdmitted: (read: (budget: PageBudget) => void) => void;
};

export class ScanServer {
  private subscription: BusSubscription | undefined;
  private scanCount = 0;
  private readonly admission: ScanAdmission;
  private readonly indexQueries: IndexQueries;
  private readonly historyCheck = new MapHistoryCheck();

  constructor(private readonly deps: ScanServerDeps) {
    this.indexQueries = new IndexQueries(deps);
    this.admission = new ScanAdmission({ ...deps, maxPageReadBytes: deps.options.limits.maxPageReadBytes });
  }

  get counters(): Readonly<Record<string, number>> {
    return { scans: this.scanCount, ...this.admission.counters };
  }

  start(): void {
    const { bus, options } = this.deps;
    const subject = scanSubject(options.cluster, options.nodeId);
    this.subscription = bus.subscribe('client', subject, (message) => this.receive(message));
  }

  stop(): void {
    this.subscription?.unsubscribe();
    this.admission.stop();
  }

  private receive(message: BusMessage): void {
    const { replyTo } = message;
    if (replyTo === undefined) return;
    let releaseAdmission = (): void => {};
    const respond: RespondWithPage = (page) => {
      this.respond(replyTo, page);
      releaseAdmission();
    };
    const refuse = (error: unknown): void => {
      if (!isRingraftError(error)) throw error;
      respond(errorPage(error.code, error.message));
    };
    try {
      // The payload is copied, because a waiting request must not retain the connection's whole read buffer.
      const request = decodeScanRequest(Buffer.from(message.payload));
      const { length } = message.payload;
      const deadlineMs = this.admission.deadlineOf(request);
      const whenAdmitted: ReceivedScan['whenAdmitted'] = (read) =>
        this.admission.add(deadlineMs, length, {
          request,
          refuse,
          read: (budget, end) => {
            releaseAdmission = end;
            try {
              read(budget);
            } catch (error) {
              refuse(error);
            }
          },
        });
      this.serve({ request, respond, whenAdmitted });
    } catch (error) {
      refuse(error);
    }
  }

  private respond(replyTo: string, page: ShardScanPage): void {
    const { bus, largeResponses } = this.deps;
    const payload = encodeWithinPayload(page, bus.maxPayloadBytes);
    const send = (): void => bus.publish('client', replyTo, payload);
    if (payload.length < minLargeResponseBytes) {
      send();
      return;
    }
    const refuse = (): void =>
      this.respond(replyTo, errorPage('BUSY', 'this node has too many responses waiting to be sent; retry later'));
    largeResponses.add(replyTo, { bytes: payload.length, bufferedBytes: payload.length, send, refuse });
  }

  private serve(scan: ReceivedScan): void {
    const { request, respond } = scan;
    this.scanCount++;
    if (request.level > ConsistencyLevel.One || request.level === ConsistencyLevel.Quorum) {
      respond(errorPage('BAD_REQUEST', `the consistency of a scan must be linearizable or one, not ${request.level}`));
      return;
    }
    const { localMap, store } = this.deps;
    checkServedLevel(localMap.current);
    if (!this.historyCheck.sharesHistory(localMap.current, request.mapEpoch, request.mapBranches)) {
      respond(errorPage('WRONG_SHARD', otherHistoryMessage));
      return;
    }
    if (localMap.bucket(request.bucketId) === undefined || store.isDropped(request.bucketId)) {
      const { code, message } = localMap.missingBucketError(request.bucketId, request.mapEpoch);
      respond(errorPage(code, message));
      return;
    }
    const bucket = localMap.bucket(request.bucketId);
    if (request.snapshot) {
      scan.whenAdmitted((budget) => this.readSnapshot(scan, request.snapshot as string, budget));
      return;
    }
    if (bucket?.merging !== undefined) {
      scan.whenAdmitted((budget) => this.scanLeaderless(scan, bucket as LeaderlessBucket, budget));
      return;
    }
    const { shardCount = 0 } = request;
    const validationError = bucket?.ordered && validateKeyPrefix(bucket, request.query?.prefix ?? request.gte);
    if (validationError) respond(errorPage('BAD_REQUEST', validationError));
    else if (request.shards.length === 0 || shardCount === 0)
      respond(
        errorPage('BAD_REQUEST', 'a scan request must name at least one shard, and the number of shards in its map'),
      );
    // The client has a newer map.
    else if (shardCount > localMap.current.shards.length) respond(emptyScanPage(request.shards));
    else this.scanShards(scan, shardCount);
  }

  private scanShards({ request, respond, whenAdmitted }: ReceivedScan, shardCount: number): void {
    const { localMap, groups, readBarrier } = this.deps;
    const indexQuery = this.indexQueries.resolveQuery(request);
    const mayBeUnsplit = request.level === ConsistencyLevel.One && indexQuery === undefined;
    const confirmedReplicas: ConfirmedReplicas = new Map();
    const notLed = new Set<number>();
    const localShardCount = localMap.current.shards.length;
    const withChildShards = (shard: ShardId): readonly ShardId[] =>
      localMap.shard(shard) === undefined
        ? [shard]
        : [shard, ...localMap.childShardsOf(shard, shardCount).map(({ id }) => id)];
    const requestedShards = (request.shards as ShardId[]).map((shard) => ({ shard, parts: withChildShards(shard) }));
    const read = (): void => {
      for (const { shard, parts: currentShardIds } of requestedShards)
        if (notLed.has(shard)) for (const currentShardId of currentShardIds) confirmedReplicas.delete(currentShardId);
      const areHoldersUnchanged = (): boolean =>
        [...confirmedReplicas].every(([id, { group }]) => this.replicaHoldingKeysOf(id as ShardId) === group);
      const isStillValid = (): boolean =>
        localMap.current.shards.length === localShardCount &&
        areReplicasUnchanged(confirmedReplicas) &&
        (!mayBeUnsplit || areHoldersUnchanged());
      const confirmedRead = { confirmedReplicas, notLed: [...notLed], isStillValid };
      if (confirmedReplicas.size === 0) respond(emptyScanPage(request.shards));
      else whenAdmitted((budget) => this.readPage(request, indexQuery, confirmedRead, budget, respond));
    };
    let pendingConfirmations = requestedShards.reduce(
      (sum, { parts: currentShardIds }) => sum + currentShardIds.length,
      0,
    );
    for (const { shard, parts: currentShardIds } of requestedShards) {
      for (const currentShardId of currentShardIds) {
        const group = mayBeUnsplit ? this.replicaHoldingKeysOf(currentShardId) : groups.get(currentShardId);
        const settle = (isConfirmed: boolean): void => {
          if (isConfirmed && group !== undefined)
            confirmedReplicas.set(currentShardId, { group, installCount: group.installCount });
          else notLed.add(shard);
          if (--pendingConfirmations === 0) read();
        };
        if (group?.isReadable !== true || this.shouldDeferToOthers(group)) settle(false);
        else if (indexQuery !== undefined && !this.indexQueries.canServe(group, indexQuery)) settle(false);
        else if (request.level === ConsistencyLevel.One) settle(true);
        else readBarrier.confirm(group, 'scan', (index) => settle(index !== undefined));
      }
    }
  }

  /** The shard's replica, or the replica that still has its keys: without a majority a split is never applied. */
  private replicaHoldingKeysOf(shardId: ShardId): RaftGroup | undefined {
    const { localMap, groups, store } = this.deps;
    const ownGroup = groups.get(shardId);
    const shard = localMap.shard(shardId);
    if (ownGroup !== undefined || shard?.split === undefined) return ownGroup;
    const parentGroup = this.replicaHoldingKeysOf(shard.split.from);
    if (parentGroup === undefined || parentGroup.raft.appliedIndex === 0) return undefined;
    return (store.arcOf(parentGroup.shardId)?.end ?? 0) >= shard.arcEnd ? parentGroup : undefined;
  }

  private readSnapshot({ request, respond }: ReceivedScan, id: string, budget: PageBudget): void {
    if (request.query != null)
      throw new RingraftError('BAD_REQUEST', 'a read snapshot cannot be combined with an index query');
    const { view, atMs, share } = this.deps.scanSnapshots.acquire(id, request.bucketId);
    const range = { gte: request.gte, lt: request.lt.length === 0 ? undefined : request.lt };
    const filter = parseFilterField(request);
    const accept = (key: Buffer): boolean => filter === undefined || filter.matches(userKeyOf(key));
    const selection = { accept, share: share * (filter === undefined ? 1 : assumedFilterSelectivity) };
    const query = { ...this.pageOptionsOf(request, budget, atMs), ...range, ...selection };
    view.scan(query, (error, { pairs, more, resumeAfter }) => {
      if (error !== undefined) respond(errorPage('CORRUPT', damagedReadMessage(error)));
      else respond({ ...emptyScanPage([]), pairs: [...pairs], more, resumeAfter });
    });
  }

  private pageOptionsOf(request: ScanRequest, budget: PageBudget, nowMs: number) {
    const maxBytes = this.deps.bus.maxPayloadBytes - pageOverheadBytes;
    return {
      reverse: request.reverse,
      keysOnly: request.keysOnly,
      withSizes: request.withSizes === true,
      isBulk: request.isBulk === true,
      limit: Math.min(request.limit || maxPageKeys, maxPageKeys),
      maxBytes: request.maxBytes > 0 ? Math.min(request.maxBytes, maxBytes) : maxBytes,
      budget,
      nowMs: request.withOver ? beforeAnyExpiryMs : nowMs,
    };
  }

  private scanLeaderless({ request, respond }: ReceivedScan, bucket: LeaderlessBucket, budget: PageBudget): void {
    const leaderless = this.deps.leaderless();
    if (leaderless === undefined) {
      respond(errorPage('BUSY', 'this node is still starting; retry shortly'));
      return;
    }
    const maxBytes = this.deps.bus.maxPayloadBytes - pageOverheadBytes;
    leaderless.scan(request, bucket, { maxBytes, budget }, (error, page) =>
      respond(error === undefined ? page : errorPage('CORRUPT', damagedReadMessage(error))),
    );
  }

  private leaseLookupFor(
    confirmedReplicas: ConfirmedReplicas,
    { bucketId }: ScanRequest,
  ): Pick<ScanQuery, 'attachmentOf'> {
    const { store, localMap } = this.deps;
    let leaseCount = 0;
    for (const { group } of confirmedReplicas.values()) leaseCount += store.leasesOf(group.shardId).size;
    if (leaseCount === 0) return {};
    const leaseTables = new Map(
      [...confirmedReplicas].map(([shardId, { group }]) => [shardId, store.leasesOf(group.shardId)]),
    );
    return { attachmentOf: (key) => leaseTables.get(localMap.shardAt(ringHash(key)))?.attachmentOf(bucketId, key) };
  }

  /** Whether another replica should answer, because the damaged local key index may hide keys. */
  private shouldDeferToOthers({ raft }: RaftGroup): boolean {
    return this.deps.store.damagedShards.indexDamage !== undefined && raft.configuration.voters.length > 1;
  }

  private readPage(
    request: ScanRequest,
    indexQuery: ResolvedIndexQuery | undefined,
    { confirmedReplicas, notLed, isStillValid }: ConfirmedRead,
    budget: PageBudget,
    respond: RespondWithPage,
  ): void {
    const basePage = emptyScanPage(notLed);
    if (!isStillValid()) {
      respond({ ...basePage, notLed: request.shards });
      return;
    }
    const { store, clock, localMap, groups } = this.deps;
    const prefix = request.query?.prefix ?? emptyBytes;
    const filter = parseFilterField(request);
    const leaseLookup = this.leaseLookupFor(confirmedReplicas, request);
    // The client leaves a lock's keys out of a scan, but the results of an index query show no lease, or only a count.
    const isHiddenLockKey = (key: Buffer): boolean =>
      (lockPrefixOf(userKeyOf(key))?.length ?? 0) > userKeyOf(prefix).length &&
      leaseLookup.attachmentOf?.(key) !== undefined;
    const isRequestedKey = (key: Buffer): boolean =>
      (indexQuery === undefined || !isHiddenLockKey(key)) &&
      (filter === undefined || filter.matches(userKeyOf(key))) &&
      (prefix.length === 0 || prefix.equals(key.subarray(0, prefix.length))) &&
      confirmedReplicas.has(localMap.shardAt(ringHash(key)));
    const pageOptions = {
      ...this.pageOptionsOf(request, budget, clock.wallMs()),
      accept: isRequestedKey,
      share:
        Math.min(1, confirmedReplicas.size / groups.size) *
        (prefix.length > 0 || filter !== undefined ? assumedFilterSelectivity : 1),
    };
    const sourceGroups = [...confirmedReplicas.values()].map(({ group }) => group);
    const isIndexComplete = (): boolean =>
      indexQuery === undefined || this.indexQueries.isBuiltInAll(sourceGroups, indexQuery);
    const onPageRead = (error: Error | undefined, { pairs, more, resumeAfter }: ScanPageResult): void => {
      // Checked after the read, because the read itself may have found the key index damaged.
      const mustRedirect = sourceGroups.some((group) => this.shouldDeferToOthers(group)) || !isIndexComplete();
      if (!isStillValid() || mustRedirect) respond({ ...basePage, notLed: request.shards });
      else if (error !== undefined) respond(errorPage('CORRUPT', damagedReadMessage(error)));
      else respond({ ...basePage, pairs: [...pairs], more, resumeAfter });
    };
    if (!isIndexComplete()) respond({ ...basePage, notLed: request.shards });
    else if (indexQuery === undefined) {
      const lt = request.lt.length === 0 ? undefined : request.lt;
      store.scan(request.bucketId, { ...pageOptions, gte: request.gte, lt, ...leaseLookup }, onPageRead);
    } else {
      const shardIds = sourceGroups.map(({ shardId }) => shardId);
      store.find(shardIds, { ...pageOptions, ...this.indexQueries.queryParametersOf(request, indexQuery) }, onPageRead);
    }
  }
}

/** The replicas that a page is read from, each with its count of snapshot installations before the read. */
type ConfirmedReplicas = Map<number, { readonly group: RaftGroup; readonly installCount: number }>;

/** `isStillValid` returns true if no shard was split and no state was replaced since the request arrived. */
type ConfirmedRead = {
  readonly confirmedReplicas: ConfirmedReplicas;
  readonly notLed: number[];
  readonly isStillValid: () => boolean;
};

function areReplicasUnchanged(confirmedReplicas: ConfirmedReplicas): boolean {
  for (const { group, installCount } of confirmedReplicas.values()) {
    if (!group.isReadable || group.installCount !== installCount) return false;
  }
  return true;
}

/**
 * Encodes the page, or an error if it is too large. A page has at least one pair, whose value may have been written
 * under a higher maximum payload.
 */
function encodeWithinPayload(page: ShardScanPage, maxPayloadBytes: number): Buffer {
  const payload = encodeScanPage(page);
  if (payload.length <= maxPayloadBytes) return payload;
  // A client resumes after the last pair if the page has no position, so a long key need not be sent twice.
  if (page.pairs.at(-1)?.key.equals(page.resumeAfter) === true && page.resumeAfter.length > 0)
    return encodeWithinPayload({ ...page, resumeAfter: emptyBytes }, maxPayloadBytes);
  const [pair] = page.pairs;
  const key = pair?.key.subarray(0, maxKeyBytesInError).toString() ?? '';
  const message = `the value of ${key} has ${pair?.value.length} bytes, but a NATS message can have at most ${maxPayloadBytes}: it ${responseTooLargeAdvice(payload.length)}; or scan keys only`;
  return encodeScanPage(errorPage('TOO_LARGE', message));
}

const errorPage = (code: Parameters<typeof codeNumber>[0], message: string): ShardScanPage => ({
  ...emptyScanPage([]),
  code: codeNumber(code),
  message,
});
