/**
 * The calls that only ordered buckets have, as the JetStream API and an import make them:
 *
 * 1. A marker is written with the revision that its client is told, and only if the key's last revision was the expected one.
 * 2. The last version of a key is one that it had during the call, with its mark and time.
 * 3. An acknowledged trim has dropped what it covers.
 * 4. Replayed versions keep their revisions, and never follow a write of another client.
 */
import { isRingraftError } from '../../../src/base/index.js';
import type { RingraftClient } from '../../../src/client/core/index.js';
import { orderedCallsOf } from '../../../src/client/routing/index.js';
import { KeyChange, type MapBucket, Mark } from '../../../src/protocol/wire/index.js';
import { Violation } from '../checks.js';
import { wallStartMs } from '../life.js';
import { coldKey, hotKey } from './keys.js';
import { expected, type Program } from './program.js';
import { Call, mayHaveExpired } from './reads.js';
import type { Run } from './run.js';
import type { Entry } from './sequence.js';
import type { Site } from './site.js';

type Step = {
  readonly call: Call;
  readonly calls: ReturnType<typeof orderedCallsOf>;
  readonly bucket: MapBucket;
};

export class OrderedLoad {
  constructor(
    private readonly run: Run,
    private readonly program: Program,
  ) {}

  /** Only for a direct client. */
  async step(name: string): Promise<void> {
    const { program } = this;
    const call = new Call(program.site, name, program.name);
    const bucket = await (program.keys as RingraftClient).bucketNamed(name);
    if (bucket.ordered !== true) return;
    const kinds: ((step: Step) => Promise<unknown>)[] = [this.last, this.mark, this.mark];
    // A mirror refuses a trim, and the request would excuse a wrong one by its follower.
    if (this.run.hasTrims && program.site.eras.of(name)?.bucket.mirror === undefined) kinds.push(this.trim);
    await program.pick(kinds).call(this, { call, bucket, calls: orderedCallsOf(program.keys) });
  }

  private async last({ call, calls, bucket }: Step, key = hotKey(this.program)): Promise<number> {
    const found = await calls.last(bucket, key);
    call.judge('marker', ({ site, truth, fromMs }) => {
      const { sequence } = truth;
      const versions = truth.since(key, fromMs);
      if (found === undefined) {
        const isNone = versions.some(
          (one) => mayHaveExpired(site, one) || (one.value === undefined && !sequence.retains(one.revision)),
        );
        return isNone ? undefined : `${key} has no last version, but had ${versions.map((one) => one.revision)}`;
      }
      const { revision, kind, mark = Mark.Plain, writtenAtMs } = found;
      const entry = versions.some((one) => one.revision === revision) ? sequence.at(revision) : undefined;
      if (entry?.kind === kind && entry.mark === mark && entry.writtenAtMs === writtenAtMs) return undefined;
      return `the last version of ${key} is ${JSON.stringify(found)}, and was ${JSON.stringify(entry)}`;
    });
    return found === undefined || found.mark === Mark.Hidden ? 0 : found.revision;
  }

  private async mark(step: Step): Promise<void> {
    const { program } = this;
    const { call, calls, bucket } = step;
    const key = `hot-${program.between(1, 3)}`;
    const mark = program.pick([Mark.Plain, Mark.Purge]);
    const ifRevision = program.between(0, 1) === 0 ? await this.last(step, key) : undefined;
    call.site.deletedKeys.add(key);
    const revision = await calls.write(bucket, key, mark, ifRevision === undefined ? {} : { ifRevision });
    call.judge('marker', ({ truth }) => {
      const entry = truth.sequence.at(revision);
      if (entry?.key !== key || entry.kind !== KeyChange.Delete || entry.mark !== mark || revision <= call.revision)
        return `${key} got mark ${mark} at ${revision}, after ${call.revision}, but that is ${JSON.stringify(entry)}`;
      const before = truth.before(key, revision).revision;
      return !ifRevision || before === ifRevision ? undefined : `${key} was to have ${ifRevision}, and had ${before}`;
    });
  }

  private async trim({ call, calls, bucket }: Step): Promise<void> {
    const { program } = this;
    const key = program.pick([hotKey, hotKey, coldKey])(program);
    const revisions = (await program.keys.history(bucket.name, key))?.versions.map(({ revision }) => revision) ?? [];
    if (revisions.length === 0) return;
    const below = program.pick(revisions) + program.between(0, 1);
    call.site.trims.push({ key, below });
    const [outcome] = await calls.trim(bucket, [{ key, below }]);
    if (outcome?.ok !== true) return;
    call.judge('marker', ({ truth }) => {
      const isLeft = ({ revision, mark }: Entry): boolean => revision < below && mark !== Mark.Hidden;
      const left = truth.sequence.retainedOf(key).find(isLeft);
      return left && `${key} was trimmed below ${below}, and retains ${left.revision}`;
    });
  }
}

/** Copies versions with gaps into a new bucket, as an import does. A write of another client stops it. */
export async function replayInto(run: Run, site: Site, client: RingraftClient, name: string): Promise<void> {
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
  const outcomes = await orderedCallsOf(client).replay(bucket, 0, versions);
  const { sequence } = timeline.bucket(bucket.id);
  for (const [at, { revision, value }] of versions.entries()) {
    const outcome = outcomes[at];
    const isApplied = sequence.at(revision)?.value === value.toString();
    if (
      outcome?.ok === true
        ? !isApplied
        : isApplied && isRingraftError(outcome?.error) && outcome.error.happened === 'no'
    )
      throw new Violation('sequence', `the replay of ${revision} in ${name} ends with ${JSON.stringify(outcome)}`);
    const written = sequence.all.find((entry) => entry.origin === 'write' && entry.revision < revision);
    if (isApplied && written !== undefined)
      throw new Violation('sequence', `${revision} was replayed in ${name} after a write at ${written.revision}`);
  }
  if (world.chance(0.5))
    await orderedCallsOf(client)
      .skip(bucket, revision, revision + 7)
      .catch(expected);
}
