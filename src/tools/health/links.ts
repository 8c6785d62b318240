/** Detects network partitions by comparing what the nodes report about each other. Pure. */
import { lowest, type NodeId } from '../../base/index.js';
import type { LastContact, LinkFinding } from './finding.js';
import type { SurveyedNode } from './survey.js';

/**
 * The minimum difference between two peers' last contacts with a node that suggests a partition. Peers notice a node's
 * death at slightly different times.
 */
const clearlyMs = 500;

/** Returns what the responding nodes report about the node `id`. */
export const heardOf = (id: NodeId, nodes: readonly SurveyedNode[]): readonly LastContact[] =>
  nodes.flatMap((node) =>
    (node.status?.peers ?? [])
      .filter((peer) => peer.nodeId === id && node.id !== id)
      .map(({ heardAgoMs, isSilent }) => ({ by: node.id, heardAgoMs, isSilent })),
  );

const age = ({ heardAgoMs }: LastContact): number => heardAgoMs ?? Number.POSITIVE_INFINITY;

export const judgeLinks = (nodes: readonly SurveyedNode[]): readonly LinkFinding[] =>
  nodes.flatMap(({ id, state }): readonly LinkFinding[] => {
    const all = heardOf(id, nodes);
    const hears = all.filter(({ isSilent }) => !isSilent);
    const freshestMs = lowest(hears.map(age));
    const deaf = all.filter((heard) => heard.isSilent && age(heard) - freshestMs > clearlyMs);
    if (hears.length > 0 && deaf.length > 0) {
      return [{ type: 'heardBySome', severity: 'warning', node: id, hearing: hears.map(({ by }) => by), deaf }];
    }
    const isUnheard = all.length > 0 && hears.length === 0;
    return state === 'up' && isUnheard ? [{ type: 'heardByNobody', severity: 'warning', node: id }] : [];
  });
