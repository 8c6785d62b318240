/** The messages for health findings about one shard. */
import { assertNever } from '../../../base/index.js';
import { formatCount, formatList } from '../../../base/text/index.js';
import { outOfReachPhrases, type ReplicaMember, type ShardFinding } from '../../health/index.js';
import { differenceText } from './replica-differences.js';

/** Names a replica by its node if that is known, otherwise by its id. */
export const replicaLabel = ({ replicaId, node }: ReplicaMember): string => node ?? `replica ${replicaId}`;

const replicaLabelWithId = (member: ReplicaMember): string => `${member.replicaId} on ${replicaLabel(member)}`;

const replicaLabelsWithIds = (members: readonly ReplicaMember[]): string =>
  formatList(members.map(replicaLabelWithId)) || 'none';

type ClaimedLeaders = Extract<ShardFinding, { readonly type: 'leadersOfOneTerm' | 'olderLeaders' }>['leaders'];

const leadersText = (leaders: ClaimedLeaders): string =>
  formatList(leaders.map(({ node, term }) => `${node} in term ${term}`));

const lagText = (entries: number): string => `is ${formatCount(entries)} log entries behind`;

export function shardFindingText(finding: ShardFinding): string {
  switch (finding.type) {
    case 'noLeader':
      return 'the shard has no leader';
    case 'leadersOfOneTerm':
      return `two leaders in one term: ${leadersText(finding.leaders)}. This is a bug: keep the logs of these nodes, and report it`;
    case 'olderLeaders': {
      const { leaders } = finding;
      const explanation =
        'only the leader of the latest term can commit, and the other steps down once it learns of that term';
      return `${leaders.length} leaders: ${leadersText(leaders)}; ${explanation}`;
    }
    case 'noMajority':
      return `no majority: ${finding.present} of ${finding.voters} voters available. Start the missing nodes`;
    case 'replicasDiffer':
      return `its replicas are inconsistent: ${differenceText(finding)}`;
    case 'joint': {
      const change = `adding ${replicaLabelsWithIds(finding.coming)}, removing ${replicaLabelsWithIds(finding.going)}`;
      return `the voters are changing (${change}); meanwhile, writes need a majority of both the old and the new voters`;
    }
    case 'learner':
      return `replica ${replicaLabelWithId(finding.member)} is a learner: it is catching up and does not vote yet`;
    case 'handOver':
      return `leadership is being transferred to ${replicaLabel(finding.to)}`;
    case 'noLeaderInReach':
      return 'no leader of the shard can be reached through this nats-server';
    case 'nodeOutOfReach':
      return `${finding.node} ${outOfReachPhrases[0]}`;
    case 'nodeDown':
      return `${finding.node} is down`;
    case 'nodeSilent':
      return `${finding.node} does not respond`;
    case 'noReplica':
      return `${finding.node} has no replica of this shard yet`;
    case 'replicaDamaged': {
      const reason = finding.damage ?? 'no reason reported';
      return `the replica on ${finding.node} is damaged and waiting to be replaced: ${reason}`;
    }
    case 'stateDamaged':
      return `the state of the replica on ${finding.node} is damaged, and no other replica can lead: ${finding.damage}`;
    case 'applyingLate':
      return `${finding.node} has ${formatCount(finding.entries)} committed entries still to apply`;
    case 'election': {
      const { node, term, leaderTerm } = finding;
      return `${node} is in term ${term}, its leader in term ${leaderTerm}: an election is in progress`;
    }
    case 'leaderUnknown':
      return `${finding.node} knows of no leader`;
    case 'sentSnapshot':
      return `${replicaLabel(finding.member)} is far behind, and is catching up from a Raft snapshot`;
    case 'followerDeaf': {
      const lagSuffix = finding.entries === 0 ? '' : `, and ${lagText(finding.entries)}`;
      return `${replicaLabel(finding.member)} does not respond to the leader${lagSuffix}`;
    }
    case 'followerBehind':
      return `${replicaLabel(finding.member)} ${lagText(finding.entries)}`;
    default:
      return assertNever(finding);
  }
}
