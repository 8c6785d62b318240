/** The health checks for leafnode ports. Each finding is reported once, however many nodes it concerns. Pure. */
import type { NodeId } from '../../base/index.js';
import type { NodeFinding } from './finding.js';

type LeafPortReport = {
  readonly id: NodeId;
  readonly openLeafPorts?: readonly string[] | undefined;
  readonly leafProblem?: string | undefined;
};

const openPortFindings = (nodes: readonly LeafPortReport[]): readonly NodeFinding[] =>
  [...new Set(nodes.flatMap(({ openLeafPorts = [] }) => openLeafPorts))].map((url) => ({
    type: 'leafPortOpen',
    severity: 'warning',
    url,
    users: nodes.filter(({ openLeafPorts }) => openLeafPorts?.includes(url)).map(({ id }) => id),
  }));

const unusableLinkFindings = (nodes: readonly LeafPortReport[]): readonly NodeFinding[] =>
  [...new Set(nodes.flatMap(({ leafProblem }) => leafProblem ?? []))].map((problem) => ({
    type: 'leafUnusable',
    severity: 'problem',
    problem,
    users: nodes.filter(({ leafProblem }) => leafProblem === problem).map(({ id }) => id),
  }));

export const checkLeafPorts = (nodes: readonly LeafPortReport[]): readonly NodeFinding[] => [
  ...unusableLinkFindings(nodes),
  ...openPortFindings(nodes),
];
