/** What the tests of a single feature's data have in common. */
import type { Test } from 'tap';
import type { Store, WatchEvent } from '../../../src/index.js';
import type { TestCluster } from '../../support/cluster.js';
import { connectTo, operationTimeoutMs } from '../doors.js';
import { libraryOf, runKvctl } from '../programs.js';
import type { Build } from '../releases.js';

/** The library and the kvctl of one build, connected to one cluster. */
export type BuildPrograms = {
  readonly build: Build;
  readonly store: Store;
  readonly client: Awaited<ReturnType<typeof connectTo>>;
  /** Returns the standard output, and throws unless the exit code is 0. */
  kvctl(...args: string[]): Promise<string>;
  close(): Promise<void>;
};

/** The connections are closed when the test ends. */
export async function connectPrograms(t: Test, cluster: TestCluster, build: Build): Promise<BuildPrograms> {
  const { connect } = await libraryOf(build);
  const store = await connect({ servers: cluster.nats.url, cluster: 'test', timeout: operationTimeoutMs });
  const client = await connectTo(cluster.nats.url, build);
  const close = async () => void (await Promise.all([store.close(), client.close()]));
  t.teardown(close);
  async function kvctl(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await runKvctl(build, cluster, ['--timeout', `${operationTimeoutMs}ms`, ...args]);
    if (code !== 0) throw new Error(`kvctl ${args.join(' ')} of ${build.name}: exit code ${code}\n${stdout}${stderr}`);
    return stdout.toString();
  }
  return { build, store, client, kvctl, close };
}

/**
 * A released client retries an admin command whose response is late, and then gets the error that its own bucket
 * already exists.
 */
export const ignoreRetryConflict =
  (build: Build) =>
  (error: unknown): void => {
    if (build.name === 'present' || !/there is a bucket \S+ already|bucket \S+ already exists/.test(String(error)))
      throw error;
  };

/** The settings are spelled as the build spells them. */
export async function createBucket(
  { build, store }: BuildPrograms,
  name: string,
  settings: object = {},
): Promise<void> {
  await store.admin.createBucket(name, settings).catch(ignoreRetryConflict(build));
}

export type FeatureSite = {
  readonly cluster: TestCluster;
  readonly released: BuildPrograms;
  /** Whether the release's programs go on working across the upgrade. Otherwise they end before it. */
  readonly isRolling: boolean;
};

/** Runs after the upgrade. `peer` has the release's programs after a rolling upgrade, and is otherwise `present`. */
export type FeatureCheck = (t: Test, present: BuildPrograms, peer: BuildPrograms) => Promise<void>;

/** Has the release write the data of one feature, asserts that they are of that kind, and returns their check. */
export type FeatureScenario = (t: Test, site: FeatureSite) => Promise<FeatureCheck>;

type Watch = AsyncIterable<WatchEvent<string>> & { readonly since: string | undefined };

/** One line for each event, and the token after them. Reads on after `caughtUp` until there are `minEvents`. */
export async function eventsUntilCaughtUp(watch: Watch, minEvents = 0) {
  const events: string[] = [];
  let isCaughtUp = false;
  for await (const event of watch) {
    if (event.type === 'caughtUp') isCaughtUp = true;
    else if (event.type === 'reset') events.push(`reset ${event.reason}`);
    else events.push(`${event.revision} ${event.type} ${event.key}${event.type === 'put' ? ` ${event.value}` : ''}`);
    if (isCaughtUp && events.length >= minEvents) break;
  }
  return { events, since: watch.since };
}

/** The code of the error, or `succeeded`. */
export const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'succeeded',
    (error: unknown) => (error as { code?: string }).code ?? String(error),
  );
