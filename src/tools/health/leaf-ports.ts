/** The health check for leafnode ports that need no login. Each is reported once, however many nodes use it. Pure. */
import type { NodeId } from '../../base/index.js';
import type { NodeFinding } from './finding.js';

type Reporter = { readonly id: NodeId; readonly openLeafPorts?: readonly string[] | undefined };

export const judgeLeafPorts = (nodes: readonly Reporter[]): readonly NodeFinding[] =>
  [...new Set(nodes.flatMap(({ openLeafPorts = [] }) => openLeafPorts))].map((url) => ({
    type: 'leafPortOpen',
    severity: 'warning',
    url,
    users: nodes.filter(({ openLeafPorts }) => openLeafPorts?.includes(url)).map(({ id }) => id),
  }));
