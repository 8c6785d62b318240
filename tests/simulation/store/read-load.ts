/** Reads of every kind in the shared buckets, each checked against the oracle. */
import type { BucketId } from '../../../src/base/index.js';
import { wallStartMs } from '../life.js';
import { filters, hotKey, memberKeys, pairKeys } from './keys.js';
import { wrongPair } from './pairs.js';
import type { Program } from './program.js';
import { Call, listed, mayHaveExpired, wrongListing, wrongValue } from './reads.js';
import { fieldOf, type Run } from './run.js';
import { measure } from './sizes.js';
import { type BucketTruth, describe, shown } from './truth.js';

/**
 * The unique values that writes of the lost history released. A surviving write may have given such a value to another
 * key.
 */
function emailsGivenUp(lost: BucketTruth, kept: BucketTruth): readonly unknown[] {
  return memberKeys.flatMap((key) =>
    lost
      .versionsOf(key)
      .filter((version) => !kept.versionsOf(key).includes(version))
      .map(({ revision, value }) => [fieldOf(lost.before(key, revision).value, 'email'), fieldOf(value, 'email')])
      .flatMap(([before, after]) => (before === after ? [] : [before])),
  );
}

export class ReadLoad {
  constructor(
    private readonly run: Run,
    private readonly program: Program,
  ) {}

  step(bucket: string): Promise<void> {
    const { run, program } = this;
    const kinds = [this.get, this.get, this.get, this.scan];
    if (run.has('filter')) kinds.push(this.filter);
    if (run.has('size') && program.isDirect) kinds.push((call) => measure(run, program, call));
    if (run.has('history')) kinds.push(this.history);
    if (run.has('index')) kinds.push(this.find);
    if (run.has('unique')) kinds.push(this.members);
    if (run.has('transaction')) kinds.push(this.pair);
    return program.pick(kinds).call(this, new Call(program.site, bucket, program.name));
  }

  async get(call: Call): Promise<void> {
    const { program } = this;
    const key = hotKey(program);
    const consistency = program.pick(['linearizable', 'lease', 'quorum'] as const);
    const { item, maybeStale } = await program.keys.lookUp(call.bucket, key, { consistency });
    if (maybeStale) return;
    call.judge('read', (moment) => wrongValue(moment, key, item?.value.toString()));
    const overdueMs = wallStartMs + call.fromMs - (item?.expiresAtMs ?? Number.POSITIVE_INFINITY);
    if (overdueMs > 1 && !call.site.hasClockJumped)
      call.judge('expiry', () => `${key} is shown ${overdueMs} ms after its TTL`);
  }

  async scan(call: Call, prefix = this.program.pick(['k', 'hot', 'member', '{'])): Promise<void> {
    const found = await listed(this.program.keys.scan(call.bucket, { prefix: Buffer.from(prefix) }));
    call.judge('scan', (moment) => wrongListing(moment, found, (key) => key.startsWith(prefix)));
  }

  private async filter(call: Call): Promise<void> {
    const { patterns, selected } = this.program.pick(filters);
    const found = await listed(this.program.keys.scan(call.bucket, { filter: patterns }));
    call.judge('scan', (moment) => wrongListing(moment, found, (key) => selected.test(key)));
    if (found.size > 0) this.run.effects.note('filter', call.bucket);
  }

  async find(call: Call): Promise<void> {
    const group = this.program.between(1, 2);
    const found = await listed(this.program.keys.find(call.bucket, { group }));
    call.judge('index', (moment) => wrongListing(moment, found, (_, value) => fieldOf(value, 'group') === group));
    if (found.size > 0) this.run.effects.note('index', call.bucket);
  }

  private async history(call: Call): Promise<void> {
    const key = hotKey(this.program);
    const { versions = [] } = (await this.program.keys.history(call.bucket, key)) ?? {};
    if (versions.length > 1) this.run.effects.note('history', call.bucket);
    const newest = versions.at(-1);
    call.judge('history', (moment) =>
      wrongValue(moment, key, newest?.op === 'put' ? newest.value.toString() : undefined),
    );
    call.judge('history', ({ truth }) => {
      const revisions = versions.map(({ revision }) => revision);
      if (revisions.some((revision, at) => revision < (revisions[at - 1] ?? 0)))
        return `${key} has versions ${revisions}`;
      const known = truth.versionsOf(key);
      // Older versions came from a backup.
      const puts = versions.filter(({ op, revision }) => op === 'put' && revision >= (known[0]?.revision ?? 0));
      const wrong = puts.find(
        ({ revision, value }) => !known.some((one) => one.revision === revision && one.value === value.toString()),
      );
      return (
        wrong &&
        `${key} has ${shown(wrong.value.toString())} at ${wrong.revision} among its versions, but had ${known.map(describe)}`
      );
    });
  }

  /** Both keys of a pair are always written by one transaction. */
  private async pair(call: Call): Promise<void> {
    const { site } = this.program;
    const keys = pairKeys(this.program);
    const values = (await this.program.keys.getTogether(call.bucket, keys)).map((entry) => entry?.value.toString());
    // A mirror applies the changes of a transaction one by one.
    if (site.source !== undefined) return;
    call.judge('transaction', () => wrongPair(values, site.recoveries, this.run.issuedMs));
    for (const [at, key] of keys.entries()) call.judge('read', (moment) => wrongValue(moment, key, values[at]));
  }

  async members(call: Call): Promise<void> {
    const { site } = this.program;
    const uniqueIndex = (): number | undefined => {
      const { indexes = [], mirror } = site.eras.of(call.bucket)?.bucket ?? {};
      return mirror === undefined ? indexes.find(({ unique }) => unique === 'kept')?.id : undefined;
    };
    const index = uniqueIndex();
    const found = await this.program.keys.getTogether(call.bucket, memberKeys);
    if (index === undefined || index !== uniqueIndex()) return;
    const bucketId = site.eras.of(call.bucket)?.bucket.id as BucketId;
    call.judge('unique', ({ truth }) => {
      const excused = site.lostTimelines.flatMap((lost) => emailsGivenUp(lost.bucket(bucketId), truth));
      const emails = memberKeys.flatMap((key, at) => {
        const version = truth.versionsOf(key).find(({ revision }) => revision === found[at]?.revision);
        // A clock that went back shows an expired key again.
        return version === undefined || mayHaveExpired(site, version) ? [] : [fieldOf(version.value, 'email')];
      });
      const judged = emails.filter((email) => !excused.includes(email));
      return new Set(judged).size < judged.length ? `two keys have the same unique value: ${emails}` : undefined;
    });
  }
}
