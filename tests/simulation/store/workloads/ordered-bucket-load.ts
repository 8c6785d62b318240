/**
 * The calls that only ordered buckets have, as the JetStream API and an import make them:
 *
 * 1. A marker is written with the revision that its client is told, and only if the key's last revision was the expected one.
 * 2. The last version of a key is one that it had during the call, with its mark and time.
 * 3. An acknowledged trim has dropped what it covers.
 * 4. Replayed versions keep their revisions, and never follow a write of another client.
 */
import { isRingraftError } from '../../../../src/base/index.js';
import type { RoutedClient } from '../../../../src/client/direct/index.js';
import { KeyChange, type MapBucket, Mark } from '../../../../src/protocol/wire/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import { wallStartMs } from '../../world/sim-process.js';
import { CheckedCall, mayHaveExpired } from '../checkers/reads.js';
import type { SequenceEntry } from '../oracle/sequence.js';
import { type ClientProgram, ignoreClientError } from '../program.js';
import type { StoreRun } from '../run.js';
import type { SimSite } from '../site.js';
import { coldKey, hotKey } from './keys.js';

type OrderedCallContext = {
  readonly call: CheckedCall;
  readonly orderedCalls: RoutedClient['ordered'];
  readonly bucket: MapBucket;
};

export class OrderedBucketLoad {
  constructor(
    private readonly run: StoreRun,
    private readonly program: ClientProgram,
  ) {}

  /** Only for a direct client. */
  async step(name: string): Promise<void> {
    const { program } = this;
    const call = new CheckedCall(program.site, name, program.name);
    const bucket = await (program.keyClient as RoutedClient).bucketNamed(name);
    if (bucket.ordered !== true) return;
    const actions: ((step: OrderedCallContext) => Promise<unknown>)[] = [
      this.readLast,
      this.writeMarker,
      this.writeMarker,
    ];
    // A mirror refuses a trim, and the request would excuse a wrong one by its follower.
    if (this.run.hasTrims && program.site.eras.currentOf(name)?.bucket.mirror === undefined) actions.push(this.trim);
    await program.pick(actions).call(this, { call, bucket, orderedCalls: (program.keyClient as RoutedClient).ordered });
  }

  private async readLast(
    { call, orderedCalls, bucket }: OrderedCallContext,
    key = hotKey(this.program),
  ): Promise<number> {
    const lastVersion = await orderedCalls.lastVersion(bucket, key);
    call.check('marker', ({ site, oracle, fromMs }) => {
      const { sequence } = oracle;
      const versions = oracle.versionsSince(key, fromMs);
      if (lastVersion === undefined) {
        const mayHaveNoVersion = versions.some(
          (version) =>
            mayHaveExpired(site, version) || (version.value === undefined && !sequence.retains(version.revision)),
        );
        return mayHaveNoVersion
          ? undefined
          : `${key} has no last version, but had ${versions.map((version) => version.revision)}`;
      }
      const { revision, kind, mark = Mark.Plain, writtenAtMs } = lastVersion;
      const entry = versions.some((version) => version.revision === revision) ? sequence.entryAt(revision) : undefined;
      if (entry?.kind === kind && entry.mark === mark && entry.writtenAtMs === writtenAtMs) return undefined;
      return `the last version of ${key} is ${JSON.stringify(lastVersion)}, and was ${JSON.stringify(entry)}`;
    });
    return lastVersion === undefined || lastVersion.mark === Mark.Hidden ? 0 : lastVersion.revision;
  }

  private async writeMarker(step: OrderedCallContext): Promise<void> {
    const { program } = this;
    const { call, orderedCalls, bucket } = step;
    const key = `hot-${program.between(1, 3)}`;
    const mark = program.pick([Mark.Plain, Mark.Purge]);
    const ifRevision = program.between(0, 1) === 0 ? await this.readLast(step, key) : undefined;
    call.site.deletedKeys.add(key);
    const revision = await orderedCalls.write(bucket, key, mark, ifRevision === undefined ? {} : { ifRevision });
    call.check('marker', ({ oracle }) => {
      const entry = oracle.sequence.entryAt(revision);
      if (
        entry?.key !== key ||
        entry.kind !== KeyChange.Delete ||
        entry.mark !== mark ||
        revision <= call.startRevision
      )
        return `${key} got mark ${mark} at ${revision}, after ${call.startRevision}, but that is ${JSON.stringify(entry)}`;
      const previousRevision = oracle.versionBefore(key, revision).revision;
      return !ifRevision || previousRevision === ifRevision
        ? undefined
        : `${key} was to have ${ifRevision}, and had ${previousRevision}`;
    });
  }

  private async trim({ call, orderedCalls, bucket }: OrderedCallContext): Promise<void> {
    const { program } = this;
    const key = program.pick([hotKey, hotKey, coldKey])(program);
    const revisions =
      (await program.keyClient.history(bucket.name, key))?.versions.map(({ revision }) => revision) ?? [];
    if (revisions.length === 0) return;
    const below = program.pick(revisions) + program.between(0, 1);
    call.site.trims.push({ key, below });
    const [outcome] = await orderedCalls.trim(bucket, [{ key, below }]);
    if (outcome?.ok !== true) return;
    call.check('marker', ({ oracle }) => {
      const isRetained = ({ revision, mark }: SequenceEntry): boolean => revision < below && mark !== Mark.Hidden;
      const retainedEntry = oracle.sequence.retainedOf(key).find(isRetained);
      return retainedEntry && `${key} was trimmed below ${below}, and retains ${retainedEntry.revision}`;
    });
  }
}

/** Copies versions with gaps into a new bucket, as an import does. A write of another client stops it. */
export async function replayInto(run: StoreRun, site: SimSite, client: RoutedClient, name: string): Promise<void> {
  const { world } = run;
  const bucket = await client.bucketNamed(name);
  const { timeline } = site;
  let revision = 0;
  const versions = Array.from({ length: world.between(1, 20) }, () => {
    const writtenAtMs = Math.floor(wallStartMs + world.nowMs);
    revision += world.pick([1, 1, 5, 300]);
    const [key, value] = [`kept-${world.between(1, 12)}`, Buffer.from(run.newValue())];
    const expiresAtMs = world.pick([0, writtenAtMs + world.between(1, 2000)]);
    return { key, revision, writtenAtMs, kind: KeyChange.Put, value, expiresAtMs };
  });
  const outcomes = await client.ordered.replay(bucket, 0, versions);
  const { sequence } = timeline.bucket(bucket.id);
  for (const [index, { revision, value }] of versions.entries()) {
    const outcome = outcomes[index];
    const isApplied = sequence.entryAt(revision)?.value === value.toString();
    if (
      outcome?.ok === true
        ? !isApplied
        : isApplied && isRingraftError(outcome?.error) && outcome.error.happened === 'no'
    )
      throw new Violation('sequence', `the replay of ${revision} in ${name} ends with ${JSON.stringify(outcome)}`);
    const earlierWrite = sequence.all.find((entry) => entry.origin === 'write' && entry.revision < revision);
    if (isApplied && earlierWrite !== undefined)
      throw new Violation('sequence', `${revision} was replayed in ${name} after a write at ${earlierWrite.revision}`);
  }
  if (world.chance(0.5)) await client.ordered.skip(bucket, revision, revision + 7).catch(ignoreClientError);
}
