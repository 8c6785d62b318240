/** When a request has waited for so long that the client should review its nats-server. */
import { OperationState, type Resendable } from './resender.js';

/** Longer than most elections after a crash. */
const unservedAfterMs = 1000;
/** A leaderless bucket is served on each side of a partition, once the nodes have noticed it. */
const leaderlessUnservedAfterMs = 3000;

type TimeLimits = { readonly deadlineMs: number; readonly timeoutMs: number };

const waitedMs = ({ deadlineMs, timeoutMs }: TimeLimits, nowMs: number): number => timeoutMs - (deadlineMs - nowMs);

export const isUnserved = (request: TimeLimits, nowMs: number): boolean =>
  waitedMs(request, nowMs) >= Math.min(unservedAfterMs, request.timeoutMs / 2);

/** A write that was lost as the partition began, and cannot be resent, says nothing about the calls after it. */
const isLeaderlessUnserved = (request: TimeLimits & Resendable, nowMs: number): boolean =>
  (request.isRepeatable || request.state !== OperationState.Sent) &&
  waitedMs(request, nowMs) >= Math.min(leaderlessUnservedAfterMs, 0.75 * request.timeoutMs);

export const castsDoubt = (request: TimeLimits & Resendable, isLeaderless: boolean, nowMs: number): boolean =>
  (isLeaderless ? isLeaderlessUnserved : isUnserved)(request, nowMs);
