/**
 * How long a chaos run waits for each condition that must come true. By default it fails once a condition misses its
 * speed target. With `--speed report` it only prints a missed target, and fails only after a much longer timeout, so
 * that its verdict does not depend on the machine.
 */
import type { WorkloadContext } from '../../../src/tools/checker/index.js';

export const speedModes = ['enforce', 'report'] as const;
export type SpeedMode = (typeof speedModes)[number];

/** The conditions, as the summary names them. */
export const waitDescriptions = {
  seenMs: 'a fault shows',
  recoveryMs: 'the cluster is whole after a fault',
  watchersMs: 'watchers equal a scan',
  jetStreamMs: 'JetStream watchers have the last write',
  locksMs: 'a client gets a lock after the last fault',
  copiesMs: 'leaderless copies are equal',
} as const;
export type WaitName = keyof typeof waitDescriptions;

export type ChaosLimits = Readonly<Record<WaitName, number>> &
  WorkloadContext['limits'] & {
    /** The timeout for connecting, and for a request that is not retried. */
    readonly clientMs: number;
    /** The equivalent of `clientMs` for a client that takes locks. */
    readonly lockClientMs: number;
  };

export type ChaosContext = WorkloadContext & { readonly limits: ChaosLimits };

export const speedTargets: ChaosLimits = {
  // Some faults become visible only after buffers have filled.
  seenMs: 30_000,
  recoveryMs: 30_000,
  watchersMs: 10_000,
  // A JetStream client replaces a lost consumer only after two missed heartbeats, which takes up to 15 s.
  jetStreamMs: 30_000,
  // The holder may have been paused, and a leader may just have been elected.
  locksMs: 20_000,
  copiesMs: 60_000,
  readBackMs: 60_000,
  attemptMs: 1000,
  clientMs: 10_000,
  lockClientMs: 5000,
};

export const hangGuardMs = 300_000;

export const hangGuardLimits: ChaosLimits = {
  seenMs: hangGuardMs,
  recoveryMs: hangGuardMs,
  watchersMs: hangGuardMs,
  jetStreamMs: hangGuardMs,
  locksMs: hangGuardMs,
  copiesMs: hangGuardMs,
  readBackMs: hangGuardMs,
  attemptMs: 10_000,
  clientMs: 60_000,
  lockClientMs: 60_000,
};

export const limitsOf = (mode: SpeedMode): ChaosLimits => (mode === 'enforce' ? speedTargets : hangGuardLimits);

/** The longest time that a run waited for each condition. */
export type WaitDurations = Readonly<Partial<Record<WaitName, number>>>;
