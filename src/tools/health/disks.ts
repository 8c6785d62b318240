/** Health checks for disks that are full, nearly full, slow or stalled. Pure. */
import type { NodeId } from '../../base/index.js';
import { type ClusterView, isSlowDiskMessage, type NodeStatus, type NodeView } from '../../protocol/wire/index.js';
import type { DiskFinding, NodeFinding } from './finding.js';

/** Checks free space from the node's own status. */
export function checkFreeSpace(node: NodeId, disk: NodeStatus['disk'], isLogFull: boolean): readonly DiskFinding[] {
  if (disk?.state === 'full') return [{ type: 'diskFull', severity: 'problem', node, freeBytes: disk.freeBytes }];
  if (isLogFull) return [{ type: 'logFull', severity: 'problem', node }];
  if (disk?.state !== 'nearlyFull') return [];
  return [{ type: 'diskNearlyFull', severity: 'warning', node, freeBytes: disk.freeBytes }];
}

export function checkDiskSpeed(node: NodeId, speed: NodeStatus['diskSpeed'] | undefined): readonly DiskFinding[] {
  if (speed?.isStalled) return [{ type: 'diskStalled', severity: 'problem', node, speed }];
  return speed?.isSlow === true ? [{ type: 'diskSlow', severity: 'warning', node, speed }] : [];
}

/** Whether the finding is about a slow or stalled disk that the manager already lists as a problem. */
export const isDiskReportedIn = (view: ClusterView | undefined, finding: NodeFinding): boolean =>
  (finding.type === 'diskSlow' || finding.type === 'diskStalled') &&
  (view?.problems ?? []).some((text) => isSlowDiskMessage(finding.node, text));

/** Checks free space from the nodes' reports to the manager. Full disks are listed first. */
export function checkReportedFreeSpace(nodes: readonly NodeView[]): readonly DiskFinding[] {
  const nodesInState = (state: 'full' | 'nearlyFull') => nodes.filter(({ facts }) => facts?.diskRoom === state);
  const findingFields = ({ id, facts }: NodeView) => ({ node: id, freeBytes: facts?.diskFreeBytes ?? null });
  return [
    ...nodesInState('full').map((node) => ({ type: 'diskFull', severity: 'problem', ...findingFields(node) }) as const),
    ...nodesInState('nearlyFull').map(
      (node) => ({ type: 'diskNearlyFull', severity: 'warning', ...findingFields(node) }) as const,
    ),
  ];
}
