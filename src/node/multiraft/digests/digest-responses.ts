/** Builds a replica's response to a request for its state digest at a log index. */

import type { DigestResponse, HashText } from '../../../protocol/wire/index.js';
import type { ShardDigest, StateMachine } from '../../../storage/state-machine/index.js';
import type { RaftGroup } from '../groups/group.js';

const formatHash = (hash: bigint): HashText => hash.toString(16).padStart(16, '0');

const digestDetails = ({ tree, buckets }: ShardDigest): Pick<DigestResponse, 'leaves' | 'buckets'> => ({
  leaves: tree.encode().toString('base64'),
  buckets: [...buckets].map(([id, hash]) => [id, formatHash(hash)]),
});

export function buildDigestResponse(
  { digests, damagedShards }: Pick<StateMachine, 'digests' | 'damagedShards'>,
  { shardId, replicaId, raft }: RaftGroup,
  index: number,
  isFullDigest: boolean,
): DigestResponse {
  if (damagedShards.reasonOf(shardId) !== undefined) return { replicaId, state: 'damaged' };
  const { newest, inProgressIndex } = digests.digestsOf(shardId);
  if (newest?.index === index) {
    return {
      replicaId,
      state: 'ready',
      root: formatHash(newest.tree.root),
      ...(isFullDigest ? digestDetails(newest) : {}),
    };
  }
  return { replicaId, state: inProgressIndex === index || raft.appliedIndex < index ? 'pending' : 'missed' };
}
