/** Detects network partitions by comparing what the nodes report about each other. Pure. */
import { lowest, type NodeId } from '../../base/index.js';
import type { SurveyedNode } from '../../protocol/health/index.js';
import type { LastContact, LinkFinding } from './finding.js';

/**
 * The minimum difference between two peers' last contacts with a node that suggests a partition. Peers notice a node's
 * death at slightly different times.
 */
const partitionThresholdMs = 500;

/** Returns what the responding nodes report about the node `id`. */
export const lastContactsOf = (id: NodeId, nodes: readonly SurveyedNode[]): readonly LastContact[] =>
  nodes.flatMap((node) =>
    (node.status?.peers ?? [])
      .filter((peer) => peer.nodeId === id && node.id !== id)
      .map(({ heardAgoMs, isSilent }) => ({ by: node.id, heardAgoMs, isSilent })),
  );

const contactAgeMs = ({ heardAgoMs }: LastContact): number => heardAgoMs ?? Number.POSITIVE_INFINITY;

export const checkLinks = (nodes: readonly SurveyedNode[]): readonly LinkFinding[] =>
  nodes.flatMap(({ id, state }): readonly LinkFinding[] => {
    const contacts = lastContactsOf(id, nodes);
    const recentContacts = contacts.filter(({ isSilent }) => !isSilent);
    const freshestMs = lowest(recentContacts.map(contactAgeMs));
    const deaf = contacts.filter(
      (contact) => contact.isSilent && contactAgeMs(contact) - freshestMs > partitionThresholdMs,
    );
    if (recentContacts.length > 0 && deaf.length > 0) {
      return [
        { type: 'heardBySome', severity: 'warning', node: id, hearing: recentContacts.map(({ by }) => by), deaf },
      ];
    }
    const isIsolated = contacts.length > 0 && recentContacts.length === 0;
    return state === 'up' && isIsolated ? [{ type: 'heardByNobody', severity: 'warning', node: id }] : [];
  });
