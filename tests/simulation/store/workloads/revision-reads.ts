/**
 * Reads an ordered bucket by revision at a node, as the JetStream API does for a message and for a history:
 *
 * 1. The read knows every revision that was committed before its request, and covers at least the next one.
 * 2. It returns only selected versions that the bucket retained during the call, in order and as they were written.
 * 3. In the range that it covers, it leaves out no version that was retained throughout.
 */
import { isOrdered, type OrderedReads, retainedVersionsQuery } from '../../../../src/node/watch/index.js';
import { KeyChange, type VersionPage } from '../../../../src/protocol/wire/index.js';
import type { SimProcess } from '../../world/sim-process.js';
import { CheckedCall } from '../checkers/reads.js';
import type { OracleSequence, SequenceEntry } from '../oracle/sequence.js';
import { ignoreClientError } from '../program.js';
import type { StoreRun } from '../run.js';
import type { SimSite } from '../site.js';

const timeoutMs = 1000;
const maxThinkMs = 800;

type PageExpectation = {
  readonly after: number;
  /** The bucket's newest revision at the request, and the selected versions after `after` that it retained then. */
  readonly newestRevision: number;
  readonly retained: readonly SequenceEntry[];
  readonly selects: (key: string) => boolean;
};

function validatePage(
  sequence: OracleSequence,
  expectation: PageExpectation,
  { versions, upTo, head }: VersionPage,
): string | undefined {
  if (head.revision < expectation.newestRevision)
    return `the bucket ends at ${head.revision}, after a write at ${expectation.newestRevision}`;
  if (upTo <= expectation.after) return `the page ends at ${upTo}`;
  let { after } = expectation;
  for (const { key, revision, kind, mark, writtenAtMs, value } of versions) {
    if (revision <= after || revision > upTo) return `${revision} follows ${after} in a page up to ${upTo}`;
    after = revision;
    const entry = sequence.entryAt(revision);
    const text = kind === KeyChange.Put ? value.toString() : undefined;
    const hasSameMetadata = entry?.kind === kind && entry.mark === mark && entry.writtenAtMs === writtenAtMs;
    if (!hasSameMetadata || entry.key !== key.toString() || entry.value !== text || !expectation.selects(entry.key))
      return `it has ${key} at ${revision}, but that is ${JSON.stringify(entry)}`;
    if (revision <= expectation.newestRevision && !expectation.retained.includes(entry))
      return `${revision} was dropped before the read`;
  }
  const missedEntry = expectation.retained.find(
    ({ revision }) =>
      revision <= upTo && sequence.retains(revision) && !versions.some((version) => version.revision === revision),
  );
  return missedEntry && `the page up to ${upTo} lacks ${JSON.stringify(missedEntry)}`;
}

async function readOnce(run: StoreRun, site: SimSite, process: SimProcess, reads: OrderedReads): Promise<void> {
  const { world } = run;
  const call = new CheckedCall(site, world.pick(run.bucketsAt(site)), `a read by revision at ${process.name}`);
  const { era, startRevision: newestRevision } = call;
  if (era === undefined || !isOrdered(era.bucket) || newestRevision === 0) return;
  const { retained, all } = era.oracle.sequence;
  const candidates = world.pick([retained, retained, all, []]);
  const after = candidates.length === 0 ? 0 : world.pick(candidates).revision - 1;
  const prefix = world.pick(['', '', 'k', 'hot-1']);
  const isExact = prefix === 'hot-1';
  const selects = (key: string): boolean => (isExact ? key === prefix : key.startsWith(prefix));
  const requiredEntries = retained.filter(({ key, revision }) => revision > after && selects(key));
  const query = { ...retainedVersionsQuery, after, maxCount: world.pick([1, 1, 5, retainedVersionsQuery.maxCount]) };
  const page = await reads.read(era.bucket, { prefix: Buffer.from(prefix), isExact }, query, timeoutMs);
  call.check('revision read', ({ oracle }) => {
    const problem = validatePage(oracle.sequence, { after, newestRevision, retained: requiredEntries, selects }, page);
    return problem && `"${prefix}" after ${after}: ${problem}`;
  });
}

/** Goes on until the load or the node's process ends. */
export function readByRevision(run: StoreRun, site: SimSite, process: SimProcess, reads: OrderedReads): void {
  if (!run.isLoadRunning) return;
  process.clock.after(run.world.between(1, maxThinkMs), () => {
    readOnce(run, site, process, reads)
      .catch(ignoreClientError)
      .then(
        () => readByRevision(run, site, process, reads),
        (error: unknown) => run.world.fail(error),
      );
  });
}
