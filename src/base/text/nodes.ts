/** Parses the node attributes that users type: id, zone and weight. */
import { isNodeId, type NodeId, RingraftError } from '../index.js';

/** The same limit as in the configuration schema. */
const maxWeight = 1000;
const nameRule = 'use up to 63 lower-case letters, digits, - and _, starting with a letter or digit';

export function parseWeight(text: string, label: string): number {
  const weight = Number(text);
  if (!/^\d+(\.\d+)?$/.test(text) || weight <= 0 || weight > maxWeight) {
    const range = `a number above 0 and at most ${maxWeight}`;
    throw new RingraftError('BAD_REQUEST', `${label}: the weight must be ${range}, not ${JSON.stringify(text)}`);
  }
  return weight;
}

export function parseNodeId(text: string, label: string): NodeId {
  if (isNodeId(text)) return text;
  throw new RingraftError('BAD_REQUEST', `${label}: ${JSON.stringify(text)} is not a valid node id: ${nameRule}`);
}

/** Zone, host and region names follow the same rule as node ids. */
export function parseZone(text: string, label: string, kind: 'zone' | 'host' | 'region' = 'zone'): string {
  if (isNodeId(text)) return text;
  throw new RingraftError('BAD_REQUEST', `${label}: ${JSON.stringify(text)} is not a valid ${kind} name: ${nameRule}`);
}
