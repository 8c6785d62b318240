/**
 * Builds the pages of a subscription to an ordered bucket: recent versions from memory, and older ones from storage.
 *
 * Invariants:
 * 1. A reader is told that its history has diverged only by a leader that has confirmed its leadership since the request.
 * 2. A value that no message can carry is left out (`isValueOmitted`).
 * 3. A former leader serves only the listings that it has pinned. Their versions are committed, and never change.
 */
import {
  type BucketId,
  emptyBytes,
  fileErrorAdvice,
  isOrderedKey,
  type Runtime,
  type ShardId,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import {
  type ChangeFeedResponse,
  hasUpdates,
  positionAfter,
  type VersionPage,
  type VersionPosition,
  type VersionsQuery,
} from '../../../protocol/wire/index.js';
import { bytesOfVersion, type StateMachine, type VersionReadQuery } from '../../../storage/state-machine/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { LedShards } from './led-shards.js';
import type { PageBuilder } from './subscriptions.js';

const maxPageBytes = 256 * 1024;
/** A bound for the size of a response without its versions, headers included. */
const pageOverheadBytes = 512;

export type VersionPagesDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly groups: RaftGroups;
  readonly store: StateMachine;
  readonly ledShards: LedShards;
  /** Runs a read from storage when the node has capacity for it. */
  readonly queueVersionRead: (read: () => Promise<ChangeFeedResponse>) => Promise<ChangeFeedResponse>;
};

export class VersionPages implements PageBuilder {
  readonly bucketId: BucketId;
  readonly shardIds: readonly ShardId[];
  private readonly shardId: ShardId;
  private position: VersionPosition;
  private read: VersionReadQuery;
  /** The outcome of `LedShards.confirm`, if the leadership had to be confirmed. */
  isConfirmed: boolean | undefined;

  /** `capacityBytes` is the space for versions in one message. */
  constructor(
    private readonly deps: VersionPagesDeps,
    private readonly query: VersionsQuery,
    capacityBytes: number,
  ) {
    const { bucketId, shardId, prefix, isExact = false, filter, versions } = query;
    const { after, retainedUpTo, isNewestOnly, withoutValues, maxCount, pin = '' } = versions;
    this.bucketId = bucketId;
    this.shardId = shardId;
    this.shardIds = [shardId];
    this.position = versions;
    this.read = {
      after,
      retainedUpTo,
      isNewestOnly,
      withoutValues,
      maxCount,
      pin,
      prefix,
      isExact,
      filter,
      bucketId,
      maxBytes: Math.min(capacityBytes, maxPageBytes, query.maxBytes || maxPageBytes),
    };
  }

  /** Whether the leadership must be confirmed before the first page. */
  get needsConfirmation(): boolean {
    if (this.servingGroup === undefined) return false;
    const isLinearizable = this.query.isFresh && !this.deps.store.versionReader.hasPin(this.read.pin);
    return isLinearizable || !this.isPositionInHistory;
  }

  /** Undefined unless the bucket is led or pinned here. The reader learns of its removal from the cluster map. */
  private get servingGroup(): RaftGroup | undefined {
    const { store, groups, ledShards } = this.deps;
    const { shardId, read } = this;
    if (!isOrderedKey(read.prefix) || this.isConfirmed === false) return undefined;
    const arc = store.arcOf(shardId);
    const ringPosition = ringHash(read.prefix);
    const isInShard = arc !== undefined && ringPosition >= arc.start && ringPosition < arc.end;
    if (!isInShard || store.isDropped(read.bucketId)) return undefined;
    const group = groups.get(shardId);
    return group?.isReadable === true && store.versionReader.hasPin(read.pin) ? group : ledShards.groupOf(shardId);
  }

  private get head(): VersionPage['head'] {
    return this.deps.store.versionReader.headOf(this.shardId, this.bucketId);
  }

  private get isPositionInHistory(): boolean {
    const { store } = this.deps;
    const { after, shardRevision, failoverNumber } = this.position;
    return (
      after <= this.head.revision &&
      shardRevision <= store.revisionOf(this.shardId) &&
      (failoverNumber === 0 || store.failoverLogOf(this.shardId).failoverNumberAt(shardRevision) === failoverNumber)
    );
  }

  /** A split or a removal takes the bucket away, and a mirror makes it skip revisions. */
  hasUnrecordedNews(): boolean {
    return this.servingGroup === undefined || hasUpdates(this.head, this.position);
  }

  build(isDue: boolean): ChangeFeedResponse | Promise<ChangeFeedResponse> | undefined {
    const { shardId, read } = this;
    if (this.servingGroup === undefined) return this.redirection();
    const isDiverged = !this.isPositionInHistory;
    if (isDiverged && this.isConfirmed !== true) return this.redirection();
    const { store, queueVersionRead } = this.deps;
    const readResult = store.versionReader.readFromMemory(shardId, isDiverged ? { ...read, maxCount: 0 } : read);
    if (readResult === undefined) return queueVersionRead(() => this.readStored());
    if (!isDue && !isDiverged && !hasUpdates(readResult.head, this.position)) return undefined;
    return this.responseWith({ ...this.pageHeader(), ...readResult, isDiverged });
  }

  /** The reader has to act on another leader, another history, a refusal, and a page that takes it no further. */
  advance({ versions: page }: ChangeFeedResponse): boolean {
    const { after, shardRevision } = this.position;
    if (!page || page.isDiverged || this.query.isFresh) return false;
    this.position = positionAfter(page);
    this.read = { ...this.read, after: page.upTo };
    return page.upTo > after || page.shardRevision > shardRevision;
  }

  private async readStored(): Promise<ChangeFeedResponse> {
    const { store, logger } = this.deps;
    const { shardId, servingGroup: group } = this;
    if (group === undefined) return this.redirection();
    const [{ installCount }, pageHeader] = [group, this.pageHeader()];
    const readResult = await store.versionReader.readVersions(shardId, this.read).catch((error: unknown) => {
      logger.warn(
        { shardId, error: String(error) },
        `could not read the versions of an ordered bucket: ${fileErrorAdvice(error, 'check the disk if this recurs')}`,
      );
    });
    return readResult && this.servingGroup === group && group.installCount === installCount
      ? this.responseWith({ ...pageHeader, ...readResult, isDiverged: false })
      : this.redirection();
  }

  private pageHeader(): Pick<VersionPage, 'shardRevision' | 'failoverNumber' | 'firstHead'> {
    const { store } = this.deps;
    const shardRevision = store.revisionOf(this.shardId);
    const failoverNumber = store.failoverLogOf(this.shardId).failoverNumberAt(shardRevision) ?? 0;
    return { shardRevision, failoverNumber, firstHead: this.head.revision };
  }

  private responseWith(readResult: Omit<VersionPage, 'wallMs'>): ChangeFeedResponse {
    const page = { ...readResult, wallMs: Math.floor(this.deps.clock.wallMs()) };
    // Only the first version can exceed the size of a page, and it is then the only one.
    const [firstVersion] = page.versions;
    if (firstVersion !== undefined && bytesOfVersion(firstVersion) + pageOverheadBytes > this.deps.bus.maxPayloadBytes)
      page.versions = [{ ...firstVersion, value: emptyBytes }];
    return { shards: [], notLed: [], leaders: [], versions: page };
  }

  private redirection(): ChangeFeedResponse {
    return { shards: [], notLed: [this.shardId], leaders: [this.deps.ledShards.leaderHintFor(this.shardId)] };
  }
}
