/**
 * Deliberately broken builds of kvd, which prove that the checkers find such bugs in real clusters. The program is
 * unchanged: a preloaded module (`broken.ts`) replaces methods of its classes.
 */
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/index.js';
import type { leaseMutants } from '../../simulation/mutants/lease-mutants.js';
import type { MutantName } from '../../simulation/mutants/mutants.js';

/** Maps each broken build to the simulation mutant that implements it. */
export const brokenBuilds = {
  /** A leader serves linearizable reads immediately, and does not notice by itself that it was replaced. */
  'read-without-quorum': 'read-without-quorum',
  /** A leader acknowledges a write that only its own disk has. */
  'acknowledge-after-one': 'acknowledge-after-one',
  /** A retried write is applied again. */
  'no-dedupe': 'duplicate-applied-twice',
  /** Watchers are not told when a key expires. */
  'expiry-without-revision': 'expiry-without-revision',
  /** Lease expiry uses the leader's wall clock, so a clock jump ends or extends a lease. */
  'lease-by-local-clock': 'lease-by-local-clock',
  /** A lease expires at its original deadline, however often it is renewed. */
  'renewal-forgotten': 'renewal-forgotten',
} as const satisfies Readonly<Record<string, MutantName | keyof typeof leaseMutants>>;

export type BrokenBuild = keyof typeof brokenBuilds;
export const brokenBuildNames = Object.keys(brokenBuilds) as readonly BrokenBuild[];

export const isBrokenBuild = (name: string | undefined): name is BrokenBuild =>
  name !== undefined && Object.hasOwn(brokenBuilds, name);

/** The unbundled kvd. The classes inside the bundle cannot be patched. */
export const breakableKvdPath = join(packageRoot(), 'dist', 'src', 'kvd', 'main.js');

/** The environment variables that make kvd load the named defect. */
export const brokenBuildEnvironment = (
  name: string,
): Readonly<Record<'NODE_OPTIONS' | 'KV_BROKEN' | 'RINGRAFT_KVD', string>> => ({
  NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} --import=${new URL('./broken.js', import.meta.url).href}`.trim(),
  KV_BROKEN: name,
  RINGRAFT_KVD: breakableKvdPath,
});
