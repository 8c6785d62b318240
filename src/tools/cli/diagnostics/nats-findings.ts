/** The messages for broken nats-servers and routes. */
import { assertNever } from '../../../base/index.js';
import { formatShortList } from '../../../base/text/index.js';
import type { NatsFinding } from '../../health/index.js';
import { escapeToOneLine } from '../../terminal/index.js';

function faultText(finding: NatsFinding): string {
  switch (finding.type) {
    case 'natsServerBroken':
      return `nats-server ${finding.server} ${finding.state === 'slow' ? 'responds late or not at all' : 'is unreachable or refuses the login'}`;
    case 'natsRouteBroken':
      return finding.isOneWay
        ? `the NATS route from ${finding.from} to ${finding.to} is broken or slow in that direction only`
        : `the NATS route between ${finding.from} and ${finding.to} is broken or slow`;
    case 'natsRouteToNodesBroken':
      return `the NATS route between ${finding.from} and the server of ${formatShortList(finding.peers)} is broken or slow`;
    default:
      return assertNever(finding);
  }
}

/** A server chooses its own name, which may contain control characters. */
export function natsFindingText(finding: NatsFinding): string {
  const { type, onlySeenBy } = finding;
  const reporters = onlySeenBy === undefined ? '' : ` (seen by ${formatShortList(onlySeenBy)})`;
  const subject = type === 'natsServerBroken' ? 'the server and the network' : "the network and both servers' logs";
  return `${escapeToOneLine(faultText(finding))}${reporters}. Check ${subject}`;
}
