/**
 * Serves the pages of scans: the keys, in order, of the requested shards that have a replica on this node.
 *
 * Invariants:
 * 1. Every shard in a page was confirmed by its leader's ReadIndex during that page's request. At level `one`, a
 *    complete local replica is enough, even one that has not applied a split yet. Any other shard is listed in
 *    `notLed`, and none of its keys is in the page.
 * 2. No replica's state was replaced, even in part, while the page was read.
 * 3. Shards are interpreted by the client's map. A shard that was split since is served with all its halves, or not at
 *    all.
 * 4. A page is admitted by `ScanAdmission` only after the leaders have responded, so an admitted page never waits for
 *    another node.
 */

import {
  type Clock,
  emptyBytes,
  isRingraftError,
  type Logger,
  RingraftError,
  type ShardId,
  userKeyOf,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  type Bus,
  type BusMessage,
  type BusSubscription,
  type LargeResponses,
  minLargeBytes,
} from '../../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  codeNumber,
  decodeScanRequest,
  encodeScanPage,
  filterIn,
  responseNeedsWords,
  type ScanPage,
  type ScanRequest,
  scanSubject,
} from '../../../protocol/wire/index.js';
import type { PageBudget, ScanPageResult, ScanQuery, StateMachine } from '../../../storage/state-machine/index.js';
import type { Leaderless, LeaderlessBucket } from '../../leaderless/index.js';
import type { ScanSnapshots } from '../backups/scan-snapshots.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import { HistoryCheck, otherHistoryWords } from '../map/history-check.js';
import type { LocalMap } from '../map/local-map.js';
import { IndexQueries, type ResolvedIndexQuery } from './index-queries.js';
import { faultOfPrefix } from './ordered-checks.js';
import type { ReadIndexes } from './read-indexes.js';
import { damagedReadWords } from './results.js';
import { ScanAdmission } from './scan-admission.js';
import { ScanLayouts } from './scan-layouts.js';

/** The space reserved in a message for everything but the key-value pairs. */
const pageOverheadBytes = 16 * 1024;
const maxPageKeys = 10_000;
/**
 * A time at which no TTL has expired yet, for scans that include expired keys. The record of a deleted key has an even
 * earlier expiry, and stays hidden.
 */
const neverMs = 1;
/** The assumed fraction of index entries that match the key prefix of a find, or the filter of a scan. */
const prefixShare = 1 / 16;
const shownKeyBytes = 200;

export type ScanServerParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly store: StateMachine;
  readonly largeAnswers: LargeResponses;
  readonly options: HostOptions;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  readonly readIndexes: Pick<ReadIndexes, 'confirm'>;
  readonly scanSnapshots: Pick<ScanSnapshots, 'use'>;
  readonly leaderless: () => Leaderless | undefined;
  /** A count that rises with every point operation. */
  readonly demand: () => number;
};

type Answer = (page: ScanPage) => void;

/**
 * A received request. `inTurn` runs `read` once the request is admitted, and the admission lasts until the page is
 * answered.
 */
type ReceivedScan = {
  readonly request: ScanRequest;
  readonly answer: Answer;
  readonly inTurn: (read: (budget: PageBudget) => void) => void;
};

export class ScanServer {
  private subscription: BusSubscription | undefined;
  private scans = 0;
  private readonly admission: ScanAdmission;
  private readonly queries: IndexQueries;
  private readonly layouts = new ScanLayouts();
  private readonly history = new HistoryCheck();

  constructor(private readonly parts: ScanServerParts) {
    this.queries = new IndexQueries(parts);
    this.admission = new ScanAdmission({ ...parts, maxPageReadBytes: parts.options.limits.maxPageReadBytes });
  }

  get counters(): Readonly<Record<string, number>> {
    return { scans: this.scans, ...this.admission.counters };
  }

  start(): void {
    const { bus, options } = this.parts;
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
    let endTurn = (): void => {};
    const answer: Answer = (page) => {
      this.answer(replyTo, page);
      endTurn();
    };
    const refuse = (error: unknown): void => {
      if (!isRingraftError(error)) throw error;
      answer(failure(error.code, error.message));
    };
    try {
      // The payload is copied, because a waiting request must not retain the connection's whole read buffer.
      const request = decodeScanRequest(Buffer.from(message.payload));
      const { length } = message.payload;
      const deadlineMs = this.admission.deadlineOf(request);
      const inTurn: ReceivedScan['inTurn'] = (read) =>
        this.admission.add(deadlineMs, length, {
          request,
          refuse,
          read: (budget, end) => {
            endTurn = end;
            try {
              read(budget);
            } catch (error) {
              refuse(error);
            }
          },
        });
      this.serve({ request, answer, inTurn }, replyTo);
    } catch (error) {
      refuse(error);
    }
  }

  private answer(replyTo: string, page: ScanPage): void {
    const { bus, largeAnswers } = this.parts;
    const payload = encodeFitting(page, bus.maxPayloadBytes);
    const send = (): void => bus.publish('client', replyTo, payload);
    if (payload.length < minLargeBytes) {
      send();
      return;
    }
    const refuse = (): void =>
      this.answer(replyTo, failure('BUSY', 'this node has too many responses waiting to be sent; retry later'));
    largeAnswers.add(replyTo, { bytes: payload.length, heldBytes: payload.length, send, refuse });
  }

  private serve(asking: ReceivedScan, replyTo: string): void {
    const { request, answer } = asking;
    this.scans++;
    if (request.level > ConsistencyLevel.One || request.level === ConsistencyLevel.Quorum) {
      answer(failure('BAD_REQUEST', `the consistency of a scan must be linearizable or one, not ${request.level}`));
      return;
    }
    const { maps, store } = this.parts;
    if (!this.history.admits(maps.current, request.mapEpoch, request.mapBranches)) {
      answer(failure('WRONG_SHARD', otherHistoryWords));
      return;
    }
    if (maps.bucket(request.bucketId) === undefined || store.isDropped(request.bucketId)) {
      const { code, message } = maps.refusalOf(request.bucketId, request.mapEpoch);
      answer(failure(code, message));
      return;
    }
    const bucket = maps.bucket(request.bucketId);
    if (request.snapshot) {
      asking.inTurn((budget) => this.readSnapshot(asking, request.snapshot as string, budget));
      return;
    }
    if (bucket?.merging !== undefined) {
      asking.inTurn((budget) => this.scanLeaderless(asking, bucket as LeaderlessBucket, budget));
      return;
    }
    const shardCount = this.layouts.shardCountOf(request, replyTo, maps.current);
    const fault = bucket?.ordered && faultOfPrefix(bucket, request.query?.prefix ?? request.gte);
    if (fault || request.shards.length === 0)
      answer(failure('BAD_REQUEST', fault || 'a scan request must name at least one shard'));
    else if (shardCount === undefined) answer(emptyPage(request.shards));
    else {
      const noteAndAnswer: Answer = (page) => {
        if (page.code === 0 && page.notLed.length < request.shards.length)
          this.layouts.notePage(request, replyTo, shardCount, page);
        answer(page);
      };
      this.scanShards({ ...asking, answer: noteAndAnswer }, shardCount);
    }
  }

  private scanShards({ request, answer, inTurn }: ReceivedScan, shardCount: number): void {
    const { maps, groups, readIndexes } = this.parts;
    const asked = this.queries.asked(request);
    const mayBeUnsplit = request.level === ConsistencyLevel.One && asked === undefined;
    const confirmed: Confirmed = new Map();
    const notLed = new Set<number>();
    const countHere = maps.current.shards.length;
    const partsOf = (shard: ShardId): readonly ShardId[] =>
      maps.shard(shard) === undefined ? [shard] : [shard, ...maps.halvesOf(shard, shardCount).map(({ id }) => id)];
    const wholes = (request.shards as ShardId[]).map((shard) => ({ shard, parts: partsOf(shard) }));
    const read = (): void => {
      for (const { shard, parts } of wholes) if (notLed.has(shard)) for (const part of parts) confirmed.delete(part);
      const isHeld = (): boolean => [...confirmed].every(([id, { group }]) => this.holderOf(id as ShardId) === group);
      const isAsAsked = (): boolean =>
        maps.current.shards.length === countHere && isUnchanged(confirmed) && (!mayBeUnsplit || isHeld());
      const vouched = { confirmed, notLed: [...notLed], isAsAsked };
      if (confirmed.size === 0) answer(emptyPage(request.shards));
      else inTurn((budget) => this.readPage(request, asked, vouched, budget, answer));
    };
    let waiting = wholes.reduce((sum, { parts }) => sum + parts.length, 0);
    for (const { shard, parts } of wholes) {
      for (const part of parts) {
        const group = mayBeUnsplit ? this.holderOf(part) : groups.get(part);
        const settle = (isConfirmed: boolean): void => {
          if (isConfirmed && group !== undefined) confirmed.set(part, { group, installations: group.installations });
          else notLed.add(shard);
          if (--waiting === 0) read();
        };
        if (group?.isReadable !== true || this.isForOthers(group)) settle(false);
        else if (asked !== undefined && !this.queries.mayAnswer(group, asked)) settle(false);
        else if (request.level === ConsistencyLevel.One) settle(true);
        else readIndexes.confirm(group, settle);
      }
    }
  }

  /** The shard's replica, or the replica that still has its keys: without a majority a split is never applied. */
  private holderOf(shardId: ShardId): Group | undefined {
    const { maps, groups, store } = this.parts;
    const own = groups.get(shardId);
    const shard = maps.shard(shardId);
    if (own !== undefined || shard?.split === undefined) return own;
    const whole = this.holderOf(shard.split.from);
    if (whole === undefined || whole.raft.appliedIndex === 0) return undefined;
    return (store.places.arcOf(whole.shardId)?.end ?? 0) >= shard.arcEnd ? whole : undefined;
  }

  private readSnapshot({ request, answer }: ReceivedScan, id: string, budget: PageBudget): void {
    if (request.query != null)
      throw new RingraftError('BAD_REQUEST', 'a read snapshot cannot be combined with an index query');
    const { view, atMs, share } = this.parts.scanSnapshots.use(id, request.bucketId);
    const range = { gte: request.gte, lt: request.lt.length === 0 ? undefined : request.lt };
    const filter = filterIn(request);
    const accept = (key: Buffer): boolean => filter === undefined || filter.matches(userKeyOf(key));
    const selected = { accept, share: share * (filter === undefined ? 1 : prefixShare) };
    const query = { ...this.pageOf(request, budget, atMs), ...range, ...selected };
    view.scan(query, (error, { pairs, more, resumeAfter }) => {
      if (error !== undefined) answer(failure('CORRUPT', damagedReadWords(error)));
      else answer({ ...emptyPage([]), pairs: [...pairs], more, resumeAfter });
    });
  }

  private pageOf(request: ScanRequest, budget: PageBudget, nowMs: number) {
    const maxBytes = this.parts.bus.maxPayloadBytes - pageOverheadBytes;
    return {
      reverse: request.reverse,
      keysOnly: request.keysOnly,
      withSizes: request.withSizes === true,
      isBulk: request.isBulk === true,
      limit: Math.min(request.limit || maxPageKeys, maxPageKeys),
      maxBytes: request.maxBytes > 0 ? Math.min(request.maxBytes, maxBytes) : maxBytes,
      budget,
      nowMs: request.withOver ? neverMs : nowMs,
    };
  }

  private scanLeaderless({ request, answer }: ReceivedScan, bucket: LeaderlessBucket, budget: PageBudget): void {
    const leaderless = this.parts.leaderless();
    if (leaderless === undefined) {
      answer(failure('BUSY', 'this node is still starting; retry shortly'));
      return;
    }
    const maxBytes = this.parts.bus.maxPayloadBytes - pageOverheadBytes;
    leaderless.scan(request, bucket, { maxBytes, budget }, (error, page) =>
      answer(error === undefined ? page : failure('CORRUPT', damagedReadWords(error))),
    );
  }

  private leasesIn(confirmed: Confirmed, { bucketId }: ScanRequest): Pick<ScanQuery, 'holding'> {
    const { store, maps } = this.parts;
    let leases = 0;
    for (const { group } of confirmed.values()) leases += store.leasesOf(group.shardId).size;
    if (leases === 0) return {};
    const tables = new Map([...confirmed].map(([shardId, { group }]) => [shardId, store.leasesOf(group.shardId)]));
    return { holding: (key) => tables.get(maps.shardAt(ringHash(key)))?.holding(bucketId, key) };
  }

  /** Whether another replica should answer, because the damaged local key index may hide keys. */
  private isForOthers({ raft }: Group): boolean {
    return this.parts.store.damage.index !== undefined && raft.configuration.voters.length > 1;
  }

  private readPage(
    request: ScanRequest,
    asked: ResolvedIndexQuery | undefined,
    { confirmed, notLed, isAsAsked }: ConfirmedRead,
    budget: PageBudget,
    answer: Answer,
  ): void {
    const empty = emptyPage(notLed);
    if (!isAsAsked()) {
      answer({ ...empty, notLed: request.shards });
      return;
    }
    const { store, clock, maps, groups } = this.parts;
    const prefix = request.query?.prefix ?? emptyBytes;
    const filter = filterIn(request);
    const isAsked = (key: Buffer): boolean =>
      (filter === undefined || filter.matches(userKeyOf(key))) &&
      (prefix.length === 0 || prefix.equals(key.subarray(0, prefix.length))) &&
      confirmed.has(maps.shardAt(ringHash(key)));
    const page = {
      ...this.pageOf(request, budget, clock.wallMs()),
      accept: isAsked,
      share: Math.min(1, confirmed.size / groups.size) * (prefix.length > 0 || filter !== undefined ? prefixShare : 1),
    };
    const readFrom = [...confirmed.values()].map(({ group }) => group);
    const isWhole = (): boolean => asked === undefined || this.queries.hasAll(readFrom, asked);
    const give = (error: Error | undefined, { pairs, more, resumeAfter }: ScanPageResult): void => {
      // Checked after the read, because the read itself may have found the key index damaged.
      const isElsewhere = readFrom.some((group) => this.isForOthers(group)) || !isWhole();
      if (!isAsAsked() || isElsewhere) answer({ ...empty, notLed: request.shards });
      else if (error !== undefined) answer(failure('CORRUPT', damagedReadWords(error)));
      else answer({ ...empty, pairs: [...pairs], more, resumeAfter });
    };
    if (!isWhole()) answer({ ...empty, notLed: request.shards });
    else if (asked === undefined) {
      const lt = request.lt.length === 0 ? undefined : request.lt;
      store.scan(request.bucketId, { ...page, gte: request.gte, lt, ...this.leasesIn(confirmed, request) }, give);
    } else {
      const shardIds = readFrom.map(({ shardId }) => shardId);
      store.find(shardIds, { ...page, ...this.queries.detailsOf(request, asked) }, give);
    }
  }
}

/** The replicas that a page is read from, each with its count of snapshot installations before the read. */
type Confirmed = Map<number, { readonly group: Group; readonly installations: number }>;

/** `isAsAsked` returns true if no shard was split and no state was replaced since the request arrived. */
type ConfirmedRead = { readonly confirmed: Confirmed; readonly notLed: number[]; readonly isAsAsked: () => boolean };

function isUnchanged(confirmed: Confirmed): boolean {
  for (const { group, installations } of confirmed.values()) {
    if (!group.isReadable || group.installations !== installations) return false;
  }
  return true;
}

/**
 * Encodes the page, or an error if it is too large. A page has at least one pair, whose value appends may have grown
 * beyond the maximum payload.
 */
function encodeFitting(page: ScanPage, maxPayloadBytes: number): Buffer {
  const payload = encodeScanPage(page);
  if (payload.length <= maxPayloadBytes) return payload;
  const [pair] = page.pairs;
  const key = pair?.key.subarray(0, shownKeyBytes).toString() ?? '';
  const message = `the value of ${key} has ${pair?.value.length} bytes, but a NATS message can have at most ${maxPayloadBytes}: it ${responseNeedsWords(payload.length)}; or scan keys only`;
  return encodeScanPage(failure('TOO_LARGE', message));
}

const emptyPage = (notLed: number[]): ScanPage => ({
  code: 0,
  message: '',
  pairs: [],
  more: false,
  resumeAfter: emptyBytes,
  notLed,
  tellsExpiry: true,
});

const failure = (code: Parameters<typeof codeNumber>[0], message: string): ScanPage => ({
  ...emptyPage([]),
  code: codeNumber(code),
  message,
});
