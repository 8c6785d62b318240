/**
 * Builds of kvd that are broken on purpose, to see that what looks for such bugs in real clusters finds them. The program
 * stays as it is: a module that is loaded before it (`broken.ts`) replaces methods of its classes.
 */
import { join } from 'node:path';
import { packageRoot } from '../../src/base/index.js';
import type { leaseMutants } from '../simulation/lease-mutants.js';
import type { MutantName } from '../simulation/mutants.js';

/** With what each is in the simulation. */
export const brokenBuilds = {
  /** A leader answers linearizable reads at once, and does not find out by itself that it was replaced. */
  'read-without-quorum': 'read-without-quorum',
  /** A leader acknowledges what its own disk alone has. */
  'acknowledge-after-one': 'acknowledge-after-one',
  /** A write that is repeated takes effect again. */
  'no-dedupe': 'duplicate-applied-twice',
  /** No watcher is told that the time of a key is over. */
  'expiry-without-revision': 'expiry-without-revision',
  /** How long a lease has left goes by the time of day of the node that leads: a clock that jumps ends it, or keeps it. */
  'lease-by-local-clock': 'lease-by-local-clock',
  /** A lease is over when its first time is, however often it is renewed. */
  'renewal-forgotten': 'renewal-forgotten',
} as const satisfies Readonly<Record<string, MutantName | keyof typeof leaseMutants>>;

export type BrokenBuild = keyof typeof brokenBuilds;
export const brokenNames = Object.keys(brokenBuilds) as readonly BrokenBuild[];

export const isBrokenBuild = (name: string | undefined): name is BrokenBuild =>
  name !== undefined && Object.hasOwn(brokenBuilds, name);

/** The one that can be broken: the bundled program has the classes within itself. */
export const breakableKvdPath = join(packageRoot(), 'dist', 'src', 'node', 'main.js');

/** What a kvd has in its environment to be broken so. */
export const brokenEnvironment = (
  name: string,
): Readonly<Record<'NODE_OPTIONS' | 'KV_BROKEN' | 'RINGRAFT_KVD', string>> => ({
  NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} --import=${new URL('./broken.js', import.meta.url).href}`.trim(),
  KV_BROKEN: name,
  RINGRAFT_KVD: breakableKvdPath,
});
