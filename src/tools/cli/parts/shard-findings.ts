/** The messages for health findings about one shard. */
import { assertNever } from '../../../base/index.js';
import { formatCount, listed } from '../../../base/text/index.js';
import type { Member, ShardFinding } from '../../health/index.js';
import { differenceText } from './replica-differences.js';

/** Names a replica by its node if that is known, otherwise by its id. */
export const memberText = ({ replicaId, node }: Member): string => node ?? `replica ${replicaId}`;

const numbered = (member: Member): string => `${member.replicaId} on ${memberText(member)}`;

const numberedAll = (members: readonly Member[]): string => listed(members.map(numbered)) || 'nobody';

type Leaders = Extract<ShardFinding, { readonly type: 'leadersOfOneTerm' | 'olderLeaders' }>['leaders'];

const leadersText = (leaders: Leaders): string => listed(leaders.map(({ node, term }) => `${node} in term ${term}`));

const lacksText = (entries: number): string => `lacks ${formatCount(entries)} entries`;

export function shardFindingText(finding: ShardFinding): string {
  switch (finding.type) {
    case 'noLeader':
      return 'nobody leads';
    case 'leadersOfOneTerm':
      return `two leaders in one term, which must never be: ${leadersText(finding.leaders)}`;
    case 'olderLeaders': {
      const { leaders } = finding;
      const what = 'only the one of the latest term can commit, the other has not heard of it';
      return `${leaders.length} leaders: ${leadersText(leaders)}; ${what}`;
    }
    case 'noMajority':
      return `no majority: ${finding.present} of ${finding.voters} voters there`;
    case 'replicasDiffer':
      return `its replicas do not hold the same: ${differenceText(finding)}`;
    case 'joint': {
      const change = `${numberedAll(finding.coming)} comes for ${numberedAll(finding.going)}`;
      return `the configuration is joint: ${change}, both majorities count`;
    }
    case 'learner':
      return `replica ${numbered(finding.member)} is a learner: it catches up and does not vote yet`;
    case 'handOver':
      return `leadership is being handed to ${memberText(finding.to)}`;
    case 'nodeDown':
      return `${finding.node} is down`;
    case 'nodeSilent':
      return `${finding.node} does not answer`;
    case 'noReplica':
      return `${finding.node} holds no replica, or not yet`;
    case 'replicaDamaged': {
      const reason = finding.damage ?? 'it does not say why';
      return `the replica on ${finding.node} is damaged and waits to be replaced: ${reason}`;
    }
    case 'stateDamaged':
      return `the state of the replica on ${finding.node} is damaged, and no other can lead: ${finding.damage}`;
    case 'applyingLate':
      return `${finding.node} has ${formatCount(finding.entries)} committed entries still to apply`;
    case 'election': {
      const { node, term, leaderTerm } = finding;
      return `${node} is in term ${term}, its leader in term ${leaderTerm}: an election is under way`;
    }
    case 'leaderUnknown':
      return `${finding.node} knows of no leader`;
    case 'sentSnapshot':
      return `${memberText(finding.member)} is so far behind that it is sent a snapshot`;
    case 'followerDeaf': {
      const also = finding.entries === 0 ? '' : `, and ${lacksText(finding.entries)}`;
      return `${memberText(finding.member)} does not answer the leader${also}`;
    }
    case 'followerBehind':
      return `${memberText(finding.member)} ${lacksText(finding.entries)}`;
    default:
      return assertNever(finding);
  }
}
