/**
 * Reads an ordered bucket by revision at a node, as the JetStream API does for a message and for a history:
 *
 * 1. The read knows every revision that was committed before its request, and covers at least the next one.
 * 2. It returns only selected versions that the bucket retained during the call, in order and as they were written.
 * 3. In the range that it covers, it leaves out no version that was retained throughout.
 */
import { isOrdered, type OrderedReads, retainedVersions } from '../../../src/node/watch/index.js';
import { KeyChange, type VersionPage } from '../../../src/protocol/wire/index.js';
import type { Life } from '../life.js';
import { expected } from './program.js';
import { Call } from './reads.js';
import type { Run } from './run.js';
import type { Entry, Sequence } from './sequence.js';
import type { Site } from './site.js';

const timeoutMs = 1000;
const maxThinkMs = 800;

type Asked = {
  readonly after: number;
  /** The bucket's newest revision at the request, and the selected versions after `after` that it retained then. */
  readonly newest: number;
  readonly retained: readonly Entry[];
  readonly selects: (key: string) => boolean;
};

function wrongPage(sequence: Sequence, asked: Asked, { versions, upTo, head }: VersionPage): string | undefined {
  if (head.revision < asked.newest) return `the bucket ends at ${head.revision}, after a write at ${asked.newest}`;
  if (upTo <= asked.after) return `the page ends at ${upTo}`;
  let { after } = asked;
  for (const { key, revision, kind, mark, writtenAtMs, value } of versions) {
    if (revision <= after || revision > upTo) return `${revision} follows ${after} in a page up to ${upTo}`;
    after = revision;
    const entry = sequence.at(revision);
    const text = kind === KeyChange.Put ? value.toString() : undefined;
    const isAlike = entry?.kind === kind && entry.mark === mark && entry.writtenAtMs === writtenAtMs;
    if (!isAlike || entry.key !== key.toString() || entry.value !== text || !asked.selects(entry.key))
      return `it has ${key} at ${revision}, but that is ${JSON.stringify(entry)}`;
    if (revision <= asked.newest && !asked.retained.includes(entry)) return `${revision} was dropped before the read`;
  }
  const missed = asked.retained.find(
    ({ revision }) =>
      revision <= upTo && sequence.retains(revision) && !versions.some((one) => one.revision === revision),
  );
  return missed && `the page up to ${upTo} lacks ${JSON.stringify(missed)}`;
}

async function readOnce(run: Run, site: Site, life: Life, reads: OrderedReads): Promise<void> {
  const { world } = run;
  const call = new Call(site, world.pick(run.bucketsAt(site)), `a read by revision at ${life.name}`);
  const { era, revision: newest } = call;
  if (era === undefined || !isOrdered(era.bucket) || newest === 0) return;
  const { retained, all } = era.truth.sequence;
  const from = world.pick([retained, retained, all, []]);
  const after = from.length === 0 ? 0 : world.pick(from).revision - 1;
  const prefix = world.pick(['', '', 'k', 'hot-1']);
  const isExact = prefix === 'hot-1';
  const selects = (key: string): boolean => (isExact ? key === prefix : key.startsWith(prefix));
  const owed = retained.filter(({ key, revision }) => revision > after && selects(key));
  const query = { ...retainedVersions, after, maxCount: world.pick([1, 1, 5, retainedVersions.maxCount]) };
  const page = await reads.read(era.bucket, { prefix: Buffer.from(prefix), isExact }, query, timeoutMs);
  call.judge('revision read', ({ truth }) => {
    const wrong = wrongPage(truth.sequence, { after, newest, retained: owed, selects }, page);
    return wrong && `"${prefix}" after ${after}: ${wrong}`;
  });
}

/** Goes on until the load or the node's process ends. */
export function readByRevision(run: Run, site: Site, life: Life, reads: OrderedReads): void {
  if (!run.isLoaded) return;
  life.clock.after(run.world.between(1, maxThinkMs), () => {
    readOnce(run, site, life, reads)
      .catch(expected)
      .then(
        () => readByRevision(run, site, life, reads),
        (error: unknown) => run.world.fail(error),
      );
  });
}
