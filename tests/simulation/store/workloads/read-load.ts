/** Reads of every kind in the shared buckets, each checked against the oracle. */
import { type BucketId, isRingraftError } from '../../../../src/base/index.js';
import { wallStartMs } from '../../world/sim-process.js';
import { validatePair } from '../checkers/pairs.js';
import { CheckedCall, collectListing, mayHaveExpired, validateListing, validateValue } from '../checkers/reads.js';
import { type BucketOracle, describeVersion, formatValue } from '../oracle/oracle.js';
import type { ClientProgram } from '../program.js';
import { fieldOf, largeGroupOf, type StoreRun } from '../run.js';
import { filters, hotKey, memberKeys, pairKeys } from './keys.js';
import { checkBucketSize } from './sizes.js';

/**
 * The unique values that writes of the lost history released. A surviving write may have given such a value to another
 * key.
 */
function releasedEmails(lostOracle: BucketOracle, keptOracle: BucketOracle): readonly unknown[] {
  return memberKeys.flatMap((key) =>
    lostOracle
      .versionsOf(key)
      .filter((version) => !keptOracle.versionsOf(key).includes(version))
      .map(({ revision, value }) => [
        fieldOf(lostOracle.versionBefore(key, revision).value, 'email'),
        fieldOf(value, 'email'),
      ])
      .flatMap(([before, after]) => (before === after ? [] : [before])),
  );
}

export class ReadLoad {
  constructor(
    private readonly run: StoreRun,
    private readonly program: ClientProgram,
  ) {}

  step(bucket: string): Promise<void> {
    const { run, program } = this;
    const actions = [this.get, this.get, this.get, this.scan];
    if (run.has('filter')) actions.push(this.scanFiltered);
    if (run.has('size') && program.isDirect) actions.push((call) => checkBucketSize(run, program, call));
    if (run.has('history')) actions.push(this.readHistory);
    if (run.has('index')) actions.push(this.find);
    if (run.has('unique')) actions.push(this.readMembers);
    if (run.has('transaction')) actions.push(this.readPair);
    return program.pick(actions).call(this, new CheckedCall(program.site, bucket, program.name));
  }

  async get(call: CheckedCall): Promise<void> {
    const { program } = this;
    const key = hotKey(program);
    const consistency = program.pick(['linearizable', 'lease', 'quorum'] as const);
    try {
      const { item, maybeStale } = await program.keyClient.lookUp(call.bucket, key, { consistency });
      if (maybeStale) return;
      call.check('read', (callWindow) => validateValue(callWindow, key, item?.value.toString()));
      const overdueMs = wallStartMs + call.fromMs - (item?.expiresAtMs ?? Number.POSITIVE_INFINITY);
      if (overdueMs > 1 && !call.site.hasClockJumped)
        call.check('expiry', () => `${key} is shown ${overdueMs} ms after its TTL`);
    } catch (error) {
      // A client that still knows a lost history is told that its bucket is gone.
      if (isRingraftError(error, 'NOT_FOUND') && call.site.timelines.length === 1)
        call.check('bucket', () => `the bucket existed throughout the call, which failed with: ${error.message}`);
      throw error;
    }
  }

  async scan(call: CheckedCall, prefix = this.program.pick(['k', 'hot', 'member', '{'])): Promise<void> {
    const listing = await collectListing(this.program.keyClient.scan(call.bucket, { prefix: Buffer.from(prefix) }));
    call.check('scan', (callWindow) => validateListing(callWindow, listing, (key) => key.startsWith(prefix)));
  }

  private async scanFiltered(call: CheckedCall): Promise<void> {
    const { patterns, selectedKeys } = this.program.pick(filters);
    const listing = await collectListing(this.program.keyClient.scan(call.bucket, { filter: patterns }));
    call.check('scan', (callWindow) => validateListing(callWindow, listing, (key) => selectedKeys.test(key)));
    if (listing.size > 0) this.run.effects.record('filter', call.bucket);
  }

  async find(call: CheckedCall): Promise<void> {
    const group = this.program.pick([1, 2, largeGroupOf(1), largeGroupOf(2)]);
    const listing = await collectListing(this.program.keyClient.find(call.bucket, { group }));
    call.check('index', (callWindow) =>
      validateListing(callWindow, listing, (_, value) => [fieldOf(value, 'group')].flat().includes(group)),
    );
    if (listing.size > 0) this.run.effects.record('index', call.bucket);
  }

  private async readHistory(call: CheckedCall): Promise<void> {
    const key = hotKey(this.program);
    const { versions = [] } = (await this.program.keyClient.history(call.bucket, key)) ?? {};
    if (versions.length > 1) this.run.effects.record('history', call.bucket);
    const newest = versions.at(-1);
    call.check('history', (callWindow) =>
      validateValue(callWindow, key, newest?.op === 'put' ? newest.value.toString() : undefined),
    );
    call.check('history', ({ oracle }) => {
      const revisions = versions.map(({ revision }) => revision);
      if (revisions.some((revision, index) => revision < (revisions[index - 1] ?? 0)))
        return `${key} has versions ${revisions}`;
      const oracleVersions = oracle.versionsOf(key);
      // Older versions came from a backup.
      const puts = versions.filter(
        ({ op, revision }) => op === 'put' && revision >= (oracleVersions[0]?.revision ?? 0),
      );
      const unknownPut = puts.find(
        ({ revision, value }) =>
          !oracleVersions.some((version) => version.revision === revision && version.value === value.toString()),
      );
      return (
        unknownPut &&
        `${key} has ${formatValue(unknownPut.value.toString())} at ${unknownPut.revision} among its versions, but had ${oracleVersions.map(describeVersion)}`
      );
    });
  }

  /** Both keys of a pair are always written by one transaction. */
  private async readPair(call: CheckedCall): Promise<void> {
    const { site } = this.program;
    const keys = pairKeys(this.program);
    const values = (await this.program.keyClient.getTogether(call.bucket, keys)).map((entry) =>
      entry?.value.toString(),
    );
    // A mirror applies the changes of a transaction one by one.
    if (site.source !== undefined) return;
    call.check('transaction', () => validatePair(values, site.recoveries, this.run.issuedAtMs));
    for (const [index, key] of keys.entries())
      call.check('read', (callWindow) => validateValue(callWindow, key, values[index]));
  }

  async readMembers(call: CheckedCall): Promise<void> {
    const { site } = this.program;
    const uniqueIndex = (): number | undefined => {
      const { indexes = [], mirror } = site.eras.currentOf(call.bucket)?.bucket ?? {};
      return mirror === undefined ? indexes.find(({ unique }) => unique === 'kept')?.id : undefined;
    };
    const index = uniqueIndex();
    const entries = await this.program.keyClient.getTogether(call.bucket, memberKeys);
    if (index === undefined || index !== uniqueIndex()) return;
    const bucketId = site.eras.currentOf(call.bucket)?.bucket.id as BucketId;
    call.check('unique', ({ oracle }) => {
      const excusedEmails = site.lostTimelines.flatMap((lostTimeline) =>
        releasedEmails(lostTimeline.bucket(bucketId), oracle),
      );
      const emails = memberKeys.flatMap((key, index) => {
        const version = oracle.versionsOf(key).find(({ revision }) => revision === entries[index]?.revision);
        // A clock that went back shows an expired key again.
        return version === undefined || mayHaveExpired(site, version) ? [] : [fieldOf(version.value, 'email')];
      });
      const checkedEmails = emails.filter((email) => !excusedEmails.includes(email));
      return new Set(checkedEmails).size < checkedEmails.length
        ? `two keys have the same unique value: ${emails}`
        : undefined;
    });
  }
}
