/**
 * Secondary index queries, which arrive as scan requests. Only a replica that has fully built the index answers for its
 * shard, because a client could not tell that a partial result is incomplete.
 */
import { RingraftError } from '../../../../base/index.js';
import { type IndexQuery, maxQueriedEntries, type ScanRequest } from '../../../../protocol/wire/index.js';
import {
  desiredIndexesOf,
  type FieldIndex,
  type ShardIndexQuery,
  type StateMachine,
} from '../../../../storage/state-machine/index.js';
import type { RaftGroup } from '../../groups/group.js';
import type { RaftGroups } from '../../groups/groups.js';
import type { LocalMap } from '../../map/local-map.js';

export type IndexQueriesDeps = {
  readonly store: StateMachine;
  readonly localMap: LocalMap;
  readonly groups: RaftGroups;
};

export type ResolvedIndexQuery = { readonly index: FieldIndex; readonly query: IndexQuery };

export class IndexQueries {
  constructor(private readonly deps: IndexQueriesDeps) {}

  /**
   * Returns the queried index, or undefined for a plain scan. For an unknown index it throws BUSY if the sender has a
   * newer map, and NOT_FOUND otherwise.
   */
  resolveQuery({ bucketId, mapEpoch, query }: ScanRequest): ResolvedIndexQuery | undefined {
    if (query == null) return undefined;
    if ((query.entries?.length ?? 0) > maxQueriedEntries)
      throw new RingraftError('BAD_REQUEST', `an index query can name at most ${maxQueriedEntries} entries`);
    const { localMap } = this.deps;
    const bucket = localMap.bucket(bucketId);
    const index = desiredIndexesOf(bucket === undefined ? [] : [bucket]).find(({ id }) => id === query.indexId);
    if (index !== undefined) return { index, query };
    if (mapEpoch > localMap.current.epoch)
      throw new RingraftError('BUSY', 'this node does not know the index yet; retry shortly');
    throw new RingraftError('NOT_FOUND', `the queried index of bucket ${bucket?.name} was dropped`);
  }

  isBuiltInAll(shards: Iterable<Pick<RaftGroup, 'shardId'>>, { index }: ResolvedIndexQuery): boolean {
    for (const { shardId } of shards) if (this.deps.store.indexes.builtFractionOf(shardId, index) !== 1) return false;
    return true;
  }

  /**
   * Whether this replica has built the index. If the leader has not, there is no other replica to try, so it throws
   * BUSY with the progress.
   */
  canServe(group: RaftGroup, resolvedQuery: ResolvedIndexQuery): boolean {
    if (this.isBuiltInAll([group], resolvedQuery)) return true;
    if (group.raft.isLeader) throw new RingraftError('BUSY', this.buildProgressMessage(resolvedQuery));
    return false;
  }

  private buildProgressMessage({ index }: ResolvedIndexQuery): string {
    const { store, groups, localMap } = this.deps;
    const builtFractions = [...groups].flatMap(({ shardId }) => store.indexes.builtFractionOf(shardId, index) ?? []);
    const percent = Math.floor(
      (100 * builtFractions.reduce((sum, fraction) => sum + fraction, 0)) / Math.max(1, builtFractions.length),
    );
    const bucket = localMap.bucket(index.bucketId);
    const name = bucket?.indexes?.find(({ id }) => id === index.id)?.name;
    return `index ${name} of bucket ${bucket?.name} is being built: ${percent} % on this node; retry later`;
  }

  /** The query's parameters beyond those common to all scans. */
  queryParametersOf(
    request: ScanRequest,
    { index, query }: ResolvedIndexQuery,
  ): Pick<ShardIndexQuery, 'index' | 'queryRange' | 'gte' | 'lt' | 'isCountOnly' | 'everyPlace' | 'entries'> {
    const { gte, lt, counts: isCountOnly, everyPlace = false, entries = [] } = query;
    return { index, queryRange: { gte, lt }, gte: request.gte, lt: request.lt, isCountOnly, everyPlace, entries };
  }
}
