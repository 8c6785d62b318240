/**
 * Secondary index queries, which arrive as scan requests. Only a replica that has fully built the index answers for its
 * shard, because a client could not tell that a partial result is incomplete.
 */
import { RingraftError } from '../../../base/index.js';
import { type IndexQuery, maxQueriedEntries, type ScanRequest } from '../../../protocol/wire/index.js';
import {
  type FieldIndex,
  type ShardQuery,
  type StateMachine,
  wantedIndexes,
} from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { LocalMap } from '../map/local-map.js';

export type IndexQueriesParts = { readonly store: StateMachine; readonly maps: LocalMap; readonly groups: RaftGroups };

export type ResolvedIndexQuery = { readonly index: FieldIndex; readonly query: IndexQuery };

export class IndexQueries {
  constructor(private readonly parts: IndexQueriesParts) {}

  /**
   * Returns the queried index, or undefined for a plain scan. For an unknown index it throws BUSY if the sender has a
   * newer map, and NOT_FOUND otherwise.
   */
  asked({ bucketId, mapEpoch, query }: ScanRequest): ResolvedIndexQuery | undefined {
    if (query == null) return undefined;
    if ((query.entries?.length ?? 0) > maxQueriedEntries)
      throw new RingraftError('BAD_REQUEST', `an index query can name at most ${maxQueriedEntries} entries`);
    const { maps } = this.parts;
    const bucket = maps.bucket(bucketId);
    const index = wantedIndexes(bucket === undefined ? [] : [bucket]).find(({ id }) => id === query.indexId);
    if (index !== undefined) return { index, query };
    if (mapEpoch > maps.current.epoch)
      throw new RingraftError('BUSY', 'this node does not know the index yet; retry shortly');
    throw new RingraftError('NOT_FOUND', `the queried index of bucket ${bucket?.name} was dropped`);
  }

  hasAll(shards: Iterable<Pick<Group, 'shardId'>>, { index }: ResolvedIndexQuery): boolean {
    for (const { shardId } of shards) if (this.parts.store.indexes.builtPartOf(shardId, index) !== 1) return false;
    return true;
  }

  /**
   * Whether this replica has built the index. If the leader has not, there is no other replica to try, so it throws
   * BUSY with the progress.
   */
  mayAnswer(group: Group, asked: ResolvedIndexQuery): boolean {
    if (this.hasAll([group], asked)) return true;
    if (group.raft.isLeader) throw new RingraftError('BUSY', this.progressOf(asked));
    return false;
  }

  private progressOf({ index }: ResolvedIndexQuery): string {
    const { store, groups, maps } = this.parts;
    const parts = [...groups].flatMap(({ shardId }) => store.indexes.builtPartOf(shardId, index) ?? []);
    const percent = Math.floor((100 * parts.reduce((sum, part) => sum + part, 0)) / Math.max(1, parts.length));
    const bucket = maps.bucket(index.bucketId);
    const name = bucket?.indexes?.find(({ id }) => id === index.id)?.name;
    return `index ${name} of bucket ${bucket?.name} is being built: ${percent} % on this node; retry later`;
  }

  /** The query's parameters beyond those common to all scans. */
  detailsOf(
    request: ScanRequest,
    { index, query }: ResolvedIndexQuery,
  ): Pick<ShardQuery, 'index' | 'wanted' | 'gte' | 'lt' | 'counts' | 'everyPlace' | 'entries'> {
    const { gte, lt, counts, everyPlace = false, entries = [] } = query;
    return { index, wanted: { gte, lt }, gte: request.gte, lt: request.lt, counts, everyPlace, entries };
  }
}
