/** How a request's timeout is divided between the client and the node, and which errors are transient. */
import { type RingraftError, resendableCodes } from '../../base/index.js';

/** The maximum timeout that a node accepts. */
const maxNodeTimeoutMs = 600_000;
const maxMarginMs = 250;
const minMarginMs = 15;

/**
 * The time reserved for the last response to travel back, because a node's error is more informative than a timeout.
 */
export const responseMarginMs = (timeoutMs: number): number => Math.min(maxMarginMs, minMarginMs + timeoutMs / 20);

/** The timeout to give the node when the client has `remainingMs` left. */
export const nodeTimeoutMs = (remainingMs: number): number =>
  Math.max(1, Math.min(maxNodeTimeoutMs, Math.floor(remainingMs - responseMarginMs(remainingMs))));

/** Whether the error is transient: the same request may succeed later or on another node. */
export const isTransient = ({ code }: RingraftError): boolean => resendableCodes.includes(code);
