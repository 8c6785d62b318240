/** How the time of a request is shared out between this client and the node that answers, and which refusals pass. */
import type { ErrorCode, RingraftError } from '../../base/index.js';

/** A node takes no more. */
const maxNodeTimeMs = 600_000;
const maxMarginMs = 250;
const minMarginMs = 15;

/** What is left for the way of the last answer: a node's word about what it tried says more than silence. */
export const marginMs = (timeoutMs: number): number => Math.min(maxMarginMs, minMarginMs + timeoutMs / 20);

/** For how long a node may try, where so much time is left. */
export const nodeTimeMs = (leftMs: number): number =>
  Math.max(1, Math.min(maxNodeTimeMs, Math.floor(leftMs - marginMs(leftMs))));

const passing: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'BUSY',
  'CLOSED',
  'NOT_LEADER',
  'NO_LEADER',
  'NO_QUORUM',
  'TIMEOUT',
  'UNREACHABLE',
  'WRONG_SHARD',
]);

/** Whether the same request may fare better a little later, or with another node. */
export const isPassing = ({ code }: RingraftError): boolean => passing.has(code);
