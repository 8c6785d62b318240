/** The health checks for leafnode ports. Each finding is reported once, however many nodes it concerns. Pure. */
import type { NodeId } from '../../base/index.js';
import type { NodeFinding } from './finding.js';

type Reporter = {
  readonly id: NodeId;
  readonly openLeafPorts?: readonly string[] | undefined;
  readonly leafProblem?: string | undefined;
};

const openPorts = (nodes: readonly Reporter[]): readonly NodeFinding[] =>
  [...new Set(nodes.flatMap(({ openLeafPorts = [] }) => openLeafPorts))].map((url) => ({
    type: 'leafPortOpen',
    severity: 'warning',
    url,
    users: nodes.filter(({ openLeafPorts }) => openLeafPorts?.includes(url)).map(({ id }) => id),
  }));

const unusableLinks = (nodes: readonly Reporter[]): readonly NodeFinding[] =>
  [...new Set(nodes.flatMap(({ leafProblem }) => leafProblem ?? []))].map((problem) => ({
    type: 'leafUnusable',
    severity: 'problem',
    problem,
    users: nodes.filter(({ leafProblem }) => leafProblem === problem).map(({ id }) => id),
  }));

export const judgeLeafPorts = (nodes: readonly Reporter[]): readonly NodeFinding[] => [
  ...unusableLinks(nodes),
  ...openPorts(nodes),
];
