/** Builds a replica's response to a request for its state digest at a log index. */

import type { DigestAnswer, HashText } from '../../../protocol/wire/index.js';
import type { ShardDigest, StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';

const textOf = (hash: bigint): HashText => hash.toString(16).padStart(16, '0');

const rest = ({ tree, buckets }: ShardDigest): Pick<DigestAnswer, 'leaves' | 'buckets'> => ({
  leaves: tree.encode().toString('base64'),
  buckets: [...buckets].map(([id, hash]) => [id, textOf(hash)]),
});

export function digestAnswer(
  { digests, damage }: Pick<StateMachine, 'digests' | 'damage'>,
  { shardId, replicaId, raft }: Group,
  index: number,
  isWhole: boolean,
): DigestAnswer {
  if (damage.reasonOf(shardId) !== undefined) return { replicaId, state: 'damaged' };
  const { newest, underWay } = digests.of(shardId);
  if (newest?.index === index) {
    return { replicaId, state: 'ready', root: textOf(newest.tree.root), ...(isWhole ? rest(newest) : {}) };
  }
  return { replicaId, state: underWay === index || raft.appliedIndex < index ? 'pending' : 'missed' };
}
